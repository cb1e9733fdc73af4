"""PyPSA networks clear at the optimum that PyPSA itself finds, and everything that a case cannot hold is named."""

from __future__ import annotations

import sys
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from benchmarks.carriers import random_network
from gridaccord.scenario.cases import market_intervals
from gridaccord.scenario.scenario import Devices, Scenario
from gridaccord.study.study import Settings, Study
from gridaccord.sweep import combinations
from gridaccord.sweep.market_day import run_day
from topology.case_files import read_case
from topology.errors import GridError
from topology.grid import Case
from topology.pypsa.writing import write_pypsa

ROOT = Path(__file__).resolve().parents[2]


def test_the_missing_library_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pypsa", None)
    with pytest.raises(GridError, match=r"need the library pypsa; install it with `pip install pypsa`"):
        read_case(tmp_path / "network.nc")


@pytest.fixture(scope="module")
def pypsa() -> Any:
    """Return the library. It needs 60 others, so the tests' environment does not contain it."""
    library = pytest.importorskip("pypsa", reason="needs PyPSA: make install WITH=pypsa")
    library.options.general.allow_network_requests = False
    return library


def cost_of(case: Case) -> float:
    """Return the cost that the market finds, in all intervals together."""
    study = Study(case, Settings())
    return sum(study.couple(interval).objective * interval.hours for interval in market_intervals(case, "case"))


def optimum(network: Any) -> float:
    status, condition = network.optimize(solver_name="highs", log_to_console=False)
    assert (status, condition) == ("ok", "optimal")
    return float(network.objective)


@pytest.mark.parametrize("seed", range(4))
def test_a_network_costs_what_pypsa_finds(pypsa: Any, tmp_path: Path, seed: int) -> None:
    network = random_network(pypsa, seed)
    path = tmp_path / ("network.nc" if seed % 2 else "network")
    (network.export_to_netcdf if seed % 2 else network.export_to_csv_folder)(path)
    case = read_case(path)
    assert not [warning for warning in case.warnings if "not read" in warning or "left out" in warning]
    assert cost_of(case) == pytest.approx(optimum(network), rel=1e-6)


@pytest.mark.parametrize("name", ["carriers.nc", "carriers"])
def test_a_case_costs_the_same_in_pypsa_and_back_again(pypsa: Any, tmp_path: Path, name: str) -> None:
    case = read_case(ROOT / "examples/carriers/grid")
    assert write_pypsa(case, tmp_path / name) == ()
    expected = cost_of(case)
    assert optimum(pypsa.Network(tmp_path / name)) == pytest.approx(expected, rel=1e-6)
    assert cost_of(read_case(tmp_path / name)) == pytest.approx(expected, rel=1e-6)


def test_stores_come_in_save_what_they_save_in_pypsa_and_go_out_again(pypsa: Any, tmp_path: Path) -> None:
    network, file = pypsa.Network(), tmp_path / "network.nc"
    network.set_snapshots([datetime(2030, 1, 1, hour) for hour in range(4)])
    network.add("Bus", ["grid", "cell"], carrier=["AC", "battery"])
    network.add("Load", "town", bus="grid", p_set=[10.0, 10.0, 90.0, 90.0])
    network.add("Generator", ["base", "peak"], bus="grid", p_nom=50.0, marginal_cost=[10.0, 100.0])
    network.add("Link", ["in", "out"], bus0=["grid", "cell"], bus1=["cell", "grid"], p_nom=5.0, efficiency=0.9)
    network.add("Store", "big cell", bus="cell", e_nom=20.0, e_initial=0.5)
    losses = {"efficiency_store": 0.9, "efficiency_dispatch": 0.8, "standing_loss": 0.01}
    network.add("StorageUnit", "lake", bus="grid", p_nom=8.0, max_hours=1.5, inflow=1.0, **losses)
    network.export_to_netcdf(file)
    case, best = read_case(file), optimum(network)
    assert not [warning for warning in case.warnings if "not read" in warning or "left out" in warning]
    scenario = Scenario(name="stores", case=file, devices=Devices(flexible_share=0))
    day = run_day(scenario, combinations.Study(foresight=False), case)
    assert sum(one.operation.production_cost for one in day.intervals) == pytest.approx(best, rel=0.01)
    assert best < 0.9 * cost_of(case)
    write_pypsa(case, tmp_path / "again.nc")
    assert optimum(pypsa.Network(tmp_path / "again.nc")) == pytest.approx(best)


def test_a_capacity_that_is_still_to_be_chosen_is_refused(pypsa: Any, tmp_path: Path) -> None:
    network = random_network(pypsa, 1)
    network.generators.loc["wind", "p_nom_extendable"] = True
    network.export_to_netcdf(tmp_path / "network.nc")
    with pytest.raises(GridError, match=r"generators wind: its capacity is not chosen yet; run `n.optimize\(\)`"):
        read_case(tmp_path / "network.nc")
