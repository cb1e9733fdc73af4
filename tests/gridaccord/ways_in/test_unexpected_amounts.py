"""A study and a run warn of amounts that follow the rules, but that their reader would not expect."""

import warnings

import pytest

from gridaccord import RunListener
from tests.gridaccord.laws.markets import market_of, rows
from tests.gridaccord.ways_in.test_payers import TWO_REGIONS, unit

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def in_both_ways(market, folder):
    """Return a study, and the warnings that a verified run shares with it."""
    with warnings.catch_warnings(record=True, action="always") as caught:
        study = market.study().simulate()
    run = market.with_keys(organizations=["alpha"]).study().run(output=folder / "run", in_process=True)
    assert run.verified, run.verification.failures
    texts = [text.partition(" (")[0] for text in run.warnings]
    for text, warning in zip(texts, caught, strict=True):
        assert text in str(warning.message)
    return study, run.warnings


def with_losses(local_cost, north_mw):
    """The south needs 100 MW. If all of it comes from the north at 50, one more MW costs 10 % more."""
    units = {"g": unit("n", 0, 300, 50), "h": unit("s", 0, 300, local_cost)}
    demand = {"demand:s": [100] * 2} | ({"demand:n": [north_mw] * 2} if north_mw else {})
    market = market_of(TWO_REGIONS, units, demand, {"ns": ("n", "s", 0.2, 500)})
    return market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.05)).with_keys(losses=True)


def test_offers_that_differ_by_less_than_the_marginal_losses_get_a_warning(tmp_path):
    """The true optimum imports 50 MW, but a linear market takes all or nothing."""
    _, (text,) = in_both_ways(with_losses(52.5, 10), tmp_path)
    assert text.startswith("the loss part of prices is inexact")


def test_a_region_without_consumers_names_the_surplus_in_its_rent(tmp_path):
    """The north has half of 0.05 * 102.6**2 / 100 MW of losses, at 50 for two hours."""
    study, (text,) = in_both_ways(with_losses(90, 0), tmp_path)
    rent = study.regions["congestion_rent"]["N"].sum()
    assert rent == pytest.approx(263, 0.06)
    assert text.startswith(f"congestion_rent includes {rent:.2f}".rstrip("0"))
    assert "(near bus n)" in text


@pytest.mark.parametrize(("start_cost", "is_warned"), [(2500, True), (250, True), (25, False)])
def test_a_store_that_loses_a_part_of_its_gain_to_uplift_gets_a_warning(tmp_path, start_cost, is_warned):
    """The store buys 10 MWh at 30, and sells them at 35. That is a 25th of all withdrawals, so it pays that share."""
    units = {"base": unit("a", 0, 120, 30), "plant": unit("a", 10, 100, 35)}
    market = market_of({"a": "A"}, units, {"demand:a": [80, 160]}, starts={"plant": start_cost})
    columns = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"]
    market = market.with_tables(stores=rows(columns, lake=("a", 10, 0, 10, 10)))
    study, texts = in_both_ways(market.with_keys(commitment=True, look_ahead_h=0), tmp_path)
    assert study.payments["storage-lake"].sum() == pytest.approx(50 - start_cost / 25, abs=0.01)
    assert [text.partition(",")[0] for text in texts] == [f"stores pay {start_cost // 25} of uplift"] * is_warned
    shares = {"base": 0, "plant": start_cost, "load-a": -start_cost * 24 / 25, "storage-lake": -start_cost / 25}
    assert study.side_payments.sum().to_dict() == pytest.approx(shares, abs=0.01)


def test_a_run_warns_of_a_gas_contract_at_the_mean_price_of_electricity(tmp_path):
    units = {"plant": unit("a", 0, 200, 30), "well": unit("gas", 0, 200, 25)}
    market = market_of({"a": "A", "gas": "A"}, units, {"demand:a": [100], "demand:gas": [90]})
    market = market.with_tables(buses=market.tables["buses"].assign(carrier=["electricity", "gas"]))
    terms = {"payer": "alpha", "payee": "beta", "begins": "2000-01-01T00:00Z", "ends": "2040-01-01T00:00Z"}
    contracts = [
        {"name": name, "resources": [name], "formula": "mean_price", **terms} for name in ("load-gas", "load-a")
    ]
    study = market.with_keys(organizations=["alpha", "beta"], contracts=contracts).study()
    listener = Headings()
    study.run(output=tmp_path / "run", in_process=True, listener=listener)
    assert [text.partition(",")[0] for text in listener.texts] == ["contract load-gas: load-gas trades gas"]


class Headings(RunListener):
    def heading(self, prepared):
        self.texts = prepared.warnings
