name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          # .ci/run finds all of them; the last one is `python3`.
          python-version: |
            3.15
            3.14t
            3.14
            3.13
            3.12
            3.10
            3.11
      - uses: mamba-org/setup-micromamba@v2 # for the Windows build of Python
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends wine wine64
      - run: bash .ci/run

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
      - run: python tests/check_release.py
