"""Computes the payments of the day-ahead market, by the rules in the documentation.

To keep the verification independent, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction
from itertools import accumulate, pairwise

from coordinator.commitment.pricing.result import Priced, Terms
from coordinator.interval.statements.schedules import Scheduled
from gridaccord.runs.results.checks.bill_rules import PRICES_PER_MICRO


def _micro(worth: Fraction | int, duration_s: int) -> int:
    return round(Fraction(worth) * duration_s / (3600 * 10**6))


def _owed_for_reserve(terms: Terms, region: str, number: int) -> int:
    """Return a region's share of what reserves earn, in W times price. It follows its share of each requirement."""
    own, owed = terms.parts[terms.regions.index(region)][number], 0
    for place, price in enumerate(terms.intervals[number].reserve_prices):
        if required_w := sum(part[number].required_w[place] for part in terms.parts):
            owed += (
                price * sum(part[number].held_w[place] for part in terms.parts) * own.required_w[place] // required_w
            )
    return owed


def lines_micro(
    priced: Priced, number: int, duration_s: int, scheduled: Mapping[str, Scheduled]
) -> Mapping[str, tuple[int, ...]]:
    """Return the amounts of each scheduled resource's `SettledLine`, for a part of the day's interval `number`."""
    terms, price_at, found = priced.terms, dict(priced.prices), {}
    products = dict(zip(terms.products, terms.intervals[number].reserve_prices, strict=True))
    holders = {one.name: one for one in priced.book.reserves.holders}
    bill = _micro(_owed_for_reserve(terms, priced.book.region, number), duration_s)
    bought_w = [max(0, -one.power_w[number]) for one in priced.positions]
    ends = [bill * so_far // (sum(bought_w) or 1) for so_far in accumulate(bought_w, initial=0)]
    for one, (before, after) in zip(priced.positions, pairwise(ends), strict=True):
        if one.name not in scheduled:
            continue
        power_w, awards_w, earned, asked = one.power_w[number], (one.up_w[number], one.down_w[number]), 0, 0
        if holder := holders.get(one.name):
            earned = sum(
                price * awards_w[own.is_down] for own, price in products.items() if own.name in holder.counts_for
            )
            asked = awards_w[0] * holder.up_price + awards_w[1] * holder.down_price
        worths = (
            power_w * price_at[one.site][number],
            Fraction(-power_w * scheduled[one.name].price, PRICES_PER_MICRO),
        )
        sold, bought_back, reserve, cost = (_micro(worth, duration_s) for worth in (*worths, earned, asked))
        found[one.name] = (sold, bought_back, reserve, before - after, cost)
    return found


def transfers_for_positions(
    terms: Terms, number: int, duration_s: int, bought_back: Mapping[str, int]
) -> dict[str, int]:
    """Return what each region with a sale receives besides its transfer of real time.

    `bought_back` is the worth of the day-ahead flows at the prices of real time, in W times price.
    """
    due = {}
    for (region, for_flows), part in zip(terms.borders[number].worth, terms.parts, strict=True):
        held = zip(terms.intervals[number].reserve_prices, part[number].held_w, strict=True)
        for_reserve = sum(price * held_w for price, held_w in held) - _owed_for_reserve(terms, region, number)
        due[region] = _micro(for_flows + for_reserve - bought_back[region], duration_s)
    left = -sum(due.values())
    return {
        region: amount + (left + len(due) - 1 - place) // len(due) for place, (region, amount) in enumerate(due.items())
    }


def transfers_in_two_stages(
    terms: Terms, number: int, duration_s: int, borders: Mapping[str, tuple[int, int]], real_time: Mapping[str, int]
) -> dict[str, int]:
    """Return the whole transfer of each region that has sold a day ahead, before protocol version 5.

    `borders` has each region's export and border price in real time, and `real_time` its transfer without positions.
    """
    cleared, due = terms.intervals[number], {}
    for region, part in zip(terms.regions, terms.parts, strict=True):
        own, (export_w, border_price) = part[number], borders[region]
        prices = (*cleared.row_prices, *(-price for price in own.link_prices), *cleared.reserve_prices)
        sold = sum(price * w for price, w in zip(prices, (*own.row_w, *cleared.link_w, *own.held_w), strict=True))
        deviation = Fraction((export_w - own.export_w) * border_price, PRICES_PER_MICRO)
        due[region] = _micro(sold - _owed_for_reserve(terms, region, number), duration_s) + _micro(
            deviation, duration_s
        )
    rent = sum(real_time[region] - amount for region, amount in due.items())
    return {
        region: amount + (rent + len(due) - 1 - place) // len(due) for place, (region, amount) in enumerate(due.items())
    }
