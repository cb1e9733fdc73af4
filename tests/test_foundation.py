"""A newcomer can rely on the two commands, the console script, documented modules, and files that work anywhere."""

from __future__ import annotations

import ast
import re
import subprocess
import tomllib
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from tests.support.programs import program

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("gridaccord_base", "topology", "coordinator", "actors", "gridaccord", "protos", "tools")
MODULES = sorted(
    path.relative_to(ROOT).as_posix()
    for package in PACKAGES
    for path in (ROOT / package).rglob("*.py")
    if not path.name.endswith("_pb2.py")
)
ABSOLUTE_PATH = re.compile(r"""(?:^|[\s"'`=(:])(?:/(?:home|root|tmp|work|opt|Users|mnt)/\w|[A-Z]:\\\w)""")
REGISTRY_OPTION = re.compile(
    r"^\s*(?:-i\b|-f\b|--(?:extra-)?index-url|--find-links|--trusted-host)|https?://", re.MULTILINE
)


def tracked_files() -> list[Path]:
    """Return the files of the checkout that git tracks or would track."""
    if not (ROOT / ".git").exists():
        pytest.skip("not a git checkout: tracked files are unknown")
    command = [program("git"), "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listing = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    return [path for name in listing.split("\0") if name and (path := ROOT / name).is_file()]


def text_of(path: Path) -> str:
    """Return the text of a file, or an empty one if it is not text."""
    try:
        return path.read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return ""


def test_readme_names_the_two_commands_and_make_has_them() -> None:
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)
    for target in ("run", "test"):
        assert re.search(rf"^make {target}\b", readme, re.MULTILINE)
        assert target in targets


@pytest.mark.slow
def test_every_module_has_a_docstring() -> None:
    assert [module for module in MODULES if not ast.get_docstring(ast.parse(text_of(ROOT / module)))] == []


def test_console_script_is_installed_and_loads() -> None:
    (script,) = entry_points(group="console_scripts", name="gridaccord")
    assert callable(script.load())


@pytest.mark.slow
def test_no_tracked_file_names_an_absolute_path() -> None:
    found = [str(path.relative_to(ROOT)) for path in tracked_files() if ABSOLUTE_PATH.search(text_of(path))]
    assert found == ["benchmarks/host_cluster.py", "benchmarks/hosts.sh"], "only test hosts have fixed paths, inside"


def pins_of(name: str) -> dict[str, str]:
    """Return the version of each package that a lock pins with hashes."""
    lock = (ROOT / name).read_text(encoding="utf-8")
    assert not REGISTRY_OPTION.search(lock)
    return dict(re.findall(r"^([\w.-]+)==(\S+).*\\\n    --hash=sha256:", lock, re.MULTILINE))


def names_of(requirements: list[str]) -> set[str]:
    return {re.split(r"[<>=\[ ;]", requirement)[0].lower() for requirement in requirements} - {"gridaccord"}


def test_the_locks_pin_every_dependency_alike_and_a_run_needs_no_tool() -> None:
    everything, for_a_run = pins_of("requirements.lock"), pins_of("requirements-run.lock")
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = project["optional-dependencies"]
    assert names_of([one for extra in extras.values() for one in extra]) <= everything.keys()
    assert names_of(project["dependencies"] + extras["install"]) <= for_a_run.keys()
    assert for_a_run.items() <= everything.items()
    assert not names_of(extras["test"] + extras["docs"] + extras["bench"]) & for_a_run.keys()


def test_tests_look_for_programs_in_one_place() -> None:
    looking = [path.name for path in (ROOT / "tests").rglob("*.py") if re.search(r"shutil\.which\b", text_of(path))]
    assert looking == ["programs.py"], "use tests.support.programs"
