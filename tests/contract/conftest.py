"""The behaviour that every engine must have. Each test here runs once for each engine.

    pytest tests/contract/test_flows.py                      all four engines
    pytest tests/contract/test_flows.py --engine postgres    one of them

Without a path in this folder, `pytest` runs them in memory only. A test that does not hold on an
engine says why, with one of two markers:

    @pytest.mark.differs_on("postgres", "Clock", reason="...")  users notice: the manual has the row
    @pytest.mark.not_on("postgres", reason="...")               it depends on how an engine is built
"""

from pathlib import Path

import pytest

from tests.support.engines import ENGINES, use_files, use_postgres, use_shared_files

HERE = Path(__file__).parent


def pytest_generate_tests(metafunc):
    config = metafunc.config
    paths = [
        (config.invocation_params.dir / arg.partition("::")[0]).resolve() for arg in config.args
    ]
    is_named = any(path.is_relative_to(HERE) for path in paths)
    engines = config.getoption("--engine") or (ENGINES if is_named else ["memory"])
    metafunc.parametrize("engine", engines, indirect=True)


@pytest.fixture(autouse=True)
def engine(request, monkeypatch, tmp_path_factory, no_leaked_threads):
    """The name of the engine on which `QueueManager()` and `Harness()` are in this test."""
    opened = ()
    if request.param == "file":
        use_files(monkeypatch, tmp_path_factory.mktemp("file"))
    elif request.param == "shared":
        opened = use_shared_files(monkeypatch, tmp_path_factory.mktemp("shared"))
    elif request.param == "postgres":
        address, schemas = map(request.getfixturevalue, ("address", "schemas"))
        opened = use_postgres(monkeypatch, address, schemas)
    yield request.param
    for manager in opened:
        if hasattr(manager, "_at_exit"):  # or its constructor has raised
            manager.close(0)


def pytest_collection_modifyitems(items):
    """Skips the exceptions."""
    for item in items:
        if not item.path.is_relative_to(HERE):
            continue
        name = item.callspec.params["engine"]
        markers = [*item.iter_markers("differs_on"), *item.iter_markers("not_on")]
        if reasons := [m.kwargs["reason"] for m in markers if name in m.args[0].split()]:
            item.add_marker(pytest.mark.skip(reason=f"not on {name}: {reasons[0]}"))
