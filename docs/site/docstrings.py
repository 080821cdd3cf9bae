"""Prepares docstrings and types for the reference, both on the site and in docs/reference/api/."""

import re
from typing import Any

import griffe

EXAMPLE = re.compile(r"^>>>.*(?:\n.+)*", re.M)
# What the reference shows instead of classes, aliases and type variables that are not public.
PUBLIC_TYPES = {
    "Manager": "QueueManager",
    "Datetimes": "list[datetime]",
    "EventType": "str",
    "Hook": "Callable",
    "LogLevel": "str",
    "PeriodicDecorator": "Callable[[Callable], Task]",
    "QueueCollector": "prometheus_client.registry.Collector",
    "Reason": "FailureReason | str",
    "RetryRule": "type[BaseException] | Callable | Sequence",
    "ScheduledJobs": "list[ScheduledJob]",
    "Schedulers": "list[Scheduler]",
    "StepKind": "str",
    "StepStatus": "str",
    "_Class": "type",
    "_EnqueueHookT": "Callable",
    "_HookT": "Callable",
    "_J": "Job",
    "_LifespanT": "Callable",
    "_R": "R",
}


class ExamplesAsCode(griffe.Extension):
    """Shows the examples of docstrings as code: in Markdown, a bare `>>>` begins a quotation."""

    def on_instance(self, *, obj: griffe.Object, **kwargs: Any) -> None:
        if obj.docstring:
            obj.docstring.value = EXAMPLE.sub(r"```pycon\n\g<0>\n```", obj.docstring.value)


class PublicTypes(griffe.Extension):
    """Replaces internal names in return types and in the types of attributes."""

    def on_function(self, *, func: griffe.Function, **kwargs: Any) -> None:
        for variant in (func, *(func.overloads or ())):
            variant.returns = public_type(variant.returns)

    def on_attribute(self, *, attr: griffe.Attribute, **kwargs: Any) -> None:
        attr.annotation = public_type(attr.annotation)


def public_type(annotation: str | griffe.Expr | None) -> str | griffe.Expr | None:
    text = re.sub(r"\w+", lambda name: PUBLIC_TYPES.get(name[0], name[0]), str(annotation))
    # The site links the names in an expression, but not those in a string.
    return annotation if text == str(annotation) else text


class RuntimeMethods(griffe.Extension):
    """Describes the methods whose docstring `help()` finds, but a parser of the source does not."""

    def on_class(self, *, cls: griffe.Class, **kwargs: Any) -> None:
        for name, member in list(cls.members.items()):
            if member.is_alias or member.docstring:
                continue
            if member.is_attribute and str(member.value).startswith("_off_loop("):
                cls.set_member(name, async_method(member))
            elif member.is_function and not name.startswith("_"):
                inherited = (base[name].docstring for base in cls.mro() if name in base.members)
                member.docstring = next(filter(None, inherited), None)


def async_method(attribute: griffe.Attribute) -> griffe.Function:
    """The method that a line such as `push = _off_loop(Manager.push)` creates."""
    blocking = attribute.modules_collection[attribute.value.arguments[0].canonical_path]
    method = griffe.Function(
        attribute.name,
        lineno=attribute.lineno,
        parameters=blocking.parameters,
        returns=blocking.returns,
        docstring=griffe.Docstring(f"See `QueueManager.{attribute.name}`."),
    )
    method.labels.add("async")
    return method
