"""The energy of a supplier's customers in a month. Every validator computes the same from its own readings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from coordinator.economy.supply.books import SupplyBooks
from coordinator.economy.supply.courses import Registers, read_courses
from coordinator.economy.supply.pricing import Pricing, Quantity, Usage
from coordinator.economy.supply.profiles import Calendar, Profile, register_profile, total_profile
from coordinator.economy.supply.records import HOUR_S, STEP_S, Day, Item, Run, SharingKey, Supply, Tariff
from coordinator.economy.supply.sharing import share
from coordinator.interval.metering.energy import meters_by_owner
from coordinator.ledger.machine.view import View
from topology.arrays import BoolArray, IntArray


@dataclass(frozen=True, slots=True)
class Gap:
    """Steps in which a connection's energy is estimated. `is_total` means that its main register is unknown."""

    meter: str
    from_s: int
    until_s: int
    steps: int
    is_total: bool


@dataclass(slots=True)
class _Flows:
    """The energy of one contract in the `steps` that it covers."""

    meter: str
    supply: Supply
    steps: slice
    imports: Profile
    exports: Profile
    bought_wh: IntArray | int = 0
    sold_wh: IntArray | int = 0


@dataclass(slots=True)
class MonthUsage:
    """The usage of all customers who are supplied in a month, or have an invoice for it, in the order of their ids."""

    usages: list[Usage] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)


def month_usage(view: View, run: Run, registers: Registers) -> MonthUsage:
    """Return what the customers of a run have used. Raises Rejected if the supplier has no prices."""
    books, month, calendar = SupplyBooks.of(view), run.month, Calendar(run.month)
    tariffs = {one.name: (one, np.array(one.week())[calendar.of_week]) for one in Pricing(books, run).prices.tariffs}
    flows = list(_flows(view, books.supplies_in(run), run, calendar, registers))
    members: defaultdict[str, list[_Flows]] = defaultdict(list)
    by_customer: dict[str, list[_Flows]] = {name: [] for name in books.valid_numbers(run.supplier, month.name)}
    for one in flows:
        members[one.supply.community].append(one)
        if one.supply.supplier == run.supplier:
            by_customer.setdefault(one.supply.customer, []).append(one)
    for name in members.keys() - {""}:
        _share(books, name, members[name], calendar)
    usages = [_usage(customer, own, tariffs, calendar) for customer, own in sorted(by_customer.items())]
    return MonthUsage(usages, [gap for one in flows if (gap := _gap(one, calendar))])


def _flows(
    view: View, supplies: Sequence[tuple[str, Supply]], run: Run, calendar: Calendar, registers: Registers
) -> Iterator[_Flows]:
    meters = meters_by_owner(view)
    own = [[one for point in meters.get((meter, supply.operator), ()) for one in point] for meter, supply in supplies]
    devices, profiles = sorted({one.device for found in own for one in found}), {}
    for name, life, course in read_courses(view, devices, run.month.from_s, run.month.until_s, run.height, registers):
        if profile := register_profile(life, course, calendar):
            profiles[name] = profile
    for (meter, supply), found in zip(supplies, own, strict=True):
        taken, given = (
            [profiles[one.device] for one in found if one.sign == sign and one.device in profiles] for sign in (-1, 1)
        )
        steps, only_exports = calendar.steps(supply.from_s, supply.until_s), bool(given) and not taken
        imports, exports = (
            total_profile(taken, calendar, not only_exports),
            total_profile(given, calendar, only_exports),
        )
        yield _Flows(meter, supply, steps, _part(imports, steps), _part(exports, steps))


def _part(profile: Profile, steps: slice) -> Profile:
    return Profile(
        profile.energy_wh[steps],
        profile.is_unknown[steps],
        profile.is_guessed[steps.start : steps.stop + 1],
        profile.is_substitute[steps],
        max(0, profile.first - steps.start),
    )


def _gap(flows: _Flows, calendar: Calendar) -> Gap | None:
    has_imports = flows.imports.is_unknown.any() or flows.imports.energy_wh.any()
    main, other = (flows.imports, flows.exports) if has_imports else (flows.exports, flows.imports)
    is_total = bool(main.is_unknown.any())
    starts_s = calendar.edges_s[flows.steps][(main if is_total else other).is_unknown].tolist()
    return Gap(flows.meter, starts_s[0], starts_s[-1] + STEP_S, len(starts_s), is_total) if starts_s else None


def _share(books: SupplyBooks, name: str, members: Sequence[_Flows], calendar: Calendar) -> None:
    """Set what each member has bought and sold. A connection keeps its place when its customer changes."""
    from_s = int(calendar.edges_s[0])
    community = books.community(name, from_s)
    if community is None:
        return
    places = {meter: place for place, meter in enumerate(dict.fromkeys(one.meter for one in members))}
    imports_wh, exports_wh = np.zeros((2, len(calendar), len(places)), np.int64)
    shares_ppm = None if community.key is SharingKey.BY_USE else np.zeros_like(imports_wh)
    for one in members:
        own = one.steps, places[one.meter]
        imports_wh[own], exports_wh[own] = one.imports.energy_wh, one.exports.energy_wh
        if shares_ppm is not None and community.key is SharingKey.FIXED:
            shares_ppm[own] = one.supply.share_ppm
        elif shares_ppm is not None and (hourly := books.hourly_shares(name, one.meter, from_s)):
            hours = (calendar.edges_s[one.steps] - from_s) // HOUR_S
            shares_ppm[own] = np.array([*hourly.shares_ppm, 0])[np.minimum(hours, len(hourly.shares_ppm))]
    bought_wh, sold_wh = share(imports_wh, exports_wh, shares_ppm)
    for one in members:
        one.bought_wh, one.sold_wh = bought_wh[one.steps, places[one.meter]], sold_wh[one.steps, places[one.meter]]


def _usage(
    customer: str, contracts: Sequence[_Flows], tariffs: dict[str, tuple[Tariff, IntArray]], calendar: Calendar
) -> Usage:
    """Add up a customer's contracts. `tariffs` has each tariff with the place of its rate in each step."""
    if not contracts:
        return Usage(customer)
    lines: dict[tuple[str, Item, str, int], Quantity] = {}
    daily = np.zeros((5, calendar.days[-1] + 1), np.int64)

    def add(line: Quantity) -> None:
        key = line.meter, line.item, line.terms, line.rate
        if known := lines.get(key):
            line = replace(
                line, quantity=known.quantity + line.quantity, estimated_wh=known.estimated_wh + line.estimated_wh
            )
        if line.quantity:
            lines[key] = line

    for one in contracts:
        (tariff, rates), community = tariffs[one.supply.tariff], one.supply.community
        rates, days, is_shared = rates[one.steps], calendar.days[one.steps], bool(community)
        taken_estimated = _estimated(one.imports, is_shared | (np.diff(rates) != 0))
        given_estimated = _estimated(one.exports, is_shared)
        parts = (
            (Item.FROM_GRID, tariff.name, one.imports.energy_wh - one.bought_wh, taken_estimated),
            (Item.FROM_COMMUNITY, community, np.broadcast_to(one.bought_wh, len(days)), taken_estimated),
            (Item.TO_COMMUNITY, community, np.broadcast_to(one.sold_wh, len(days)), given_estimated),
            (Item.TO_GRID, tariff.name, one.exports.energy_wh - one.sold_wh, given_estimated),
        )
        for row, (item, terms, energy_wh, is_estimated) in enumerate(parts):
            np.add.at(daily[row], days, energy_wh)
            for rate in range(len(tariff.rates) if item is Item.FROM_GRID else 1):
                own_wh = energy_wh * (rates == rate) if item is Item.FROM_GRID else energy_wh
                add(Quantity(item, one.meter, terms, rate, int(own_wh.sum()), int(own_wh[is_estimated].sum())))
        daily[-1, days[taken_estimated | given_estimated]] = 1
        if tariff.daily_price:
            add(Quantity(Item.DAYS, one.meter, tariff.name, 0, int(calendar.begins_day[one.steps].sum()), 0))
    first, last = min(one.steps.start for one in contracts), max(one.steps.stop for one in contracts)
    chart = tuple(
        Day(taken, bought, sold, given, bool(marked)) for taken, bought, sold, given, marked in daily.T.tolist()
    )
    quantities = tuple(line for _, line in sorted(lines.items()))
    return Usage(customer, int(calendar.edges_s[first]), int(calendar.edges_s[last]), quantities, chart)


def _estimated(profile: Profile, changes_price: BoolArray | bool) -> BoolArray:
    """Return the steps whose energy is unknown, or is spread between two marks across a change of price or customer.

    `changes_price` has an entry for each edge between two steps.
    """
    matters = np.ones_like(profile.is_guessed)
    matters[1:-1] = changes_price
    spans = np.cumsum(~profile.is_guessed)
    is_spread = np.isin(spans[:-1], spans[profile.is_guessed & matters])
    found: BoolArray = profile.is_unknown | profile.is_substitute | is_spread
    return found
