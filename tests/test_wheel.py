"""The wheel has everything: in an empty folder, without the checkout, the commands that it suggests work."""

import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from zipfile import ZipFile

import pytest

from gridaccord_base.release import PACKAGES, VERSION, release
from tests.test_foundation import ROOT, tracked_files

pytestmark = [pytest.mark.slow, pytest.mark.processes(ci="wheel")]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    folder = tmp_path_factory.mktemp("source")
    for file in tracked_files():
        copy = folder / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    build = "from setuptools.build_meta import build_wheel; build_wheel('dist')"
    subprocess.run([sys.executable, "-c", build], cwd=folder, check=True)
    with ZipFile(next(folder.glob("dist/*.whl"))) as archive:
        yield archive


def test_the_wheel_has_every_file_of_the_packages_and_examples(wheel):
    files = [file.relative_to(ROOT) for file in tracked_files()]
    wanted = {str(file) for file in files if file.parts[0] in PACKAGES and file.name != "README.md"}
    wanted |= {f"gridaccord/{file}" for file in files if file.parts[0] == "examples"}
    assert {name for name in wheel.namelist() if ".dist-info/" not in name} == wanted


def test_the_suggested_commands_work_in_an_empty_folder(wheel, tmp_path):
    environment, empty = tmp_path / "environment", tmp_path / "empty"
    empty.mkdir()
    venv.create(environment, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": environment}))
    wheel.extractall(packages)
    # This lends the libraries, but not the checkout: Python reads no further .pth files in a folder that one adds.
    (packages / "libraries.pth").write_text(str(Path(pytest.__file__).parents[1]))

    def gridaccord(*arguments):
        command = [environment / "bin" / "python", "-I", "-m", "gridaccord.cli", *arguments]
        return subprocess.check_output(command, cwd=empty, text=True)

    assert gridaccord("--version") == f"gridaccord {release()}\n"
    assert list(packages.glob(f"gridaccord-{VERSION}.dist-info"))
    shown = [gridaccord(*line.split()) for line in re.findall(r"^  gridaccord (.+?)  ", gridaccord(), re.MULTILINE)]
    assert len(shown) == 3
    assert "verified" in shown[-1]
    assert len(list(empty.glob("results/*/report.html"))) == 1
