"""Responders get the rent of their room, and the region of a failing unit pays for it."""

import pytest

import gridaccord as ga
from coordinator.market.coupling.region import RegionAgent
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.markets.support.unit_outages import CITY, RIGID, STAGES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
SMALL = {"organizations": 1, "devices": {"meters": 8, "flexible_share": 0}}
UNITS = "id,bus,min_mw,max_mw,pickup_share\n"
TOWN = {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,500",
    "branches": LINES + "line,north,south,0,0.1,3000,3000",
    "units": UNITS + "hydro,north,0,450,1\ncoal,south,0,200,0\ngas,south,0,400,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,30\ncoal,0,20\ngas,0,60",
}
"""Only hydro picks up, so hydro and coal together may make 450 MW. Gas makes the rest, and sets the LMP of 60.

Room costs 60 - 30, so hydro and coal get 30 per MWh. Hydro also gets 30 * 450 for its room. Coal earns 10 * 200.
"""
ONE_REGION = TOWN | {"buses": TOWN["buses"].replace("hills", "coast")}
LINKED = TOWN | {
    "buses": TOWN["buses"] + "\nisle,coast,0",
    "units": TOWN["units"].replace("coal,south", "coal,isle"),
    "links": "id,from_bus,to_bus,min_mw,max_mw\nhvdc,isle,south,0,400",
}
"""The link is lost instead of coal."""
SHORT = TOWN | {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,150",
    "units": UNITS + "hydro,north,0,100,1\ncoal,south,0,200,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,30\ncoal,0,20",
}
"""Hydro can replace 100 of coal's 150 MW, so room has its penalty of 2,500."""
CASES = {
    "one region": (ONE_REGION, "unit-coal", [13_500, 2000, 0]),
    "two regions": (TOWN, "unit-coal", [13_500, 2000, 0]),
    "link": (LINKED, "link-hvdc", [13_500, 2000, 0]),
    "missing room": (SHORT, "unit-coal", [2500 * 100, 0, 2500 * 50]),
}
"""Each case has its outage, the profits of hydro and coal, and the rent of the operators."""
MONEY = ["consumer_payments", "unit_profits", "extra_payments", "congestion_rent", "operator_deficit"]


@pytest.mark.parametrize("stages", STAGES, ids=str)
@pytest.mark.parametrize("case", CASES)
def test_a_responder_earns_the_rent_of_its_room(tmp_path, case, stages):
    tables, outage, (hydro, coal, rent) = CASES[case]
    result = ga.Study(written(tmp_path / "case", tables), security=outage, **RIGID, **stages).simulate()
    assert result.profits.iloc[0][["hydro", "coal"]].tolist() == pytest.approx([hydro, coal], abs=0.1)
    assert result.totals["extra_payments"] == pytest.approx(hydro, abs=0.1)
    assert result.totals["congestion_rent"] == pytest.approx(rent, abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(0, abs=0.1)


def hours(column, value):
    return f"time,{column}\n2030-01-01T00:00Z,{value}\n2030-01-01T01:00Z,{value}"


def on_both(folder, tables, **keys):
    """Return the result of a study, after checking that a verified run has the same money."""
    study = ga.Study(written(folder / "case", tables), **SMALL, **keys)
    run = study.run(output=folder / "run", in_process=True)
    assert run.verified, [*map(str, run.verification.failures)]
    result = study.simulate()
    on_chains = [run.totals[f"{name}_eur"] for name in MONEY]
    assert on_chains == pytest.approx([result.totals[name] for name in MONEY], abs=0.1)
    settlements = run.tables["settlements"].to_pandas()
    for_room = result.totals["extra_payments"] - result.totals.get("side_payments", 0)
    assert settlements[settlements.reason == "room"].amount_eur.sum() == pytest.approx(for_room, abs=0.1)
    return result


@pytest.mark.heavy(keep=["two regions-{}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
@pytest.mark.parametrize("case", CASES)
def test_chains_pay_as_a_study_does(tmp_path, case, stages):
    tables, outage, (hydro, *_) = CASES[case]
    result = on_both(tmp_path, tables, security=outage, **stages)
    assert result.profits["hydro"].tolist() == pytest.approx([hydro], abs=0.1)


@pytest.mark.heavy
def test_a_change_in_real_time_leaves_no_region_a_deficit(tmp_path):
    """Hydro replaces 50 MW of coal, both at 30. The coast imports them at 60, and gets back 30 for the room."""
    tables = TOWN | {"series": hours("available:coal", 200), "actual": hours("available:coal", 150)}
    result = on_both(tmp_path, tables, security="unit-coal", day_ahead=True)
    assert result.profits.iloc[0][["hydro", "coal"]].tolist() == pytest.approx([13_500, 1500], abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(0, abs=0.1)
    assert result.totals["congestion_rent"] == pytest.approx(0, abs=0.1)


def settled_in_two_stages(tmp_path, tables, outage="unit-coal"):
    """Return the profits of hydro and coal, after checking that no operator gains or loses."""
    result = on_both(tmp_path, tables, security=outage, day_ahead=True)
    assert result.totals["operator_deficit"] == pytest.approx(0, abs=0.1)
    assert result.totals["congestion_rent"] == pytest.approx(0, abs=0.1)
    return result.profits.iloc[0][["hydro", "coal"]].tolist()


@pytest.mark.heavy
@pytest.mark.parametrize("case", ["one region", "two regions", "link"])
def test_real_time_pays_for_room_that_gets_scarce_only_then(tmp_path, case):
    """A day ahead, hydro sells 100 MW at 30, and room for coal's 200 MW at 0. Then demand rises, and coal has 150 MW.

    Room now costs 30, and hydro gets that for the 450 - 100 - 200 MW that it has not sold. Coal buys 50 MW back at 30.
    """
    tables, outage, _ = CASES[case]
    columns = "demand:south,available:coal"
    tables = tables | {"series": hours(columns, "300,200"), "actual": hours(columns, "500,150")}
    assert settled_in_two_stages(tmp_path, tables, outage) == pytest.approx([30 * 150, 10 * 150], abs=0.1)


@pytest.mark.heavy
def test_a_derated_responder_buys_back_the_room_that_it_has_lost(tmp_path):
    tables = TOWN | {"series": hours("available:hydro", 450), "actual": hours("available:hydro", 400)}
    assert settled_in_two_stages(tmp_path, tables) == pytest.approx([30 * 450 - 30 * 50, 2000], abs=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize("gas_mw", [0, 20])
def test_lost_room_that_has_earned_nothing_costs_nothing(tmp_path, gas_mw):
    """Idle gas is the only responder. With 20 MW, it lacks 80 MW for coal, and room has its penalty of 2,500."""
    tables = CITY | {
        "units": CITY["units"].replace("900,3", "900,0"),
        "series": hours("demand:south,available:gas", "400,400"),
        "actual": hours("available:gas", gas_mw),
    }
    result = on_both(tmp_path, tables, security="unit-coal", day_ahead=True)
    assert result.profits["gas"].tolist() == pytest.approx([0, 0], abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(0, abs=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize(("hydro_mw", "profit", "deficit"), [(400, 12_000, 4500), (220, 3900, 18_000)])
def test_lost_room_costs_at_most_what_it_has_earned(tmp_path, hydro_mw, profit, deficit):
    """Hydro has sold 250 MW at 30, and got 30 * 450 for its room. Then oil sets an LMP of 150, and room costs 120.

    Hydro pays 30 for each MW of lost room, and 150 - 30 for each MW of its position that it lacks. The operator pays
    the other 90 for the lost room.
    """
    tables = TOWN | {
        "units": TOWN["units"].replace("south,0,400", "south,0,60") + "\noil,south,0,900,0",
        "cost_polynomials": TOWN["cost_polynomials"] + "\noil,0,150",
        "series": hours("available:hydro", 450),
        "actual": hours("available:hydro", hydro_mw),
    }
    result = on_both(tmp_path, tables, security="unit-coal", day_ahead=True)
    assert result.profits["hydro"].tolist() == pytest.approx([profit] * 2, abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(2 * deficit, abs=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize("line", ["line", "spur"])
def test_real_time_pays_for_further_room_for_the_loss_of_a_line(tmp_path, line):
    """Coal lies behind both lines. A day ahead, hydro has sold 100 MW, and room for the 200 MW on them."""
    tables = {
        "buses": "id,area,demand_mw\nmine,hills,0\nnorth,hills,0\nsouth,coast,500",
        "branches": TOWN["branches"] + "\nspur,mine,north,0,0.1,3000,3000",
        "units": TOWN["units"].replace("hydro,north", "hydro,south").replace("coal,south", "coal,mine"),
        "series": hours("demand:south,available:coal", "300,200"),
        "actual": hours("demand:south,available:coal", "500,150"),
    }
    assert settled_in_two_stages(tmp_path, TOWN | tables, line) == pytest.approx([30 * 150, 10 * 150], abs=0.1)


@pytest.mark.heavy
def test_a_responder_that_fails_forfeits_the_room_above_its_position(tmp_path):
    """Hydro has sold its power at 30, and keeps 30 on each of these MW for its room. It buys them back at 60."""
    tables = TOWN | {
        "units": TOWN["units"] + "\noil,south,0,900,0.001",
        "cost_polynomials": TOWN["cost_polynomials"] + "\noil,0,90",
        "series": hours("available:hydro", 450),
        "actual": hours("available:hydro", 0),
    }
    result = on_both(tmp_path, tables, security="unit-coal", day_ahead=True)
    sold_mw = 450 - 200 / 1.001
    assert result.positions["hydro"].tolist() == pytest.approx([sold_mw] * 2, abs=0.01)
    assert result.reserve_payments["hydro"].tolist() == pytest.approx([30 * sold_mw] * 2, abs=0.1)
    assert result.profits["hydro"].tolist() == pytest.approx([0, 0], abs=0.1)


@pytest.mark.heavy(keep=["commitment"])
@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_the_rent_of_room_counts_against_uplift(tmp_path, stage):
    """Hydro has a fixed cost of 14,000 an hour, and its room earns 13,500."""
    costs = {"cost_polynomials": TOWN["cost_polynomials"].replace("hydro,0", "hydro,14000")}
    units = {"units": TOWN["units"].replace("north,0,450", "north,10,450").replace("south,0,400", "south,0,100")}
    result = on_both(tmp_path, TOWN | costs | units, security="unit-coal", **{stage: True})
    assert result.totals["side_payments"] == pytest.approx(500, abs=0.1)


WITH_OIL = TOWN | {
    "units": TOWN["units"] + "\noil,south,0,900,1",
    "cost_polynomials": TOWN["cost_polynomials"] + "\noil,0,90",
}
"""While idle oil is available, it replaces half of coal's 200 MW."""
OIL_COLUMNS = "demand:south,available:oil"
OIL_FAILS = {"series": hours(OIL_COLUMNS, "500,900"), "actual": hours(OIL_COLUMNS, "500,0")}
BEHIND_A_SPUR = {
    "buses": TOWN["buses"] + "\nmine,coast,0",
    "branches": TOWN["branches"] + "\nspur,mine,south,0,0.1,3000,3000",
    "units": WITH_OIL["units"].replace("coal,south,0,200,0", "coal,mine,0,200,0\nquarry,mine,0,50,5"),
    "cost_polynomials": WITH_OIL["cost_polynomials"] + "\nquarry,0,95",
}
"""The share of the idle quarry is lost with coal."""


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("changes", "outage"),
    [({}, "unit-coal"), ({"buses": ONE_REGION["buses"]}, "unit-coal"), (BEHIND_A_SPUR, "spur")],
    ids=["two regions", "one region", "spur"],
)
def test_real_time_pays_for_the_room_of_a_share_that_has_grown(tmp_path, changes, outage):
    """Hydro has sold 300 MW, and free room for 100 MW. Without oil, room costs 30, and hydro has 50 MW unsold.

    Oil's room has earned nothing, so the operator of coal's region pays for the 100 MW that replace it.
    """
    result = on_both(tmp_path, WITH_OIL | OIL_FAILS | changes, security=outage, day_ahead=True)
    assert result.profits.iloc[0][["hydro", "coal", "oil"]].tolist() == pytest.approx([30 * 50, 2000, 0], abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(2 * 30 * 100, abs=0.1)
    assert result.regions["congestion_rent"]["coast"].tolist() == pytest.approx([-30 * 100] * 2, abs=0.1)


@pytest.mark.heavy
def test_the_report_names_sold_room_that_follows_other_shares(tmp_path, monkeypatch):
    def halve_the_share_of_oil(agent, sold):
        shares = {terminal: share // 2 if "oil" in terminal else share for terminal, share in sold.shares.items()}
        islands = {terminal: (number, total * 3 // 4) for terminal, (number, total) in sold.islands.items()}
        use_sale(agent, sold._replace(shares=shares, islands=islands))

    use_sale = RegionAgent.use_sale
    monkeypatch.setattr(RegionAgent, "use_sale", halve_the_share_of_oil)
    study = ga.Study(written(tmp_path / "case", WITH_OIL | OIL_FAILS), **SMALL, security="unit-coal", day_ahead=True)
    failures = study.run(output=tmp_path / "run", in_process=True).verification.failures
    assert [(failure.element, failure.problem) for failure in failures] == [
        ("unit-hydro", "its sold room does not follow the day-ahead shares")
    ] * 2


@pytest.mark.heavy
def test_a_share_that_has_shrunk_sells_no_room_twice(tmp_path):
    """Hydro has sold all its 450 MW, as power or room. Oil then frees 100 MW, whose rent goes to the operator."""
    tables = WITH_OIL | {"series": hours(OIL_COLUMNS, "600,0"), "actual": hours(OIL_COLUMNS, "600,900")}
    result = on_both(tmp_path, tables, security="unit-coal", day_ahead=True)
    assert result.dispatch["hydro"].tolist() == pytest.approx([350, 350], abs=0.01)
    assert result.profits["hydro"].tolist() == pytest.approx([30 * 450] * 2, abs=0.1)
    assert result.totals["congestion_rent"] == pytest.approx(2 * 30 * 100, abs=0.1)
