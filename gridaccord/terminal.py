"""The output of all commands. It holds names from files and chains, whose control characters must not act."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import printable_lines
from gridaccord_base.verdicts import caution, diagnostic_lines

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

_CONTROLS = re.compile(r"\r(?!\n)|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
"""Control characters, and marks that reverse the direction of text. Tabs and the ends of lines pass."""

AsJson = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
Quiet = Annotated[bool, typer.Option("--quiet", help="Show no progress.")]
Strict = Annotated[bool, typer.Option("--strict", help="Fail on a suspect input or an inexact result.")]
Accept = Annotated[
    list[str] | None,
    typer.Option("--accept", metavar="CODE", help="Like --strict, but exempt CODE or CODE:SUBJECT. May be repeated."),
]


def echo(message: object = "", *, err: bool = False, nl: bool = True) -> None:
    """Print a message. Control characters appear as the escapes of JSON, so JSON keeps its meaning."""
    typer.echo(_CONTROLS.sub(lambda found: f"\\u{ord(found[0]):04x}", str(message)), err=err, nl=nl)  # noqa: TID251


def progress_printer(quiet: bool) -> Callable[[str], None]:
    """Return a function that prints a line of progress on standard error, or nothing with `--quiet`."""
    return lambda line: None if quiet else echo(line, err=True)


def show_caution(diagnostics: Iterable[Diagnostic]) -> None:
    """Begin a summary with the figures that may be wrong, if there are any."""
    if sentence := caution(diagnostics):
        echo(f"CAUTION: {sentence}")


def show_diagnostics(diagnostics: Iterable[Diagnostic], *, err: bool = True, in_full: bool = False) -> None:
    """Print diagnostics, also with `--quiet`. A command without `--json` must print them `in_full`."""
    for line in diagnostic_lines([*diagnostics], in_full=in_full):
        echo(line, err=err)


def table_console(width: int | None, *, highlight: bool = True) -> Console:
    """Return a console for tables on standard output, which takes all text literally."""
    from rich.console import Console

    class Literal(Console):
        def render_str(self, text: str, **options: Any) -> Text:
            return super().render_str(printable_lines(text), **options)

    return Literal(highlight=highlight, markup=False, emoji=False, width=width)
