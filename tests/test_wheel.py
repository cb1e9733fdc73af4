"""The wheel has everything: in an empty folder, without the checkout, the commands that it suggests work."""

import re
import subprocess
from zipfile import ZipFile

import pytest

from gridaccord_base.release import PACKAGES, VERSION, release, sources
from tests.docs.forking import programs
from tests.test_foundation import ROOT, tracked_files

pytestmark = [pytest.mark.slow, pytest.mark.processes(ci="wheel")]

IMPORTING = """
import sys
from importlib import import_module

for name in sys.argv[1:]:
    try:
        import_module(name)
    except ModuleNotFoundError:
        print(name)
"""


def test_the_wheel_has_every_file_of_the_packages_and_examples(installed):
    files = [file.relative_to(ROOT) for file in tracked_files()]
    wanted = {str(file) for file in files if file.parts[0] in PACKAGES and file.name != "README.md"}
    wanted |= {f"gridaccord/{file}" for file in files if file.parts[0] == "examples"}
    with ZipFile(installed.wheel()) as wheel:
        assert {name for name in wheel.namelist() if ".dist-info/" not in name} == wanted


def test_the_commands_of_pages_reach_neither_the_checkout_nor_undeclared_packages(installed, tmp_path):
    code = "import sys; from importlib.util import find_spec; print(*filter(find_spec, sys.argv[1:]))"
    python = programs(installed.python()) / "python"
    names = ("gridaccord.examples", "pandas", "dateutil", "bottleneck", "pytest", "setuptools", "reportlab", "docs")
    printed = subprocess.check_output([python, "-c", code, *names], cwd=tmp_path, text=True)
    assert printed.split() == ["gridaccord.examples", "pandas", "dateutil"]


def test_each_module_imports_with_the_declared_libraries_or_an_extra(installed, tmp_path):
    def failing(modules, *extras):
        command = [programs(installed.python(extras)) / "python", "-c", IMPORTING, *modules]
        return set(subprocess.check_output(command, cwd=tmp_path, text=True).split())

    files = [file.removesuffix(".py").removesuffix("/__init__") for file, _ in sources() if "__main__" not in file]
    optional = failing(file.replace("/", ".") for file in files)
    for_invoices = {name for name in optional if re.match(r"gridaccord\.retail\.(sending\.|documents\.pdf)", name)}
    assert optional - for_invoices == {"gridaccord.simulation.environment", "topology.pypsa.csv_importer"}
    assert not failing(for_invoices, "invoices")


def test_the_suggested_commands_work_in_an_empty_folder(installed, tmp_path):
    def gridaccord(*arguments):
        command = [installed.python(), "-I", "-m", "gridaccord.cli", *arguments]
        return subprocess.check_output(command, cwd=tmp_path, text=True)

    assert gridaccord("--version") == f"gridaccord {release()}\n"
    assert installed.wheel().name.startswith(f"gridaccord-{VERSION}-")
    shown = [gridaccord(*line.split()) for line in re.findall(r"^  gridaccord (.+?)  ", gridaccord(), re.MULTILINE)]
    assert len(shown) == 3
    assert "verified" in shown[-1]
    assert len(list(tmp_path.glob("results/*/report.html"))) == 1
