"""Describes the public names of the package, and their parameters."""

import dataclasses
import enum
import inspect
import re
import sys
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec

MODULES = ("", ".steps", ".steps.aio", ".testing", ".web", ".django")

UNEXPORTED = """AsyncCalls AsyncFlow AsyncQueue AsyncTask Cancellation DeadLetterQueue
    DeduplicationKeys EventHub ManagerSchedulers Metrics OtherOptions QueueGroup QueueGroups
    QueueLimits QueueSchedulers ReadonlyManager StallCheck TaskWorkerOptions Timeline Webhooks
    Workers""".split()
"""Classes that programs use without importing them, such as that of `queue.dlq`. They are listed by
their bare names and without their constructors."""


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


def describe_package():
    found = {}
    for suffix in MODULES:
        name = f"bunqueue_py{suffix}"
        if name in unavailable_modules():
            continue
        module = import_module(name)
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
