"""Describes the public signatures of the installed package, and compares two descriptions.

    python -m tests.released.signatures tests/released/<version>/signatures.json

writes the list of a release, and needs the extras `web` and `django`. Only what the package itself
defines is described, without annotations, so a description is the same with every Python and on
every system.
"""

import dataclasses
import enum
import inspect
import json
import re
import sys
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import bunqueue_py

MODULES = ("", ".steps", ".steps.aio", ".testing", ".web", ".django")

UNEXPORTED = """AsyncCalls AsyncFlow AsyncQueue AsyncTask Cancellation DeadLetterQueue
    DeduplicationKeys EventHub ManagerSchedulers Metrics OtherOptions QueueGroup QueueGroups
    QueueLimits QueueSchedulers ReadonlyManager StallCheck TaskWorkerOptions Timeline Webhooks
    Workers""".split()
"""Classes that programs use without importing them, such as that of `queue.dlq`. They are listed by
their bare names and without their constructors."""

ALIASES = {
    ("bunqueue_py.TaskWorkers", "apply_plans"): "sync_schedules",
    ("bunqueue_py.SqliteStorage.wait_committed", "cut"): "commit",
}
"""Former names of parameters, which still work as keywords, and their present names."""

EQUIVALENT_DEFAULTS = {
    ("bunqueue_py.Tasks.workers", "executor", "'thread'"): "None",
}
"""Former defaults of parameters, and the present defaults that have the same effect on a call."""

SPECIAL_METHODS = {
    f"__{name}__"
    for name in "aenter aexit aiter anext await bool call contains enter exit getitem iter len "
    "next".split()
}


def unavailable_modules():
    """The public modules that cannot be imported here, because an optional package is missing."""
    installed = {
        "bunqueue_py.sentry": find_spec("sentry_sdk"),
        "bunqueue_py.web": find_spec("jinja2"),
        "bunqueue_py.django": find_spec("django") and find_spec("django.tasks"),
    }
    return tuple(name for name, found in installed.items() if not found)


# -- describing ------------------------------------------------------------------------------------


def describe_package():
    found = {}
    for suffix in MODULES:
        name = f"bunqueue_py{suffix}"
        if name in unavailable_modules():
            continue
        try:
            module = import_module(name)
        except ModuleNotFoundError as error:
            if not name.startswith(error.name):
                raise
            continue  # An earlier release lacks this module.
        for each in getattr(module, "__all__", None) or own_names(module):
            found |= describe(f"{name}.{each}", getattr(module, each))
    for name, module in sorted(sys.modules.items()):
        if name.startswith("bunqueue_py."):
            for each in vars(module).keys() & UNEXPORTED:
                if inspect.isclass(cls := getattr(module, each)) and each not in found:
                    found |= describe(each, cls)
                    found[each].pop("parameters", None)
    return dict(sorted(found.items()))


def own_names(module):
    return [
        name
        for name, value in vars(module).items()
        if not name.startswith("_") and not inspect.ismodule(value) and name != "annotations"
    ]


def is_ours(value):
    return getattr(value, "__module__", "").startswith("bunqueue_py")


def describe(name, value):
    if inspect.isclass(value) and is_ours(value):
        return describe_class(name, value)
    return {name: describe_function(value) if inspect.isfunction(value) else {}}


def describe_function(function, skip=0):
    found = {"parameters": parameters_of(function, skip)}
    if inspect.iscoroutinefunction(function):
        found["async"] = True
    return found


def describe_class(name, cls):
    own, members = {}, {}
    if issubclass(cls, dict) and hasattr(cls, "__total__"):  # a TypedDict
        keys = cls.__required_keys__ | cls.__optional_keys__
        return {name: {"required": sorted(cls.__required_keys__)}} | {
            f"{name}.{key}": {} for key in keys
        }
    for base in filter(is_ours, reversed(cls.__mro__)):
        members |= {attribute: {} for attribute in attributes_of(base)}
        for member, value in vars(base).items():
            if not member.startswith("_") or member in SPECIAL_METHODS:
                members[member] = describe_member(value)
                # Python itself calls these methods, so their parameter names are not public.
                if member in SPECIAL_METHODS - {"__call__"}:
                    members[member].pop("parameters", None)
    if issubclass(cls, enum.Enum):
        members |= {key: {"value": shown(each.value)} for key, each in cls.__members__.items()}
    elif hasattr(cls, "_fields") and issubclass(cls, tuple):
        own = {"fields": list(cls._fields), "parameters": parameters_of(cls.__new__, 1)}
    elif not getattr(cls, "_is_protocol", False):
        constructors = [vars(base).get(m) for base in cls.__mro__ for m in ("__init__", "__new__")]
        for constructor in constructors:
            constructor = getattr(constructor, "__func__", constructor)
            if inspect.isfunction(constructor):
                own["parameters"] = parameters_of(constructor, 1, factories_of(cls))
                break
    if issubclass(cls, BaseException):
        own["caught as"] = [base.__name__ for base in cls.__mro__[1:-2] if base.__name__[0] != "_"]
    return {name: own} | {f"{name}.{member}": found for member, found in members.items()}


def attributes_of(cls):
    """The public attributes that the class annotates or that its `__init__` sets."""
    names = list(inspect.get_annotations(cls))
    with suppress(KeyError, OSError, TypeError):  # A generated method has no source.
        source = inspect.getsource(vars(cls)["__init__"])
        names += re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", source)
    return [name for name in names if not name.startswith("_")]


def describe_member(value):
    if isinstance(value, (classmethod, staticmethod)):
        skip = int(isinstance(value, classmethod))
        return describe_function(value.__func__, skip) | {"on the class": True}
    if inspect.isfunction(value):
        return describe_function(value, skip=1)
    return {"settable": True} if isinstance(value, property) and value.fset else {}


def factories_of(cls):
    fields = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else ()
    return {f.name: f.default_factory() for f in fields if callable(f.default_factory)}


def parameters_of(function, skip, defaults=None):
    """The parameters as Python writes them, such as `["a", "/", "b=1", "*", "c", "**more"]`."""
    found, previous = [], None
    parameters = list(inspect.signature(function).parameters.values())
    if parameters and parameters[0].kind is not inspect.Parameter.VAR_POSITIONAL:
        del parameters[:skip]
    for each in parameters:
        if previous is each.POSITIONAL_ONLY and each.kind is not previous:
            found.append("/")
        if each.kind is each.KEYWORD_ONLY and previous not in (each.kind, each.VAR_POSITIONAL):
            found.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        default = (defaults or {}).get(each.name, each.default)
        found.append(stars + each.name + ("" if default is each.empty else f"={shown(default)}"))
        previous = each.kind
    return [*found, "/"] if previous is inspect.Parameter.POSITIONAL_ONLY else found


def shown(value):
    if isinstance(value, enum.Enum):
        return shown(value.value)
    if isinstance(value, float) and value.is_integer():
        return repr(int(value))
    if isinstance(value, (set, frozenset)):
        return "{" + ", ".join(sorted(map(shown, value))) + "}"
    if inspect.isclass(value) or inspect.isroutine(value):
        return value.__name__
    if type(value) is object or type(value).__name__.startswith("_"):
        return "<not given>"
    return f"<{type(value).__name__}>" if is_ours(type(value)) else repr(value)


# -- comparing -------------------------------------------------------------------------------------


def breaks(then, now):
    """Yields each way in which a program that was written for `then` could fail with `now`."""
    for name, old in then.items():
        if (new := now.get(name)) is None:
            yield f"{name} is gone"
            continue
        for aspect, value in old.items():
            if aspect == "parameters" and aspect in new:
                yield from (f"{name}: {why}" for why in call_breaks(name, value, new[aspect]))
            elif aspect == "caught as" and set(value) <= set(new.get(aspect, ())):
                pass
            elif new.get(aspect) != value:
                yield f"{name}: {aspect} was {value}, and is {new.get(aspect)}"
        if "parameters" in new and "parameters" not in old:
            # The old description has no parameters if it is that of an attribute (with a lower-case
            # name), or of a class that inherited the constructor of a built-in base.
            if name.rpartition(".")[2].islower():
                yield f"{name} has become a function"
            else:
                inherited = ["*args"] if "caught as" in old else []
                yield from (f"{name}: {x}" for x in call_breaks(name, inherited, new["parameters"]))
        if new.get("async") and not old.get("async"):
            yield f"{name} has become a coroutine function"


class Parameters:
    def __init__(self, texts):
        self.positional, self.keywords, self.defaults, self.stars = [], set(), {}, set()
        by_position = True
        for text in texts:
            name, _, default = text.partition("=")
            if name == "/":
                self.keywords.clear()
            elif name.startswith("*"):
                by_position = False
                if name != "*":
                    self.stars.add("**" if name.startswith("**") else "*")
            else:
                self.defaults[name] = default or None
                self.keywords.add(name)
                self.positional += [name] * by_position


def call_breaks(function, then, now):
    old, new = Parameters(then), Parameters(now)
    present = {name: name for name in old.defaults}
    for position, name in enumerate(old.positional):
        found = new.positional[position] if position < len(new.positional) else None
        if found and (name not in old.keywords or ALIASES.get((function, name)) == found):
            present[name] = found
        elif found != name:
            yield f"{name} is no longer argument {position + 1}"
    for name, default in old.defaults.items():
        accepted = (default, EQUIVALENT_DEFAULTS.get((function, name, default), default))
        if name in old.keywords and name not in new.keywords:
            yield f"{name} is no longer a keyword"
        elif default is not None and new.defaults.get(present[name]) not in accepted:
            yield f"the default of {name} was {default}, and is {new.defaults.get(present[name])}"
    for name, default in new.defaults.items():
        if default is None and name not in present.values():
            yield f"{name} is required"
    for stars in sorted(old.stars - new.stars):
        yield f"{stars} is gone"
    if "*" in old.stars and len(new.positional) > len(old.positional):
        yield f"{new.positional[-1]} takes an argument that went to *"


if __name__ == "__main__":
    assert not unavailable_modules(), "install the extras web and django, for a complete list"
    lines = [
        f"{json.dumps(name)}: {json.dumps(found)}" for name, found in describe_package().items()
    ]
    Path(sys.argv[1]).write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
    print(f"{len(lines)} names of {Path(bunqueue_py.__file__).parent}")
