"""Runs the pages of the documentation as a reader would.

The reader has installed the wheel, and adds an extra only where the text names it, as in `gridaccord[invoices]`.
The same holds for another library, as in `pip install openadr3`.

| block on a page | meaning |
|---|---|
| `sh` | runs, in the order of the page, in a folder with `examples/` |
| first line is a comment with a file name | the block is written to that file first |
| `text` after `sh`, without a heading between | its lines are in the output, but for what is measured |
| `sh form` | does not run; `test_pages.py` lists each such block with the reason |
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import SequenceMatcher
from pathlib import Path

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import environment
from tests.docs.forking import programs
from tests.support.installed import Installed
from tests.support.programs import PACKAGES, program

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
_WITH_READMES = ("actors", "coordinator", "examples", "gridaccord", "tests", "topology")
_READMES = [file for folder in _WITH_READMES for file in (ROOT / folder).rglob("README.md")]
_FILES = [*DOCS.rglob("*.md"), *(ROOT / "spec").glob("*.md"), *_READMES, ROOT / "README.md", ROOT / "CONTRIBUTING.md"]
PAGES = {file.relative_to(ROOT).with_suffix("").as_posix().removeprefix("docs/"): file for file in sorted(_FILES)}

WALKS = [
    ["README"],
    ["reference/diagnostics"],
    ["guides/grid"],
    ["guides/units"],
    ["guides/investments"],
    ["guides/feeders"],
    ["guides/python"],
    ["guides/clusters"],
    ["examples/expansion/README"],
    ["examples/tie_line/README"],
    ["gridaccord/fault_injection/README"],
]
"""Pages that are read one after another, in the same folder. The modules in `tests/examples` walk the other pages."""

_PART = re.compile(r"^(?P<heading>#+ .*)$|^(?P<indent> *)```(?P<info>\S.*)\n(?P<text>[\s\S]*?)^(?P=indent)```$", re.M)
_FILE = re.compile(r"[#%] (\S+\.\w+)\n")
_ADDRESS = re.compile(r"127\.0\.0\.1:(7\d\d\d)")
_STARTS_NODES = re.compile(r"gridaccord (serve |run (?!.*--in-process))")
_EXTRA = re.compile(r"`(?:gridaccord\[|pip install )(\w+)\]?`")
_NEEDS_RAY = re.compile(r"kill_validators|_on_ray\.py")
_WITHOUT_RAY = """gridaccord() {
  case $1 in
    run) set -- "$@" --in-process;;
    sweep) set -- "$@" --workers 1;;
  esac
  command gridaccord "$@"
}"""
_MEASURED = re.compile(
    r"""\b[0-9a-f]{12,}\b                   # digests and keys
    | \d{4}-\d\d-\d\d\ \d\d:\d\d:\d\d       # times of blocks
    | \d[\d.,]*e-\d+ | worst\ \S+           # roundings
    | ^\d+/\d+ | (?<=height\ )[\d,]+ | (?<=view\ )[\d,]+ | (?<=epoch\ )\d+ | (?<=reference\ )\w+-\d+
    | [\d.,]+(?=\ (?:s|ms|blocks|readings)\b) | [\d.,]+(?=/s)
    | (?<=transactions\ )[\d,]+ | (?<=certificates\ )[\d,]+ | (?<=seconds\ )[\d.]+ | (?<=from\ block\ )\d+
    """,
    re.VERBOSE | re.MULTILINE,
)
_WITHIN_S = 1500


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced block of a page. `mark` follows the language, and `expected` has the output of an `sh` block."""

    page: str
    language: str
    mark: str
    text: str
    expected: tuple[str, ...] = ()
    extras: tuple[str, ...] = ()
    """The extras and libraries that the page has named since its last commands."""

    @property
    def file(self) -> str | None:
        """The file that the block is."""
        found = _FILE.match(self.text)
        return found[1] if found and self.language not in ("sh", "text") else None

    @property
    def runs(self) -> bool:
        """True for commands that a test runs."""
        return self.language == "sh" and self.mark != "form"


def blocks(page: str, file: Path | None = None) -> list[Block]:
    """Return the blocks of a page in their order; outputs are with their commands. `file` is another version of it."""
    found: list[Block] = []
    is_output_next = False
    text = (file or PAGES[page]).read_text(encoding="utf-8")
    end_of_commands = 0
    for part in _PART.finditer(text):
        if part["heading"]:
            is_output_next = False
            continue
        language, _, mark = part["info"].partition(" ")
        block = Block(page, language, mark, textwrap.dedent(part["text"]))
        if block.runs:
            block = replace(block, extras=tuple(_EXTRA.findall(text, end_of_commands, part.start())))
            end_of_commands = part.end()
        if language == "text" and is_output_next:
            last = found.pop()
            found.append(replace(last, expected=(*last.expected, block.text)))
        else:
            found.append(block)
            is_output_next = block.runs
    return found


def needs_processes(pages: Sequence[str]) -> bool:
    """Return whether these pages start real nodes, or a run on Ray."""
    return any(_STARTS_NODES.search(block.text) for page in pages for block in blocks(page) if block.runs)


def walk(
    pages: Sequence[str], folder: Path, installed: Installed, *, rewrite: bool = False, without_ray: bool = False
) -> None:
    """Do what these pages say, and compare the output that they show with the real one.

    With `rewrite`, replace each line that differs by the most similar line of the real output.
    With `without_ray`, runs and sweeps stay in one process, and blocks that kill a process or start tasks do not run.
    """
    steps = [block for page in pages for block in blocks(page) if block.file or block.runs]
    steps = [step for step in steps if not (without_ray and _NEEDS_RAY.search(step.text))]
    for name in sorted(PACKAGES.keys() & {word for step in steps if step.runs for word in step.text.split()}):
        program(name)
    shutil.copytree(ROOT / "examples", folder / "examples", ignore=shutil.ignore_patterns("notebooks"))
    with_ports = [path for kind in ("yaml", "sh") for path in (folder / "examples").rglob(f"*.{kind}")]
    examples = {path: path.read_text(encoding="utf-8") for path in with_ports}
    texts = [*(step.text for step in steps), *examples.values()]
    ports = sorted({port for text in texts for port in _ADDRESS.findall(text)})
    free = dict(zip(ports, map(str, free_ports(len(ports))), strict=True))
    for path, text in examples.items():
        path.write_text(_with_free_ports(text, free), encoding="utf-8")
    script = ["set -eu", _WITHOUT_RAY if without_ray else "", *_script(steps, folder, free, installed)]
    output = _run("\n".join(script), folder)
    for port, other in free.items():
        output = output.replace(f":{other}", f":{port}")
    ends = dict(_outputs(output))
    for number, step in enumerate(steps):
        if not step.runs:
            continue
        assert number in ends, f"{step.page} stopped at:\n{step.text}\n{output[-3000:]}"
        came = comparable(ends[number])
        for line in "\n".join(step.expected).splitlines():
            shown = comparable(line)
            if shown in ("", "...") or shown in came:
                continue
            assert rewrite, f"{step.page} shows\n{line}\nand this came:\n{ends[number]}"
            _replace(PAGES[step.page], line, ends[number])


def _replace(page: Path, line: str, output: str) -> None:
    lines = [one.rstrip() for one in output.splitlines()]
    nearest = max(lines, key=lambda one: SequenceMatcher(None, line, one).ratio())
    page.write_text(page.read_text(encoding="utf-8").replace(f"\n{line}\n", f"\n{nearest}\n"), encoding="utf-8")


def _with_free_ports(text: str, free: dict[str, str]) -> str:
    return _ADDRESS.sub(lambda found: f"127.0.0.1:{free[found[1]]}", text)


def _script(steps: Sequence[Block], folder: Path, free: dict[str, str], installed: Installed) -> Iterator[str]:
    """Yield shell commands: put a file in its place, or run a block and say so."""
    extras: set[str] = set()
    for number, step in enumerate(steps):
        text = _with_free_ports(step.text, free)
        if step.runs:
            extras.update(step.extras)
            python = installed.python(extras)
            yield "PATH=" + shlex.quote(f"{programs(python)}:{python.parent}:{os.environ['PATH']}")
            yield f"{text}\necho; echo '=== {number}'"
        else:
            (folder / f".{number}").write_text(text, encoding="utf-8")
            yield f'mkdir -p "$(dirname {step.file})"; cp .{number} {step.file}'


def _run(script: str, folder: Path) -> str:
    """Run a script, end all that it has left running, and return its output."""
    variables = environment() | {"PYTHONPATH": ""}
    with (folder / "output").open("wb") as output:
        process = subprocess.Popen(
            ["bash", "-c", script],
            cwd=folder,
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            process.wait(_WITHIN_S)
        except subprocess.TimeoutExpired:
            output.write(f"not within {_WITHIN_S} s".encode())
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    return (folder / "output").read_text(encoding="utf-8")


def _outputs(output: str) -> Iterator[tuple[int, str]]:
    """Yield the output of each step by its number."""
    *parts, _ = re.split(r"^=== (\d+)$", output, flags=re.MULTILINE)
    yield from zip(map(int, parts[1::2]), parts[::2], strict=True)


def comparable(text: str) -> str:
    """Return a text without what differs from run to run."""
    plain = "\n".join(" ".join(line.split()) for line in text.splitlines())
    return _MEASURED.sub("…", plain)
