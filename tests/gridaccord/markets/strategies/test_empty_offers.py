"""An empty offer has had two meanings, so a diagnostic names it. Each meaning has an explicit form."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.markets import market_of
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore")
UNITS = {"coal": ("a", "coal", 100, 200, 1, 20), "gas": ("a", "gas", 0, 200, 0.4, 60)}
MARKET = market_of({"a": "town"}, UNITS, {"demand:a": [150] * 3}, starts={"coal": 0})
WITHHELD_COST = 3 * 150 * 60
MINIMUM_COST = 3 * (100 * 20 + 50 * 60)


class Always:
    def __init__(self, answer=()):
        self.answer = answer

    def offer(self, unit):
        return self.answer


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_bare_empty_offer_withholds_the_unit_and_is_named(key):
    result = MARKET.with_keys(**{key: True}, strict=True).study().simulate({"coal": Always([])})
    assert result.totals["production_cost"] == pytest.approx(WITHHELD_COST)
    assert raised("empty-offer", result.diagnostics).subjects == ("coal",)


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
@pytest.mark.parametrize(("answer", "cost"), [(ga.Withheld(), WITHHELD_COST), ([(0, 0)], MINIMUM_COST)])
def test_an_explicit_offer_needs_no_diagnostic(key, answer, cost):
    result = MARKET.with_keys(**{key: True}).study().simulate({"coal": Always(answer)})
    assert result.totals["production_cost"] == pytest.approx(cost)
    assert "empty-offer" not in [diagnostic.code for diagnostic in result.diagnostics]


@pytest.mark.heavy
def test_a_run_names_an_empty_offer(tmp_path):
    strategies = [{"units": ["coal"], "class": f"{__name__}:Always"}]
    result = MARKET.with_keys(commitment=True, strategies=strategies).run(tmp_path)
    assert raised("empty-offer", result.diagnostics).subjects == ("coal",)
