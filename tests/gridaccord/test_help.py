"""The help lists the commands in short groups, and shows flags without a value."""

from __future__ import annotations

from collections import Counter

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
