"""Runs the commands of `gridaccord` in this process, and edits the files that operators keep."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml
from typer.testing import CliRunner

from gridaccord.cli import app


def gridaccord(*arguments: object) -> str:
    """Run a command, and return its standard output. Raises RuntimeError if the command fails."""
    words = [str(argument) for argument in arguments]
    result = CliRunner().invoke(app, words, catch_exceptions=False)
    if result.exit_code:
        raise RuntimeError(f"`gridaccord {' '.join(words)}` has ended with code {result.exit_code}: {result.output}")
    return result.stdout


def write_yaml(file: Path, content: object) -> None:
    file.write_text(yaml.safe_dump(content), encoding="utf-8")


@contextmanager
def edited(file: Path) -> Iterator[Any]:
    content = yaml.safe_load(file.read_text(encoding="utf-8"))
    yield content
    write_yaml(file, content)
