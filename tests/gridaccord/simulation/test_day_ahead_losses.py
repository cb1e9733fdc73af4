"""Day-ahead prices include marginal losses, so loads pay for what the lines lose."""

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.gridaccord.simulation.stages import curved, random_days, two_areas
from tests.support.diagnostics import raised
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow

LOSS_CODES = {"day-ahead-loss-price", "day-ahead-loss-factors"}
COAL = {"coal": ("north", 0, 300, 30)}


def lossy(frames, **keys):
    frames["branches"]["resistance_pu"] = 0.02
    return ga.Study(frames, losses=True, **{"day_ahead": True} | keys)


def far_coal(units=COAL, **keys):
    return lossy(
        two_areas(units, {"demand:south": [200] * 3}),
        organizations=1,
        devices={"meters": 6, "flexible_share": 0},
        **keys,
    )


def test_a_right_forecast_costs_what_one_stage_costs():
    result = far_coal().simulate()
    single = far_coal(day_ahead=False).simulate(coupled=True)
    assert result.day_ahead_prices.to_numpy() == pytest.approx(result.prices.to_numpy(), abs=0.05)
    assert result.payments.to_numpy() == pytest.approx(single.payments.to_numpy(), rel=1e-3)


def test_a_dearer_unit_sells_ahead_if_it_saves_losses():
    result = far_coal(COAL | {"gas": ("south", 0, 120, 30.5)}).simulate()
    assert result.positions["gas"].tolist() == pytest.approx([120] * 3)
    assert result.totals["loss_refund"] > 0


def close_offers(demand_mw, gas_min_mw=0, **frames):
    """Coal costs 30 afar and gas 31 nearby. The line loses k * flow**2 with k = 0.0002 per MW."""
    units = COAL | {"gas": ("south", gas_min_mw, 200, 31)}
    return two_areas(units, {"demand:south": demand_mw}, **frames)


def codes_of(result):
    return {diagnostic.code for diagnostic in result.diagnostics}


def test_close_offers_share_the_positions():
    """30 (1 + k f) = 31 (1 - k f), so the line carries 81.97 MW, and each end withdraws 0.67 MW."""
    result = lossy(close_offers([200, 150, 200])).simulate()
    assert result.positions["coal"].tolist() == pytest.approx([82.64] * 3, abs=0.1)
    assert result.positions["gas"].tolist() == pytest.approx([118.70, 68.70, 118.70], abs=0.1)
    assert not LOSS_CODES & codes_of(result)


@pytest.mark.parametrize("version", [None, 9, 10], ids=["study", "consortium of version 9", "consortium"])
def test_prices_have_the_losses_of_the_flows_that_awards_cause(version, monkeypatch):
    """Gas holds 150 of its 200 MW, so the line carries f = 150 + k f**2 / 2 = 152.32 MW."""
    if version:
        plan_privately(monkeypatch, version)
    reserves = {"commitment/reserves": pd.DataFrame({"required_mw": 150, "area": "south"}, ["up"])}
    result = lossy(close_offers([200] * 2, **reserves)).simulate()
    south = 30 * (1 + 0.0002 * 152.32) / (1 - 0.0002 * 152.32)
    assert result.day_ahead_prices["south"].tolist() == pytest.approx([south] * 2, abs=0.01)
    assert result.reserve_prices["up"].tolist() == pytest.approx([south - 31] * 2, abs=0.01)


def with_a_lossy_store(max_mwh=200):
    store = {"bus": "south", "max_mwh": max_mwh, "charge_mw": 100, "discharge_mw": 100, "initial_mwh": 0}
    store |= {"charge_efficiency": 0.99, "discharge_efficiency": 1}
    return lossy(two_areas(COAL, {"demand:south": [50, 250]}, stores=pd.DataFrame(store, index=["lake"])))


def test_a_store_that_leaves_the_rehearsed_flows_is_reported(monkeypatch):
    """A consortium knows the losses only near its rehearsals, and its sale moves the store away from these."""
    plan_privately(monkeypatch)
    assert "marginal losses" in raised("day-ahead-loss-price", with_a_lossy_store().simulate().diagnostics)


def test_a_small_error_of_rehearsed_losses_is_only_a_note(monkeypatch):
    plan_privately(monkeypatch)
    result = with_a_lossy_store(max_mwh=90).simulate()
    assert raised("day-ahead-loss-factors", result.diagnostics).is_note
    assert "day-ahead-loss-price" not in codes_of(result)


def test_a_store_sells_until_marginal_losses_eat_its_gain():
    """The store buys x and sells 0.99 x. The south's price is 30 (1 + k f) / (1 - k f), and 0.99 of it in hour 0."""
    result = with_a_lossy_store().simulate()
    first, second = result.day_ahead_prices["south"]
    assert first == pytest.approx(0.99 * second, abs=1e-4)
    assert result.positions["storage-lake"].tolist() == pytest.approx([-88.3, 87.4], abs=0.2)
    assert not LOSS_CODES & codes_of(result)


def test_a_store_levels_the_flow_in_both_stages():
    """The line carries f = 150 + k f**2 / 2 in each hour, so coal makes 154.64 MW."""
    store = {"bus": "south", "max_mwh": 260, "charge_mw": 200, "discharge_mw": 200, "initial_mwh": 0}
    frames = two_areas(COAL, {"demand:south": [50, 50, 250, 250]}, stores=pd.DataFrame(store, index=["lake"]))
    result = lossy(frames).simulate()
    assert not LOSS_CODES & codes_of(result)
    assert result.positions["coal"].tolist() == pytest.approx([154.64] * 4, abs=0.2)
    assert result.dispatch["coal"].tolist() == pytest.approx([154.64] * 4, abs=0.5)
    assert result.totals["total_cost"] == pytest.approx(4 * 30 * 154.64, abs=0.1)


@pytest.mark.heavy(keep=["demand_mw0-False", "demand_mw1-False"])
@pytest.mark.parametrize("commitment", [False, True])
@pytest.mark.parametrize("demand_mw", [[250, 250, 50, 50], [50, 50, 250, 250]])
def test_a_cyclic_store_begins_with_the_energy_that_levels_the_flow(demand_mw, commitment):
    """Without losses, any first level would do. The line carries f = 150 + k f**2 / 2, so coal makes 154.64 MW."""
    store = {"bus": "south", "max_mwh": 220, "charge_mw": 200, "discharge_mw": 200, "cyclic": True}
    frames = two_areas(COAL, {"demand:south": demand_mw}, stores=pd.DataFrame(store, index=["lake"]))
    result = lossy(frames, day_ahead=False, commitment=commitment).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([154.64] * 4, abs=0.5)
    assert result.totals["total_cost"] == pytest.approx(4 * 30 * 154.64, abs=0.1)
    assert result.cost_errors["stores"] < 0.05


def test_the_error_of_a_plan_covers_a_unit_that_would_save_losses():
    """With gas at its minimum of 100 MW, coal would make 102.04 MW, and an hour would cost 6,161.2."""
    result = lossy(close_offers([200] * 2, gas_min_mw=100), day_ahead=False, commitment=True).simulate()
    assert result.totals["total_cost"] - result.cost_errors["plans"] <= 2 * 6161.2


def test_marginal_losses_collect_twice_the_cost_of_the_losses():
    """The line loses 8.33 MW, which cost 750 in three hours. The only consumer gets all of the surplus."""
    totals = far_coal().simulate().totals
    assert [totals["operator_surplus"], totals["loss_refund"]] == pytest.approx([0, 750], rel=0.05, abs=0.01)


@pytest.mark.heavy
@pytest.mark.parametrize("seed", [None, *range(4)])
def test_ramps_stores_and_quadratic_costs_leave_a_surplus(seed):
    frames = curved(5) if seed is None else random_days(seed, hours=8)
    frames["branches"]["rating_a_mw"] = 1000
    assert lossy(frames).simulate().totals[["operator_surplus", "loss_refund"]].sum() > 0


@pytest.mark.heavy
def test_no_neutral_account_bears_the_losses(tmp_path):

    run = far_coal().run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    paid_micro = (
        run.tables["positions"].to_pandas()["amount_micro"].sum() + run.tables["bills"].to_pandas()["paid_micro"].sum()
    )
    assert -paid_micro / 1e6 == pytest.approx(750, rel=0.05)
    assert [region.deficits_micro for region in read_run(tmp_path / "run").regions] == [{}, {}]
