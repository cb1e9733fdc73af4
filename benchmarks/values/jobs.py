"""The shell scripts for markets, examples, guides and a user's cases, and how a tree runs them.

Examples and guides come from the earlier tree, because programs that were written for a release must keep working.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from benchmarks.processes import environment
from benchmarks.values import results, simulate
from benchmarks.values.differences import OUTCOME, Values
from tests.docs.pages import blocks

_ONE_WALK = ("docs/tutorial", "docs/guides/compare-variants", "docs/guides/python")
"""These pages use each other's files, in a tree that has them all."""
_LIVE = re.compile(r"gridaccord (serve|openadr|simulate-faults) |^until |market/consortium|unattended", re.MULTILINE)
_WITH_RAY_OR_DOWNLOAD = re.compile(r"^python \S*(learn_on_ray|convert)\.py.*\n", re.MULTILINE)
_CASE_SUFFIXES = (".m", ".raw", ".nc", ".h5", ".json", ".zip", ".xiidm")
_WITHIN_S = 600
_PRELUDE = """
gridaccord() {
  case $1 in
    run) set -- "$@" --in-process;;
    study|sweep|adequacy) set -- "$@" --workers 1;;
  esac
  noted gridaccord "$@"
}
python() { noted python "$@"; }
noted() { command "$@"; local code=$?; echo "$code ${*//$'\\n'/ }" >> "$CODES"; return $code; }
"""
"""Keeps commands off Ray, and notes the exit code of each."""
_FORKING = "import sys; from tests.docs.forking import programs; print(programs(), flush=True); sys.stdin.read()"


class Walk(NamedTuple):
    """The commands of a guide, as a script."""

    name: str
    script: str


def cases_in(folder: Path) -> Iterator[Path]:
    """Yield the scenarios, case files and case folders below a folder."""
    is_case = (folder / "buses.csv").exists()
    if is_case:
        yield folder
    for path in sorted(folder.iterdir()):
        if path.is_dir():
            yield from () if is_case or path.name.startswith(".") else cases_in(path)
        elif is_scenario(path) or (path.suffix in _CASE_SUFFIXES and not is_case):
            yield path


def is_scenario(path: Path) -> bool:
    return path.suffix in (".yaml", ".yml") and bool(re.search(rb"^(\xef\xbb\xbf)?case:", path.read_bytes(), re.M))


def walks_of(tree: Path) -> Iterator[Walk]:
    """Yield the guides and the pages of examples that need no running node, each up to its web server."""
    files = sorted([*tree.glob("docs/guides/*.md"), *tree.glob("examples/*/README.md")])
    pages = [file.relative_to(tree).with_suffix("").as_posix() for file in files]
    first = _ONE_WALK if _ONE_WALK[1] in pages else _ONE_WALK[:1]
    for walked in (first, *((page,) for page in pages if page not in first)):
        steps = [block for page in walked for block in blocks(page, tree / f"{page}.md") if block.file or block.runs]
        steps = [*takewhile(lambda step: "gridaccord web " not in step.text, steps)]
        commands = "".join(step.text for step in steps if step.runs)
        if commands and not _LIVE.search(commands):
            script = "".join(step.text if step.runs else _writing(step.file, step.text) for step in steps)
            yield Walk(walked[0], _WITH_RAY_OR_DOWNLOAD.sub("", script))


def _writing(file: str, text: str) -> str:
    return f'mkdir -p "$(dirname {file})"; printf %s {shlex.quote(text)} > {file}\n'


class Tree(NamedTuple):
    """The `variables` with which commands use the code of one tree, and the `folder` for their files."""

    variables: dict[str, str]
    folder: Path

    def simulated(self, sources: Sequence[Path], inputs: Path) -> dict[str, Values]:
        """Return the values of scenarios and cases. Their paths may be relative to `inputs`."""
        values: dict[str, Values] = {}
        while due := [source for source in map(str, sources) if source not in values]:
            lines = self._output(["python", simulate.__file__, *due], inputs).splitlines()
            for line in (line for line in lines if line.startswith('{"') and line.endswith("}")):
                values |= json.loads(line)
            if fatal := next((source for source in due if source not in values), None):
                values[fatal] = {OUTCOME: {"": ["the process has crashed or hangs"]}}
        return values

    def walked(self, walk: Walk, inputs: Path) -> dict[str, Values]:
        """Return the exit codes and the printed numbers of a guide, and the tables that it has written."""
        folder = self.folder / walk.name
        shutil.copytree(inputs / "examples", folder / "examples")
        codes = folder / ".codes"
        codes.touch()
        printed = self._output(["bash", "-c", f"CODES={shlex.quote(str(codes))}{_PRELUDE}{walk.script}"], folder)
        of_walk = results.of_output(printed.replace(str(folder), "."))
        for line in codes.read_text(encoding="utf-8").splitlines():
            code, _, command = line.partition(" ")
            of_walk.setdefault("exit code", {}).setdefault(command, []).append(float(code))
        of_files = {f"{walk.name}: {path}": values for path, values in results.of_folder(folder).items()}
        return {walk.name: of_walk, **of_files}

    def _output(self, command: Sequence[str], folder: Path) -> str:
        with (self.folder / "errors.log").open("ab") as errors:
            return subprocess.run(
                ["timeout", "--kill-after=5", str(_WITHIN_S), *command],
                cwd=folder,
                env=self.variables,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                check=False,
            ).stdout


@contextmanager
def started(source: Path, folder: Path) -> Iterator[Tree]:
    """Start the process of a tree's own tests that forks commands, and simulates their runs. Raises RuntimeError."""
    folder.mkdir()
    variables = environment() | {"PYTHONPATH": str(source), "OPENBLAS_NUM_THREADS": "1", "COLUMNS": "200"}
    command = [sys.executable, "-c", _FORKING]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=source, env=variables, stdin=pipe, stdout=pipe, text=True) as server:
        assert server.stdout is not None
        if not (programs := server.stdout.readline().strip()):
            raise RuntimeError(f"the code in {source} does not start; give a commit from release 0.6.0 on")
        yield Tree(variables | {"PATH": f"{programs}{os.pathsep}{variables['PATH']}"}, folder)
