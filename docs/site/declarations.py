"""Writes the declaration of a class, function or attribute on one line."""

import griffe
from griffe import ParameterKind

Documented = griffe.Object | griffe.Alias


def declaration(obj: Documented) -> str:
    """The name, with the parameters of a class or function, or with the type of an attribute."""
    if obj.is_attribute:
        return attribute_text(obj)
    if obj.is_function:
        prefix = "async " if "async" in obj.labels else ""
        returns = f" -> {type_text(obj.returns)}" if obj.returns else ""
        return f"{prefix}{obj.name}({parameters(obj)}){returns}"
    if constructor := obj.all_members.get("__init__"):
        return f"{obj.name}({parameters(constructor)})"
    return obj.name


def attribute_text(attribute: Documented) -> str:
    text = attribute.name
    if attribute.annotation:
        text += f": {type_text(attribute.annotation)}"
        if isinstance(attribute.value, griffe.ExprCall):
            return text  # The call creates a descriptor, and is not a default.
    # The signature of a dataclass already shows the defaults of its fields.
    is_field = "dataclass" in attribute.parent.labels
    is_constant = attribute.labels & {"class-attribute", "module-attribute"}
    if attribute.value and is_constant and not is_field:
        text += f" = {attribute.value}"
    return text


def type_text(annotation: str | griffe.Expr) -> str:
    return str(annotation).replace("lazy_types.", "").replace("bunqueue_py.", "")


def parameters(function: Documented) -> str:
    """The names and defaults of the public parameters."""
    declared = list(function.parameters)
    if function.parent.is_class and "staticmethod" not in function.labels:
        del declared[0]  # Callers do not pass `self` or `cls`.
    by_kind: dict[ParameterKind, list[str]] = {kind: [] for kind in ParameterKind}
    for parameter in declared:
        if not parameter.name.startswith("_"):
            by_kind[parameter.kind].append(parameter_text(parameter))
    if by_kind[ParameterKind.positional_only]:
        by_kind[ParameterKind.positional_only].append("/")
    if by_kind[ParameterKind.keyword_only] and not by_kind[ParameterKind.var_positional]:
        by_kind[ParameterKind.var_positional].append("*")
    return ", ".join(text for texts in by_kind.values() for text in texts)


def parameter_text(parameter: griffe.Parameter) -> str:
    if parameter.kind is ParameterKind.var_positional:
        return f"*{parameter.name}"
    if parameter.kind is ParameterKind.var_keyword:
        # `Unpack[JobOptions]` tells the reader where the accepted keywords are listed.
        unpacks = str(parameter.annotation).startswith("Unpack[")
        return f"**{parameter.name}: {parameter.annotation}" if unpacks else f"**{parameter.name}"
    if parameter.default is None:
        return parameter.name
    return f"{parameter.name}={default_text(parameter)}"


def default_text(parameter: griffe.Parameter) -> str:
    """The default, with a constant replaced by its value if that is a literal or arithmetic."""
    default = parameter.default
    if isinstance(default, griffe.ExprCall) and str(default.function) == "_Unset":
        return str(default.arguments[0])  # The number of a retention setting in `ManagerConfig`.
    if not isinstance(default, griffe.ExprName):
        return str(default)
    try:
        constant = parameter.function.modules_collection[default.canonical_path]
    except KeyError:  # The name is a builtin, or belongs to another package.
        return str(default)
    if constant.is_attribute and isinstance(constant.value, str | griffe.ExprBinOp):
        return str(constant.value)
    return str(default)
