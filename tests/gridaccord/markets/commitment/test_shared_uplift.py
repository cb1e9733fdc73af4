"""The demand of the whole market shares the uplift, in a study and in a verified run."""

import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import unit
from tests.gridaccord.markets.support.shared_charges import AREAS, LINE, lossy, paid, simulated

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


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
