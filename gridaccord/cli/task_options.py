"""The options of all commands that run tasks."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

INTERRUPTED = 130
"""The exit code after Ctrl-C."""
NewFolder = Annotated[
    Path | None, typer.Option("-o", "--output", metavar="DIR", help="A new folder. Default: one in results/.")
]
Address = Annotated[
    str | None,
    typer.Option(
        help="Address of a Ray cluster. 'local' starts one on this machine, and 'auto' finds a running one."
        " Default: the environment variable RAY_ADDRESS, or 'local' if it is not set."
    ),
]
Workers = Annotated[
    int | None, typer.Option(min=1, help="The most tasks that run at a time. Default: one on each core.")
]
PartDays = Annotated[
    int | None, typer.Option(min=1, help="Run parts of this many days side by side. Default: the key `part_days`.")
]
