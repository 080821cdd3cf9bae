"""A checkpoint answers only for the code that has made its results."""

import sqlite3
import sys
from contextlib import closing
from importlib.util import module_from_spec, spec_from_file_location
from itertools import count
from pathlib import Path

import pytest

from bunqueue_py import Tasks, ValidationError
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads

SCRIPT = """
import functools, os, re
from dataclasses import dataclass

PROMPT = "summarize-this"
WORDS = frozenset({"a", "b"})
PATTERN = re.compile("x+")
LIMIT = 10
UNUSED = 1
RUN_ID = 100
TOP_P = 0.5
STOPS = [".", TOP_P]
OPTIONS = {"seed": 1, "stops": STOPS}
client = object()
calls = 0

@dataclass(frozen=True)
class Model:
    name: str

    def title(self):
        return self.name.upper()[:LIMIT]

MODEL = Model("small")

@functools.cache
def prompt_for(row):
    return PROMPT + " for" if row < 0 else prompt_for(-1)

def scaled(factor):
    return lambda row: row * factor

double = scaled(2)

STYLE = "terse"

class Part:
    size: int

class Settings:
    parts: list[Part]
    system = "be " + STYLE
    region = os.environ.get("REGION_OF_TEST", "north")
    uses = 0

class Bot:
    def answer(self):
        Settings.uses += 1
        return "yes"

bot = Bot()

def clean(text):
    return text.strip()

STAGES = (clean,)

def ask(row, tone="dry"):
    global calls
    calls += 1  # a comment
    paid.append(row)
    OPTIONS[row] = 'cached'
    STAGES[0](bot.answer())
    used = [prompt_for(row), WORDS, PATTERN, Model, MODEL, double(row), OPTIONS, client, RUN_ID]
    return f"{row} {tone} {len(used)}"
"""


@pytest.fixture
def file(tmp_path):
    return tmp_path / "answers.db"


@pytest.fixture
def paid():
    return []


@pytest.fixture
def load(manager, tmp_path, paid, monkeypatch):
    """Returns the tasks and the task of the script, after an edit."""
    numbers = count()

    def load(old="", new=""):
        assert old in SCRIPT
        script = tmp_path / f"batch{next(numbers)}.py"
        script.write_text(SCRIPT.replace(old, new))
        spec = spec_from_file_location("edited_batch", script)
        module = module_from_spec(spec)
        module.paid = paid
        monkeypatch.setitem(sys.modules, spec.name, module)
        spec.loader.exec_module(module)
        tasks = Tasks(manager, attempts=1)
        return tasks, tasks.task(module.ask)

    return load


@pytest.fixture
def run(load, file):
    def run(rows, *edit, **options):
        tasks, ask = load(*edit)
        with tasks.workers():
            return list(ask.map(range(rows), checkpoint=file, timeout=TIMEOUT, **options))

    return run


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("old", "new", "name"),
    [
        ("{len(used)}", "{len(used)}!", "the function"),
        ("summarize-this", "translate", "PROMPT"),
        ('"b"', '"c"', "WORDS"),
        ("x+", "x*", "PATTERN"),
        ("(clean,)", "(clean, clean)", "STAGES, the code in STAGES"),
        ("bot = Bot()", "bot = type('Rude', (Bot,), {})()", "the code in bot"),
        ('" for"', '" of"', "prompt_for"),
        ("upper", "lower", "Model"),
        ("LIMIT = 10", "LIMIT = 11", "LIMIT"),
        ('"small"', '"large"', "MODEL"),
        ("scaled(2)", "scaled(3)", "<lambda>.factor"),
        ('"dry"', '"warm"', "ask.tone, the function"),
        ('"yes"', '"no"', "Bot"),
        ("strip", "lstrip", "clean"),
        ("size: int", "size: str", "Part"),
        ('"seed": 1', '"seed": 2', "the source of OPTIONS"),
        ("calls = 0", "calls = 0\nif True: OPTIONS.update(seed=2)", "the source of OPTIONS"),
        ("calls = 0", "calls = 0\nOPTIONS['stops'] += ['!']", "the source of OPTIONS"),
        ('[".", TOP_P]', '["?", TOP_P]', "the source of STOPS"),
        ("TOP_P = 0.5", "TOP_P = 0.9", "TOP_P"),
        ("terse", "kind", "STYLE, Settings.system"),
    ],
)
def test_an_edit_raises_and_is_named(run, paid, old, new, name):
    first = run(2)
    with pytest.raises(ValidationError, match=f"What has changed: {name}\\."):
        run(4, old, new)
    assert (run(2), paid) == (first, [0, 1])


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "edit",
    [
        ("# a comment", "# another comment\n"),
        ("UNUSED = 1", "UNUSED = 2"),
        ("calls = 0", "calls = 7"),
        ('{"seed": 1,', '{  # a comment\n"seed" : 1,'),
        ("calls = 0", "calls = 0\nfor n in range(3): OPTIONS[n] = n"),
        ("client = object()", "client = None"),
        ('"a", "b"', '"b", "a"'),
        ("bot = Bot()", "bot = Bot(); bot.answer()"),
    ],
    ids=lambda edit: edit[0],
)
def test_other_changes_do_not_raise(run, paid, edit):
    run(2)
    run(3, *edit)
    assert paid == [0, 1, 2]


@pytest.mark.engine_independent
def test_a_dict_that_fills_at_run_time_is_no_edit(load, file, paid):
    tasks, ask = load()
    with tasks.workers():
        for rows in (2, 3):
            list(ask.map(range(rows), checkpoint=file, timeout=TIMEOUT))
    assert paid == [0, 1, 2]


@pytest.mark.engine_independent
def test_an_edit_of_a_dict_in_a_notebook_raises(manager, file):
    notebook = {"_ih": [], "tasks": Tasks(manager)}

    def run_cell(source):
        notebook["_ih"].append(source)
        exec(source, notebook)
        with notebook["tasks"].workers():
            return list(notebook["ask"].map([0], checkpoint=file, timeout=TIMEOUT))

    run_cell("SET = {'model': 's'}\n@tasks.task\ndef ask(row): return SET['model']")
    assert run_cell("SET = {'model': 's'}") == ["s"]
    with pytest.raises(ValidationError, match="the source of SET"):
        run_cell("SET = {'model': 'l'}")


@pytest.mark.engine_independent
def test_a_cell_that_changes_a_dict_may_run_again(manager, file):
    notebook = {"_ih": [], "tasks": Tasks(manager)}

    def run_cell(source):
        notebook["_ih"].append(source)
        exec(source, notebook)
        with notebook["tasks"].workers():
            return list(notebook["ask"].map([0], checkpoint=file, timeout=TIMEOUT))

    run_cell("SET = {}\nSET['model'] = 's'\n@tasks.task\ndef ask(row): return SET['model']")
    assert run_cell("SET['model'] = 's'") == ["s"]
    with pytest.raises(ValidationError, match="the source of SET"):
        run_cell("SET['model'] = 'l'")


def test_a_new_version_keeps_the_results_and_a_later_edit_raises_again(run, paid):
    run(1)
    warm = '"dry"', '"warm", more=1'
    assert run(2, *warm, version="2") == ["0 dry 9", "1 warm 9"]
    assert run(2, *warm, version="2") == run(2, *warm)
    with pytest.raises(ValidationError, match="new version"):
        run(3, version="2")
    assert run(3, version=3)[2] == "2 dry 9"
    with pytest.raises(ValidationError, match="new version"):
        run(4, *warm, version="2")
    assert paid == [0, 1, 2]


@pytest.mark.engine_independent
def test_a_constant_can_be_left_out(run, paid):
    run(1)
    for number in (1, 2):
        run(2, "RUN_ID = 100", f"RUN_ID = {number}", ignore_changes=["RUN_ID"])
    with pytest.raises(ValidationError, match="PROMPT"):
        run(3, "summarize", "translate", ignore_changes=["RUN_ID"])
    with pytest.raises(ValidationError, match=r"do not use.*RUN_ID"):
        run(3, ignore_changes=["RUNID"])
    assert paid == [0, 1]


@pytest.mark.engine_independent
def test_the_file_has_no_value_of_a_constant(run, file):
    run(1)
    assert b"PROMPT" in file.read_bytes()
    assert b"summarize-this" not in file.read_bytes()


@pytest.mark.engine_independent
def test_a_file_without_a_fingerprint_is_compared_once_by_its_source(run, file, paid):
    run(1)
    with closing(sqlite3.connect(file)) as connection:
        connection.execute("DROP TABLE code")
    with pytest.raises(ValidationError, match="the function"):
        run(2, "{len(used)}", "{len(used)}!")
    run(2, "summarize", "translate")
    with pytest.raises(ValidationError, match="PROMPT"):
        run(3)
    assert paid == [0, 1]


def test_a_map_raises_if_another_one_gives_the_file_other_code(load, run, file):
    tasks, ask = load()
    with tasks.workers():
        results = ask.map(range(9), checkpoint=file, window=1, timeout=TIMEOUT)
        next(results)
        list(load("summarize", "translate")[1].map([], checkpoint=file, version="2"))
        with pytest.raises(ValidationError, match="another map has opened"):
            list(results)


@pytest.mark.engine_independent
@pytest.mark.parametrize("form", ['{"seed": %d}', "([%d],)"])
def test_a_default_counts_even_if_it_is_mutable(run, paid, form):
    def with_seed(seed):
        return 'def ask(row, tone="dry"', f"TONE = {form % seed}\ndef ask(row, tone=TONE"

    first = run(1, *with_seed(1))
    assert run(1, *with_seed(1)) == first
    with pytest.raises(ValidationError, match=r"What has changed: ask\.tone\."):
        run(1, *with_seed(2))
    assert run(1, *with_seed(2), ignore_changes=["tone"]) == first
    assert paid == [0]


@pytest.mark.engine_independent
def test_a_file_without_a_fingerprint_refuses_other_defaults_despite_a_version(run, file, paid):
    run(1)
    with closing(sqlite3.connect(file)) as connection:
        connection.execute("DROP TABLE code")
    more = '"dry"', '"dry", more=1'
    with pytest.raises(ValidationError, match="once with the earlier defaults"):
        run(2, *more, version="2")
    run(1)
    run(2, *more, version="2")
    assert paid == [0, 1]


@pytest.mark.engine_independent
def test_the_value_of_a_constant_in_a_class_counts(run, monkeypatch):
    run(1)
    monkeypatch.setenv("REGION_OF_TEST", "south")
    with pytest.raises(ValidationError, match=r"What has changed: Settings\.region\."):
        run(1)
    run(1, ignore_changes=["region"])


def edit_while_running(task, old, new):
    script = Path(task.fn.__code__.co_filename)
    script.write_text(script.read_text().replace(old, new))


@pytest.mark.engine_independent
@pytest.mark.parametrize("edit", [("{len(used)}", "{len(used)}!"), ('"yes"', '"never"')])
def test_the_code_that_runs_counts_rather_than_its_edited_file(load, run, file, edit):
    tasks, ask = load()
    edit_while_running(ask, *edit)
    with tasks.workers():
        list(ask.map([0], checkpoint=file, timeout=TIMEOUT))
    with pytest.raises(ValidationError, match="other code"):
        run(2, *edit)


@pytest.mark.engine_independent
def test_an_edit_of_the_file_does_not_stop_a_running_script(load, run, file, paid):
    run(1)
    tasks, ask = load()
    edits = [("import functools", "\n" * 9 + "import functools"), ("used)}", "used)}!"), (":", "")]
    with tasks.workers():
        for edit in edits:
            edit_while_running(ask, *edit)
            list(ask.map(range(2), checkpoint=file, timeout=TIMEOUT))
    assert paid == [0, 1]
