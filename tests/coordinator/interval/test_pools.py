"""The rule that evens out shared charges, its limits, and the hub's pools."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.before_v10 import pools as pools_before_v10
from coordinator.interval.chain.region.charges import Reason
from coordinator.interval.chain.sheets import costs, settling
from coordinator.interval.statements.pools import UNPLANNED_MICRO_PER_WH, Pool, PoolPart, PoolResult, transfers_micro
from coordinator.interval.statements.shipments import Cargo, Shipment
from coordinator.interval.statements.topics import Interval
from tests.coordinator.interval.suspension.valley import Valley
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.regions import cut_network

_NUMBERS = st.integers(-(2**100), 2**100) | st.integers(-9, 9)


def received(pool, **parts):
    transfers = transfers_micro(pool, {region: [part] for region, part in parts.items()})
    return {region: amount for (region, _), amount in transfers.items()}


@pytest.mark.parametrize(("stated", "shared"), [(400, 400), (11_000, 11_000), (10**9, 11_000)])
def test_regions_share_at_most_100_per_mwh_beyond_the_uplift_that_their_plan_explains(stated, shared):
    consumers = PoolPart("electricity", 0, 25, cost_limit_micro=1000)
    plant = PoolPart("electricity", -stated, 50, cost_limit_micro=stated)
    expected = {"east": -shared // 4, "west": -shared // 4, "north": shared // 2}
    assert received(Pool.UPLIFT, east=consumers, west=consumers, north=plant) == expected


def test_without_a_sheet_regions_share_no_more_uplift_than_their_plan_explains():
    parts = {"east": [PoolPart("heat", 0, 25, 1000)], "north": [PoolPart("heat", -(10**9), 75, 10**9)]}
    assert transfers_micro(Pool.UPLIFT, parts, unplanned_micro_per_wh=0)["east", "heat"] == -250


def test_at_positive_prices_a_stated_deficit_takes_only_the_others_surplus():
    honest = PoolPart.of_losses(30, demand_wh=100, worth_micro=5000)
    assert received(Pool.LOSSES, a=honest, b=PoolPart.of_losses(-(10**9), 0, 0)) == {"a": -30, "b": 30}


@pytest.mark.slow
@given(st.sampled_from(Pool), st.lists(st.builds(PoolPart, st.just("heat"), *[_NUMBERS] * 4), max_size=4))
def test_any_sums_give_transfers_that_balance_and_keep_each_limit(pool, stated):
    parts = dict(zip("abcd", stated, strict=False))
    amounts = received(pool, **parts)
    assert sum(amounts.values()) == 0
    for region, amount in amounts.items():
        own = parts[region]
        unplanned_micro = UNPLANNED_MICRO_PER_WH * max(0, own.demand) * (pool is Pool.UPLIFT)
        assert -amount <= max(0, own.amount_micro) + max(0, own.cost_limit_micro) + unplanned_micro
        assert abs(amount) < 2**63


def test_money_between_regions_cannot_carry_the_result_of_a_pool():
    money = Shipment(Cargo.MONEY, "town", "alice", 5, Interval(0, 3600))
    with pytest.raises(DecodeError, match="do not fit"):
        Shipment.decode(replace(money, result=PoolResult(Pool.UPLIFT, "electricity", 0)).encode())


class LossyValley(Valley):
    """The lines to the town and the village lose 1.6 and 0.1 kW. At 50, each end collects 4 or 0.25 cents too much."""

    def _grid(self, buses, lines_kw):
        _, resources = super()._grid(buses, lines_kw)
        branches = self.folder / "grid/branches.csv"
        branches.write_text(branches.read_text().replace(",0,0.01,", ",0.01,0.01,"))
        return cut_network(
            build_dc_network(replace(read_case(self.folder / "grid").grid, losses=True)), buses
        ), resources

    def refunds_cents(self):
        return pytest.approx([100 * self._lines_eur(name, Reason.LOSS_REFUND) for name in ("town", "village")], 0.02)


@pytest.mark.heavy
@pytest.mark.parametrize(("version", "late_cents"), [(9, [8.25, 0.25]), (10, [0.8 * 8.5, 0.2 * 8.5])])
def test_a_pool_waits_for_a_region_only_until_its_deadline(version, late_cents, tmp_path, monkeypatch):
    """Only a sheet divides the surplus again for a region that is late."""
    monkeypatch.setattr(pools_before_v10, "PATIENCE_S", 1800)
    monkeypatch.setattr(settling, "PATIENCE_S", 1800)
    valley = LossyValley(tmp_path, has_village=True, version=version)
    valley.trade(0)
    valley.bill(0, hydro=502, square=-400)
    assert valley.refunds_cents() == [4, 0]
    valley.trade(1)
    assert valley.refunds_cents() == [4 + 4.25, 0]
    valley.bill(0, green=-100)
    assert valley.refunds_cents() == late_cents
    valley.bill(1, hydro=502, square=-400, green=-100)
    assert valley.refunds_cents() == [late_cents[0] + 0.8 * 8.5, late_cents[1] + 0.2 * 8.5]
    assert valley.failures() == []


@pytest.mark.heavy(keep=["100"])
@pytest.mark.parametrize("first_kwh", [0, 100])
def test_a_correction_divides_the_surplus_again(first_kwh, tmp_path):
    valley = LossyValley(tmp_path, has_village=True)
    valley.trade(0)
    valley.bill(0, green=-first_kwh)
    valley.bill(0, green=-50)
    valley.bill(0, hydro=502, square=-400)
    assert valley.refunds_cents() == [8.5 * 8 / 9, 8.5 / 9]
    valley.bill(0, square=-50)
    assert valley.refunds_cents() == [4.25, 4.25]
    assert valley.failures() == []


@pytest.mark.slow
@pytest.mark.parametrize("absence", ["off", "cut_off"])
def test_the_demand_of_an_excluded_region_shares_in_the_surplus(absence, tmp_path):
    valley = LossyValley(tmp_path, has_village=True, fallback="held")
    valley.trade(0)
    valley.trade(1, **{absence: ["village"]})
    valley.trade(2)
    valley.bill(1, hydro=502, square=-400, green=-100)
    town_eur, village_eur = (valley._lines_eur(name, Reason.LOSS_REFUND) for name in ("town", "village"))
    assert town_eur > 0.05
    assert village_eur == pytest.approx(town_eur / 4, 0.001)


@pytest.mark.slow
def test_the_report_names_a_hub_that_divides_by_other_weights(tmp_path, monkeypatch):
    def equally(pool, parts):
        same = {name: [replace(part, demand=min(part.demand, 1)) for part in own] for name, own in parts.items()}
        return transfers_micro(pool, same)

    monkeypatch.setattr(costs, "transfers_micro", equally)
    valley = LossyValley(tmp_path, has_village=True)
    valley.trade(0)
    valley.bill(0, hydro=502, square=-400, green=-100)
    assert any("share of losses" in failure for failure in valley.failures())


@pytest.mark.slow
def test_the_report_names_a_region_that_hides_its_surplus(tmp_path, monkeypatch):
    true_part = PoolPart.of_losses
    monkeypatch.setattr(
        PoolPart, "of_losses", lambda surplus, *demand, **keys: true_part(surplus * any(demand), *demand, **keys)
    )
    valley = LossyValley(tmp_path)
    valley.trade(0)
    valley.bill(0, hydro=402, square=-400)
    (failure,) = valley.failures()
    assert all(word in failure for word in ("upland", "pool of losses"))
