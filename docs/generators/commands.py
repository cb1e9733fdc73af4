"""The commands of `gridaccord`, from the Typer app."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from enum import Enum
from typing import Any

from docs.generators.text import code_list, inline, sentence, table
from gridaccord.cli import COMMANDS, load

_Row = tuple[str, str]
"""The names and the meaning of an argument or option."""
_USUAL_HOME = ("`HOME`", "The folder of a node.")
"""The page explains this argument once, at its top."""


def commands() -> str:
    """Return a section for each command, by the tasks of `gridaccord --help`, and then the options that they share."""
    by_task: dict[str, dict[str, Any]] = {}
    for name in COMMANDS:
        command = load(name)
        by_task.setdefault(command.rich_help_panel or "Others", {}).update(_leaves(name, command))
    users = _users_of_shared_options(by_task.values())
    parts = []
    for task, listed in by_task.items():
        parts += [f"## {task}", ", ".join(f"[`{name}`](#{name.replace(' ', '-')})" for name in listed) + "."]
        parts += [part for name, command in listed.items() for part in _section(name, command, users)]
    meanings = Counter(option for option, _ in users)
    shared = ([*row, code_list(names) if meanings[row[0]] > 1 else ""] for row, names in sorted(users.items()))
    parts += ["## Shared options", table(["Option", "Meaning", "Commands, if it has several meanings"], shared)]
    return "\n\n".join([*parts, "<!-- end of commands -->"])


def _leaves(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Yield a command with its name, or its subcommands if it has any."""
    if not hasattr(command, "commands"):
        yield name, command
        return
    for word, inner in command.commands.items():
        yield from _leaves(f"{name} {word}", inner)


def _users_of_shared_options(tasks: Iterable[dict[str, Any]]) -> dict[_Row, list[str]]:
    """Return the commands that have each shared option. Arguments and required options stay with their commands."""
    users: dict[_Row, list[str]] = {}
    for listed in tasks:
        for name, command in listed.items():
            for option in command.params:
                if option.param_type_name == "option" and not option.required and not option.hidden:
                    users.setdefault((_names(option), _meaning(option)), []).append(name)
    return {row: names for row, names in users.items() if len(names) > 1}


def _section(name: str, command: Any, shared: Collection[_Row]) -> Iterator[str]:
    shown = [parameter for parameter in command.params if not parameter.hidden]
    arguments = [_placeholder(one) for one in shown if one.param_type_name == "argument"]
    yield f"### {name}"
    yield f"`{' '.join(['gridaccord', name, *arguments])}`"
    yield from map(inline, command.help.split("\n\n"))
    rows = [(_names(parameter), _meaning(parameter)) for parameter in shown]
    if own_rows := [row for row in rows if row not in shared and row != _USUAL_HOME]:
        yield table(["Argument or option", "Meaning"], own_rows)
    if shared_names := [row[0] for row in rows if row in shared]:
        yield f"[Shared options](#shared-options): {', '.join(shared_names)}."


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
