"""What a program gets with `import gridaccord`, the examples, and the import paths of earlier releases."""

import ast
import builtins
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

import gridaccord as ga
from gridaccord.api.examples import EXAMPLES
from gridaccord.studies.sweep.combinations import read_sweep
from tests.gridaccord.support import ROOT, gridaccord
from tests.test_rooms import MODULES as SOURCES
from tests.test_rooms import modules_after_import, parsed


def test_exported_names_exist_and_load_late():
    assert all(callable(getattr(ga, name)) for name in ga.__all__)
    assert not modules_after_import("gridaccord") & {"numpy", "ray", "pyarrow"}


@pytest.mark.parametrize("name", ["read_case", "read_scenario", "read_tables", "run", "sweep", "copy_example"])
def test_a_wrong_path_raises_the_base_class(name):
    with pytest.raises(ga.GridAccordError, match="nowhere"):
        getattr(ga, name)("nowhere")


@pytest.mark.heavy
def test_every_public_error_has_the_base_class():
    built_in = {name for name in dir(builtins) if name.endswith(("Error", "Exception"))}
    classes = [node for path in SOURCES for node in parsed(path).body if isinstance(node, ast.ClassDef)]
    bases = {node.name: set(map(ast.unparse, node.bases)) for node in classes if not node.name.startswith("_")}
    # `Invalid` belongs to the verifier in one file, which imports nothing of GridAccord.
    assert {name for name, found in bases.items() if found and found <= built_in} == {"GridAccordError", "Invalid"}


def test_every_example_is_listed():
    folders = {path.name for path in (ROOT / "examples").glob("[a-z]*/") if path.is_dir()}
    assert set(gridaccord("example", "--json").json["examples"]) == folders


@pytest.mark.heavy(keep=["five_buses"])
@pytest.mark.parametrize("name", [name for name, example in EXAMPLES.items() if example.command])
def test_a_copied_example_has_all_that_its_command_reads(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    _, command, file, *options = shlex.split(gridaccord("example", name, "-o", "my grids", "--json").json["command"])
    if command in ("init", "invoice"):
        assert gridaccord(command, file, *options).code == 0
    elif command == "sweep":
        assert read_sweep(Path(file)).combinations
    else:
        assert ga.read_case(ga.read_scenario(file).case if command in ("run", "study") else file).grid.buses


@pytest.mark.slow
def test_a_copied_program_starts_and_leaves_a_foreign_folder_alone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    _, program = shlex.split(gridaccord("example", "unattended", "-o", "my grids", "--json").json["command"])
    ran = subprocess.run([sys.executable, program, "my grids"], capture_output=True, text=True)
    assert (ran.returncode, len(ran.stderr.splitlines())) == (1, 1)
    assert "name another folder" in ran.stderr


def test_a_second_copy_keeps_the_changes_of_the_user(tmp_path):
    assert ga.copy_example("five_buses", str(tmp_path)) == []
    file = tmp_path / "five_buses" / "day.yaml"
    file.write_text("mine")
    assert f"kept your {file}" in gridaccord("example", "five_buses", "-o", tmp_path).out
    assert file.read_text() == "mine"
