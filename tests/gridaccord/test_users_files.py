"""Scenarios as people write them: names in any language, other encodings, and nesting without end."""

import asyncio

import pytest

import gridaccord as ga
from tests.gridaccord.runs.support import PATIENT, scenario_file
from tests.gridaccord.support import gridaccord


def with_areas(folder, north, south="south"):
    devices = {"meters": 4, "flexible_share": 0}
    scenario = scenario_file(folder, intervals=1, batteries=[], devices=devices, market=PATIENT)
    buses = folder / "case" / "buses.csv"
    buses.write_text(buses.read_text("utf-8").replace("north", north).replace("south", south), "utf-8")
    return scenario


@pytest.mark.heavy
@pytest.mark.real_time
def test_a_run_in_a_notebook_keeps_the_names_of_its_regions(tmp_path):
    names = ("North East [#1?] <b>", "Köln Süd")

    async def cell():
        return ga.run(str(with_areas(tmp_path, *names)), str(tmp_path / "out"), in_process=True)

    result = asyncio.run(cell())
    assert result.verified
    assert result.totals["production_cost_eur"] == pytest.approx(50 * 10 + 10 * 40)
    assert set(result.tables["prices"]["region"].to_pylist()) == set(names)


@pytest.mark.parametrize("name", ["../up", "a/b", "hub", "ü" * 17])
def test_a_name_that_no_chain_can_have_gets_one_line(name, tmp_path):
    ran = gridaccord("run", with_areas(tmp_path, name), "--in-process", "--quiet", "-o", tmp_path / "out")
    assert (ran.code, ran.err.count("\n")) == (1, 1)
    assert f"area {name!r}" in ran.err


@pytest.mark.parametrize("opening", ["[", "{a: ", "- ", "? "])
def test_deep_yaml_gets_one_line(opening, tmp_path):
    (tmp_path / "s.yaml").write_text("name:\n  " + opening * 100_000)
    ran = gridaccord("run", tmp_path / "s.yaml")
    assert (ran.code, ran.err.count("\n")) == (1, 1)
    assert "s.yaml: is nested over 64 levels" in ran.err


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_scenario_saved_on_windows_loads(encoding, tmp_path):
    (tmp_path / "s.yaml").write_bytes("name: Köln\r\ncase: grid\r\n".encode(encoding))
    assert ga.read_scenario(tmp_path / "s.yaml").name == "Köln"
