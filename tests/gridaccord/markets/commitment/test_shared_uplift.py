"""The demand of the whole market shares the uplift, in a study and in a verified run."""

import pytest

from tests.gridaccord.markets.support.exact_prices import Tied
from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import unit
from tests.gridaccord.markets.support.shared_charges import AREAS, LINE, lossy, paid, simulated

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
THREE_REGIONS = LINE | {"ac": ("a", "c", 0.1, 900)}
SILENT_B = {"faults": [{"kind": "silent", "interval": 1, "region": "B"}], "market": {"step_s": 5}}


@pytest.mark.heavy
def test_regions_without_consumers_pass_on_their_uplift_and_their_surplus(tmp_path):
    """The region in the middle has no resources, so it never bills."""
    lines = {"am": ("a", "m", 0.1, 900), "mn": ("m", "n", 0.1, 900), "nb": ("n", "b", 0.1, 900)}
    market = lossy({"demand:b": [100]}, areas=AREAS | {"m": "M", "n": "M"}, lines=lines)
    rules = {"commitment/starts": rows(["cost"], gas=(700,)), "commitment/units": rows(["on_before"], gas=(False,))}
    study = simulated(
        market.with_tables(actual=hourly({"demand:b": [120]}), **rules).with_keys(day_ahead=True), tmp_path
    )
    assert study.payments["load-b"].item() == pytest.approx(-700 - 50 * study.dispatch["gas"].item(), abs=0.02)


@pytest.mark.heavy
def test_the_importer_shares_the_start_of_the_exporters_plant(tmp_path):
    units = {"gas": unit("a", 50, 300, 40), "oil": unit("b", 0, 300, 150)}
    market = market_of(AREAS, units, {"demand:a": [20] * 2, "demand:b": [200] * 2}, LINE, {"gas": 4500})
    study = simulated(market.with_keys(commitment=True), tmp_path)
    assert paid(study.side_payments) == {"gas": 4500, "load-a": -4500 / 11, "load-b": -45_000 / 11}


@pytest.mark.heavy
def test_joint_products_share_the_uplift_of_a_converter_by_their_value(tmp_path):
    """The plant starts for heat. It makes 4 MW at 20 and 24 MW at 33.33, so heat pays 10 of 11 parts."""
    converters = {"chp": ("gas", 100, {"a": 0.1, "heat": 0.6}), "boiler": ("gas", 20, {"heat": 0.9})}
    units = {"well": ("gas", 1000, 30), "grid": ("a", 100, 20)}
    market = Tied(units, converters, {"a": [5] * 3, "b": [5] * 3, "heat": [30] * 3}).market("ABAA")
    rules = {"commitment/starts": rows(["cost"], chp=(900,)), "commitment/units": rows(["on_before"], chp=(False,))}
    market = market.with_tables(converters=market.tables["converters"].assign(min_mw=[40, 0]), **rules)
    study = simulated(market.with_keys(day_ahead=True), tmp_path)
    assert paid(study.side_payments) == {
        "chp": 1860,
        "load-heat": -18_600 / 11,
        "load-a": -930 / 11,
        "load-b": -930 / 11,
    }


@pytest.mark.heavy
def test_a_suspended_schedule_counts_as_an_instruction(tmp_path):
    """Gas follows its plan of 40 MW at a price of 30. Suspended, B keeps its import, so 56 MW more get their cost."""
    units = {"hydro": unit("a", 0, 240, 30), "gas": unit("b", 40, 240, 80)}
    market = market_of(AREAS | {"c": "C"}, units, {"demand:c": [24] * 2, "demand:b": [96, 152]}, THREE_REGIONS)
    market = market.with_tables(**{"commitment/units": rows(["must_run"], gas=(True,))})
    result = market.with_keys(commitment=True, **SILENT_B).run(tmp_path)
    assert result.dispatch["gas"].tolist() == [40, 96]
    assert max(result.tables["side_payments"]["amount_eur"].to_pylist()) == pytest.approx(2 * 40 * (80 - 30), abs=0.01)


@pytest.mark.heavy(keep=["210"])
@pytest.mark.parametrize("later_mw", [90, 210])
def test_a_boiler_gains_nothing_from_a_suspension(tmp_path, later_mw):
    """Heat keeps its usual price of 30 / 0.9. Like all firm demand, it pays more for any gas that B needs."""
    units = {"hydro": unit("a", 0, 240, 30), "gas": unit("b", 0, 240, 80)}
    demand = {"demand:c": [24] * 2, "demand:b": [90, later_mw], "demand:heat": [27] * 2}
    market = market_of(AREAS | {"c": "C", "heat": "B"}, units, demand, THREE_REGIONS)
    market = market.with_tables(
        buses=market.tables["buses"].assign(carrier=["electricity"] * 3 + ["heat"]),
        converters=rows(["from_bus", "to_bus", "efficiency", "max_mw"], boiler=("b", "heat", 0.9, 60)),
    )
    result = market.with_keys(**SILENT_B).run(tmp_path)
    bills = (row for row in result.tables["bills"].to_pylist() if row["resource"] == "converter-boiler")
    assert [row["credit_micro"] for row in bills] == pytest.approx([0, 0], abs=10_000)
    assert result.prices["heat"].tolist() == pytest.approx([30 / 0.9] * 2, abs=0.01)
