"""Computes the payments of the day-ahead market, by the rules in the documentation.

To keep the verification independent, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from fractions import Fraction
from itertools import accumulate, pairwise

from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.statements.pools import REFUNDS, StatedReserve
from coordinator.interval.statements.schedules import Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.scheduling.pricing.result import FeederSale, Priced, Product, Terms
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from topology.grid import AFTER_OUTAGE, ELECTRICITY, TERMINAL
from topology.terminals import link_terminals

AWARD_ROUNDING_W = 200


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


def undeliverable_w(
    region: RegionHistory, planned: DayPlan, priced: Priced, interval: Interval
) -> dict[str, tuple[int, int]]:
    """Return the parts of each upward and downward award that lie above the holder's offer in real time."""
    number = (interval.start_s - planned.day.start_s) // priced.duration_s
    parts = priced.duration_s // interval.duration_s
    offers = region.offers.get(interval, {})
    before = region.schedules.get(Interval(interval.start_s - interval.duration_s, interval.duration_s))
    last_w = {row.resource: row.power_w for row in before.schedule.rows} if before else {}
    units = {unit.name: unit for unit in planned.assets.units}
    missing_w = {}
    for held in (held for held in priced.positions if held.name and (held.up_w[number] or held.down_w[number])):
        offered_w = offers[held.name].highest_w if held.name in offers else 0
        sold_w = held.power_w[number]
        top_w = sold_w + held.up_w[number]
        is_excused = offered_w >= top_w - AWARD_ROUNDING_W
        if (unit := units.get(held.name)) and offered_w > 0 and (output := unit.output(number)):
            is_slow = any(
                ramp_w // parts < output.max_w - output.min_w for ramp_w in (unit.ramp_up_w, unit.ramp_down_w)
            )
            near_w = (power_w for period, power_w in enumerate(held.power_w) if power_w and abs(period - number) <= 1)
            sound_w = (last_w.get(held.name, 0) + unit.ramp_up_w // parts, *near_w)
            is_excused |= is_slow and any(offered_w >= power_w - AWARD_ROUNDING_W for power_w in sound_w)
        if not is_excused:
            bottom_w = sold_w - held.down_w[number]
            missing_w[held.name] = top_w - max(offered_w, sold_w), sold_w - sorted((bottom_w, offered_w, sold_w))[1]
    return missing_w


def _lacking_w(priced: Priced, product: Product, missing_w: Mapping[str, tuple[int, int]]) -> int:
    holders = (one for one in priced.book.reserves.holders if one.name in missing_w)
    return sum(missing_w[one.name][product.is_down] for one in holders if product.name in one.counts_for)


def given_refunds_micro(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]]
) -> dict[str, int]:
    """Return the sum that each other region gets back for the reserve that this region's holders lack."""
    terms = priced.terms
    worths = dict.fromkeys(terms.regions, 0)
    for place, (product, price) in enumerate(zip(terms.products, terms.intervals[number].reserve_prices, strict=True)):
        lacking_w = _lacking_w(priced, product, missing_w)
        if required_w := sum(part[number].required_w[place] for part in terms.parts):
            for region, part in zip(terms.regions, terms.parts, strict=True):
                worths[region] += price * lacking_w * part[number].required_w[place] // required_w
    return {region: _micro(worth, duration_s) for region, worth in worths.items() if region != priced.book.region}


def electric_demands_w(
    region: RegionHistory, priced: Priced, number: int, interval: Interval, exempt: Container[str]
) -> list[int]:
    """Return the demand by which each position pays for reserve. The `exempt` resources have none."""
    bought_w = {position.name: position.power_w[number] for position in priced.positions}
    electric_w = region.withdrawn_wh(interval, bought_w, ELECTRICITY)
    return [
        electric_w[one.name] * (one.name not in exempt) if one.name else max(0, -one.power_w[number])
        for one in priced.positions
    ]


def _reserve_bill(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]], refund_micro: int
) -> tuple[int, dict[str, tuple[Fraction, int, int, int, int]]]:
    """Return a region's bill for reserve, and five numbers for each reserve that costs something.

    They are the region's share of the price, the price, all awards, the region's awards, and what these lack.
    """
    terms = priced.terms
    own = terms.parts[terms.regions.index(priced.book.region)][number]
    owed = _owed_for_reserve(terms, priced.book.region, number)
    reserves = {}
    for place, (product, price) in enumerate(zip(terms.products, terms.intervals[number].reserve_prices, strict=True)):
        lacking_w = _lacking_w(priced, product, missing_w)
        owed -= price * lacking_w
        held_w = sum(part[number].held_w[place] for part in terms.parts)
        required_w = sum(part[number].required_w[place] for part in terms.parts)
        if price > 0 and held_w and required_w:
            own_price = Fraction(price * own.required_w[place], required_w)
            reserves[product.name] = own_price, price, held_w, own.held_w[place], lacking_w
    return max(0, _micro(owed, duration_s) - refund_micro), reserves


def reserve_bills_micro(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]], refund_micro: int
) -> dict[str, int]:
    """Return a region's bill by reserve. The rest is its net refund, or else rounding, which the largest part takes."""
    bill, reserves = _reserve_bill(priced, number, duration_s, missing_w, refund_micro)
    bills = {
        name: _micro(int(own_price * held_w) - price * lacking_w, duration_s)
        for name, (own_price, price, held_w, _, lacking_w) in reserves.items()
    }
    if refund_micro:
        bills[REFUNDS] = bill - sum(bills.values())
    elif bills:
        bills[max(bills, key=bills.__getitem__)] += bill - sum(bills.values())
    return bills


def reserve_bills_before_v10_micro(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]], refund_micro: int
) -> dict[str, int]:
    """Return a region's bill by reserve. Its net refund goes by the awards that other regions hold."""
    bill, reserves = _reserve_bill(priced, number, duration_s, missing_w, refund_micro)
    due = []
    abroad = []
    for own_price, _, held_w, own_w, lacking_w in reserves.values():
        due.append(_micro(int(own_price * (held_w - lacking_w)), duration_s))
        abroad.append(_micro(int(own_price * (held_w - own_w)), duration_s))
    refunds = _divided(max(0, sum(due) - bill), abroad)
    weights = [max(0, amount - refund) for amount, refund in zip(due, refunds, strict=True)]
    return dict(zip(reserves, _divided(bill, weights), strict=True))


def awards_of_feeder_micro(
    priced: Priced, sale: FeederSale, number: int, duration_s: int, stated: StatedReserve | None
) -> dict[str, tuple[int, int]]:
    """Return the worth of a feeder's awards of each reserve, and the part that it does not get."""
    terms = priced.terms
    withheld = {part.subject: part.amount_micro for part in stated.parts} if stated else {}
    awards = zip(terms.products, terms.intervals[number].reserve_prices, sale.part[number].held_w, strict=True)
    worths = {product.name: _micro(price * held_w, duration_s) for product, price, held_w in awards if price > 0}
    return {name: (worth, sorted((0, withheld.get(name, worth), worth))[1]) for name, worth in worths.items()}


def withheld_micro(
    priced: Priced, number: int, duration_s: int, missing_w: Mapping[str, tuple[int, int]]
) -> dict[str, int]:
    """Return the pay that a region's holders lose, by reserve."""
    prices = zip(priced.terms.products, priced.terms.intervals[number].reserve_prices, strict=True)
    return {one.name: _micro(price * _lacking_w(priced, one, missing_w), duration_s) for one, price in prices}


def reserve_charges_micro(
    planned: DayPlan,
    priced: Priced,
    demands_w: Sequence[int],
    bills_micro: Mapping[str, int],
    of_feeders: Mapping[str, StatedReserve],
) -> tuple[list[int], dict[str, tuple[int, int, int]]]:
    """Return each position's charge, and the sums that the region states by reserve."""
    areas = {name: {*sites} for name, sites in planned.sharing.reserve_sites} if planned.sharing else {}
    ordered = {required.name for required in priced.book.reserves.requirements}
    charges = [0] * len(demands_w)
    sums = {}
    stated = {place: of_feeders[sold.name] for place, sold in enumerate(priced.positions) if sold.name in of_feeders}
    demands_w = [stated[place].demand_w(None) if place in stated else own for place, own in enumerate(demands_w)]
    for name, amount in bills_micro.items():
        pairs = zip(priced.positions, demands_w, strict=True)
        inside_w = [demand_w * (name not in areas or sold.site in areas[name]) for sold, demand_w in pairs]
        for place, sums_of_feeder in stated.items():
            inside_w[place] = sums_of_feeder.demand_w(name)
        sums[name] = (-amount, sum(inside_w), sum(demands_w)) if name in ordered else (-amount, int(name == REFUNDS), 0)
        for place, share in enumerate(_divided(abs(amount), inside_w if any(inside_w) else demands_w)):
            charges[place] -= share if amount > 0 else -share
    return charges, sums


def _divided(amount: int, weights: Sequence[int]) -> list[int]:
    total = sum(weights) or 1
    return [amount * high // total - amount * low // total for low, high in pairwise(accumulate(weights, initial=0))]


def _room_rows(priced: Priced, number: int) -> Iterator[tuple[str, int, int, int]]:
    """Yield the responder's terminal, the place, the positive price and the limit of each priced row for room."""
    cleared = priced.terms.intervals[number]
    rows = zip(priced.terms.networks[cleared.network].rows, cleared.row_prices, strict=True)
    for place, (bounds, price) in enumerate(rows):
        if price and bounds.is_room:
            yield bounds.line, place, -price, bounds.max_w


def is_room_transfer_due(priced: Priced, number: int) -> bool:
    """Return whether a region gets the other regions' parts in its own rows for room, and pays for its part in theirs.

    The rest of a limit belongs to a link, whose region the result does not name. The owners of a failing line pay for
    its flow, which only the whole grid shows. So `grid.py` checks the amounts of such an interval.
    """
    terms = priced.terms
    own = terms.parts[terms.regions.index(priced.book.region)][number]
    room = dict(terms.borders[number].room)
    network = terms.networks[terms.intervals[number].network]
    rows = network.rows
    link_ends = {end for link in network.links for end in link_terminals(link.name)}
    due = 0
    of_links = 0
    for terminal, place, price, limit_w in _room_rows(priced, number):
        if rows[place].is_feeder_room:
            continue  # All demand shares its cost.
        failing = rows[place].name.partition(AFTER_OUTAGE)[2].split("+")
        if any(not one.endswith(TERMINAL) and one not in link_ends for one in failing):
            return not sum(room.values())
        total_w = sum(part[number].row_w[place] for part in terms.parts)
        due += price * (total_w * (terminal in priced.book.sites) - own.row_w[place])
        of_links += price * max(0, limit_w - total_w)
    return not sum(room.values()) and abs(room.get(priced.book.region, 0) - due) <= of_links


def lines_micro(
    priced: Priced,
    number: int,
    duration_s: int,
    scheduled: Mapping[str, Scheduled],
    missing_w: Mapping[str, tuple[int, int]],
    charges_micro: Sequence[int],
    offering: Container[str],
) -> Mapping[str, tuple[int, ...]]:
    """Return the amounts of each scheduled resource's `SettledLine`, for a part of the day's interval `number`.

    A responder that is neither `offering` power nor scheduled loses the rent of the room above its position.
    """
    room_rows = [*_room_rows(priced, number)]
    terms, price_at, found = priced.terms, dict(priced.prices), {}
    products = dict(zip(terms.products, terms.intervals[number].reserve_prices, strict=True))
    holders = {one.name: one for one in priced.book.reserves.holders}

    def worth(name: str, awards_w: Sequence[int]) -> tuple[int, int]:
        if (holder := holders.get(name)) is None:
            return 0, 0
        earned = sum(price * awards_w[own.is_down] for own, price in products.items() if own.name in holder.counts_for)
        return earned, awards_w[0] * holder.up_price + awards_w[1] * holder.down_price

    for one, charge in zip(priced.positions, charges_micro, strict=True):
        if one.name not in scheduled:
            continue
        power_w = one.power_w[number]
        lacks_w = missing_w.get(one.name, (0, 0))
        lost, saved = worth(one.name, lacks_w)
        room = 0
        for _, place, price, limit_w in (row for row in room_rows if row[0] == one.site):
            weight = priced.book.factors[terms.intervals[number].network][place][priced.book.sites.index(one.site)]
            paid_w = limit_w if one.name in offering or scheduled[one.name].power_w else weight * power_w // 2**30
            room += price * paid_w
            lost += price * (limit_w - paid_w)
        room_micro = _micro(room, duration_s)
        worths = (
            power_w * price_at[one.site][number],
            Fraction(-power_w * scheduled[one.name].price, PRICES_PER_MICRO),
            *worth(one.name, (one.up_w[number] - lacks_w[0], one.down_w[number] - lacks_w[1])),
            lost - saved,
        )
        sold, bought_back, reserve, cost, forgone = (_micro(amount, duration_s) for amount in worths)
        found[one.name] = (sold, bought_back, reserve, charge, cost, sum(lacks_w), forgone, room_micro)
    return found


def transfers_for_positions(
    terms: Terms, number: int, duration_s: int, bought_back: Mapping[str, int], room_micro: Mapping[str, int]
) -> dict[str, int]:
    """Return what each region with a sale receives besides its transfer of real time.

    `bought_back` is the worth of the day-ahead flows at the prices of real time, in W times price.
    `room_micro` has the transfers for room at these flows and prices.
    """
    due = {}
    for (region, for_flows), part in zip(terms.borders[number].worth, terms.parts, strict=True):
        held = zip(terms.intervals[number].reserve_prices, part[number].held_w, strict=True)
        for_reserve = sum(price * held_w for price, held_w in held) - _owed_for_reserve(terms, region, number)
        for_room = dict(terms.borders[number].room).get(region, 0)
        due[region] = _micro(for_flows + for_reserve + for_room - bought_back[region], duration_s) - room_micro[region]
    left = -sum(due.values())
    return {
        region: amount + (left + len(due) - 1 - place) // len(due) for place, (region, amount) in enumerate(due.items())
    }


def reserve_before_v6(
    region: RegionHistory, day: PlannedDay, priced: Priced, interval: Interval, refund_micro: int
) -> tuple[dict[str, tuple[int, int]], list[int]]:
    """Return the parts of awards that earned nothing, and each position's share of the region's one bill for reserve.

    Before version 5, every award was paid in full, and the demand for all carriers shared the bill.
    """
    terms = priced.terms
    number = (interval.start_s - day.planned.day.start_s) // priced.duration_s
    if day.rules.has(Rule.DELIVERABLE_RESERVE):
        missing_w = undeliverable_w(region, day.planned, priced, interval)
        demands_w = electric_demands_w(region, priced, number, interval, exempt=())
    else:
        missing_w = {}
        demands_w = [max(0, -one.power_w[number]) for one in priced.positions]
    owed = _owed_for_reserve(terms, priced.book.region, number)
    for product, price in zip(terms.products, terms.intervals[number].reserve_prices, strict=True):
        owed -= price * _lacking_w(priced, product, missing_w)
    bill = max(0, _micro(owed, interval.duration_s) - refund_micro)
    return missing_w, [-share for share in _divided(bill, demands_w)]


def transfers_before_v5(
    terms: Terms, number: int, duration_s: int, borders: Mapping[str, tuple[int, int]], real_time: Mapping[str, int]
) -> dict[str, int]:
    """Return the whole transfer of each region that has sold a day ahead.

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
