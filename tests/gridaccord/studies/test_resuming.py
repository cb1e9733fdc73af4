"""Studies, sweeps, searches for sizes and samples of adequacy resume by one rule."""

import json

import pytest

from actors.cluster import sources
from gridaccord.api.examples import example_folder
from gridaccord.studies.sweep import sweeping
from tests.gridaccord.support import gridaccord
from tests.releases.stored import contents

pytestmark = pytest.mark.slow

GRID = example_folder("expansion") / "grid"
PEAKER = {"add": "unit", "id": "peaker", "bus": "city", "max_mw": 100, "marginal_cost": 30, "yearly_cost_per_mw": 9}
COMMANDS = {
    "study": ("study", "scenario.yaml"),
    "sweep": ("sweep", "sweep.yaml"),
    "search": ("study", "plan.yaml"),
    "samples": ("adequacy", "scenario.yaml", "--samples", "2"),
}
each_kind = pytest.mark.parametrize("kind", COMMANDS)


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    """Write the input files into the working folder, and return a function that writes them with other keys."""

    def write(**keys):
        scenario = {"name": "city", "case": str(GRID), "intervals": 2, "devices": {"flexible_share": 0}, **keys}
        (tmp_path / "scenario.yaml").write_text(json.dumps(scenario))
        (tmp_path / "plan.yaml").write_text(json.dumps({**scenario, "candidates": [PEAKER]}))

    monkeypatch.chdir(tmp_path)
    (tmp_path / "sweep.yaml").write_text("{name: s, scenario: scenario.yaml, parameters: {co2_price: [0, 5]}}")
    write()
    return write


@pytest.fixture
def folder(kind, tmp_path):
    return tmp_path / "out/adequacy" if kind == "samples" else tmp_path / "out"


@pytest.fixture
def change_version(monkeypatch):
    return lambda name, number: monkeypatch.setitem(sources.code_versions(), name, number)


def run(kind, *options):
    return gridaccord(*COMMANDS[kind], "--workers", "1", "-o", "out", *options)


def files(folder, *left_out):
    found = {path.relative_to(folder): content for path, content in contents(folder).items()}
    return {path: content for path, content in found.items() if path.parts[0] not in left_out}


@pytest.mark.heavy(keep=["study", "sweep", "samples"])
@each_kind
def test_other_code_begins_again_and_each_earlier_result_is_kept(kind, folder, change_version):
    assert run(kind).code == 0
    corrected = sources.code_versions()["gridaccord"] + "-corrected"
    for number, version in enumerate((("gridaccord", corrected), ("highspy", "0.1")), start=1):
        before = files(folder, "earlier", *["done"] * (kind == "sweep"))
        change_version(*version)
        resumed = run(kind, "--resume")
        assert resumed.code == 0
        assert f"earlier/{number} has their results" in resumed.err
        assert files(folder / f"earlier/{number}") == before
    resumed = run(kind, "--resume")
    assert resumed.code == 0
    assert "begins again" not in resumed.err
    assert sorted(path.name for path in (folder / "earlier").iterdir()) == ["1", "2"]


@pytest.mark.parametrize("kind", ["study", "search", "samples"])
def test_other_inputs_are_refused_before_anything_moves(kind, folder, inputs, change_version):
    assert run(kind).code == 0
    before = files(folder)
    inputs(seed=7)
    change_version("highspy", "0.1")
    assert "began with other values of seed; restore them" in run(kind, "--resume").err
    assert "not empty; give a new folder, or --resume" in run(kind).err
    assert files(folder) == before


@each_kind
def test_a_folder_with_other_files_is_refused(kind, folder):
    folder.mkdir(parents=True)
    (folder / "earlier-notes.txt").write_text("mine")
    assert "this folder has no" in run(kind, "--resume").err
    assert "not empty" in run(kind).err
    assert [path.name for path in folder.iterdir()] == ["earlier-notes.txt"]


@pytest.mark.parametrize("kind", ["sweep"])
def test_a_finished_sweep_keeps_its_table_until_it_has_a_new_row(kind, folder, change_version, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    assert run(kind).code == 0
    before = files(folder)
    change_version("highspy", "0.1")
    monkeypatch.setattr(sweeping, "_rows", interrupt)
    assert run(kind, "--resume").code == 130
    assert files(folder) == before


@pytest.mark.parametrize("first_line", [b"", b"[]", b"{}", b'{"versions": '])
def test_a_search_with_a_damaged_first_line_is_refused(first_line, tmp_path):
    (tmp_path / "out").mkdir()
    (tmp_path / "out/rounds.jsonl").write_bytes(first_line + b"\n")
    assert "rounds.jsonl: the file is damaged" in run("search", "--resume").err
