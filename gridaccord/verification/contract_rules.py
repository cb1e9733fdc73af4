"""Computes the payment of a contract for an interval, by the rules in the documentation.

The verification compares the ledgers with these amounts. To keep that check independent, this module reuses none of the
validators' arithmetic. Its functions parse each formula into a tree and evaluate the tree with values from bills,
schedules and offers. They read the granted energy from the ledger, and `grant_rules` checks it.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from itertools import pairwise
from math import ceil
from operator import add, and_, eq, ge, gt, le, lt, mul, ne, or_, sub
from typing import NamedTuple

from coordinator.extensions.contracts.chain import RegionContracts, id_of
from coordinator.extensions.contracts.chain.grants import grants_of
from coordinator.extensions.contracts.claims import Role
from coordinator.extensions.contracts.terms import RENT, Terms
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Metered, Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import NEWEST_VERSION, Rule
from coordinator.market.offers import CENT_MICRO, LOAD
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO, credit_micro

_TOKEN = re.compile(r"\d+|[a-z_]\w*|&&|\|\||[<>=!]=|\S")


def _quotient(left: int, right: int) -> int:
    whole = abs(left) // abs(right)
    return whole if left * right >= 0 else -whole


_LEVELS = (
    {"||": or_},
    {"&&": and_},
    {"<": lt, "<=": le, ">": gt, ">=": ge, "==": eq, "!=": ne},
    {"+": add, "-": sub},
    {
        "*": mul,
        "/": _quotient,
        "%": lambda left, right: left - right * _quotient(left, right),
    },
)
"""Operators from the lowest to the highest precedence."""
_PPM = 10**6
_SEARCHED_DAYS = 45
_OF_MARKET = {"scheduled_wh", "available_wh", "mean_price", "mark_price", "remaining_s"}
_OF_MARKET |= {"earlier_mark_price", "earlier_remaining_s"}
_Tree = str | tuple["_Tree", ...]


def result(formula: str, values: Mapping[str, int], version: int = NEWEST_VERSION) -> int:
    """Return the result of a formula. Raises ZeroDivisionError."""
    return _walk(_choice(deque(_TOKEN.findall(formula))), values, version)


def _choice(tokens: deque[str]) -> _Tree:
    condition = _level(tokens, 0)
    if not tokens or tokens[0] != "?":
        return condition
    tokens.popleft()
    yes = _choice(tokens)
    tokens.popleft()
    return "?", condition, yes, _choice(tokens)


def _level(tokens: deque[str], level: int) -> _Tree:
    if level == len(_LEVELS):
        return _signed(tokens)
    tree = _level(tokens, level + 1)
    while tokens and tokens[0] in _LEVELS[level]:
        tree = (tokens.popleft(), tree, _level(tokens, level + 1))
    return tree


def _signed(tokens: deque[str]) -> _Tree:
    token = tokens.popleft()
    if token in ("-", "!"):
        return token, _signed(tokens)
    if token != "(":
        return token
    inner = _choice(tokens)
    tokens.popleft()
    return inner


def _walk(tree: _Tree, values: Mapping[str, int], version: int) -> int:
    if isinstance(tree, str):
        known = {**values, "true": 1, "false": 0}
        return int(tree) if tree.isdigit() else known[tree]
    operator, *parts = tree
    if operator == "?":
        return _walk(parts[1] if _walk(parts[0], values, version) else parts[2], values, version)
    if operator in ("&&", "||"):
        return _decide(int(operator == "||"), parts, values, version)
    numbers = [_walk(part, values, version) for part in parts]
    if len(numbers) == 1:
        return -numbers[0] if operator == "-" else int(not numbers[0])
    (function,) = (level[str(operator)] for level in _LEVELS if operator in level)
    return int(function(*numbers))


def _decide(decisive: int, sides: Sequence[_Tree], values: Mapping[str, int], version: int) -> int:
    """Return `decisive` if a side has this value, even if the other side fails."""
    if version < Rule.SYMMETRIC_LOGIC.since:
        return _decide_before_v2(decisive, sides, values, version)
    failure = None
    for side in sides:
        try:
            if _walk(side, values, version) == decisive:
                return decisive
        except ZeroDivisionError as error:
            failure = error
    if failure is not None:
        raise failure
    return 1 - decisive


def _decide_before_v2(decisive: int, sides: Sequence[_Tree], values: Mapping[str, int], version: int) -> int:
    """A side that failed hid the sides after it."""
    return decisive if any(_walk(side, values, version) == decisive for side in sides) else 1 - decisive


@dataclass(frozen=True)
class Settled:
    """The schedule of an interval, and the latest bill of each resource. `mean_price` is in micro-units per MWh."""

    interval: Interval
    scheduled: Mapping[str, Scheduled]
    billed: Mapping[str, Metered]
    mean_price: int
    sold: _Sold | None = None


class _Sold(NamedTuple):
    """The paid positions of an interval as a schedule at day-ahead prices, and the other prices of that stage."""

    rows: Mapping[str, Scheduled]
    mean_price: int
    bus_prices: Mapping[str, int]


def settled_intervals(region: RegionHistory) -> dict[Interval, Settled]:
    """Return the intervals of a region that have a schedule."""
    billed: dict[Interval, dict[str, Metered]] = {}
    for bill in region.bills:
        billed.setdefault(bill.interval, {}).update((row.resource, row) for row in bill.rows)
    found = {}
    for interval, plan in region.schedules.items():
        electric = region.resources.keys() - region.special_sites_in(interval).keys()
        scheduled = {row.resource: row for row in plan.schedule.rows}
        sold = _sold(region, interval, scheduled, electric)
        found[interval] = Settled(interval, scheduled, billed.get(interval, {}), _mean_price(scheduled, electric), sold)
    return found


def _bus_prices(region: RegionHistory, now: Settled) -> dict[str, int]:
    """Return the price at each bus. A load may have that of its site, so any other resource at its bus overrides it."""
    rows = [*now.scheduled.values()]
    if RegionIntervals.of(region.view).applies(Rule.LOAD_SITES, now.interval):
        rows += region.schedules[now.interval].schedule.unoffered
        rows.sort(key=lambda row: (not row.resource.startswith(LOAD), row.resource.encode()))
    return {region.resources[row.resource].bus: row.price for row in rows}


def _mean_price(scheduled: Mapping[str, Scheduled], electric: Container[str]) -> int:
    counted = {name: row for name, row in scheduled.items() if name in electric} or scheduled
    demand_w = {name: -row.power_w for name, row in counted.items() if row.power_w < 0}
    weights = demand_w or dict.fromkeys(counted, 1)
    worth = sum(weight * scheduled[name].price for name, weight in weights.items())
    return worth // (sum(weights.values()) or 1) // PRICES_PER_MICRO


def _sold(
    region: RegionHistory, interval: Interval, scheduled: Container[str], electric: Container[str]
) -> _Sold | None:
    """Return the positions that contracts cover, from the plans in the blocks."""
    is_paid = interval in region.day_ahead.settled
    if not (is_paid and RegionIntervals.of(region.view).applies(Rule.COVERED_POSITIONS, interval)):
        return None
    for span, day in region.day_ahead.days.items():
        if span.start_s <= interval.start_s < span.end_s and (priced := day.planned.priced):
            period = (interval.start_s - span.start_s) // priced.duration_s
            price_at = {site: prices[period] for site, prices in priced.prices}
            rows = {
                sale.name: Scheduled(sale.name, sale.power_w[period], price_at[sale.site] * PRICES_PER_MICRO)
                for sale in priced.positions
                if sale.name in scheduled
            }
            return _Sold(rows, _mean_price(rows, electric), price_at)
    return None


def due_micro(
    terms: Terms,
    region: RegionHistory,
    history: Mapping[Interval, Settled],
    interval: Interval,
    events: Sequence[tuple[int, int]],
) -> int:
    """Return what the payer owes for an interval, in micro-units. A formula that fails pays nothing.

    `events` lists the payer's demand response events for this resource, each as a start and an end in seconds. Days
    with an event do not count towards the baseline.
    """
    parts = _parts(terms, region, history[interval])
    amounts = (_part_micro(terms, region, history, interval, events, parts[: count + 1]) for count in range(len(parts)))
    try:
        amount = sum(amounts)
    except ZeroDivisionError, OverflowError:
        return 0
    return amount if -(2**63) <= amount < 2**63 else 0


class _Part(NamedTuple):
    """A time that a bill covers, with what each resource injected and withdrew, and what the first one was credited."""

    interval: Interval
    gross_wh: Mapping[str, tuple[int, int]]
    billed: int


def _parts(terms: Terms, region: RegionHistory, now: Settled) -> list[_Part]:
    """Return the times for which a contract pays with a bill: the interval, and any without a schedule before it."""
    books, contracts, number = RegionIntervals.of(region.view), RegionContracts.of(region.view), id_of(terms)
    interval, first, has_flows = now.interval, terms.resources[0], contracts.has_flows(number)
    gaps = (
        books.gaps(interval)
        if has_flows and not _OF_MARKET & {*_TOKEN.findall(terms.formula)} - dict(terms.values).keys()
        else []
    )
    gross_wh: list[dict[str, tuple[int, int]]] = [{} for _ in (*gaps, interval)]
    for name in now.billed.keys() & terms.resources:
        net_wh = now.billed[name].energy_wh
        flows = (has_flows and books.flows(interval, name)) or [(max(net_wh, 0), max(-net_wh, 0))]
        early = flows[: len(flows) - 1 if gaps else 0]
        for part, flow in zip(gross_wh, early, strict=False):
            part[name] = flow
        gross_wh[-1][name] = sum(one[0] for one in flows[len(early) :]), sum(one[1] for one in flows[len(early) :])
    own, spread = now.scheduled.get(first), region.schedules[interval].imbalance_spread
    billed = [0] * len(gross_wh)
    if own is not None:
        nets_wh = [sub(*part.get(first, (0, 0))) for part in gross_wh]
        billed = [
            credit_micro(0, net_wh, gap.duration_s, own.price, spread)
            for gap, net_wh in zip(gaps, nets_wh, strict=False)
        ]
        billed.append(credit_micro(own.power_w, sum(nets_wh), interval.duration_s, own.price, spread) - sum(billed))
    until_s = (contracts.find(number) or terms).until_s
    parts = [
        one for one in map(_Part, (*gaps, interval), gross_wh, billed) if terms.from_s <= one.interval.start_s < until_s
    ]
    if own is None or contracts.standing(number).role is not Role.SHARE:
        return parts
    return [_less_lost(terms, contracts, part, own.price // PRICES_PER_MICRO) for part in parts]


def _less_lost(terms: Terms, contracts: RegionContracts, part: _Part, price: int) -> _Part:
    """Shrink a meter until a contract's share is its granted energy. The lost energy leaves the bill at its price."""
    first = terms.resources[0]
    for grant in grants_of(contracts, id_of(terms), part.interval):
        injected_wh, withdrawn_wh = part.gross_wh.get(first, (0, 0))
        metered_wh = injected_wh if grant.claim.seller else withdrawn_wh
        if grant.energy_wh < metered_wh * terms.covers_ppm // _PPM:
            seen_wh = ceil(Fraction(grant.energy_wh * _PPM, terms.covers_ppm))
            worth = (metered_wh - seen_wh) * price // _PPM
            gross_wh = (seen_wh, withdrawn_wh) if grant.claim.seller else (injected_wh, seen_wh)
            billed = part.billed - worth if grant.claim.seller else part.billed + worth
            part = _Part(part.interval, {**part.gross_wh, first: gross_wh}, billed)
    return part


def _part_micro(
    terms: Terms,
    region: RegionHistory,
    history: Mapping[Interval, Settled],
    interval: Interval,
    events: Sequence[tuple[int, int]],
    parts: Sequence[_Part],
) -> int:
    """Return the payment for the last of some parts of an interval's bill. Raises ZeroDivisionError, OverflowError."""
    now, name, (at, gross_wh, billed) = history[interval], terms.resources[0], parts[-1]
    own, bill, hours_s = now.scheduled.get(name), now.billed.get(name), at.duration_s
    power_w, price = (0, now.mean_price * PRICES_PER_MICRO) if own is None else (own.power_w, own.price)
    curve = region.offers[interval].get(name)
    is_event = terms.baseline_days and bill is not None and not bill.substituted
    whole = {
        "injected_wh": gross_wh.get(name, (0, 0))[0],
        "withdrawn_wh": gross_wh.get(name, (0, 0))[1],
        "scheduled_wh": power_w * hours_s // 3600,
        "available_wh": 0 if curve is None else curve.highest_w * hours_s // 3600,
        "billed": billed,
        "baseline_wh": _baseline_wh(terms, history, interval, events) if is_event else 0,
        **_month_wh(terms, region, history, interval, parts[:-1]),
    }
    at_buses = _bus_prices(region, now) if terms.buses else {}
    if any(bus not in at_buses for bus in terms.buses):
        return 0
    part, local = terms.covers_ppm or _PPM, _local(terms, at.start_s)
    values = {
        **{name: _quotient(amount * part, _PPM) for name, amount in whole.items()},
        **_day(terms, at.start_s),
        **dict(terms.values),
        "price": price // PRICES_PER_MICRO,
        "mean_price": now.mean_price,
        "bus_price": at_buses.get(terms.bus, price) // PRICES_PER_MICRO,
        "from_bus_price": at_buses.get(terms.from_bus, price) // PRICES_PER_MICRO,
        **_marks(terms, history, interval),
        "group_injected_wh": sum(one[0] for one in gross_wh.values()),
        "group_withdrawn_wh": sum(one[1] for one in gross_wh.values()),
        "duration_s": hours_s,
        "weekday": local.weekday() + 1,
        **{name: getattr(local, name) for name in ("year", "month", "day", "hour", "minute")},
    }
    amount = _within_64_bits(result(terms.formula, values, RegionContracts.of(region.view).version_of(interval)))
    ahead_micro = _for_positions_micro(terms, now, values) if at == interval else 0
    contracts = RegionContracts.of(region.view)
    number = id_of(terms)
    role = contracts.standing(number).role
    if role is Role.SALE:
        amount = _sale_micro(terms, values, amount, sum(grant.energy_wh for grant in grants_of(contracts, number, at)))
    for grant in () if role is Role.FIRM else grants_of(contracts, number, at, is_ahead=True):
        ahead_micro = ahead_micro * grant.energy_wh // grant.claim.energy_wh
    return amount + ahead_micro


def _sale_micro(terms: Terms, values: Mapping[str, int], alone_micro: int, granted_wh: int) -> int:
    """Return fee + (payment alone - fee) * granted energy / energy whose market price the formula replaces."""
    free, dear = (dict.fromkeys(("price", "bus_price", "from_bus_price"), price) for price in (0, 4 * _PPM))
    claimed_wh = (result(terms.formula, {**values, **free}) - result(terms.formula, {**values, **dear}) + 2) // 4
    if claimed_wh <= 0:
        return alone_micro
    idle = dict.fromkeys(("injected_wh", "withdrawn_wh", "group_injected_wh", "group_withdrawn_wh"), 0)
    try:
        fee_micro = result(terms.formula, {**values, **idle})
    except ZeroDivisionError:
        fee_micro = 0
    return fee_micro + (alone_micro - fee_micro) * granted_wh // claimed_wh


def _for_positions_micro(terms: Terms, now: Settled, values: Mapping[str, int]) -> int:
    """Return the formula for the positions at day-ahead prices, less the formula for them at real-time prices."""
    sold = now.sold
    if sold is None or terms.baseline_days or terms.payer == RENT or not (terms.covers_ppm or terms.uses("billed")):
        return 0
    power_w = [sold.rows[name].power_w if name in sold.rows else 0 for name in terms.resources]
    if not any(power_w):
        return 0
    first = terms.resources[0]
    hours = Fraction(now.interval.duration_s, 3600)
    energy_wh = [round(sold_w * hours) for sold_w in power_w]

    def at_prices(row: Scheduled | None, mean_price: int, bus_prices: Mapping[str, int], both_ways_wh: int) -> int:
        price = mean_price * PRICES_PER_MICRO if row is None else row.price
        added_wh = [both_ways_wh if name in now.scheduled else 0 for name in terms.resources]
        whole = {
            "injected_wh": max(energy_wh[0], 0) + added_wh[0],
            "withdrawn_wh": max(-energy_wh[0], 0) + added_wh[0],
            "available_wh": max(power_w[0], 0) * hours // 1,
            "scheduled_wh": power_w[0] * hours // 1,
            "billed": round(power_w[0] * hours * price / (10**6 * PRICES_PER_MICRO)),
        }
        facts = {name: _quotient(amount * (terms.covers_ppm or _PPM), _PPM) for name, amount in whole.items()}
        facts["group_injected_wh"] = sum(max(net_wh, 0) for net_wh in energy_wh) + sum(added_wh)
        facts["group_withdrawn_wh"] = sum(max(-net_wh, 0) for net_wh in energy_wh) + sum(added_wh)
        facts["price"] = price // PRICES_PER_MICRO
        facts["mean_price"] = mean_price
        for name, bus in (("bus_price", terms.bus), ("from_bus_price", terms.from_bus)):
            facts[name] = bus_prices.get(bus, values[name]) if bus else facts["price"]
        return _within_64_bits(result(terms.formula, {**values, **facts}))

    def difference_micro(both_ways_wh: int) -> int:
        in_real_time = now.scheduled.get(first)
        sold_micro = at_prices(sold.rows.get(first, in_real_time), sold.mean_price, sold.bus_prices, both_ways_wh)
        return sold_micro - at_prices(in_real_time, now.mean_price, {}, both_ways_wh)

    try:
        return difference_micro(0)
    except ZeroDivisionError, OverflowError:
        # The limit for a vanishing energy counts, if two extrapolations agree on it.
        step_wh = ceil(Fraction(_PPM, terms.covers_ppm or _PPM))
        limits_micro = [2 * difference_micro(at_wh) - difference_micro(2 * at_wh) for at_wh in (step_wh, 2 * step_wh)]
        if max(limits_micro) - min(limits_micro) > CENT_MICRO:
            raise
        return limits_micro[0]


def _within_64_bits(amount: int) -> int:
    if not -(2**63) <= amount < 2**63:
        raise OverflowError
    return amount


def funded_micro(rights: Mapping[bytes, int], region: RegionHistory, interval: Interval) -> dict[bytes, int]:
    """Return the payments of transmission rights. Together they get at most the region's congestion rent."""
    plan, wanted = region.schedules[interval].schedule, sum(amount for amount in rights.values() if amount > 0)
    charged = sum(-row.power_w * interval.duration_s * row.price for row in plan.rows)
    received = plan.transfer - region.for_positions_micro(interval) - sum(row.room_micro for row in plan.rows)
    rent = min(wanted, max(0, received + charged // (3600 * 10**6 * PRICES_PER_MICRO)))
    if region.schedules[interval].suspension is not None:
        rent = 0
    return {number: amount * rent // wanted if amount > 0 else amount for number, amount in rights.items()}


def _marks(terms: Terms, history: Mapping[Interval, Settled], interval: Interval) -> dict[str, int]:
    """Return the values that determine the margin of a forward contract, if the formula uses them."""
    if "mark_price" not in terms.formula and "remaining_s" not in terms.formula:
        return {}
    means = {one: settled.mean_price for one, settled in history.items() if settled.scheduled}

    def mark(at: Interval) -> int:
        day = max((one.start_s // 86_400 for one in means if one.start_s // 86_400 < at.start_s // 86_400), default=-1)
        prices = [price for one, price in means.items() if one.start_s // 86_400 == day] or [means[min(means)]]
        return sum(prices) // len(prices)

    earlier = max((one for one in means if terms.from_s <= one.start_s < interval.start_s), default=None)
    return {
        "mark_price": mark(interval),
        "remaining_s": max(terms.until_s - interval.end_s, 0),
        "earlier_mark_price": 0 if earlier is None else mark(earlier),
        "earlier_remaining_s": 0 if earlier is None else terms.until_s - earlier.end_s,
    }


def _local(terms: Terms, at_s: int) -> datetime:
    """Convert a time to the contract's local time."""
    offset_s = max(((one.from_s, one.offset_s) for one in terms.offsets if one.from_s <= at_s), default=(0, 0))[1]
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=at_s + offset_s)


def _day(terms: Terms, at_s: int) -> dict[str, int]:
    """Return the length of the local day and the part that has passed, if the formula uses them.

    The date can change only at a change of clocks, or at midnight by one of the clocks.
    """
    if "day_s" not in terms.formula and "day_elapsed_s" not in terms.formula:
        return {}
    today = _local(terms, at_s).date()
    midnight_s = int(datetime(today.year, today.month, today.day, tzinfo=UTC).timestamp())
    clocks_s = {0, *(one.offset_s for one in terms.offsets)}
    cuts_s = {midnight_s + days * 86_400 - offset_s for days in (0, 1) for offset_s in clocks_s}
    cuts_s |= {one.from_s for one in terms.offsets if min(cuts_s) < one.from_s < max(cuts_s)}
    pieces_s = {
        from_s: until_s - from_s
        for from_s, until_s in pairwise(sorted({at_s, *cuts_s}))
        if (_local(terms, max(from_s, terms.from_s)) - timedelta(seconds=max(0, terms.from_s - from_s))).date() == today
    }
    return {"day_s": sum(pieces_s.values()), "day_elapsed_s": sum(pieces_s[one] for one in pieces_s if one < at_s)}


def _month_wh(
    terms: Terms, region: RegionHistory, history: Mapping[Interval, Settled], interval: Interval, more: Sequence[_Part]
) -> dict[str, int]:
    """Return the energy billed under the contract earlier in this month, or zeros if the formula does not use it."""
    names, parts = ("month_injected_wh", "month_withdrawn_wh"), list(more)
    if not any(name in terms.formula for name in names):
        return dict.fromkeys(names, 0)
    now = _local(terms, interval.start_s)
    for earlier, settled in history.items():
        then = _local(terms, earlier.start_s)
        if (then.year, then.month) == (now.year, now.month) and earlier.start_s < interval.start_s:
            parts += _parts(terms, region, settled)
    own_wh = [part.gross_wh.get(terms.resources[0], (0, 0)) for part in parts]
    return {name: sum(one[side] for one in own_wh) for side, name in enumerate(names)}


def _baseline_wh(
    terms: Terms, history: Mapping[Interval, Settled], interval: Interval, events: Sequence[tuple[int, int]]
) -> int:
    """Return the mean consumption at this time of day, over the last `baseline_days` days without an event.

    Only intervals that ended before the event was announced are used, so that customers cannot inflate their baseline.
    Return 0 if too few days qualify.
    """
    event_days = {_local(terms, at_s).date() for from_s, until_s in events for at_s in range(from_s, until_s, 900)}
    now, name, found = _local(terms, interval.start_s), terms.resources[0], list[int]()
    for earlier in sorted(history, reverse=True):
        then = _local(terms, earlier.start_s)
        is_searched = then.time() == now.time() and 0 < (now - then).days <= _SEARCHED_DAYS
        is_free = earlier.end_s <= terms.noticed_s and then.date() not in event_days
        if is_searched and is_free and name in history[earlier].scheduled:
            row = history[earlier].billed.get(name)
            found.append(0 if row is None or row.substituted else max(0, -row.energy_wh))
    return sum(found[: terms.baseline_days]) // terms.baseline_days if len(found) >= terms.baseline_days else 0
