"""Small cases give the results that follow from a calculation by hand, in every command that clears a market."""

import re
from math import radians
from pathlib import Path

import pytest

from actors.fleet.production import production_cost
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_market
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.region_files import read_region

CASES = Path(__file__).parent / "cases"
SHIFTED_MW = 1000 * radians(3)
COSTS = {
    "arithmetic_cell": 3400,
    "bus_couplers": 90 * 31,
    "bus_type_zero": 3400,
    "dcline_losses": 140 * 20 + 13 * 70 + 40 * 3,
    "format_one": 3400,
    "infinite_pmax": 3400,
    "ohms_and_kw": 34,
    "phase_shifter": (200 - SHIFTED_MW) * 20 + (SHIFTED_MW - 20) * 70,
    "quadratic_cost": 1680,
    "repeated_cost_point": 3400,
    "resistance_default": 3600,
}


def clear(case, *options):
    return gridaccord("clear", case, "--json", *options).json


def changed(folder, name, old, new):
    text = (CASES / f"{name}.m").read_text()
    assert old in text
    (folder / "case.m").write_text(text.replace(old, new))
    return folder / "case.m"


def scenario(case, **keys):
    profile, devices = {"start": "2031-05-05T00:00:00Z", "factors": [1]}, {"meters": 10, "flexible_share": 0}
    return Scenario(name="day", case=case, load_profile=profile, devices=devices, **keys)


@pytest.mark.slow
@pytest.mark.parametrize("name", COSTS)
def test_a_file_and_its_conversion_give_the_right_cost(name, tmp_path):
    case, cost = CASES / f"{name}.m", pytest.approx(COSTS[name], rel=1e-7)
    assert gridaccord("convert", case, tmp_path / "folder").code == 0
    for result in (clear(case, "--check"), clear(tmp_path / "folder", "--check", "--regions", "2")):
        assert (result["objective"], result["central"]["objective"], result["convention"]) == (cost, cost, "matpower")
    assert run_day(scenario(case), Study(), read_case(case)).intervals[0].objective == cost


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "old", "new", "cost"),
    [
        ("quadratic_cost", "2000 0", "Inf -Inf", 1680),
        ("infinite_pmax", "0.1 0 100", "0.1 0 Inf", 2400),
        ("dcline_losses", "1 0.05", "0 0", 140 * 20 + 10 * 70 + 40 * 3),
        ("dcline_losses", "0 40", "0 Inf", 100 * 20 + 51 / 0.95 * 23),
        ("dcline_losses", "2 0 0 2 3 0", "1 0 0 3 0 0 20 60 40 2060", 120 * 20 + 32 * 70 + 60),
        ("dcline_losses", "1 2 1 0 0 0 0 1 1 0 40 0 0 0 0 1 0.05", "2 1 1 0 0 0 0 1 1 -40 40 0 0 0 0 0 0", 3380),
    ],
)
def test_infinite_limits_and_dc_lines(tmp_path, name, old, new, cost):
    case = changed(tmp_path, name, old, new)
    assert gridaccord("convert", case, tmp_path / "folder").code == 0
    assert [clear(one)["objective"] for one in (case, tmp_path / "folder")] == pytest.approx([cost] * 2, rel=1e-6)


def test_the_check_uses_the_true_curve():
    coarse = clear(CASES / "quadratic_cost.m", "--check", "--segments", "10")
    assert (coarse["objective"], coarse["central"]["objective"]) == pytest.approx((3000, 1680))


def test_a_relaxed_unit_spreads_its_fixed_cost_up_to_its_most_efficient_power(tmp_path):
    """With 250 per hour, the second unit costs 24 per MWh up to 50 MW. At this price, the first makes 70 MW."""
    result = clear(changed(tmp_path, "quadratic_cost", "14 0", "14 250"), "--relax-minimum")
    assert (result["objective"], result["lmp_max"]) == pytest.approx((700 + 490 + 30 * 24, 24))


def test_a_sweep_refines_steps_for_the_trade_that_it_allows(tmp_path):
    case = changed(tmp_path, "quadratic_cost", "2 1 100 0 0 0 1", "2 1 100 0 0 0 2")
    for study, cost in ((Study(exchange="none"), 2400), (Study(tie_line_scale=0.05), 312.5 + 1612.5)):
        assert run_day(scenario(case), study, read_case(case)).intervals[0].objective == pytest.approx(cost)


def test_warnings_name_free_units_and_ignored_shifts():
    assert re.search(r"1 unit without a cost.* \(gas\)", "\n".join(clear(CASES / "missing_cost_row")["warnings"]))
    ignored = clear(CASES / "phase_shifter.m", "--convention", "pglib")
    assert ignored["objective"] == 3600
    assert any("ignored under the convention pglib" in warning for warning in ignored["warnings"])


@pytest.mark.slow
@pytest.mark.parametrize(("convention", "shifted_mw"), [(None, SHIFTED_MW), ("pglib", 0)])
def test_the_chains_of_a_run_get_the_convention(tmp_path, convention, shifted_mw):
    prepare(scenario(CASES / "phase_shifter.m", convention=convention), RunFolder(tmp_path), resume=False)
    network = read_region(next(tmp_path.rglob("grid.json"))).network
    assert network.shift_flow_w.tolist() == [0, -round(shifted_mw * 1e6)]


@pytest.mark.slow
def test_a_run_offers_the_true_cost_at_the_optimum_and_bounds_the_error_elsewhere(tmp_path):
    day, folder = scenario(CASES / "quadratic_cost.m"), RunFolder(tmp_path)
    run = prepare(day, folder, resume=False)
    assert prepare(day, folder, resume=True).parts == run.parts
    curve = next(one for one in stored_market(folder, day).plans["1"].resources if one.name == "unit-gen1").curves[0]
    errors = [production_cost(curve, mw * 10**6) - 10 * mw - 0.1 * mw**2 for mw in range(300)]
    assert errors[60] == pytest.approx(0, abs=1e-4)
    assert float(re.search(r"at most (\S+) per hour", run.warnings[-1])[1]) == pytest.approx(2 * max(errors), rel=0.01)
