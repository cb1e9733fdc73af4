"""The help lists the commands in short groups, and shows flags without a value."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gridaccord.cli import COMMANDS, app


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


def test_the_help_lists_only_the_names_of_today() -> None:
    shown = CliRunner().invoke(app, ["--help"]).output
    assert set(re.findall(r"^│ ([a-z][a-z-]*) ", shown, re.MULTILINE)) == set(COMMANDS)


@pytest.mark.parametrize("words", [["member", "keys"]])
def test_both_names_do_the_work_and_explain_an_error(words: list[str], tmp_path: Path) -> None:
    command = [*words, str(tmp_path / "alpha"), "--address", "127.0.0.1:7301"]
    assert CliRunner().invoke(app, command).exit_code == 0
    assert (tmp_path / "alpha" / "member.yaml").is_file()
    again = CliRunner().invoke(app, command)
    assert (again.exit_code, again.stderr[:7]) == (1, "error: ")
