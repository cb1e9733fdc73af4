"""The help lists the commands in short groups, and shows flags without a value."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gridaccord.cli import COMMANDS, app, load
from tests.gridaccord.support import gridaccord


def test_no_group_of_commands_is_long() -> None:
    shown = CliRunner().invoke(app, ["--help"]).output
    for group, size in Counter(group for group, _ in COMMANDS.values()).items():
        assert group in shown
        assert size <= 10


@pytest.mark.parametrize(("words", "flag"), [("", "--version"), ("prove", "--json"), ("contract list", "--json")])
def test_a_flag_shows_no_value(words: str, flag: str) -> None:
    shown = CliRunner().invoke(app, [*words.split(), "-h"]).output
    assert flag in shown
    assert "<bool>" not in shown


def test_the_help_lists_every_command() -> None:
    shown = CliRunner().invoke(app, ["--help"]).output
    assert set(re.findall(r"^│ ([a-z][a-z-]*) ", shown, re.MULTILINE)) == set(COMMANDS)


@pytest.mark.parametrize(
    ("word", "hint"),
    [
        ("simulate", " Did you mean 'simulate-faults'?"),
        ("admit", " Did you mean 'member admit'?"),
        ("install", " Did you mean 'tls install' or 'readings install'?"),
        ("xyz", ""),
    ],
)
def test_an_unknown_command_leads_to_a_known_one(word: str, hint: str) -> None:
    ran = CliRunner().invoke(app, [word, "folder"])
    assert ran.exit_code == 2
    assert f"│ No such command '{word}'.{hint} " in ran.stderr


def test_a_subcommand_does_its_work_and_explains_an_error(tmp_path: Path) -> None:
    command = ["member", "keys", str(tmp_path / "alpha"), "--address", "127.0.0.1:7301"]
    assert CliRunner().invoke(app, command).exit_code == 0
    assert (tmp_path / "alpha" / "member.yaml").is_file()
    again = CliRunner().invoke(app, command)
    assert (again.exit_code, again.stderr[:7]) == (1, "error: ")


def test_a_program_can_run_a_subcommand_any_number_of_times(tmp_path):
    for _ in range(400):
        load("tls")
    assert "No such file or directory" in gridaccord("tls", "request", tmp_path).err
