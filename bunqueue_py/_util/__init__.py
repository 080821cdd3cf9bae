"""Small helpers that know nothing about jobs: locks and threads, forks, durations, Windows."""
