# The hooks run the tools of the active environment, so their versions are those of CI:
#
#     pip install --group lint && pre-commit install
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --fix --force-exclude
        language: system
        types: [python]
        require_serial: true
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        language: system
        types_or: [python, markdown]
        require_serial: true
      - id: mypy
        name: mypy
        entry: mypy --strict bunqueue_py
        language: system
        files: ^bunqueue_py/.*\.py$
        pass_filenames: false
