"""Metrics for Prometheus, and tracing with OpenTelemetry."""
