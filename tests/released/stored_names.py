"""Imports the modules of `named/` under the names by which stored data knows them.

Payloads name their classes by module, and so do back-offs, periodic tasks and the rows of a map.
Always get these modules from `load`, since `import` would make a second copy under another name.
"""

import importlib.util
import sys
from pathlib import Path

STORED_NAMES = {
    "values": "released_0965dc8",
    "tasks_0_2": "released_0dd773a",
    "models_0_3": "models_bc663f1",
    "batch_0_10": "released_0_10",
    "tables_0_11": "released_0_11",
    "tasks_0_19": "released_0_19",
    "tasks_0_20": "released_0_20",
    "models_0_20": "models_0_20",
}


def load(module):
    name = STORED_NAMES[module]
    if name not in sys.modules:
        path = Path(__file__).with_name("named") / f"{module}.py"
        spec = importlib.util.spec_from_file_location(name, path)
        sys.modules[name] = importlib.util.module_from_spec(spec)
        try:
            spec.loader.exec_module(sys.modules[name])
        except BaseException:
            del sys.modules[name]
            raise
    return sys.modules[name]


def function(module, name):
    """Returns a function that loads its module when it is called. Some need pydantic or pandas."""
    return lambda *arguments: getattr(load(module), name)(*arguments)
