"""Each template pays what its example says. The numbers were worked out by hand."""

from __future__ import annotations

from zoneinfo import ZoneInfo

import pytest

from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, Offset, Terms, _calendar, facts, month_of, offsets_of, payment
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from tests.coordinator.ledger.support import MILLION

NOON = Interval(1_900_065_600, 3600)
"""Friday, 2030-03-18 in no time zone: the hour from 12:00 UTC on."""
MW, MWH = MILLION, MILLION


def position(metered_wh: int, price: int, *, available_w: int = 0) -> Position:
    """Return a resource that was scheduled as it was metered, with its market bill."""
    credited = metered_wh * price // MILLION
    return Position(metered_wh, price << 20, "owner", available_w, 1, metered_wh, False, credited)


def pays(
    name: str,
    own: Position,
    *others: Position,
    mean_price: int = 40 * MILLION,
    baseline_wh: int = 0,
    month_wh: tuple[int, int] = (0, 0),
    **values: int,
) -> int:
    """Return what the payer of a template pays at noon."""
    template = TEMPLATES[name]
    names = ("own", *(f"other-{number}" for number in range(len(others))))
    given = tuple(sorted({**template.values, **values}.items()))
    times, days = (NOON.start_s, NOON.end_s), template.baseline_days
    terms = Terms(
        name, "payer", "payee", names, *times, template.formula, given, template.covers_ppm, baseline_days=days
    )
    terms.check()
    return payment(
        terms, NOON, dict(zip(names, (own, *others), strict=True)), Prices(mean_price), {}, baseline_wh, month_wh
    )


def test_a_tariff_refunds_the_market_s_bill() -> None:
    # 2 kWh at 300/MWh cost 0.60 on the market. The tariff is 2 kWh * 120/MWh = 0.24, and 0.25 a day / 24 = 0.010416.
    assert pays("tariff", position(-2_000, 300 * MILLION)) == -600_000 + 240_000 + 10_416
    # 3 kWh of solar power earned 0.12 on the market, which goes to the supplier. He pays 3 kWh * 60/MWh = 0.18.
    assert pays("tariff", position(3_000, 40 * MILLION)) == 120_000 - 180_000 + 10_416


def test_a_block_tariff_charges_more_after_the_first_energy_of_the_month() -> None:
    # 3 kWh at 300/MWh cost 0.90 on the market. The first 200 kWh of the month cost 80/MWh, the others 140/MWh.
    for earlier_wh, paid in ((197_000, 240_000), (198_000, 2 * 80_000 + 140_000), (200_000, 420_000)):
        month_wh = (40_000, earlier_wh)
        assert pays("block_tariff", position(-3_000, 300 * MILLION), month_wh=month_wh) == paid - 900_000
    assert pays("block_tariff", position(3_000, 300 * MILLION), month_wh=(0, 300_000)) == 0


def test_a_network_fee_counts_both_directions() -> None:
    assert pays("network_fee", position(-2_000, 0)) == pays("network_fee", position(2_000, 0)) == 30_000


def test_purchases_pay_the_difference_to_the_market() -> None:
    # 10 MWh at a strike of 45, while the market pays 40: the buyer adds 5 for each.
    assert pays("purchase_as_produced", position(10 * MWH, 40 * MILLION)) == 50 * MILLION
    assert pays("purchase_as_produced", position(10 * MWH, 60 * MILLION)) == -150 * MILLION
    assert pays("purchase_baseload", position(0, 40 * MILLION), power_w=2 * MW) == 10 * MILLION


def test_a_contract_for_difference_counts_available_energy_and_stops_below_zero() -> None:
    # The wind park could have produced 8 MWh and produced 3: it gets 8 * (50 - 40).
    park = position(3 * MWH, 40 * MILLION, available_w=8 * MW)
    assert pays("difference", park) == 80 * MILLION
    assert pays("difference", park, mean_price=70 * MILLION) == -160 * MILLION, "above the strike the producer pays"
    assert pays("difference", park, mean_price=-1) == 0


def test_missing_capacity_costs_a_penalty_when_power_is_scarce() -> None:
    # 150 a day for 1 MW are 6.25 an hour; 0.4 MWh are missing at 500/MWh.
    assert pays("capacity", position(600_000, 0)) == 6_250_000
    assert pays("capacity", position(600_000, 0), mean_price=250 * MILLION) == 6_250_000 - 200 * MILLION
    assert pays("capacity", position(MWH, 0), mean_price=250 * MILLION) == 6_250_000


def test_a_community_shares_its_generation_by_use_and_the_sum_is_zero() -> None:
    # One roof gives 6 kWh. Two homes use 2 and 6 kWh: they get 1.5 and 4.5 of it, at 70 instead of 100.
    roof, small, large = (position(energy, 100 * MILLION) for energy in (6_000, -2_000, -6_000))
    paid = [
        pays("community", own, *others)
        for own, *others in ((roof, small, large), (small, roof, large), (large, roof, small))
    ]
    assert paid == [180_000, -45_000, -135_000]
    assert sum(paid) == 0


def test_an_event_pays_for_what_is_below_the_baseline_up_to_the_wanted_power() -> None:
    # The customer used 5 kWh on earlier days. 2 kW are wanted for an hour, at 100/MWh.
    for used_wh, paid in ((4_000, 100_000), (3_000, 200_000), (1_000, 200_000), (9_000, 0)):
        assert pays("demand_response", position(-used_wh, 0), baseline_wh=5_000) == paid


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Europe/Rome", "Australia/Adelaide", "UTC"])
def test_local_time_is_right_when_clocks_change(zone: str) -> None:
    """The hour that summer time skips has no interval, and the hour that winter time repeats has two."""
    from datetime import UTC, datetime

    begins = int(datetime(2030, 1, 1, tzinfo=UTC).timestamp())
    ends = int(datetime(2031, 1, 1, tzinfo=UTC).timestamp())
    terms = Terms("x", "a", "b", ("own",), begins, ends, "hour", offsets=offsets_of(zone, begins, ends))
    assert len(terms.offsets) <= 3
    for start_s in range(begins, ends, 5 * 900):
        found = facts(terms, Interval(start_s, 900), {}, Prices(0), {})
        local = datetime.fromtimestamp(start_s, ZoneInfo(zone))
        assert (found["month"], found["day"], found["hour"], found["minute"]) == (
            local.month, local.day, local.hour, local.minute)  # fmt: skip
    assert PPM


def test_neighbours_trade_only_energy_that_one_injects_and_the_other_uses() -> None:
    # The strike is 30/MWh above the market, which is 0.03 for each kWh.
    for used_wh, paid in ((2_000, 60_000), (5_000, 90_000), (-1_000, 0)):
        assert pays("peer_to_peer", position(3_000, 40 * MILLION), position(-used_wh, 40 * MILLION)) == paid


def test_a_plant_is_shared_in_fixed_parts_or_by_preference() -> None:
    # The plant injects 8 kWh, and each shared kWh costs 0.03 more than on the market.
    plant, small, large = (position(energy_wh, 40 * MILLION) for energy_wh in (8_000, -1_000, -5_000))
    assert [pays("community_fixed", member, plant) for member in (small, large)] == [30_000, 60_000]
    assert [pays("community_ranked", large, plant, *[large] * ahead) for ahead in range(3)] == [150_000, 90_000, 0]


def test_the_months_of_all_intervals_of_a_day_take_one_entry_of_the_cache() -> None:
    offsets, february_s = (Offset(0, 3600),), 1_769_900_400  # Local midnight on 1 February 2026.
    _calendar.cache_clear()
    assert {month_of(offsets, february_s + 300 * number) for number in range(288)} == {2026 * 12 + 1}
    assert _calendar.cache_info().currsize == 1
    assert month_of(offsets, february_s - 1) == 2026 * 12
