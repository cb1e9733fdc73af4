"""A study and a run name the amounts for losses that their reader would not expect."""

import warnings
from itertools import pairwise

import clarabel
import pytest

from coordinator.ledger.machine.versions import Rule
from coordinator.market.direct import active_set
from coordinator.market.errors import SolverError
from tests.gridaccord.markets.support.markets import Market, hourly, market_of
from tests.gridaccord.markets.support.payers import TWO_REGIONS, unit
from tests.gridaccord.markets.support.warned_amounts import in_both_ways, lane
from tests.support.diagnostics import raised
from tests.support.run_records import read_run

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def with_losses(local_cost, north_mw):
    """The south needs 100 MW. If all of it comes from the north at 50, one more MW costs 10 % more."""
    units = {"g": unit("n", 0, 300, 50), "h": unit("s", 0, 300, local_cost)}
    demand = {"demand:s": [100] * 2} | ({"demand:n": [north_mw] * 2} if north_mw else {})
    market = market_of(TWO_REGIONS, units, demand, {"ns": ("n", "s", 0.2, 500)})
    return market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.05)).with_keys(losses=True)


def test_offers_that_differ_by_less_than_the_marginal_losses_share_the_demand(tmp_path):
    """50 (1 + k f) = 52.5 (1 - k f) with k = 0.0005, so the line carries 48.78 MW and loses 1.19 MW."""
    study, texts = in_both_ways(with_losses(52.5, 10), tmp_path)
    assert study.dispatch["g"].tolist() == pytest.approx([10 + 48.78 + 0.595] * 2, abs=0.02)
    assert study.lmp.to_numpy().ravel() == pytest.approx([50, 52.5] * 2)
    assert not texts


def in_a_tree():
    """The same market with a third, idle region. The chains then form a tree, with a group below the top hub."""
    units = {"g": unit("n", 0, 300, 50), "h": unit("s", 0, 300, 52.5)}
    lines = {"ns": ("n", "s", 0.2, 500), "se": ("s", "e", 0.2, 500)}
    market = market_of(TWO_REGIONS | {"e": "E"}, units, {"demand:s": [100], "demand:n": [10]}, lines)
    return market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.05)).with_keys(
        losses=True, groups=2
    )


@pytest.mark.heavy
def test_groups_share_the_demand_between_such_offers_too(tmp_path):
    study = with_losses(52.5, 10).with_keys(groups=2).study().simulate()
    assert study.flows["ns"].tolist() == pytest.approx([48.78] * 2, abs=0.02)
    assert not study.warnings
    run = in_a_tree().run(tmp_path)
    assert run.dispatch["g"].item() == pytest.approx(10 + 48.78 + 0.595, abs=0.02)
    assert run.prices[["n", "s"]].iloc[0].tolist() == pytest.approx([50, 52.5])
    assert not run.warnings


@pytest.mark.heavy
def test_a_feeder_with_voltage_limits_shares_the_demand_in_groups_too(tmp_path):
    """The engine at 52 runs until the lane's marginal losses have fallen to 4 % of the grid's price of 50."""
    market = lane(tmp_path, 1, 0.9).with_keys(losses=True)
    (tmp_path / "lane/buses.csv").write_text("id,demand_mw,area\nhead,0,grid\nend,2,lane\nnext,0,lane\n")
    (tmp_path / "lane/cost_polynomials.csv").write_text("unit,c0,c1\ngrid,0,50\nplant,0,10\nengine,0,52\n")
    whole = market.study().simulate()
    assert 0.5 < whole.dispatch["engine"].item() < 1.5
    in_groups = market.with_keys(groups=2)
    study, texts = in_both_ways(in_groups, tmp_path)
    assert not texts
    assert study.lmp.to_numpy().ravel() == pytest.approx([50, 52, 52], abs=0.005)
    assert study.own_lmp.to_numpy() == pytest.approx(whole.own_lmp.to_numpy(), abs=0.005)
    assert study.dispatch.to_numpy() == pytest.approx(whole.dispatch.to_numpy(), abs=0.002)
    assert study.totals["total_cost"] == pytest.approx(whole.totals["total_cost"], rel=1e-5)
    record = read_run(tmp_path / "run")
    assert record.hub.ended[0].agreement.curves == (1,)
    (outcome,) = record.outcomes.values()
    assert outcome.price[:3] == pytest.approx([50, 52, 52], abs=0.005)


@pytest.mark.heavy
def test_groups_on_chains_without_the_rule_verify_and_get_a_warning(monkeypatch, tmp_path):
    """Without the curvature of losses, the market takes all or nothing."""
    monkeypatch.setattr(Rule.CURVED_GROUPS, "since", 11)
    run = in_a_tree().run(tmp_path)
    assert "the loss part of prices is inexact" in raised("inexact-loss-price", run.diagnostics)


def test_a_bidding_feeder_whose_prices_are_right_gets_no_warning():
    """The feeder buys all losses of its tie-line, but those at the head cost the head's price."""
    market = with_losses(90, 10)
    whole, bidding = (market.with_keys(**keys).study().simulate() for keys in ({}, {"bid_in_parent": ["S"]}))
    assert bidding.lmp.to_numpy() == pytest.approx(whole.lmp.to_numpy(), abs=0.01)
    assert not bidding.warnings


def test_a_market_that_runs_out_of_rounds_gets_the_warning_too():
    market = with_losses(90, 10)
    market = market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.08))
    study = market.with_keys(market={"round_limit": 2}).study().simulate()
    assert raised("inexact-loss-price", study.diagnostics)


def test_rivals_at_negative_prices_allow_several_optima(tmp_path):
    """Losses earn money. So if the distant unit runs alone, it stays the cheaper one, and likewise the local unit."""
    market = with_losses(0, 10)
    market = market.with_tables(cost_polynomials=market.tables["cost_polynomials"].assign(c1=[-50, -52]))
    study, (text,) = in_both_ways(market, tmp_path)
    assert text.startswith("with losses, another dispatch may be cheaper")
    assert not raised("local-loss-optimum", study.diagnostics).kind.casts_doubt


def test_an_idle_line_can_hide_a_cheaper_optimum():
    """The local unit is cheaper at the margin. But at -50, the losses of an import of 100 MW would earn 263."""
    market = with_losses(0, 0)
    market = market.with_tables(cost_polynomials=market.tables["cost_polynomials"].assign(c1=[-50, -51]))
    assert raised("local-loss-optimum", market.study().simulate().diagnostics)


def test_an_earlier_region_without_consumers_names_the_surplus_in_its_rent(run_of_version_5):
    """The north has half of 0.05 * 102.6**2 / 100 MW of losses, at 50 for two hours."""
    run = run_of_version_5("no_consumers")
    rent = run.totals["congestion_rent_eur"]
    assert rent == pytest.approx(263, 0.06)
    assert run.warnings[0].startswith(f"congestion_rent includes {rent:.2f}".rstrip("0"))
    assert raised("loss-surplus-in-rent", run.diagnostics).subjects == ("n",)


def test_only_an_earlier_run_refunds_losses_that_the_positions_have_not_paid(run_of_version_5):
    """A day ahead, the line loses 5.3 MW at about 52.7, so prices collect 277 an hour. Then the second hour deviates.

    110 MW flow, and lose 6.05 MW at about 474. The deviation itself adds only about 13 to what prices collect.
    """
    market = with_losses(500, 10).with_keys(day_ahead=True)
    market = market.with_tables(
        units=market.tables["units"].assign(max_mw=[123.025, 300]), actual=hourly({"demand:s": [100, 130]})
    )
    study = market.study().simulate()
    assert study.totals[["congestion_rent", "loss_refund"]].tolist() == pytest.approx([0, 567], rel=0.05, abs=0.02)
    assert not study.warnings
    run = run_of_version_5("deviation")
    assert run.totals["congestion_rent_eur"] == pytest.approx(-2577, rel=0.1)
    text = raised("loss-deficit-in-rent", run.diagnostics)
    assert float(text.split()[2].replace(",", "")) == pytest.approx(-run.totals["congestion_rent_eur"], rel=0.03)


def test_an_earlier_run_names_its_deficit_from_losses_at_negative_prices(run_of_version_5):
    """The line loses 5.26 MW for two hours, at about -21."""
    run = run_of_version_5("negative_prices")
    assert run.totals["operator_deficit_eur"] == pytest.approx(222, rel=0.06)
    assert "at negative prices" in raised("loss-deficit-in-rent", run.diagnostics)


@pytest.mark.heavy
def test_a_feeder_buys_the_losses_of_its_reactive_power_too(tmp_path):
    """The lane loses 0.02 * (1.9**2 + 1) / 0.938**2 = 0.105 MW."""
    study, texts = in_both_ways(lane(tmp_path, 1, 0.9).with_keys(losses=True), tmp_path)
    assert study.dispatch["grid"].item() == pytest.approx(1.9 + 0.105, abs=0.002)
    assert not texts


def test_an_earlier_feeder_names_the_losses_that_it_does_not_buy(run_of_version_5):
    """The market buys only 0.02 * 1.94**2 = 0.075 MW."""
    run = run_of_version_5("feeder")
    assert float(raised("unbought-feeder-losses", run.diagnostics).split()[2]) == pytest.approx(0.030, abs=0.001)


@pytest.mark.parametrize(("base_kv", "losses", "count"), [(20, True, 1), (0, True, 1), (220, True, 0), (20, False, 0)])
def test_losses_in_a_feeder_get_a_warning_without_voltage_too(tmp_path, base_kv, losses, count):
    lane(tmp_path, 1, 0.9)
    buses = f"id,demand_mw,base_kv\nhead,0,{base_kv}\nend,2,{base_kv}\nnext,0,{base_kv}\n"
    (tmp_path / "lane/buses.csv").write_text(buses)
    with warnings.catch_warnings(record=True, action="always") as caught:
        Market(tmp_path / "lane").with_keys(losses=losses).study().simulate()
    assert sum("`losses` may miss half of the true losses" in str(one.message) for one in caught) == count


@pytest.mark.parametrize("substation", ["head", "t1"])
def test_a_feeder_on_a_larger_transmission_grid_gets_the_warning_too(tmp_path, substation):
    """The market buys 0.02 * 1.94**2 = 0.075 MW, as above, although the lane loses 0.105 MW."""
    lane(tmp_path, 1, 0.9)
    ring = ["head", "t1", "t2", "t3", "t4", "head"]
    tables = {
        "buses": ["id,demand_mw,base_kv", *(f"{bus},0,220" for bus in ring[1:]), "bar,0,20", "end,2,20"],
        "branches": [
            "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw",
            *(f"to-{far},{near},{far},0,0.0001,10" for near, far in pairwise(ring)),
            f"transformer,{substation},bar,0,0.0001,10",
            "lane,bar,end,0.02,0.02,10",
        ],
        "units": ["id,bus,min_mw,max_mw", "grid,head,0,10", "plant,end,0,0.1", "engine,t2,0,2"],
        "ac/buses": ["id,demand_mvar", "end,1"],
    }
    for name, lines in tables.items():
        (tmp_path / f"lane/{name}.csv").write_text("\n".join(lines) + "\n")
    with pytest.warns(UserWarning, match="`losses` may miss half of the true losses") as caught:
        result = Market(tmp_path / "lane").with_keys(losses=True).study().simulate()
    assert result.dispatch.sum(axis=1).item() == pytest.approx(0.075, abs=0.002)
    assert sum("at 1 pu (bar, end)" in str(one.message) for one in caught) == 1


@pytest.mark.parametrize("keys", [{}, {"batteries": [{"name": "b", "bus": "s", "power_mw": 5, "energy_mwh": 5}]}])
def test_a_solver_that_has_not_converged_gives_no_result_and_names_its_status(monkeypatch, keys):
    """Both offers share the demand, which takes the curvature of losses. With a battery, its plan fails first."""
    settings = clarabel.DefaultSettings()
    settings.max_iter = 1
    monkeypatch.setattr(clarabel, "DefaultSettings", lambda: settings)
    monkeypatch.setattr(active_set, "_MOST_STEPS_PER_COLUMN", 0)
    with pytest.raises(SolverError, match=r"Clarabel has found no optimum .* \(status MaxIterations\)"):
        with_losses(52.5, 10).with_keys(**keys).study().simulate()


@pytest.mark.parametrize("coupled", [True, False])
def test_a_solver_that_fails_with_its_longest_steps_tries_shorter_ones(monkeypatch, coupled):
    """If the direct clearing finds no optimum, it leaves the interval to the coupling."""
    expected = with_losses(52.5, 10).study().simulate().prices
    solver = clarabel.DefaultSolver
    shares = []

    def failing_at_first(*arguments):
        settings = arguments[-1]
        shares.append(settings.max_step_fraction)
        settings.max_iter = 1 if settings.max_step_fraction > 0.9 else 200
        return solver(*arguments)

    monkeypatch.setattr(clarabel, "DefaultSolver", failing_at_first)
    monkeypatch.setattr(active_set, "_MOST_STEPS_PER_COLUMN", 0)
    prices = with_losses(52.5, 10).study().simulate(coupled=coupled).prices
    assert prices.to_numpy() == pytest.approx(expected.to_numpy(), abs=0.005)
    assert shares[:2] == [0.99, 0.9]
