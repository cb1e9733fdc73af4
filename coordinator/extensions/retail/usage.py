"""The energy of a supplier's customers in a month. Every validator computes the same from its own readings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass, field, replace
from enum import Enum, auto
from itertools import product

import numpy as np

from coordinator.extensions.retail import codes
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.counting import reads_earlier_months
from coordinator.extensions.retail.courses import Registers, read_courses
from coordinator.extensions.retail.facts import facts_of
from coordinator.extensions.retail.leaps import day_warnings, span_warnings, steepest_span
from coordinator.extensions.retail.peaks import changes_charges, with_highest_peaks
from coordinator.extensions.retail.pricing import Basis, Pricing, Quantity, Usage
from coordinator.extensions.retail.profiles import Calendar, Profile, register_profile, total_profile
from coordinator.extensions.retail.quantities import Measuring, Metered, estimated_steps
from coordinator.extensions.retail.records import (
    DAY_ITEMS,
    HOUR_S,
    PARTS,
    SHARED,
    STEP_S,
    Day,
    Item,
    Register,
    Run,
    Supply,
    part_device,
)
from coordinator.extensions.retail.registers import first_and_last, parts_by_owner, within
from coordinator.extensions.retail.sales import Trader, trade
from coordinator.extensions.retail.sharing import share
from coordinator.extensions.retail.tariffs import ListedSale, PriceList, SharingKey
from coordinator.extensions.retail.trades import Trades
from coordinator.interval.metering.energy import meters_by_owner
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import View
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from gridaccord_base.text import some_of
from topology.arrays import BoolArray, IntArray


class Lack(Enum):
    READINGS = auto()
    """The import is estimated, or the export of a connection that imports nothing."""
    SOME_EXPORT = auto()
    ALL_EXPORT = auto()
    """The export has earlier values, but none in this period."""
    FIRST_EXPORT = auto()
    """The export counts as 0 before its first value, although no installation is recorded."""
    ALL_IMPORT = auto()
    """The import counts as 0, because only the export has ever had values."""
    MEASUREMENT = auto()
    """The operator has given substitute values."""


@dataclass(frozen=True, slots=True)
class Gap:
    """Steps in which a connection's energy is not measured."""

    meter: str
    from_s: int
    until_s: int
    steps: int
    lack: Lack


@dataclass(slots=True)
class _Flows:
    """The energy of one contract in the `steps` that it covers."""

    meter: str
    supply: Supply
    steps: slice
    imports: Profile
    exports: Profile
    parts: dict[str, Profile]
    """The registers that divide the totals, by `part_device`."""
    registers: list[Register]
    leaps: list[Diagnostic]
    """The warnings about totals that leap between rare readings."""
    bought_wh: IntArray | int = 0
    sold_wh: IntArray | int = 0
    covered_wh: IntArray | tuple[int, int] = (0, 0)
    """The import and the export under contracts and sales. Communities and tariffs get the rest."""
    traded: Sequence[Quantity] = ()
    is_trade_estimated: BoolArray | bool = False
    is_share_estimated: BoolArray | tuple[bool, bool] = (False, False)
    """True where a member's estimate can change the energy: one row for `bought_wh`, and one for `sold_wh`."""
    peaks: Metered | None = None
    """The import from which peaks are read, if it is not the metered one."""

    def left_wh(self, *, is_export: bool) -> IntArray:
        return (self.exports if is_export else self.imports).energy_wh - self.covered_wh[int(is_export)]

    def is_left_estimated(self, *, is_export: bool) -> BoolArray:
        total = self.exports if is_export else self.imports
        return estimated_steps(total, True) | (self.is_trade_estimated & (total.energy_wh > 0))

    def metered(self, *, is_export: bool) -> Metered:
        total = self.exports if is_export else self.imports
        parts = ((name, self.parts.get(part_device(self.meter, name, is_export=is_export))) for name in PARTS)
        every = {name: part for name, part in parts if name != SHARED and part}
        rates = {name: part for name, part in every.items() if part.energy_wh.any()}
        return Metered(self.meter, self.supply, self.steps, total.energy_wh, total, rates, every)


@dataclass(slots=True)
class MonthUsage:
    """The usage of all customers who are supplied in a month, or have an invoice for it, in the order of their ids."""

    usages: list[Usage] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    warnings: list[Diagnostic] = field(default_factory=list)


def month_usage(view: View, run: Run, registers: Registers) -> MonthUsage:
    """Return what the customers of a run have used. Raises Rejected if a price is missing."""
    books = SupplyBooks.of(view)
    month = run.month
    pricing = Pricing(books, run)
    calendar = pricing.calendar
    measuring = Measuring(books, pricing)
    flows = list(_flows(view, books.supplies_in(run), run, calendar, registers))
    members: defaultdict[str, list[_Flows]] = defaultdict(list)
    by_customer: dict[str, list[_Flows]] = {
        name: [] for name in books.valid_numbers(run.supplier, month.name) if run.covers(name)
    }
    trades = Trades(view, month, pricing, measuring)
    for one in flows:
        members[one.supply.community].append(one)
        is_own = one.supply.supplier == run.supplier and run.covers(one.supply.customer)
        totals_wh = one.imports.energy_wh, one.exports.energy_wh
        left_wh = np.array(totals_wh)
        one.traded = _summed(trades.quantities(one.meter, one.supply, left_wh, is_own=is_own), pricing)
        if one.supply.party:
            one.covered_wh = np.array(totals_wh) - left_wh
        if is_own:
            by_customer.setdefault(one.supply.customer, []).append(one)
            _check_leaps(one, calendar, measuring)
            _check_no_month_skipped(one, month.from_s, pricing, measuring)
            _check_shared_parts(books, one, month.from_s, measuring)
    for supplier in sorted({flow.supply.supplier for flow in flows}):
        if prices := books.price_list(supplier, month.from_s):
            _sell(prices, [flow for flow in flows if flow.supply.supplier == supplier], run, pricing, measuring)
    # The community of somebody who only trades with the run's customers changes none of their invoices.
    communities = {flow.supply.community for of_customer in by_customer.values() for flow in of_customer}
    for name in sorted(communities - {""}):
        _share(books, name, members[name], calendar, measuring)
        if run.has_indirect_estimates and (community := books.community(name, month.from_s)):
            _mark_estimated_shares(community.key, members[name], calendar)
    usages = [_usage(customer, own, measuring, pricing) for customer, own in sorted(by_customer.items())]
    for usage in usages:
        _check_peaks(usage, by_customer[usage.customer], measuring, pricing)
    warnings = [
        warning.at(some_of(sorted(meters))).changed(subjects=sorted(meters))
        for warning, meters in measuring.warnings.items()
    ]
    if run.has_sales:
        usages = [_with_saving(usage, by_customer[usage.customer], measuring, pricing) for usage in usages]
    return MonthUsage(usages, [gap for one in flows for gap in _gaps(one, calendar)], warnings)


def _flows(
    view: View, supplies: Sequence[tuple[str, Supply]], run: Run, calendar: Calendar, registers: Registers
) -> Iterator[_Flows]:
    meters = meters_by_owner(view)
    own = [[one for point in meters.get((meter, supply.operator), ()) for one in point] for meter, supply in supplies]
    parts = parts_by_owner(view) if run.has_components else {}
    contracts = defaultdict[str, list[tuple[str, Supply]]](list)
    for (meter, supply), totals in zip(supplies, own, strict=True):
        for device in (*(total.device for total in totals), *parts.get((meter, supply.operator), ())):
            contracts[device].append((meter, supply))
    devices = sorted(contracts)
    profiles = {}
    steepest = {}
    readings = defaultdict[tuple[str, Supply], list[Register]](list)
    for name, life, course in read_courses(view, devices, run.month.from_s, run.month.until_s, run.height, registers):
        if profile := register_profile(life, course, calendar):
            profiles[name] = profile
        if span := steepest_span(course, run.month.from_s, run.month.until_s):
            steepest[name] = span
        for meter, supply in contracts[name] if run.has_components else ():
            from_s = max(supply.from_s, run.month.from_s)
            readings[meter, supply] += first_and_last(name, course, from_s, min(supply.until_s, run.month.until_s))
    leaps = dict(span_warnings(view, run, steepest, registers))
    for (meter, supply), found in zip(supplies, own, strict=True):
        taken, given = (
            [profiles[one.device] for one in found if one.sign == sign and one.device in profiles] for sign in (-1, 1)
        )
        steps, only_exports = calendar.steps(supply.from_s, supply.until_s), bool(given) and not taken
        imports, exports = (
            total_profile(taken, calendar, not only_exports),
            total_profile(given, calendar, only_exports),
        )
        dividing = {
            device: _part(total_profile([profiles[device]], calendar, is_needed=True), steps)
            for device in parts.get((meter, supply.operator), ())
            if device in profiles
        }
        own_leaps = [leaps[one.device] for one in found if one.device in leaps]
        yield _Flows(
            meter,
            supply,
            steps,
            _part(imports, steps),
            _part(exports, steps),
            dividing,
            readings[meter, supply],
            own_leaps,
        )


def _part(profile: Profile, steps: slice) -> Profile:
    return Profile(
        profile.energy_wh[steps],
        profile.is_unknown[steps],
        profile.is_guessed[steps.start : steps.stop + 1],
        profile.is_substitute[steps],
        profile.rounding_w[steps],
        max(0, profile.first - steps.start),
    )


def _gaps(flows: _Flows, calendar: Calendar) -> Iterator[Gap]:
    has_imports = flows.imports.is_unknown.any() or flows.imports.energy_wh.any()
    main, other = (flows.imports, flows.exports) if has_imports else (flows.exports, flows.imports)
    steps = np.arange(len(main.is_unknown))
    lacks = {
        Lack.READINGS: main.is_unknown,
        Lack.ALL_EXPORT if other.is_unknown.all() else Lack.SOME_EXPORT: other.is_unknown & ~main.is_unknown,
        Lack.FIRST_EXPORT: (steps < flows.exports.first) & (flows.exports.first < len(steps)) & ~main.is_unknown,
        Lack.ALL_IMPORT: (steps < flows.imports.first) & ~flows.imports.is_unknown,
        Lack.MEASUREMENT: main.is_substitute | other.is_substitute,
    }
    for lack, is_lacking in lacks.items():
        if starts_s := calendar.edges_s[flows.steps][is_lacking].tolist():
            yield Gap(flows.meter, starts_s[0], starts_s[-1] + STEP_S, len(starts_s), lack)


def _check_leaps(flows: _Flows, calendar: Calendar, measuring: Measuring) -> None:
    of_import = day_warnings("import", flows.imports, flows.steps, calendar)
    of_export = day_warnings("export", flows.exports, flows.steps, calendar)
    for warning in (*of_import, *of_export, *flows.leaps):
        measuring.warn(flows.meter, warning)


def _check_peaks(usage: Usage, contracts: Sequence[_Flows], measuring: Measuring, pricing: Pricing) -> None:
    """Price the highest peaks that the readings allow, and warn if they cost another amount."""
    raised = [
        replace(flows, peaks=with_highest_peaks(flows.metered(is_export=False), pricing.tariff(flows.supply.tariff)))
        for flows in contracts
    ]
    if not (hidden := [flows.peaks for flows in raised if flows.peaks]):
        return
    highest = _usage(usage.customer, raised, measuring, pricing)
    for imports in hidden:
        if changes_charges(imports, usage, highest, pricing):
            problem = f"the tariff {imports.supply.tariff} needs a peak, which rare readings hide"
            measuring.warn(imports.meter, codes.PEAK_NOT_MEASURED(problem, remedy=codes.PEAK_NOT_MEASURED.remedy))


def _check_shared_parts(books: SupplyBooks, flows: _Flows, from_s: int, measuring: Measuring) -> None:
    """Warn if the operator states shared energy for a contract whose invoice does not use it."""
    parts = (flows.parts.get(part_device(flows.meter, SHARED, is_export=is_export)) for is_export in (False, True))
    if not any(part and part.energy_wh[~part.is_unknown].any() for part in parts):
        return
    name = flows.supply.community
    community = books.community(name, from_s) if name else None
    if community is None:
        remedy = "correct its `community` or its dates, or split the file's row on the day of the change"
        problem = "shared energy is not used while the contract has no community"
        measuring.warn(flows.meter, codes.SHARED_ENERGY_IGNORED(problem, remedy=remedy))
    elif community.key is not SharingKey.BY_OPERATOR:
        problem = f"the shared energy in the files is not used, as {name} lacks the key by_operator"
        measuring.warn(flows.meter, codes.SHARED_ENERGY_IGNORED(problem))


def _check_no_month_skipped(flows: _Flows, from_s: int, pricing: Pricing, measuring: Measuring) -> None:
    """Warn if formulas read earlier months, and some supply since the first of these months has no invoice."""
    if not any(reads_earlier_months(part.formula) for part in pricing.tariff(flows.supply.tariff).components):
        return
    invoices = pricing.remembered(flows.supply.customer)
    supplies = pricing.supplies_of(flows.supply.customer, flows.meter)
    for invoice, next_s in zip(invoices, [*(later.from_s for later in invoices[1:]), from_s], strict=False):
        if invoice.until_s < next_s and any(supply.overlaps(invoice.until_s, next_s) for supply in supplies):
            problem = f"the tariff reads earlier months, but the time after {invoice.month} has no invoice"
            measuring.warn(flows.meter, codes.FORMULA_LACKS_MONTH(problem, remedy=codes.FORMULA_LACKS_MONTH.remedy))


def _check_sides(sales: Sequence[ListedSale], flows: Sequence[_Flows], measuring: Measuring) -> None:
    """Warn of a seller without export whose buyer exports, but sells to nobody."""
    exporters = {flow.supply.customer for flow in flows if flow.exports.energy_wh.any()}
    idle_exporters = exporters - {sale.seller for sale in sales}
    meters = {flow.supply.customer: flow.meter for flow in flows}
    for sale in sales:
        if sale.buyer in idle_exporters and sale.seller in meters and sale.seller not in exporters:
            problem = f"the seller {sale.seller} exports nothing, but its buyer {sale.buyer} does"
            measuring.warn(meters[sale.seller], codes.UNLIKELY_SALE(problem, remedy="check `seller` and `buyer`"))


def _check_exports(
    sales: Sequence[ListedSale], flows: Sequence[_Flows], calendar: Calendar, measuring: Measuring
) -> None:
    """Warn of a seller whose files lack the export. Where neighbours sell to each other, some may have no plant."""
    pairs = {(sale.seller, sale.buyer) for sale in sales}
    mutual = {seller for seller, buyer in pairs if (buyer, seller) in pairs}
    measured = {flow.supply.customer for flow in flows if flow.exports.first < len(flow.exports.energy_wh)}
    by_customer = grouped((flow.supply.customer, flow) for flow in flows)
    for sale in (sale for sale in sales if sale.seller not in mutual and sale.seller not in measured):
        for seller, buyer in product(by_customer.get(sale.seller, ()), by_customer.get(sale.buyer, ())):
            from_s = max(sale.from_s, seller.supply.from_s)
            until_s = min(sale.until_s, seller.supply.until_s)
            starts_s = calendar.edges_s[buyer.steps]
            if buyer.imports.energy_wh[(from_s <= starts_s) & (starts_s < until_s)].any():
                problem = f"the seller {sale.seller} has no values of export, so it sells nothing"
                remedy = codes.SELLER_WITHOUT_EXPORT.remedy
                measuring.warn(seller.meter, codes.SELLER_WITHOUT_EXPORT(problem, remedy=remedy))


def _check_frequent(flows: _Flows, measuring: Measuring) -> None:
    if (flows.imports.is_guessed | flows.exports.is_guessed).mean() > 0.5:
        problem = "the energy between readings is shared evenly, also at night"
        measuring.warn(flows.meter, codes.ENERGY_SHARED_EVENLY(problem, remedy="give hourly values"))


def _sell(prices: PriceList, flows: Sequence[_Flows], run: Run, pricing: Pricing, measuring: Measuring) -> None:
    """Add the energy and the lines of one supplier's sales to the flows of its customers."""
    current = [sale for sale in prices.sales if sale.from_s < run.month.until_s and run.month.from_s < sale.until_s]
    customers = {customer for sale in current for customer in (sale.seller, sale.buyer)}
    trading = [flow for flow in flows if flow.supply.customer in customers]
    _check_sides(current, trading, measuring)
    _check_exports(current, trading, pricing.calendar, measuring)
    traders = []
    for flow in trading:
        _check_frequent(flow, measuring)
        left_wh = np.array([flow.left_wh(is_export=True), flow.left_wh(is_export=False)])
        is_estimated = np.array([total.is_unknown | total.is_substitute for total in (flow.exports, flow.imports)])
        is_invoiced = flow.supply.supplier == run.supplier and run.covers(flow.supply.customer)
        unmarked = np.zeros_like(flow.imports.is_unknown)
        traders.append(Trader(flow.meter, flow.supply, flow.steps, left_wh, is_estimated, unmarked, is_invoiced))
    trade(current, traders, pricing, run, prices.has_true_quantities)
    for flow, trader in zip(trading, traders, strict=True):
        flow.covered_wh = np.array([flow.imports.energy_wh, flow.exports.energy_wh]) - trader.left_wh[::-1]
        flow.traded = _summed([*flow.traded, *trader.lines], pricing)
        flow.is_trade_estimated = trader.is_trade_estimated


def _with_saving(usage: Usage, contracts: Sequence[_Flows], measuring: Measuring, pricing: Pricing) -> Usage:
    """Compare the total with one in which the tariff prices the traded energy. Shared energy and fees stay the same."""
    trading = [flows for flows in contracts if any(line.quantity for line in flows.traded)]
    if not all(pricing.tariff(flows.supply.tariff).trades_with_grid for flows in trading):
        return usage
    # Earlier trades still count while the tariff carries a balance that they have changed.
    if not trading and not (usage.facts and any(invoice.untraded for invoice in pricing.remembered(usage.customer))):
        return usage
    untraded = [
        replace(flows, covered_wh=(0, 0), traded=[line for line in flows.traded if not line.quantity])
        for flows in contracts
    ]
    with suppress(Rejected):  # The tariff need not have a price for energy that it never gets.
        return pricing.with_saving(usage, _usage(usage.customer, untraded, measuring, pricing))
    return usage


def _share(books: SupplyBooks, name: str, members: Sequence[_Flows], calendar: Calendar, measuring: Measuring) -> None:
    """Set what each member has bought and sold. A connection keeps its place when its customer changes."""
    from_s = int(calendar.edges_s[0])
    community = books.community(name, from_s)
    if community is None:
        return
    if community.key is SharingKey.BY_OPERATOR:
        for member in members:
            member.bought_wh, member.imports = _assigned(member, measuring, is_export=False)
            member.sold_wh, member.exports = _assigned(member, measuring, is_export=True)
        return
    places = {meter: place for place, meter in enumerate(dict.fromkeys(one.meter for one in members))}
    imports_wh, exports_wh = np.zeros((2, len(calendar), len(places)), np.int64)
    shares_ppm = None if community.key is SharingKey.BY_USE else np.zeros_like(imports_wh)
    for one in members:
        _check_frequent(one, measuring)
        own = one.steps, places[one.meter]
        imports_wh[own], exports_wh[own] = one.left_wh(is_export=False), one.left_wh(is_export=True)
        if shares_ppm is not None and community.key is SharingKey.FIXED:
            shares_ppm[own] = one.supply.share_ppm
        elif shares_ppm is not None:
            shares_ppm[own] = _hourly_shares_ppm(books, name, one.meter, calendar)[one.steps]
    bought_wh, sold_wh = share(imports_wh, exports_wh, shares_ppm)
    for one in members:
        one.bought_wh, one.sold_wh = bought_wh[one.steps, places[one.meter]], sold_wh[one.steps, places[one.meter]]


def _mark_estimated_shares(key: SharingKey, members: Sequence[_Flows], calendar: Calendar) -> None:
    """Mark the steps in which one member's estimate can change what the others buy and sell."""
    if key is SharingKey.BY_OPERATOR:
        return
    may_flow = np.zeros((2, len(calendar)), np.bool_)
    is_unsure = np.zeros_like(may_flow)
    for member, is_export in product(members, (False, True)):
        is_estimated = member.is_left_estimated(is_export=is_export)
        is_unsure[int(is_export), member.steps] |= is_estimated
        may_flow[int(is_export), member.steps] |= is_estimated | (member.left_wh(is_export=is_export) > 0)
    is_sold_unsure = is_unsure.any(axis=0)
    # A stated share goes to the grid if it is unused, so no buyer's import changes what another one gets.
    is_bought_unsure = is_sold_unsure if key is SharingKey.BY_USE else is_unsure[1]
    is_shared_unsure = np.array([is_bought_unsure, is_sold_unsure]) & may_flow.all(axis=0)
    for member in members:
        left_wh = np.array([member.left_wh(is_export=False), member.left_wh(is_export=True)])
        member.is_share_estimated = is_shared_unsure[:, member.steps] & (left_wh > 0)


def _hourly_shares_ppm(books: SupplyBooks, community: str, meter: str, calendar: Calendar) -> IntArray:
    months = []
    for from_s, until_s in calendar.months_s:
        hourly = books.hourly_shares(community, meter, from_s)
        shares_ppm = np.array([*(hourly.shares_ppm if hourly else ()), 0])
        months.append(shares_ppm.take(np.arange(0, until_s - from_s, STEP_S) // HOUR_S, mode="clip"))
    return np.concatenate(months)


def _assigned(member: _Flows, measuring: Measuring, *, is_export: bool) -> tuple[IntArray | int, Profile]:
    """Return the energy that the meter's operator assigns to the community, and the total with the gaps of both."""
    total = member.exports if is_export else member.imports
    direction = "export" if is_export else "import"
    shared = member.parts.get(part_device(member.meter, SHARED, is_export=is_export))
    if not total.energy_wh.any():
        return 0, total
    if shared is None:
        problem = f"the key by_operator needs the shared part of the {direction} of {member.meter}"
        raise Rejected("unshared", f"{problem}; add a column `{direction} shared kWh` to its files, which may be 0")
    shared_wh = within(shared.energy_wh, member.left_wh(is_export=is_export))
    if shared_wh.sum() < shared.energy_wh.sum() * 99 // 100:
        problem = f"the shared energy exceeds the {direction}, and is cut to it"
        measuring.warn(member.meter, codes.SHARED_ENERGY_TOO_HIGH(problem, remedy="check the files"))
    is_substitute = total.is_substitute | shared.is_substitute
    return shared_wh, replace(total, is_unknown=total.is_unknown | shared.is_unknown, is_substitute=is_substitute)


def _items(flows: _Flows) -> dict[Item, Metered]:
    imports = flows.metered(is_export=False)
    exports = flows.metered(is_export=True)
    items = dict.fromkeys((Item.USED, Item.DAYS, Item.MONTHS), imports) | {Item.PEAK: flows.peaks or imports}
    for whole, shared_wh, of_grid, of_community in (
        (imports, flows.bought_wh, Item.FROM_GRID, Item.FROM_COMMUNITY),
        (exports, flows.sold_wh, Item.TO_GRID, Item.TO_COMMUNITY),
    ):
        items[of_grid] = replace(whole, energy_wh=flows.left_wh(is_export=whole is exports) - shared_wh)
        if flows.supply.community:
            is_substitute = whole.total.is_substitute | flows.is_share_estimated[int(whole is exports)]
            total = replace(whole.total, is_substitute=is_substitute)
            energy_wh = np.broadcast_to(shared_wh, len(whole.energy_wh))
            items[of_community] = replace(whole, energy_wh=energy_wh, total=total)
    return items


def _summed(parts: Iterable[Quantity], pricing: Pricing) -> tuple[Quantity, ...]:
    lines: dict[tuple[str, Basis, int], Quantity] = {}
    for line in parts:
        key = line.meter, line.basis, line.rate
        lines[key] = lines[key].plus(line) if key in lines else line
    return tuple(line for _, line in sorted(lines.items()) if line.quantity or line.worth or pricing.is_needed(line))


def _usage(customer: str, contracts: Sequence[_Flows], measuring: Measuring, pricing: Pricing) -> Usage:
    """Add up a customer's contracts."""
    if not contracts:
        return Usage(customer)
    calendar = pricing.calendar
    lines: list[Quantity] = []
    daily = np.zeros((len(DAY_ITEMS) + 1, calendar.days[-1] + 1), np.int64)
    for contract in contracts:
        measuring.check_supplied(contract.supply, contract.steps)
        days = calendar.days[contract.steps]
        is_estimated = np.zeros(len(days), np.bool_)
        for item, metered in _items(contract).items():
            if item in DAY_ITEMS:
                np.add.at(daily[DAY_ITEMS.index(item)], days, metered.energy_wh)
            lines += measuring.quantities(item, metered, is_estimated)
        if contract.traded:
            np.add.at(daily[DAY_ITEMS.index(Item.FROM_CONTRACT) : -1].T, days, np.transpose(contract.covered_wh))
            lines += contract.traded
            if any(line.estimated_wh for line in contract.traded):
                for total in (contract.imports, contract.exports):
                    is_estimated |= total.is_unknown | total.is_substitute
        daily[-1, days[is_estimated | contract.is_trade_estimated]] = 1
    first, last = min(one.steps.start for one in contracts), max(one.steps.stop for one in contracts)
    chart = tuple(
        Day(taken, bought, sold, given, bool(marked), *covered)
        for taken, bought, sold, given, *covered, marked in daily.T.tolist()
    )
    quantities = _summed(lines, pricing)
    facts = facts_of(map(_items, contracts), pricing, measuring)
    registers = sorted({register for contract in contracts for register in contract.registers}, key=astuple)
    return Usage(
        customer, int(calendar.edges_s[first]), int(calendar.edges_s[last]), quantities, chart, (*registers,), facts
    )
