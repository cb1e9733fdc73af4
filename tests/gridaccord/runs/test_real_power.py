"""The meters of a run obey physics. Each fault strikes in the second of three hours."""

import pytest

import gridaccord as ga
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.ledger.machine.accounts import balance
from gridaccord.results.region_history import read_kept_history
from gridaccord.results.run_grid import open_run
from gridaccord.runs import grid_control
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.runs.shire import shire
from tests.gridaccord.runs.support import events, interrupt, of_kind, scenario_file
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
KEYS = {"organizations": 1, "cluster": {"network": "simulated"}, "devices": {"meters": 20, "flexible_share": 0}}
TIE_METERS = {"devices": KEYS["devices"] | {"tie_meters": True}}
GROUPS = {"lines": ("ab", "bc", "ad"), "groups": [["A", "B", "C"], "D"]}
SILENT_C = {"kind": "silent", "interval": 1, "region": "C"}
USUAL_MWH = {"unit-coal": 60, "unit-gas": 0, "load-b": -10, "load-c": -50}


def deviation(resource, extra_mw, interval=1):
    return {"kind": "deviation", "interval": interval, "resource": resource, "extra_mw": extra_mw}


def country(*faults, lines=("ab", "bc"), **keys):
    """A has 65 MW of coal at 30. B has 20 MW of gas at 50, and takes 10 MW. C takes 50 MW."""
    units = {"coal": ("a", "coal", 0, 65, 0, 30), "gas": ("b", "gas", 0, 20, 0, 50)}
    series = {"demand:b": [10] * 3, "demand:c": [50] * 3}
    areas = {bus: bus.upper() for bus in "abc" + "".join(lines)}
    market = market_of(areas, units, series, {ends: (*ends, 0.1, 200) for ends in lines})
    return market.with_keys(**KEYS | keys, faults=[*faults])


def run(market, folder, *, is_verified=True):
    result = market.study().run(output=folder / "run", in_process=True)
    assert result.verified == is_verified, [*map(str, result.verification.failures)]
    return result


def in_hour(result, table, hour=1):
    frame = result.tables[table].to_pandas()
    return frame[frame["interval"] == result.tables["intervals"]["interval"][hour].as_py()]


def metered_mwh(result, hour=1):
    bills = in_hour(result, "bills", hour)
    return pytest.approx(bills.groupby("resource")["metered_mwh"].last().to_dict(), abs=2e-4)


def codes(result):
    return {one.code for one in result.diagnostics}


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("fault", "changed_mwh"),
    [
        (deviation("load-c", 8), {"load-c": -58, "unit-coal": 65, "unit-gas": 3}),
        (deviation("unit-gas", 99), {"unit-gas": 20, "unit-coal": 40}),
        (deviation("unit-coal", -50), {"unit-coal": 10, "unit-gas": 20, "load-b": -5, "load-c": -25}),
    ],
    ids=["more demand", "more supply", "no room"],
)
def test_the_cheapest_free_units_make_up_for_a_deviation(fault, changed_mwh, tmp_path):
    result = run(country(fault), tmp_path)
    assert [metered_mwh(result, hour) for hour in range(3)] == [USUAL_MWH, USUAL_MWH | changed_mwh, USUAL_MWH]
    assert result.dispatch["coal"].tolist() == pytest.approx([60] * 3, abs=2e-4)
    assert result.verification.check("metered_balance").checked == 3
    lost_mw = sum(one["lost_demand_mw"] for one in of_kind(events(result.folder), "balanced"))
    assert lost_mw == pytest.approx(30 * ("load-b" in changed_mwh))
    assert ("demand-lost" in codes(result)) == bool(lost_mw)
    if lost_mw:
        assert "MW of scheduled demand in interval" in raised("demand-lost", result.diagnostics).message


@pytest.mark.heavy
def test_the_meters_of_a_loop_show_the_real_flows(tmp_path):
    """With equal reactances, a line carries a third of the difference between the injections at its ends."""
    result = run(country(deviation("load-c", 8), lines=("ab", "bc", "ac"), **TIE_METERS), tmp_path)
    ties = in_hour(result, "tie_lines")
    assert ties["metered_from_mwh"].tolist() == pytest.approx([72 / 3, 51 / 3, 123 / 3], abs=2e-4)
    assert not ties["disputed"].any()
    assert not result.tables["misfits"].num_rows


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{}, TIE_METERS, GROUPS], ids=["plain", "ties", "groups"])
def test_a_silent_importer_gets_its_energy_from_a_plant(keys, tmp_path):
    result = run(country(SILENT_C, market={"fallback": "zero_exchange"}, **keys), tmp_path)
    assert result.dispatch["coal"].tolist() == pytest.approx([60, 10, 60], abs=2e-4)
    assert metered_mwh(result) == USUAL_MWH
    assert not result.tables["misfits"].num_rows


@pytest.mark.heavy
def test_a_run_whose_energy_does_not_add_up_fails_its_verification(tmp_path, monkeypatch):
    monkeypatch.setattr(grid_control, "balance", lambda *_: None)
    result = run(country(SILENT_C, market={"fallback": "zero_exchange"}), tmp_path, is_verified=False)
    assert [failure.check for failure in result.verification.failures] == ["metered_balance"]
    assert result.verification.check("metered_balance").worst == pytest.approx(50e6, abs=200)


@pytest.mark.heavy
def test_each_island_balances_by_itself_and_is_verified_by_itself(tmp_path, monkeypatch):
    islanded = {"kind": "islanded", "interval": 1, "region": "A"}
    market = country(islanded, deviation("unit-gas", -4))
    energies_mwh = metered_mwh(run(market, tmp_path)).expected
    assert energies_mwh["unit-coal"] == 0
    assert energies_mwh["load-b"] + energies_mwh["load-c"] == pytest.approx(-16, abs=2e-4)
    monkeypatch.setattr(grid_control, "balance", lambda *_: None)
    market = country(islanded, deviation("unit-gas", -4), deviation("unit-coal", 4))
    failures = run(market, tmp_path / "unbalanced", is_verified=False).verification.failures
    assert [failure.element for failure in failures] == ["grid of bus a", "grid of bus b"]


@pytest.mark.heavy(keep=["link"])
@pytest.mark.parametrize("border", ["line", "metered line", "link"])
def test_a_region_pays_its_neighbours_for_a_deviation(border, tmp_path):
    """All prices are 30. C pays for 8 MWh more, of which A has supplied 5, and B 3."""
    market = country(deviation("load-c", 8), **TIE_METERS if border == "metered line" else {})
    if border == "link":
        link = rows(["from_bus", "to_bus", "min_mw", "max_mw"], dc=("b", "c", -99, 99))
        market = country(deviation("load-c", 8), lines=["ab"]).with_tables(links=link)
    result = run(market, tmp_path)
    paid = in_hour(result, "bills").groupby("resource")["credit_eur"].last().to_dict()
    assert paid == pytest.approx({"unit-coal": 1950, "unit-gas": 90, "load-b": -300, "load-c": -1740}, abs=0.01)
    for chain in open_run(result.folder).regions:
        assert balance(chain.view(), NEUTRAL.decode(), "EUR") == pytest.approx(0, abs=10_000)
        assert not any(read_kept_history(chain).deficits_micro.values())


@pytest.mark.heavy
def test_a_full_line_leaves_the_rest_to_a_dearer_unit(tmp_path):
    """Only the line to C must be overloaded, because C has no unit."""
    market = country(deviation("load-c", 8))
    result = run(market.with_tables(branches=market.tables["branches"].assign(rating_a_mw=[62, 51])), tmp_path)
    assert metered_mwh(result) == USUAL_MWH | {"load-c": -58, "unit-coal": 62, "unit-gas": 6}


@pytest.mark.heavy
def test_a_silent_region_that_keeps_its_exchange_and_losses_needs_no_balancing(tmp_path):
    market = country(SILENT_C | {"region": "B"}, losses=True)
    result = run(market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.02)), tmp_path)
    assert result.verification.check("metered_balance").checked == 3
    assert sum(one["raised_mw"] + one["lowered_mw"] for one in of_kind(events(result.folder), "balanced")) < 0.01


@pytest.mark.heavy
def test_a_link_keeps_its_limit(tmp_path):
    link = rows(["from_bus", "to_bus", "min_mw", "max_mw"], dc=("a", "b", -62, 62))
    result = run(country(deviation("load-c", 8), lines=["bc"], **TIE_METERS).with_tables(links=link), tmp_path)
    assert metered_mwh(result) == USUAL_MWH | {"load-c": -58, "unit-coal": 62, "unit-gas": 6}
    assert in_hour(result, "tie_lines")["metered_from_mwh"].dropna().tolist() == pytest.approx([58], abs=2e-4)


@pytest.mark.heavy
def test_units_cover_a_deviation_on_top_of_the_losses(tmp_path):
    market = country(deviation("load-c", 2), losses=True, **TIE_METERS)
    result = run(market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.02)), tmp_path)
    scheduled_mw = result.dispatch["coal"].iloc[1]
    assert scheduled_mw > 61
    assert metered_mwh(result) == USUAL_MWH | {"load-c": -52, "unit-coal": scheduled_mw + 2}


def test_a_heat_pump_without_power_leaves_its_heat_to_a_boiler(tmp_path):
    units = {"coal": ("a", "coal", 0, 65, 0, 30), "boiler": ("heat", "gas", 0, 40, 0, 50)}
    market = market_of({"a": "A", "heat": "A"}, units, {"demand:heat": [30] * 3})
    market = market.with_tables(
        buses=market.tables["buses"].assign(carrier=["electricity", "heat"]),
        converters=rows(["from_bus", "to_bus", "efficiency", "max_mw"], pump=("a", "heat", 3, 20)),
    )
    result = run(market.with_keys(**KEYS, faults=[deviation("unit-coal", -6)]), tmp_path)
    assert metered_mwh(result) == {"unit-coal": 4, "converter-pump": 4, "unit-boiler": 18, "load-heat": -30}
    with pytest.raises(ga.GridAccordError, match=r"faults\[0\].resource: converter-pump is a store or a converter"):
        run(market.with_keys(**KEYS, faults=[deviation("converter-pump", 1)]), tmp_path / "refused")
    with pytest.raises(ga.GridAccordError, match="there is no resource unit-col; did you mean unit-coal"):
        run(market.with_keys(**KEYS, faults=[deviation("unit-col", 1)]), tmp_path / "refused")


@pytest.mark.heavy
def test_the_heads_of_feeders_show_a_deviation_in_a_street(tmp_path):
    """Wind and gas have room, but are behind full lines. So oil makes up for the demand."""
    result = run(shire(organizations=1, faults=[deviation("load-lane", 0.1)]), tmp_path)
    heads = in_hour(result, "bidding_feeders")
    extra_mwh = (heads["metered_mwh"] - heads["instructed_mw"]).set_axis(heads["region"]).to_dict()
    assert extra_mwh == pytest.approx({"hamlet": 0, "village": -0.1, "street": -0.1}, abs=2e-4)
    assert metered_mwh(result).expected["unit-oil"] == pytest.approx(result.dispatch["oil"].iloc[1] + 0.1, abs=2e-4)


@pytest.mark.heavy
@pytest.mark.parametrize("keys", [{"commitment": True}, {"day_ahead": True}], ids=["commitment", "day_ahead"])
def test_a_planned_unit_can_fail_after_the_gate(keys, tmp_path):
    result = run(country(deviation("unit-coal", -15), **keys), tmp_path)
    assert metered_mwh(result) == USUAL_MWH | {"unit-coal": 45, "unit-gas": 15}
    assert metered_mwh(result, 2) == USUAL_MWH


def test_faults_of_meters_move_no_real_energy(tmp_path):
    slow = {"kind": "slow_meters", "interval": 1, "share": 1, "factor": 0.5}
    late = {"kind": "late_readings", "interval": 0, "share": 1}
    result = run(country(slow, late), tmp_path)
    assert metered_mwh(result) == USUAL_MWH | {"load-b": -5, "load-c": -25}
    assert not of_kind(events(result.folder), "balanced")


@pytest.mark.heavy
def test_a_resumed_run_has_the_same_real_energy(tmp_path):
    faults = [deviation("load-b", 5) | {"intervals": 3}]
    scenario = scenario_file(tmp_path, intervals=4, batteries=[], pace={}, faults=faults, **KEYS)
    interrupt(scenario, tmp_path / "run", in_interval=2)
    result = ga.run(scenario, tmp_path / "run", resume=True)
    assert result.verified
    assert [metered_mwh(result, hour).expected["load-b"] for hour in range(4)] == pytest.approx([-60, -85, -75, -95])


@pytest.mark.heavy(keep=["5000"])
@pytest.mark.parametrize("far_price", [60, 5000])
def test_a_deviation_has_the_price_of_the_near_side_of_a_region_with_a_full_line(tmp_path, far_price):
    """B's own line is full, with 20 on A's side. A's load takes 10 MWh more, which B supplies at 20."""
    areas = {"a": "A", "b": "B", "d": "B", "c": "C"}
    units = {"coal": ("b", "coal", 0, 300, 0, 20), "gas": ("d", "gas", 0, 300, 0, far_price)}
    series = {"demand:a": [50] * 2, "demand:d": [100] * 2, "demand:c": [50] * 2}
    lines = {"ab": ("a", "b", 0.1, 500), "bd": ("b", "d", 0.1, 60), "dc": ("d", "c", 0.1, 500)}
    market = market_of(areas, units, series, lines).with_keys(**KEYS, faults=[deviation("load-a", 10)])
    posted = in_hour(run(market, tmp_path), "settlements").query("reason in ['deviation', 'deviation_rent']")
    assert posted.groupby("party")["amount_eur"].sum().to_dict() == pytest.approx({"A": -200, "B": 200}, abs=0.01)
