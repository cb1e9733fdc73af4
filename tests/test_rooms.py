"""The packages of the code are small, can be read in one direction, and do not use each other's private names.

The docstring of a package's `__init__.py` lists its contents in reading order: `name  phrase` for a module,
`name/  phrase` for a package inside it. Each module imports only from those above it, so readers never go back.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections import Counter
from functools import cache
from itertools import groupby
from pathlib import Path

import pytest

from gridaccord.cli import COMMANDS

ROOT = Path(__file__).resolve().parent.parent
ENTRY = re.compile(r"^(\w+/?) {2,}\S", re.MULTILINE)
STANDARD_LIBRARY = {"_asdict", "_exit", "_fields", "_field_defaults", "_make", "_replace", "_value2member_map_"}
"""Names of os, named tuples and enums that look private and are not."""
SHARED_NAMES = {
    "chain": "the transactions and the state with which a chain keeps the rules of the folder above",
    "proofs": "audits of a ledger, and proofs of facts in it",
    "retail": "the supply of customers, with their tariffs and invoices",
    "tree": "regions in groups, under a tree of hubs",
}

INITS = [
    path
    for top in ("gridaccord_base", "topology", "coordinator", "actors", "gridaccord")
    for path in (ROOT / top).rglob("__init__.py")
]
PACKAGES = sorted(path.parent.relative_to(ROOT).as_posix() for path in INITS)
MODULES = [path for package in PACKAGES for path in sorted((ROOT / package).glob("*.py")) if path.name != "__init__.py"]


@cache
def parsed(path: Path) -> ast.Module:
    """Return the syntax tree of a module."""
    return ast.parse(path.read_text(encoding="utf-8"))


@cache
def imports(path: Path) -> frozenset[str]:
    """Return all imports of a module as `package/module/name`, also those for types only and within functions."""
    nodes = list(ast.walk(parsed(path)))
    names = {name.name for node in nodes if isinstance(node, ast.Import) for name in node.names}
    names |= {f"{node.module}.{name.name}" for node in nodes if isinstance(node, ast.ImportFrom) for name in node.names}
    return frozenset(name.replace(".", "/") + "/" for name in names)


def entries(package: str) -> list[str]:
    """Return the modules and packages that the docstring of a package lists."""
    return ENTRY.findall(ast.get_docstring(parsed(ROOT / package / "__init__.py")) or "")


@pytest.mark.parametrize("package", PACKAGES)
def test_a_package_lists_all_its_modules(package: str) -> None:
    modules = [path.stem for path in MODULES if path.parent == ROOT / package]
    packages = [f"{Path(other).name}/" for other in PACKAGES if Path(other).parent == Path(package)]
    assert sorted(entries(package)) == sorted(modules + packages), f"correct the list in {package}/__init__.py"


@pytest.mark.slow
@pytest.mark.parametrize("package", PACKAGES)
def test_imports_go_up_the_list(package: str) -> None:
    """So there is no import cycle, neither between modules nor between packages."""
    kinds = [is_package for is_package, _ in groupby(entries(package), key=lambda entry: entry.endswith("/"))]
    assert sum(kinds) <= 1, f"{package}/__init__.py: list all packages together"
    below: list[str] = []
    for entry in reversed(entries(package)):
        place = ROOT / package / entry
        for path in place.rglob("*.py") if entry.endswith("/") else [place.with_suffix(".py")]:
            wrong = [name for name in imports(path) if name.startswith(tuple(below))]
            assert not wrong, (
                f"{path.relative_to(ROOT)} imports {wrong}, which {package}/__init__.py lists below {entry}"
            )
        below.append(f"{package}/{entry.rstrip('/')}/")


def test_folders_share_a_name_only_if_they_share_its_meaning() -> None:
    names = Counter(Path(package).name for package in PACKAGES)
    assert {name for name, count in names.items() if count > 1} == SHARED_NAMES.keys()


def test_the_picture_of_the_source_has_the_folders_in_their_order() -> None:
    page = (ROOT / "docs/how-it-works.md").read_text(encoding="utf-8")
    drawn = re.findall(r"^ +(\w+/)", page.partition("## The source")[2], re.MULTILINE)
    core, extensions, products = (
        [entry for entry in entries(package) if entry.endswith("/")]
        for package in ("coordinator", "coordinator/extensions", "gridaccord")
    )
    after = core.index("extensions/") + 1
    assert drawn == [*core[:after], *extensions, *core[after:], *products]


def own_names(kind: ast.ClassDef) -> set[str]:
    """Return the names of a class's methods and fields."""
    nodes = list(ast.walk(kind))
    names = {node.name for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}
    names |= {node.target.id for node in nodes if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name)}
    return names | {node.attr for node in nodes if isinstance(node, ast.Attribute) and is_self(node.value)}


def is_self(owner: ast.expr) -> bool:
    """Return whether an expression is a method's own object."""
    return ast.unparse(owner) in ("self", "cls", "super()")


def foreign(node: ast.AST, own: set[str]) -> list[str]:
    """Return the uses of private names that do not belong to the surrounding classes."""
    if isinstance(node, ast.ClassDef):
        own = own | own_names(node)
    found = [use for child in ast.iter_child_nodes(node) for use in foreign(child, own)]
    if isinstance(node, ast.Attribute) and re.match("_[^_]", node.attr) and node.attr not in own:
        found.append(f"{ast.unparse(node)} in line {node.lineno}")
    return found


@pytest.mark.slow
def test_no_module_reads_private_state_of_others() -> None:
    found = {path.relative_to(ROOT).as_posix(): foreign(parsed(path), STANDARD_LIBRARY) for path in MODULES}
    assert not {path: uses for path, uses in found.items() if uses}


@pytest.mark.slow
def test_commands_of_operators_load_no_solver() -> None:
    commands = ("member", "tls", "pay", "bills", "contract", "origin", "prove", "audit")
    loaded = modules_after_import(*(COMMANDS[name][1] for name in commands))
    assert not loaded & {"networkx", "scipy"}, "each command then needs a second more to start"


@pytest.mark.slow
def test_processes_of_a_run_load_no_graphs_and_no_optimizers() -> None:
    loaded = modules_after_import("actors.validators.validator_host", "actors.regions.region_actor")
    assert not loaded & {"networkx", "scipy.optimize"}, "each of ten processes then needs half a second more to start"


CHAINS = {
    "coordinator.node",
    "coordinator.consensus.core",
    "coordinator.ledger.machine.state",
    "coordinator.interval.chain.region",
    "coordinator.interval.chain.hub_books",
}
"""Nodes, the rules of consensus and the execution of blocks. Studies share only records and market rules."""


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--part-days", "1"]], ids=["one piece", "parts"])
def test_a_study_with_one_worker_loads_no_ray_and_no_chain(tmp_path, options) -> None:
    case = str(ROOT / "examples/five_buses/grid")
    arguments = ["study", case, "--workers", "1", "-o", str(tmp_path / "study"), *options]
    loaded = modules_after_import("gridaccord.cli", then=f"gridaccord.cli.app({arguments}, standalone_mode=False)")
    assert any((tmp_path / "study").rglob("*.parquet"))
    assert not loaded & (CHAINS | {"cryptography", "grpc", "ray", "sqlite3"})


@pytest.mark.slow
def test_a_study_in_memory_loads_nothing_of_runs_commands_or_folders() -> None:
    loaded = modules_after_import("gridaccord", then="gridaccord.example('five_buses').simulate()")
    assert "gridaccord.simulation.result" in loaded
    own = {"gridaccord.runs", "gridaccord.studies.study_folder.folder", "coordinator.market.tree.session"}
    assert not loaded & (CHAINS | own | {"networkx", "pyarrow.parquet", "rich", "typer"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "check"),
    [
        ("pass", "gc.isenabled() and not gc.get_freeze_count()"),
        ("gc.disable()", "not gc.isenabled()"),
        ("gc.freeze()", "gc.isenabled() and gc.get_freeze_count()"),
    ],
)
def test_the_first_use_of_a_name_leaves_the_garbage_collector_as_it_was(before: str, check: str) -> None:
    loaded = modules_after_import("gc", "gridaccord", then=f"{before}; gridaccord.Diagnostic; assert {check}")
    assert "gridaccord_base.diagnostics" in loaded


@pytest.mark.slow
def test_clear_loads_no_node_no_chain_and_no_data_frames() -> None:
    arguments = ["clear", str(ROOT / "examples/five_buses/grid")]
    loaded = modules_after_import("gridaccord.cli", then=f"gridaccord.cli.app({arguments}, standalone_mode=False)")
    assert "coordinator.market.coupling.session" in loaded
    chains = CHAINS | {"coordinator.ledger.storage"}
    libraries = {"cryptography", "grpc", "networkx", "pandas", "pyarrow", "ray"}
    assert not loaded & (chains | libraries), "imports take most of the time of a small case"


def modules_after_import(*names: str, then: str = "pass") -> set[str]:
    """Return all modules that a new Python process has after it has imported these, and has run a statement."""
    code = f"import sys, {', '.join(names)}; {then}; print(*sys.modules)"
    printed = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    return {*printed.splitlines()[-1].split()}
