"""A negative resistance lowers the losses, as in the star equivalent of a transformer with three windings."""

from dataclasses import replace

import pytest

from coordinator.interval.statements.grids import BranchChange, GridChange
from coordinator.interval.validator.changed_grid import changed_grid, lines_of
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.markets.support.payers import unit
from topology.dc_builder import build_dc_network
from topology.regions import cut_network


def in_series(second_pu, regions="AAA"):
    """A plant at 50 feeds 100 MW through two branches. The first has a resistance of 0.01 pu, and so loses 1 MW."""
    lines = {"first": ("a", "b", 0.1, 500), "second": ("b", "c", 0.1, 500)}
    buses = dict(zip("abc", regions, strict=True))
    market = market_of(buses, {"plant": unit("a", 0, 300, 50)}, {"demand:c": [100]}, lines)
    branches = market.tables["branches"].assign(resistance_pu=[0.01, second_pu])
    return market.with_tables(branches=branches).with_keys(losses=True)


@pytest.mark.parametrize("regions", ["AAA", "AAB"])
@pytest.mark.parametrize(("second_pu", "lost_mw"), [(-0.004, 0.6), (-0.01, 0), (-0.015, -0.5)])
def test_losses_and_prices_follow_the_sign(regions, second_pu, lost_mw):
    """Each lost MW adds 2 % to the price behind it, even if the losses of both branches cancel."""
    result = in_series(second_pu, regions).study().simulate()
    assert result.dispatch["plant"].item() == pytest.approx(100 + lost_mw, abs=0.02)
    assert result.lmp[["a", "b", "c"]].iloc[0].tolist() == pytest.approx([50, 51, 50 + lost_mw], abs=0.03)
    assert not result.warnings


@pytest.mark.heavy
def test_a_run_verifies_a_region_with_negative_losses(tmp_path):
    run = in_series(-0.004, "AAB").with_keys(day_ahead=True).run(tmp_path)
    assert run.totals["production_cost_eur"] == pytest.approx(100.6 * 50, abs=1)
    assert not run.warnings


@pytest.fixture(scope="module")
def case():
    return in_series(-0.004).study().case.operated_with((), True)


def test_a_grid_change_needs_the_mark_that_earlier_releases_refuse(case):
    cut = cut_network(build_dc_network(in_series(0).study().case.operated_with((), True).grid), "AAA")
    model = lines_of(build_dc_network(case.grid))["second"].model

    def after(branch):
        change = GridChange.decode(GridChange("work", 0, branches=(branch,)).encode())
        changed = changed_grid(cut.regions[0], cut.interconnection, [change])
        first, second = changed.grid.network.resistance
        return round(second / first, 3), [*changed.skipped]

    assert after(BranchChange("second", model=model)) == (-0.4, [])
    assert after(BranchChange("second", model=replace(model, is_signed=False))) == (0, ["work"])
