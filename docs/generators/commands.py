"""The commands of `gridaccord`, from the Typer app."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from typing import Any

from docs.generators.text import first_sentence, inline, sentence, table
from gridaccord.cli import COMMANDS, load


def commands() -> str:
    """Return a table of all commands, and then a section for each, by the tasks of `gridaccord --help`."""
    by_task: dict[str, dict[str, Any]] = {}
    for name in COMMANDS:
        command = load(name)
        by_task.setdefault(command.rich_help_panel or "Others", {}).update(_leaves(name, command))
    parts = []
    for task, listed in by_task.items():
        rows = ([f"[`{name}`](#{name.replace(' ', '-')})", first_sentence(one.help)] for name, one in listed.items())
        parts += [f"## {task}", table(["Command", "Purpose"], rows)]
        parts += [part for name, command in listed.items() for part in _section(name, command)]
    return "\n\n".join([*parts, "<!-- end of commands -->"])


def _leaves(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yield a command with its name, or its subcommands if it has any."""
    if not hasattr(command, "commands"):
        yield name, command
        return
    for word, inner in command.commands.items():
        yield from _leaves(f"{name} {word}", inner)


def _section(name: str, command: Any) -> Iterator[str]:
    shown = [parameter for parameter in command.params if not parameter.hidden]
    arguments = [_placeholder(one) for one in shown if one.param_type_name == "argument"]
    yield f"### {name}"
    yield f"`{' '.join(['gridaccord', name, *arguments])}`"
    yield from map(inline, command.help.split("\n\n"))
    yield table(["Argument or option", "Meaning"], ([_names(one), _meaning(one)] for one in shown))


def _placeholder(argument: Any) -> str:
    return str(argument.metavar or argument.name).upper()


def _names(parameter: Any) -> str:
    """Return an argument, or all names of an option. A required option is bold."""
    if parameter.param_type_name == "argument":
        return f"`{_placeholder(parameter)}`"
    value = f" {parameter.metavar}" if parameter.metavar and not parameter.is_flag else ""
    names = f"`{'/'.join([*parameter.opts, *parameter.secondary_opts])}{value}`"
    return f"**{names}**" if parameter.required else names


def _meaning(parameter: Any) -> str:
    """Return the help of a parameter, with its choices and its default."""
    assert parameter.help, f"{parameter.name} needs a help text"
    sentences = [sentence(inline(parameter.help))]
    if choices := parameter.type_descriptor.choices:
        # The order of a Literal's values depends on the order of imports.
        sentences.append(f"One of {', '.join(sorted(map(_value, choices)))}.")
    default = parameter.default
    if parameter.secondary_opts and default is not None:
        sentences.append(f"Default: `{(parameter.opts if default else parameter.secondary_opts)[0]}`.")
    elif parameter.show_default and default is not False and default not in (None, "", (), []):
        sentences.append(f"Default: {_value(default)}.")
    return " ".join(sentences)


def _value(value: object) -> str:
    plain = value.value if isinstance(value, Enum) else value
    return f"`{plain:.15g}`" if isinstance(plain, float) else f"`{plain}`"
