"""The money for the room that responders keep for the stated loss of a bidding feeder."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.secured_cases import LINES, written
from tests.gridaccord.markets.support.unit_outages import STAGES
from tests.support.run_records import read_run

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
KEYS = {
    "security": "unit-engine",
    "bid_in_parent": ["lane"],
    "organizations": 1,
    "devices": {"meters": 10, "flexible_share": 0},
}
LANE = {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,600\nlane,lane,20",
    "branches": LINES + "line,north,south,0,0.1,900,900\ncable,south,lane,0,0.1,200,200",
    "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,450,1\ngas,south,0,400,0\nengine,lane,0,40,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,30\ngas,0,60\nengine,0,5",
}
"""Only hydro picks up the engine's power. Gas sets the LMP of 60, so room costs 60 - 30."""
MONEY = ["consumer_payments", "unit_profits", "extra_payments", "loss_refund", "congestion_rent", "operator_deficit"]


def hours(columns, *rows):
    return "\n".join([f"time,{columns}", *(f"2030-01-01T0{hour}:00Z,{row}" for hour, row in enumerate(rows))])


def on_both(folder, tables, **keys):
    """Return the result of a study, after checking that a verified run has the same money."""
    study = ga.Study(written(folder / "case", tables), **KEYS | keys)
    run = study.run(output=folder / "run", in_process=True)
    assert run.verified, [*map(str, run.verification.failures)]
    result = study.simulate()
    on_chains = [run.totals[f"{name}_eur"] for name in MONEY]
    assert on_chains == pytest.approx([result.totals[name] for name in MONEY], abs=0.1)
    return result


FORECAST_ERRORS = LANE | {
    "series": hours("demand:south,available:engine", "300,20", "600,40", "600,20"),
    "actual": hours("demand:south,available:engine", "600,40", "600,20", "600,40"),
}
"""Room is free a day ahead in the first hour, and costs 30 in the others. The engine misses each forecast by 20 MW."""


@pytest.mark.heavy
def test_the_sold_room_is_that_for_the_loss_of_the_plan(tmp_path):
    """In the first hour, hydro has sold 300 MW, and room for 20. Later it has sold all its 450 MW, as power or room."""
    result = on_both(tmp_path, FORECAST_ERRORS, day_ahead=True)
    assert result.dispatch["hydro"].tolist() == pytest.approx([410, 430, 410], abs=0.01)
    assert result.profits["hydro"].tolist() == pytest.approx([30 * (450 - 300 - 20), 30 * 450, 30 * 450], abs=0.1)
    # Consumers pay 30 for the 20 MW of room that real time adds, and gain 30 for each MW that it gives back.
    assert_shared(result, 30 * 20 + (30 * 40 - 30 * 20) + (30 * 20 + 30 * 20))


@pytest.mark.heavy
def test_demand_pays_for_the_room_of_a_share_that_has_grown(tmp_path):
    """Hydro has sold room for half the engine's 40 MW: free with 280 MW, then at 30. Without oil, it keeps all 40."""
    tables = LANE | {
        "units": LANE["units"] + "\noil,south,0,900,1",
        "cost_polynomials": LANE["cost_polynomials"] + "\noil,0,90",
        "series": hours("demand:south,available:oil", "300,900", "600,900"),
        "actual": hours("demand:south,available:oil", "600,0", "600,0"),
    }
    result = on_both(tmp_path, tables, day_ahead=True)
    assert result.profits["hydro"].tolist() == pytest.approx([30 * (450 - 280 - 20), 30 * 450], abs=0.1)
    assert_shared(result, 30 * 20 + 30 * 40)


def assert_shared(result, cost):
    assert result.totals["loss_refund"] == pytest.approx(-cost, abs=0.1)
    assert result.totals["congestion_rent"] == pytest.approx(0, abs=0.1)
    assert result.totals["operator_deficit"] == pytest.approx(0, abs=0.1)


THREE_LOADS = LANE | {"buses": LANE["buses"].replace("hills,0", "hills,180")}


@pytest.mark.heavy(keep=["{}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_all_demand_shares_the_room_for_a_feeder(tmp_path, stages):
    """The room for 40 MW costs 1,200, which is 1.50 for each of 800 MWh. The engine keeps the LMP."""
    result = on_both(tmp_path, THREE_LOADS, **stages)
    assert_shared(result, 1200)
    paid = result.payments.iloc[0][["load-north", "load-south", "load-lane", "engine"]].tolist()
    assert paid == pytest.approx([-61.5 * 180, -61.5 * 600, -61.5 * 20, 60 * 40], abs=0.1)


@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}], ids=str)
def test_a_unit_that_stays_idle_pays_for_no_room(tmp_path, keys):
    tables = LANE | {"cost_polynomials": LANE["cost_polynomials"].replace("engine,0,5", "engine,0,90")}
    result = ga.Study(written(tmp_path / "case", tables), **KEYS, **keys).simulate()
    assert_shared(result, 1200)
    assert result.payments["engine"].tolist() == pytest.approx([0], abs=0.1)


@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}], ids=str)
def test_demand_pays_for_no_room_that_is_missing(tmp_path, keys):
    """Hydro holds back all its 30 MW, at the penalty of 2,500. Another 10 MW are missing."""
    tables = LANE | {"units": LANE["units"].replace("0,450", "0,30").replace("0,400", "0,900")}
    assert_shared(ga.Study(written(tmp_path / "case", tables), **KEYS, **keys).simulate(), 2500 * 30)


@pytest.mark.heavy
def test_the_surplus_from_losses_pays_for_the_room_too(tmp_path):
    tables = THREE_LOADS | {"branches": LANE["branches"].replace(",0,0.1", ",0.002,0.1")}
    result = on_both(tmp_path, tables, losses=True)
    assert result.totals["loss_refund"] < -500
    assert result.totals["operator_surplus"] == pytest.approx(0, abs=0.1)


@pytest.mark.heavy
def test_demand_pays_for_the_room_that_a_derated_responder_still_holds(tmp_path):
    """Hydro has sold 410 MW, and room for 40. Derated, it returns that 1,200, and holds back its 20 MW at 2,500."""
    tables = THREE_LOADS | {
        "units": LANE["units"].replace("0,400", "0,900"),
        "series": hours("available:hydro", 450, 450),
        "actual": hours("available:hydro", 450, 20),
    }
    assert_shared(on_both(tmp_path, tables, day_ahead=True), 1200 + 2500 * 20)


@pytest.mark.heavy
def test_the_demand_of_a_region_that_clears_alone_pays_for_the_sold_room(tmp_path, monkeypatch):
    """The only region has sold room for 40 MW at 30 in both hours, and pays its positions without the hub too."""
    tables = LANE | {"buses": LANE["buses"].replace("hills", "coast"), "series": hours("demand:south", 600, 600)}
    monkeypatch.setattr(
        "coordinator.interval.validator.region_duty.sits_out",
        lambda _, here, gate: gate.start_s == here.parameters.opens_s,
    )
    study = ga.Study(written(tmp_path / "case", tables), **KEYS, day_ahead=True)
    run = study.run(output=tmp_path / "run", in_process=True)
    # The hub has never begun the first hour, so only the region's own ledger has its money.
    assert [failure.check for failure in run.verification.failures] == ["complete"]
    (region,) = read_run(tmp_path / "run").regions
    assert [found.is_alone for found in region.schedules.values()] == [True, False]
    charges = [-region.loss_refunds_micro.get(interval, 0) / 1e6 for interval in region.schedules]
    assert charges == pytest.approx([1200, 1200], abs=0.1)
