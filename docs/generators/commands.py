"""The commands of `gridaccord`, from the Typer app."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from docs.generators.text import first_sentence, table
from gridaccord.cli import COMMANDS, load


def commands() -> str:
    """Return a row for each command, below the task under which `gridaccord --help` lists it."""
    by_task: dict[str, list[list[str]]] = {}
    for name in COMMANDS:
        command = load(name)
        by_task.setdefault(command.rich_help_panel or "Others", []).extend(_rows(name, command))
    rows = (row for task, listed in by_task.items() for row in ([f"**{task}**", "", ""], *listed))
    return table(["Command", "Purpose", "Options"], rows)


def _rows(name: str, command: Any) -> Iterator[list[str]]:
    if hasattr(command, "commands"):
        for word, inner in command.commands.items():
            yield from _rows(f"{name} {word}", inner)
        return
    shown = [parameter for parameter in command.params if not parameter.hidden]
    arguments = [(one.metavar or one.name).upper() for one in shown if one.param_type_name == "argument"]
    options = [_option(one) for one in shown if one.param_type_name == "option"]
    yield [f"`{' '.join([name, *arguments])}`", first_sentence(command.help), " ".join(options)]


def _option(option: Any) -> str:
    """Return all names of an option, in bold if it is required."""
    names = f"`{'/'.join([*option.opts, *option.secondary_opts])}`"
    return f"**{names}**" if option.required else names
