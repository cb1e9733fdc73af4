"""The surface: what the manuals of the releases from 0.10.0 on have shown to programs. `surface.txt.xz` lists it.

`record.py` runs this file, which adds the lines of a release to that list. Each kind of line has its own test:

python, field  the name can be imported, or is a field of its class
call           the function takes the call. `a=` is optional, and `*a` is given by name
cli            the command takes the option, with or without a VALUE, or that number of arguments
yaml           that kind of file has the key
grpc           the descriptor has the method, field or value
listed         a table of the manual that is generated from the code has the column, metric or code
named          the source still has the name. Such names come from tables of JSON keys, or tables written by hand
"""

import inspect
import lzma
import re
from enum import Enum
from functools import cache, reduce
from importlib import import_module
from inspect import Parameter
from pathlib import Path
from typing import get_args

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from pydantic import BaseModel
from typer.main import get_command

import gridaccord
from gridaccord.cli import app

LIST = Path(__file__).with_name("surface.txt.xz")
ROOT = Path(gridaccord.__file__).parents[1]
PACKAGES = ("actors", "coordinator", "gridaccord", "gridaccord_base", "protos", "topology")
MANUAL = (
    "README.md",
    "CONTRIBUTING.md",
    "docs/**/*.md",
    *(f"examples/**/*.{end}" for end in ("md", "py", "yaml", "ipynb")),
)
YAML_FILES = {
    "card": "coordinator.node.parties.folder:Card",
    "change": "gridaccord.cli.consortium.grid_file:ChangeFile",
    "clients": "gridaccord.member.openadr.clients:Clients",
    "consortium": "coordinator.node.setup.founding.terms:Consortium",
    "contracts": "coordinator.settings.contract_file:ContractFile",
    "gateway": "gridaccord.member.gateway.settings:GatewaySettings",
    "member": "coordinator.node.setup.members:Member",
    "node": "coordinator.node.setup.home:NodeSettings",
    "region": "coordinator.node.setup.founding.own_region:RegionFile",
    "scenario": "gridaccord:Scenario",
    "study": "gridaccord.studies.sweep.combinations:Study",
    "sweep": "gridaccord.studies.sweep.combinations:SweepFile",
    "tariffs": "gridaccord.retail.invoices.tariffs:TariffFile",
    "weather": "gridaccord.studies.adequacy.inputs:Weather",
}
GENERATED_LISTS = "run-tables|figures|measured-columns|sweep-columns|chain-sweep-columns|metrics|codes"
NAME_COLUMNS = ("Column", "Columns", "Attribute", "Frame", "Field", "Key")
STORED_SPELLINGS = {"yaml consortium intervals.tie_meters.blocks"}
"""The manual has each word of these keys, but not the keys."""


@cache
def pages(*patterns):
    """Return the texts of these files by their paths."""
    files = (file for pattern in patterns for file in sorted(ROOT.glob(pattern)))
    return {file: file.read_text(encoding="utf-8") for file in files}


def text(*patterns):
    return "\n".join(pages(*patterns).values())


@cache
def shown():
    """Return the names in the code of the manual."""
    chosen = text(*MANUAL)
    spans = " ".join(re.findall(r"`[^`]+`", re.sub(r"```.*?```", "", chosen, flags=re.DOTALL)))
    return {*re.findall(r"\w+", spans), *re.findall(r"(?:(?<=\.)|(?<=def ))\w+|\w+(?==|: |:\n|\()", chosen)}


def resolve(place):
    """Return `module`, `module:name` or `module:name.member`, or None."""
    module, _, names = place.partition(":")
    try:
        return reduce(getattr, names.split(".") if names else (), import_module(module))
    except ImportError, AttributeError:
        return None


def fields(value):
    """Return the fields of a data class or a pydantic model, which need not be attributes of the class."""
    return {*getattr(value, "__dataclass_fields__", ()), *getattr(value, "model_fields", ())}


def parameters(value):
    try:
        return None if isinstance(value, type(Enum)) else list(inspect.signature(value).parameters.values())
    except TypeError, ValueError:
        return None


@cache
def public_sections():
    """Return the text of each name in the reference of the Python interface, by the name's place."""
    reference = text("docs/reference/public.md").partition("generated: exports")[2].partition("end of exports")[0]
    sections = {}
    for name, section in re.findall(r"^### (\S+)\n(.*?)(?=^###? |\Z)", reference, re.M | re.DOTALL):
        module, _, last = name.rpartition(".")
        same = re.match(r"\nThis is \[`(\w+)`", section)
        sections[f"{module or 'gridaccord'}:{last}"] = sections[f"gridaccord:{same[1]}"] if same else section
    return sections


def python_lines():
    """Yield the public names, with those members and optional parameters that their sections show."""
    for place, section in public_sections().items():
        value = resolve(place)
        known = set(re.findall(r"(?<=`)\w+(?=[`:])|\w+(?=[=:(])", section))
        bases = [base for base in getattr(value, "__mro__", ()) if base.__module__.startswith(PACKAGES)]
        members = {key for base in bases for key in vars(base)} & known
        yield from (f"field {place}.{key}" for key in fields(value) & known - members)
        for part in (place, *(f"{place}.{member}" for member in members)):
            yield f"python {part}"
            is_called = not inspect.isclass(resolve(part)) or f"\n{place.partition(':')[2]}(" in section
            if is_called and (found := parameters(resolve(part))) is not None:
                yield f"call {part} ({', '.join(_shown_parameters(found, known))})"


def _shown_parameters(found, known):
    by_name = False
    for parameter in found:
        is_optional = parameter.default is not Parameter.empty
        if is_optional and parameter.name not in known:
            by_name = True  # This parameter may go, so later ones have no fixed position.
        elif parameter.kind not in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD):
            yield "*" * (by_name or parameter.kind is Parameter.KEYWORD_ONLY) + parameter.name + "=" * is_optional


def accepts(value, signature):
    """Return whether each call that a `signature` of the list allows still works."""
    if (found := parameters(value)) is None:
        return False
    words = [word for word in signature[1:-1].split(", ") if word]
    try:
        for given in (words, [word for word in words if word[-1] != "="]):
            by_name = {word.strip("*="): None for word in given if word[0] == "*"}
            inspect.Signature(found).bind(*given[: len(given) - len(by_name)], **by_name)
    except TypeError:
        return False
    positional = [word.rstrip("=") for word in words if word[0] != "*"]
    return positional == [one.name for one in found if one.kind is not Parameter.KEYWORD_ONLY][: len(positional)]


def command_lines(command, line):
    """Yield the lines of a command, and of those that its help lists."""
    context = command.make_context(command.name, [], resilient_parsing=True)
    yield line
    required = [one.required for one in context.command.params if one.param_type_name == "argument"]
    yield from (f"{line} with {count} arguments" for count in range(sum(required), len(required) + 1))
    for option in context.command.params:
        if option.param_type_name == "option":
            yield from (
                f"{line} {flag}{' VALUE' * (not option.is_flag)}" for flag in option.opts + option.secondary_opts
            )
    for name in getattr(context.command, "list_commands", lambda _: ())(context):
        if not (inner := context.command.get_command(context, name)).hidden:
            yield from command_lines(inner, f"{line} {name}")


def keys(kind, prefix=""):
    for inner in get_args(kind):
        yield from keys(inner, prefix)
    if inspect.isclass(kind) and not get_args(kind) and issubclass(kind, BaseModel):
        for name, field in kind.model_fields.items():
            for key in getattr(field.validation_alias, "choices", [field.validation_alias or name]):
                yield f"{prefix}{key}"
                yield from keys(field.annotation, f"{prefix}{key}.")


def yaml_lines():
    for file, place in YAML_FILES.items():
        yield from (f"yaml {file} {key}" for key in keys(resolve(place)))


def grpc_lines():
    for source in ROOT.glob("protos/gridaccord/v1/*.proto"):
        module = import_module(f"protos.gridaccord.v1.{source.stem}_pb2")
        file = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
        yield from (f"python {module.__name__}:{kind.name}" for kind in (*file.message_type, *file.enum_type))
        for service in file.service:
            for method in service.method:
                request = "stream " * method.client_streaming + method.input_type[1:]
                reply = "stream " * method.server_streaming + method.output_type[1:]
                yield f"grpc method /{file.package}.{service.name}/{method.name} ({request}) returns ({reply})"
        yield from _message_lines(file.package, file.message_type, file.enum_type)


def _message_lines(scope, messages, enums):
    yield from (f"grpc value {scope}.{enum.name}.{one.name} = {one.number}" for enum in enums for one in enum.value)
    for message in messages:
        for field in message.field:
            kind = field.type_name[1:] or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
            repeated = "repeated " * (field.label == FieldDescriptorProto.LABEL_REPEATED)
            yield f"grpc field {scope}.{message.name}.{field.name} = {field.number} {repeated}{kind}"
        yield from _message_lines(f"{scope}.{message.name}", message.nested_type, message.enum_type)


def listed_lines():
    """Yield the names in the generated tables. `tests/docs/` checks that these tables follow the code."""
    generated = rf"<!-- generated: ({GENERATED_LISTS})(?:-[a-z-]+)? -->\n\n((?:\|.*\n)+)"
    for kind, table in re.findall(generated, text("docs/**/*.md")):
        for name, rest in re.findall(r"^\| `([^`]+)`(.*)", table, re.M):
            yield f"listed {kind} {name}"
            if kind == "run-tables":
                yield from (f"listed {kind} {name} {one}" for one in re.findall(r"`(\w+)`", rest.split(" | ")[-1]))


@cache
def words_of_source():
    """Return the words of the source, its short strings in their quotes, and its routes."""
    code = text(*(f"{package}/**/*.py" for package in PACKAGES))
    return {*re.findall(r"\w+", code), *re.findall(r'(?<=")/[\w./{}]+|"[\w.]+"', re.sub(r":\w+}", "}", code))}


def is_in_source(name):
    """A server may also match a route part by part."""
    return name in words_of_source() or words_of_source() >= {f'"{part}"' for part in name.split("/") if part}


def named_lines():
    """Yield the routes, and the names in the tables of JSON keys and in those that are written by hand."""
    routes = text("docs/reference/public.md").partition("## Routes")[2]
    yield from (f"named route {route}" for route in re.findall(r"`(?:GET |POST )?(/[^`]+)`", routes))
    for file, page in pages("docs/reference/*.md").items():
        by_hand = re.sub(r"<!-- generated: (?!json-).*\n\n(\|.*\n)+", "", page)
        for header, rows in re.findall(r"^\| (.*) \|\n\|---.*\n((?:\|.*\n)+)", by_hand, re.M):
            columns = [number for number, title in enumerate(header.split(" | ")) if title in NAME_COLUMNS]
            cells = " ".join(row.split(" | ")[number] for row in rows.splitlines() for number in columns)
            yield from (
                f"named {file.stem} {name}" for name in re.findall(r"`([a-z]\w*)`", cells) if is_in_source(name)
            )


@cache
def exact_lines():
    """Return today's lines of those kinds that must stay word for word."""
    return {*command_lines(get_command(app), "cli gridaccord"), *yaml_lines(), *grpc_lines(), *listed_lines()}


def works(line):
    """Return whether a program that relies on a line of the list works today."""
    kind, place, rest = [*line.split(" ", 2), ""][:3]
    owner, _, member = place.rpartition(".")
    match kind:
        case "python" | "field":
            is_member = ":" in owner and (hasattr(resolve(owner), member) or member in fields(resolve(owner)))
            return is_member or resolve(place) is not None
        case "call":
            return accepts(resolve(place), rest)
        case "named":
            return is_in_source(rest)
    return line in exact_lines()


def documented():
    """Return the lines of today's manual."""
    unnamed_keys = {line for line in yaml_lines() if not shown() >= set(line.split()[2].split("."))}
    return {*python_lines(), *named_lines(), *exact_lines()} - unnamed_keys - STORED_SPELLINGS


def promised():
    return lzma.decompress(LIST.read_bytes()).decode().splitlines()


if __name__ == "__main__":
    LIST.write_bytes(lzma.compress("\n".join(sorted({*promised(), *documented()})).encode() + b"\n"))
