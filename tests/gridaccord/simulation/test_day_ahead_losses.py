"""Day-ahead prices include marginal losses, so loads pay for what the lines lose."""

import pytest

import gridaccord as ga
from gridaccord.runs.results.collect import read_run
from tests.gridaccord.simulation.stages import curved, random_days, two_areas

pytestmark = pytest.mark.slow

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
