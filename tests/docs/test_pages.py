"""Readers get what the pages promise: quick pages run from top to bottom, and the blocks of all pages are valid."""

from __future__ import annotations

import ast
import importlib.util
import re
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from actors import cli
from actors.gateway.settings import GatewaySettings
from actors.scenario.scenario import Scenario
from actors.sweep.combinations import SweepFile
from coordinator.node.setup.consortium import Consortium
from coordinator.node.setup.contract_file import ContractFile
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import read_settings
from tests.docs.pages import LONG_WALKS, PAGES, QUICK_WALKS, ROOT, Block, blocks, walk

ALL = [block for page in PAGES for block in blocks(page)]
COMMANDS = {name: cli.load(name) for name in cli.COMMANDS}
TARGETS = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)
READERS: tuple[tuple[type[BaseModel], dict[str, str]], ...] = (
    (Scenario, {"name": "x", "case": "x"}),
    (SweepFile, {"name": "x", "scenario": "x"}),
    (ContractFile, {"contracts": "[]"}),
    (GatewaySettings, {"home": "x", "chain": "x", "devices": "{x: {}}"}),
    (Consortium, {"name": "x", "organizations": "[{name: x, address: 'x:1'}]", "chains": "[{name: x}]"}),
)
"""The readers of YAML files, with the keys that a part of a file may lack."""


def of(*languages: str) -> list[Any]:
    """Return the blocks in these languages as parameters of a test."""
    found = [block for block in ALL if block.language in languages]
    return [pytest.param(block, id=f"{block.page}-{number}") for number, block in enumerate(found)]


@pytest.mark.parametrize("pages", QUICK_WALKS, ids=lambda pages: pages[0])
def test_a_reader_gets_what_the_page_shows(pages: list[str], tmp_path: Path, pytestconfig: pytest.Config) -> None:
    walk(pages, tmp_path, rewrite=pytestconfig.getoption("--rewrite"))


def test_every_page_with_commands_is_read() -> None:
    walked = [page for pages in (*QUICK_WALKS, *LONG_WALKS) for page in pages]
    assert sorted(walked) == sorted({block.page for block in ALL if block.runs})


@pytest.mark.parametrize("block", of("sh"))
def test_commands_and_their_options_exist(block: Block) -> None:
    text = re.sub(r"'[^']*'|\s#.*", " ", block.text)
    for name, arguments in re.findall(r"\bgridaccord ([a-z]+)([^|;&$)\n]*)", text):
        assert name in COMMANDS, f"there is no command {name}"
        command = COMMANDS[name]
        if hasattr(command, "commands"):
            command = command.commands[arguments.split()[0]]
        options = {option for one in command.params for option in (*one.opts, *one.secondary_opts)}
        assert set(re.findall(r"(?<=\s)-{1,2}[a-z][a-z-]*", arguments)) <= options
    for target in re.findall(r"^make ([a-z-]+)", text, re.MULTILINE):
        assert target in TARGETS
    for module in re.findall(r"python -m ((?:benchmarks|coordinator|tests)[\w.]*)", text):
        assert importlib.util.find_spec(module)


@pytest.mark.parametrize("block", of("yaml"))
def test_yaml_is_read_by_what_reads_such_files(block: Block, tmp_path: Path) -> None:
    file, problems = tmp_path / "file.yaml", []
    for kind, needed in READERS:
        given = re.findall(r"^(\w+):", block.text, re.MULTILINE)
        missing = [f"{key}: {value}\n" for key, value in needed.items() if key not in given]
        file.write_text("".join(missing) + block.text, encoding="utf-8")
        try:
            read_settings(file, kind)
        except ConfigurationError as error:
            problems.append(str(error))
    assert len(problems) < len(READERS), problems


@pytest.mark.parametrize("block", of("python"))
def test_python_is_python(block: Block) -> None:
    compile(block.text, block.page, "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
