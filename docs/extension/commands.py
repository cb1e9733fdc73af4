"""The commands of `gridaccord`, from the Typer app."""

from __future__ import annotations

from enum import Enum
from typing import Any

from docs.extension.text import inline, table
from gridaccord.cli import COMMANDS, load


def commands() -> str:
    """Return the commands by task, and a section for each with its arguments and options."""
    found = {name: load(name) for name in COMMANDS}
    groups: dict[str, list[str]] = {}
    for name, command in found.items():
        groups.setdefault(command.rich_help_panel or "Others", []).append(f"[{name}](#{name})")
    overview = table(["task", "commands"], ([group, ", ".join(links)] for group, links in groups.items()))
    return "\n\n".join([overview, *(_section(name, command) for name, command in found.items())])


def _section(name: str, command: Any) -> str:
    arguments = [one for one in command.params if one.param_type_name == "argument"]
    options = [one for one in command.params if one.param_type_name == "option" and one.name != "help"]
    inside = getattr(command, "commands", {})
    usage = " ".join(["gridaccord", name, *map(_place, arguments), "COMMAND" if inside else "[OPTIONS]"])
    parts = [f"{'###' if ' ' in name else '##'} {name}", f"```text\n{usage}\n```", inline(command.help or "")]
    if arguments:
        parts.append(table(["argument", "meaning"], ([f"`{_place(one)}`", _meaning(one)] for one in arguments)))
    if options:
        rows = ([_names(one), _default(one), _meaning(one)] for one in options)
        parts.append(table(["option", "default", "meaning"], rows))
    parts += [_section(f"{name} {word}", inner) for word, inner in inside.items()]
    return "\n\n".join(parts)


def _place(argument: Any) -> str:
    """Return what stands for an argument or a value."""
    return str(argument.metavar or argument.name.upper())


def _names(option: Any) -> str:
    """Return the names of an option, each with its value."""
    value = "" if option.is_flag else f" {_place(option)}"
    return ", ".join(f"`{name}{value}`" for name in (*option.opts, *option.secondary_opts))


def _default(option: Any) -> str:
    if option.required:
        return "required"
    value = option.default.value if isinstance(option.default, Enum) else option.default
    return "" if value is None or value is False or value == "" else f"`{value}`"


def _meaning(parameter: Any) -> str:
    """Return the help text with the values that are allowed."""
    text = inline(parameter.help or "")
    if isinstance(parameter.default, Enum):
        text += " One of " + ", ".join(f"`{one.value}`" for one in type(parameter.default)) + "."
    bounds = [
        f"{word} {edge:,.15g}" for word, edge in (("at least", parameter.min), ("at most", parameter.max)) if edge
    ]
    return f"{text} {' and '.join(bounds).capitalize()}." if bounds else text
