"""The surface of a release: everything that a user's program may name. Each line describes one thing.

To record a release, run this file with that release's Python: `python surface.py COMMIT.surface.xz`.
The records before 0.4.0 have every Python name, because those releases did not say which were public.
"""

import inspect
import lzma
import pkgutil
import re
import sys
from enum import Enum
from functools import cache, reduce
from importlib import import_module
from importlib.util import find_spec
from inspect import Parameter
from pathlib import Path
from typing import get_args

from pydantic import BaseModel
from typer.main import get_command

PACKAGES = ("gridaccord_base", "topology", "protos", "coordinator", "actors", "gridaccord")
_FILES = (
    *("Card", "ChangeFile", "Clients", "Consortium", "ContractFile", "GatewaySettings", "Member", "NodeSettings"),
    *("RegionFile", "Scenario", "Study", "SweepFile", "TariffFile", "Weather"),
)
"""The classes of the files that users write."""
_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIABLE = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


@cache
def modules():
    tops = [import_module(name) for name in PACKAGES if find_spec(name)]
    names = [one.name for top in tops for one in pkgutil.walk_packages(top.__path__, f"{top.__name__}.")]
    return [import_module(name) for name in names if "._" not in name]


def definitions():
    for module in modules():
        for name, value in list(vars(module).items()):
            if callable(value) and name[0] != "_" and getattr(value, "__module__", None) == module.__name__:
                yield f"{module.__name__}:{name}", value


def public_names():
    """Yield the places of the names that the release exports, or lists on its page of public names."""
    package = import_module("gridaccord")
    yield from (f"gridaccord:{name}" for name in package.__all__)
    page = (Path(package.__file__).parents[1] / "docs/reference/public.md").read_text(encoding="utf-8")
    for module, cell in re.findall(r"^\| `([\w.]+)` \| (`.*?) \|", page, re.MULTILINE):
        yield from (f"{module}:{name}" for name in re.findall(r"`(\w+)`", cell))


def _members(value):
    """Return the names that a module defines, or that a class and its bases in this project define."""
    if inspect.ismodule(value):
        return [name for name, member in vars(value).items() if getattr(member, "__module__", "") == value.__name__]
    bases = value.__mro__ if inspect.isclass(value) else ()
    return [name for base in bases if base.__module__.startswith(PACKAGES) for name in vars(base)]


def python_lines():
    """Yield `python PLACE`, followed by the parameters if the thing can be called."""
    for place in public_names():
        value = pkgutil.resolve_name(place)
        yield f"python {place}{_signature(value)}"
        for name in _members(value):
            if name[0] != "_":
                yield f"python {place}.{name}{_signature(getattr(value, name))}"
        yield from (f"field {place}.{name}" for name in _fields(value) if name[0] != "_")


def _fields(value):
    """Return the fields of a data class or a pydantic model, which need not be attributes of the class."""
    return {*getattr(value, "__dataclass_fields__", ()), *getattr(value, "model_fields", ())}


def _signature(value):
    """`a` is required, `a=` is optional, and `*a` can only be given by name."""
    parameters = _parameters(value)
    if parameters is None:
        return ""
    named = [one for one in parameters if one.kind not in _VARIABLE]
    words = ["*" * (one.kind not in _POSITIONAL) + one.name + "=" * (one.default is not one.empty) for one in named]
    return f" ({','.join(words)})"


def _parameters(value):
    try:
        return None if isinstance(value, type(Enum)) else list(inspect.signature(value).parameters.values())
    except (TypeError, ValueError):
        return None


def python_problem(line):
    """Say why a program that relies on a line of `python_lines` would fail today. Return "" if it would not."""
    _, place, *signature = line.split()
    module, _, names = place.partition(":")
    try:
        value = reduce(getattr, names.split(".") if names else (), import_module(module))
    except (ImportError, AttributeError):
        return "is gone"
    if signature and not _accepts(value, [word for word in signature[0][1:-1].split(",") if word]):
        return f"now takes{_signature(value)}"
    return ""


def _accepts(value, words):
    parameters = _parameters(value)
    if parameters is None:
        return callable(value)
    renamed = _renamed(value)
    words = [word.replace(name := word.strip("*="), renamed.get(name, name)) for word in words]
    then = [word.rstrip("=") for word in words if word[0] != "*"]
    now = [one.name for one in parameters if one.kind in _POSITIONAL]
    try:
        for given in (words, [word for word in words if word[-1] != "="]):
            by_name = {word.strip("*="): None for word in given if word[0] == "*"}
            inspect.Signature(parameters).bind(*given[: len(given) - len(by_name)], **by_name)
    except TypeError:
        return False
    return all(old == new for old, new in zip(then, now, strict=False))


def _renamed(value):
    """Return the earlier names that a function or a class still takes, each with today's."""
    if inspect.isclass(value) and issubclass(value, BaseModel):
        fields = value.model_fields.items()
        return {key: name for name, field in fields for key in getattr(field.validation_alias, "choices", ())}
    return getattr(value.__init__ if inspect.isclass(value) else value, "old_parameters", {})


def command_lines(command=None, path="command gridaccord"):
    command = command or get_command(import_module("actors.cli").app)
    context = command.make_context(command.name, [], resilient_parsing=True)
    required = [one.required for one in context.command.params if one.param_type_name == "argument"]
    yield from (f"{path} with {count} arguments" for count in range(sum(required), len(required) + 1))
    for one in context.command.params:
        if one.param_type_name == "option":
            yield from (f"{path} {flag}{' VALUE' * (not one.is_flag)}" for flag in one.opts + one.secondary_opts)
    for name in getattr(context.command, "list_commands", lambda _: ())(context):
        yield from command_lines(context.command.get_command(context, name), f"{path} {name}")


def key_lines():
    for place, value in definitions():
        if place.partition(":")[2] in _FILES:
            yield from _keys(value, f"key {value.__name__}")


def _keys(kind, path):
    if inspect.isclass(kind) and not get_args(kind) and issubclass(kind, BaseModel):
        for name, field in kind.model_fields.items():
            for key in getattr(field.validation_alias, "choices", [field.validation_alias or name]):
                yield f"{path}.{key}"
                yield from _keys(field.annotation, f"{path}.{key}")
    for inner in get_args(kind):
        yield from _keys(inner, path)


def column_lines():
    tables, sweep = import_module("actors.results.tables"), import_module("actors.sweep.columns")
    kinds = ("TABLES", "PROOFS", "AC_TABLES", "DAY_AHEAD_TABLES", "OPTIONAL_TABLES")
    for table in (table for kind in kinds for table in getattr(tables, kind)):
        yield from (f"column {table.name}.{one.name} {one.type}" for one in table.columns)
    columns = [one for one in (*sweep.FIGURES, *vars(sweep).values()) if isinstance(one, tables.Column)]
    yield from (f"column sweep.{one.name} {one.type}" for one in columns)
    for place, value in definitions():
        if place.endswith(":ResultFolder"):
            files = inspect.getmodule(value)._COLUMNS
            yield from (f"column {file}.csv {name}" for file, names in files.items() for name in names.split())


def service_lines():
    for file in (module.DESCRIPTOR for module in modules() if module.__name__.endswith("_pb2")):
        for method in (method for service in file.services_by_name.values() for method in service.methods):
            yield f"grpc {method.full_name} {method.input_type.name} {method.output_type.name}"
            yield f"grpc {method.full_name} streams in: {method.client_streaming}, out: {method.server_streaming}"
        yield from _message_lines(file.message_types_by_name.values(), file.enum_types_by_name.values())
    for place, value in definitions():
        if place.endswith(":NodeMetrics"):
            yield from (f"metric {one.name} {one.type}" for one in value().registry.collect())


def _message_lines(messages, enums):
    for enum in enums:
        yield from (f"grpc {enum.full_name}.{value.name} = {value.number}" for value in enum.values)
    for message in messages:
        for field in message.fields:
            yield f"grpc {field.full_name} = {field.number} of type {field.type}"
            if field.is_repeated:
                yield f"grpc {field.full_name} is repeated"
            if kind := field.message_type or field.enum_type:
                yield f"grpc {field.full_name} holds {kind.full_name}"
        yield from _message_lines(message.nested_types, message.enum_types)


@cache
def listed():
    """Return all lines except those of `python_lines`."""
    return {*command_lines(), *key_lines(), *column_lines(), *service_lines()}


def problem(line):
    """Say why a line of an earlier release does not hold today. Return "" if it holds."""
    if line.startswith("python "):
        return python_problem(line)
    if line.startswith("field "):
        place, _, name = line.removeprefix("field ").rpartition(".")
        is_field = not python_problem(f"python {place}") and name in _fields(pkgutil.resolve_name(place))
        return "" if is_field else python_problem(f"python {place}.{name}")
    return "" if line in listed() else "is gone"


if __name__ == "__main__":
    with lzma.open(sys.argv[1], "wt", encoding="utf-8") as record:
        print(*sorted({*listed(), *python_lines()}), sep="\n", file=record)
