"""Redispatch leaves a store no better or worse off, and still uses it to serve demand."""

from pathlib import Path

import pytest
import yaml

import gridaccord as ga
from gridaccord.simulation.incidents.log import IncidentLog
from tests.gridaccord.markets.support.markets import drawn_market, market_of
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
without_warnings = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")
in_both_modes = pytest.mark.parametrize("commitment", [False, True])
PLANNED_PROFIT = 20 * (40 * 0.9**0.5 - 20 / 0.9**0.5)
CANNOT_CHARGE = [100] * 3 + [200] * 3
CAN_CHARGE_LATER = [100, 60, 60, 200, 200]


def with_battery(demand_mw, commitment, gas_mw=200, line_mw=100, **battery):
    """The south gets up to 100 MW from the north, and any more from gas. The zonal price is 20, or 40 above 170 MW."""
    sizes = {"coal": ("n", 170, 20), "mid": ("n", 100, 40), "gas": ("s", gas_mw, 80)}
    units = {name: (at, name, 0, most_mw, 0, cost) for name, (at, most_mw, cost) in sizes.items()}
    market = market_of({"n": "Z", "s": "Z"}, units, {"demand:s": demand_mw}, {"ns": ("n", "s", 0.1, line_mw)})
    stores = [ga.Battery(name="b", power_mw=20, energy_mwh=20, **{"bus": "s", "initial": 0, **battery})]
    return market.with_keys(pricing="zonal", commitment=commitment, stores=stores).study()


class Absent:
    def offer(self, unit):
        return []


@pytest.mark.heavy(keep=["s-demand_mw2-False"])
@without_warnings
@in_both_modes
@pytest.mark.parametrize(("bus", "demand_mw"), [("n", CANNOT_CHARGE), ("s", CANNOT_CHARGE), ("s", CAN_CHARGE_LATER)])
def test_a_store_earns_the_profit_of_its_plan(bus, demand_mw, commitment):
    """In the south, redispatch keeps the battery from charging, once or again and again."""
    result = with_battery(demand_mw, commitment, bus=bus).simulate()
    assert result.totals["store_profits"] == pytest.approx(PLANNED_PROFIT, abs=0.1)
    assert (result.redispatch["battery-b"].abs().max() > 1) == (bus == "s")


@in_both_modes
def test_the_operator_charges_a_store_to_save_later_demand(commitment):
    """The zonal price stays at 20, so the owner trades nothing. The line and gas then lack 9 MW."""
    result = with_battery([60, 105, 119], commitment, gas_mw=10).simulate()
    assert result.totals[["shed_mwh", "store_profits"]].tolist() == pytest.approx([0, 0], abs=0.01)
    assert result.dispatch["battery-b"].iloc[-1] >= 8.999


@in_both_modes
def test_the_operator_calls_a_withheld_store_only_instead_of_shedding_and_refills_it(commitment):
    study = with_battery([105, 119, 60], commitment, gas_mw=10, initial=1)
    result = study.simulate({"battery-b": Absent()})
    assert result.dispatch["battery-b"].tolist() == pytest.approx([0, 9, -10], abs=0.01)
    assert result.payments["battery-b"].tolist() == pytest.approx([0, 0, 0], abs=0.01)


@pytest.mark.parametrize("plans_ahead", [True, False])
def test_the_operator_pays_for_the_energy_that_it_has_not_returned_at_the_end(plans_ahead):
    studies = (
        with_battery([60, 119], False, 10, line_mw, initial=1, plans_ahead=plans_ahead) for line_mw in (500, 100)
    )
    free, narrow = (study.simulate({"battery-b": Absent()}).totals for study in studies)
    assert narrow["stored_value"] < -100
    assert [free["store_profits"], narrow["store_profits"]] == pytest.approx([0, 0], abs=0.01)


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(40))
def test_lines_inside_a_zone_change_neither_its_prices_nor_the_profit_of_a_store(seed):
    market = drawn_market(seed, "commitment" if seed % 2 else "plain").with_keys(pricing="zonal")
    market = market.with_tables(buses=market.tables["buses"].assign(area="all"))
    grids = (market.with_tables(branches=market.tables["branches"].assign(rating_a_mw=mw)) for mw in (1e4, 15))
    free, narrow = (grid.study().simulate() for grid in grids)
    assert free.totals["redispatch_mwh"] < 0.01
    assert narrow.prices.to_numpy() == pytest.approx(free.prices.to_numpy(), abs=0.01)
    assert narrow.totals["store_profits"] == pytest.approx(free.totals["store_profits"], abs=0.1)
    added_cost = narrow.totals["total_cost"] - free.totals["total_cost"]
    assert -narrow.totals["operator_surplus"] == pytest.approx(added_cost, abs=0.2)


@pytest.mark.heavy
def test_every_kind_of_store_keeps_its_profit_and_its_owner_lacks_nothing():
    """The devices of the example stand behind a line that is full in some hours."""
    example = yaml.safe_load((Path(__file__).parents[4] / "examples/flexibility/week.yaml").read_text())
    devices = {key: [row | {"bus": "s"} for row in rows] for key, rows in example.items() if isinstance(rows, list)}
    units = {"coal": ("n", "coal", 0, 200, 0, 20), "gas": ("s", "gas", 0, 15, 0, 80)}
    series = {
        "demand:s": [60, 110, 105, 70] * 6,
        "marginal_cost:coal": [10 + hour * 7 % 24 * 1.3 for hour in range(24)],
    }
    markets = (market_of({"n": "Z", "s": "Z"}, units, series, {"ns": ("n", "s", 0.1, mw)}) for mw in (500, 100))
    free, narrow = (market.with_keys(pricing="zonal", **devices).study().simulate() for market in markets)
    assert (narrow.redispatch[narrow.stored.columns].abs().max() > 0.1).all()
    assert narrow.totals["store_profits"] == pytest.approx(free.totals["store_profits"], abs=0.1)
    assert not {"shed-demand", "store-shortfall", "price-at-cap"} & {found.code for found in narrow.diagnostics}


def test_a_stored_study_of_an_earlier_release_keeps_its_warning():
    log = IncidentLog()
    log.add_records([{"kind": "REDISPATCH", "times": [[0, ""]], "sizes": {"battery-b": 5}, "peak": 5, "causes": {}}])
    assert raised("store-redispatch-gain", [notice.text for notice in log.notices()]).subjects == ("battery-b",)
