"""Every command in a block, in a sentence or in the welcome text exists, and so do its options and example files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import typer
from typer.main import get_command

from gridaccord import cli
from tests.docs.pages import PAGES, ROOT, blocks

TARGETS = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)
ARGUMENTS = r"(?=([^|;&)\n]*))"
OPTION = re.compile(r"(?<=\s)-{1,2}[a-z][a-z0-9-]*")
load = cache(cli.load)


def options(command: Any) -> set[str]:
    """Return the options of a Typer command."""
    return {"--help", *(option for one in command.params for option in (*one.opts, *one.secondary_opts))}


def runnable(module: str) -> str:
    """Return the module that `python -m MODULE` runs."""
    return f"{module}.__main__" if (ROOT / module.replace(".", "/")).is_dir() else module


def source(module: str) -> Path:
    """Return the file of one of the project's modules."""
    return ROOT / f"{runnable(module).replace('.', '/')}.py"


def module_options(module: str) -> set[str]:
    """Return the options of `python -m MODULE`, which uses argparse or Typer."""
    if found := re.findall(r'add_argument\(\s*"(--[\w-]+)"', source(module).read_text(encoding="utf-8")):
        return set(found)
    app = typer.Typer(add_completion=False)
    app.command()(import_module(runnable(module)).main)
    return options(get_command(app))


def unknown(commands: str) -> Iterator[str]:
    """Yield the commands, options, targets, modules and example files in a script that do not exist."""
    text = re.sub(r"'[^']*'|\s#.*|\\\n|\$\((?!gridaccord)[^()]*\)", " ", commands)
    for name, arguments in re.findall(rf"\bgridaccord ([a-z][a-z-]*){ARGUMENTS}", text):
        command = load(name) if name in cli.COMMANDS else None
        if command and hasattr(command, "commands") and arguments.split():
            command = command.commands.get(arguments.split()[0])
        yield from set(OPTION.findall(arguments)) - options(command) if command else [name + arguments]
    for module, arguments in re.findall(
        rf"python -m ((?:gridaccord|benchmarks|coordinator|tests)[\w.]*){ARGUMENTS}", text
    ):
        if not source(module).is_file():
            yield module
        elif used := set(OPTION.findall(arguments)):
            yield from used - module_options(module)
    yield from (target for target in re.findall(r"^make ([a-z-]+)", text, re.MULTILINE) if target not in TARGETS)
    paths = re.findall(r"\b(?:tests/)?(?:examples|benchmarks)/[\w./@-]+", text)
    yield from (path for path in paths if not (ROOT / path).exists())


@pytest.mark.parametrize("page", PAGES)
def test_the_commands_of_a_page_exist(page: str) -> None:
    prose = re.sub(r"```[\s\S]*?```", "", PAGES[page].read_text(encoding="utf-8"))
    inline = [" ".join(code.split()) for code in re.findall(r"`([^`]+)`", prose)]
    scripts = [block.text for block in blocks(page) if block.language == "sh"]
    assert [(name, text) for text in (*inline, *scripts) for name in unknown(text)] == []


def test_the_commands_of_the_welcome_text_exist() -> None:
    assert list(unknown(cli.WELCOME)) == []


@pytest.mark.parametrize(
    "command",
    [
        "gridaccord wrong",
        "gridaccord contract wrong",
        "gridaccord submit $home $(head -n 1 file) \\\n --wrong",
        "gridaccord run examples/wrong.yaml",
        "python -m benchmarks.wrong",
        "python -m benchmarks.pglib --quick --wrong",
        "python -m benchmarks.day --quick --wrong",
        "make wrong",
    ],
)
def test_a_mistake_is_found(command: str) -> None:
    (found,) = unknown(command)
    assert "wrong" in found
