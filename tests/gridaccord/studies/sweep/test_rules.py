"""Sweeps and comparisons of a program's own pricing rules and strategies."""

import importlib
import re
import sys
from functools import partial

import pytest

import gridaccord as ga
from gridaccord.report.compare.figures import compare_runs
from gridaccord.report.compare.sweeps import sweep_figures
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import in_a_browser, opened

pytestmark = pytest.mark.slow
UNITS = {"coal": ("a", "coal", 0, 100, 0, 20), "gas": ("a", "gas", 0, 100, 0, 80)}
MARKET = market_of({"a": "A"}, UNITS, {"demand:a": [150] * 2})
RULE_FILE = """import gridaccord as ga
def cap(auction, more=0):
    return ga.Settlement(auction.lmp.clip(max={} + more))
"""


class Cap:
    def __init__(self, most):
        self.most = most

    def __call__(self, auction):
        return ga.Settlement(auction.lmp.clip(max=self.most))


class MarkUp:
    def __init__(self, per_mwh):
        self.per_mwh = per_mwh

    def offer(self, unit):
        return [(power_mw, price + self.per_mwh) for power_mw, price in unit.cost]


def test_objects_of_one_class_get_their_own_rows_and_points(tmp_path):
    strategies = [[{"units": ["gas"], "class": MarkUp(per_mwh)}] for per_mwh in (0, 10)]
    plan = ga.make_sweep("rules", MARKET.study(), {"pricing": ["nodal", Cap(40), Cap(85)], "strategies": strategies})
    table = ga.sweep(plan, tmp_path, workers=1).to_pandas()
    assert table["pricing"].unique().tolist() == ["nodal", "Cap #2", "Cap #3"]
    assert [label[-12:-3] for label in table["strategies"].unique()] == ["MarkUp #1", "MarkUp #2"]
    assert (table["consumer_payments"] / 300).tolist() == pytest.approx([80, 90, 40, 40, 80, 85])
    assert sweep_figures([tmp_path]).document["main"][:2] == ["consumer_payments", "profit"]


@in_a_browser
def test_the_page_has_the_currency_and_names_its_figures_in_words(tmp_path):
    plan = ga.make_sweep(
        "rules", ga.Study(MARKET.study().scenario, market={"asset": "CHF"}), {"pricing": ["nodal", Cap(40)]}
    )
    ga.sweep(plan, tmp_path / "sweep", workers=1)
    assert gridaccord("compare", str(tmp_path / "sweep"), "-o", str(tmp_path / "sweep.html")).code == 0
    text, complaints = opened(tmp_path / "sweep.html", tmp_path / "browser")
    assert complaints == []
    body = text.partition("<script")[0]
    assert ">CHF/MWh<" in body
    assert not re.search(r">money\b", body)
    choices = re.findall("<option>(.*?)</option>", body)
    assert {"cost of starts and stops", "price in A", "profit of unit-gas", "foresight shed"} <= set(choices)
    assert [choice for choice in choices if "_" in choice] == []
    assert len(set(choices)) == len(choices)


@pytest.mark.parametrize("wrapped", [lambda rule: rule, lambda rule: partial(rule, more=0)])
def test_a_resumed_sweep_notices_that_the_function_of_a_rule_has_changed(wrapped, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for most in (40, 60):
        (tmp_path / "own_rules.py").write_text(RULE_FILE.format(most))
        importlib.invalidate_caches()
        monkeypatch.setitem(sys.modules, "own_rules", None)
        del sys.modules["own_rules"]
        rule = wrapped(importlib.import_module("own_rules").cap)
        plan = ga.make_sweep("cap", MARKET.study(), {"pricing": [rule]})
        table = ga.sweep(plan, tmp_path / "sweep", resume=True, workers=1)
        assert table["consumer_payments"].to_pylist() == pytest.approx([300 * most])


def test_a_comparison_names_the_rules_and_says_that_its_prices_are_lmps(tmp_path):
    for rule in ("nodal", "pay-as-bid"):
        MARKET.study().simulate(pricing=rule, output=tmp_path / rule, workers=1)
    comparison = compare_runs([tmp_path / "nodal", tmp_path / "pay-as-bid"])
    assert [one.text for one in comparison.differences["pay-as-bid"]] == ["pay-as-bid instead of nodal (the default)"]
    (note,) = (note for note in comparison.notes if "LMPs" in note)
    assert note.startswith("pay-as-bid: payments and profits follow the rule pay-as-bid")
