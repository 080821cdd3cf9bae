name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # from release.yml

permissions:
  contents: read

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        step: [lint, readme, core, docs, contract, engines, kills, released, popular, sentry, pandas, slow, long, postgres, servers, browser, threads, tables, payloads, oldest, middle, newest, pythons, stalls, windows, package, benchmarks, coverage]
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.step == 'coverage' && 150 || 30 }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases beside this version
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v3 # for actionlint, and other versions of Python (also for Windows) and SQLite
      - run: bash .ci/run ${{ matrix.step }}

  # .ci/run needs bash 4 and GNU timeout.
  other-systems:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
        python: ["3.10", "3.15"]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    env:
      PYTHONUTF8: "1"
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: pip install -e . && python examples/quickstart.py
      - run: pip install -e '.[test]' build twine
      - run: pytest
      - run: python tests/tools/check_release.py
