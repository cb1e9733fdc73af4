"""Reads from the ledgers what each region has billed, and where its money is. Amounts are in EUR."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from benchmarks.week.founding import DEPOSIT_EUR, OWNERS, home
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.sheets.books import find_sheet, sheet_intervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from gridaccord.audit.run_ledgers import LEDGER, chain_file, read_ledger
from gridaccord.results.region_history import RegionHistory, read_region_history


@dataclass(frozen=True, slots=True)
class Sold:
    """What a resource has sold a day ahead. It is nothing if the positions have lapsed."""

    power_w: int = 0
    price_per_mwh: float = 0.0
    reserve_w: int = 0
    reserve_price_per_mwh: float = 0.0


@dataclass(frozen=True, slots=True)
class Line:
    """A line of a bill. Injection and income are positive."""

    start_s: int
    resource: str
    owner: str
    scheduled_w: int
    price_per_mwh: float
    energy_wh: int
    is_estimated: bool
    paid_eur: float
    offered_w: int
    """The highest power of its offer."""
    day_ahead: Sold


@dataclass(frozen=True, slots=True)
class Border:
    """A region's scheduled export, its price, and its transfer with the part for day-ahead positions."""

    export_mwh: float
    price_per_mwh: float
    transfer_eur: float
    positions_eur: float

    @property
    def rent_eur(self) -> float:
        return self.transfer_eur - self.positions_eur - self.export_mwh * self.price_per_mwh


@dataclass(frozen=True, slots=True)
class Books:
    """The books of a region. Recorded debts count like money."""

    lines: list[Line]
    charges_eur: dict[Reason, dict[int, float]]
    """The owners' income besides the lines, by the start of the interval."""
    incomes_eur: dict[str, float]
    """The change of each owner's account."""
    neutral_eur: float
    """The money that has reached no owner, without that for intervals which are not billed yet."""
    uncoupled_s: list[int]
    fully_coupled_s: list[int]
    """The starts of the intervals whose schedule comes from a coupling of all regions."""
    refunds_eur: dict[int, float]
    """The net refund for undeliverable reserve from other regions, by the start of the interval."""
    borders: dict[int, Border]
    """The region's part of each agreement, also of those that it has missed."""
    charges_stores: bool
    """True under the earlier rules, by which a charging store shares reserve and uplift."""

    @property
    def income_eur(self) -> float:
        return sum(self.incomes_eur.values())

    def lines_at(self, start_s: int) -> list[Line]:
        return [line for line in self.lines if line.start_s == start_s]

    def charged_eur(self, *reasons: Reason) -> float:
        return sum(sum(self.charges_eur[reason].values()) for reason in reasons)


def chain_folder(folder: Path, chain: str) -> Path:
    return home(folder, "exchange" if chain == "hub" else chain) / "chains" / chain


def _sold(history: RegionHistory, interval: Interval, resource: str) -> Sold:
    if interval in history.day_ahead.settled:
        day = max(day for day in history.day_ahead.days if day.start_s <= interval.start_s)
        priced = history.day_ahead.days[day].planned.priced
        assert priced is not None, "only a plan with prices has positions"
        number = (interval.start_s - day.start_s) // priced.duration_s
        for position in priced.positions:
            if position.name == resource:
                price = dict(priced.prices)[position.site][number] / MICRO
                reserve_price = dict(priced.reserve_prices)["spinning"][number] / MICRO
                return Sold(position.power_w[number], price, position.up_w[number], reserve_price)
    return Sold()


def _borders(hub: HubIntervals, region: str) -> Iterator[tuple[int, Border]]:
    for interval in sheet_intervals(hub):
        if (sheet := find_sheet(hub, interval)) and sheet.basis.coupled:
            own = sheet.basis.borders[hub.parameters.regions.index(region)]
            export_mwh = sum(end.export_w for end in own.ends) / 1e6 * interval.duration_s / 3600
            price = own.ends[0].price / (MICRO << PRICE_BITS)
            yield interval.start_s, Border(export_mwh, price, own.transfer_micro / MICRO, own.positions_micro / MICRO)


def _incomes_eur(view: View, owners: Iterable[str]) -> dict[str, float]:
    intervals = RegionIntervals.of(view)
    return {owner: (balance(view, owner, "EUR") + intervals.owed(owner)) / MICRO - DEPOSIT_EUR for owner in owners}


def read_incomes_eur(folder: Path, region: str) -> dict[str, float]:
    return _incomes_eur(read_ledger(chain_folder(folder, region) / LEDGER), OWNERS[region])


def read_books(folder: Path, region: str) -> Books:
    hub = HubIntervals.of(read_ledger(chain_folder(folder, "hub") / LEDGER))
    history = read_region_history(chain_file(chain_folder(folder, region) / LEDGER))
    intervals = RegionIntervals.of(history.view)
    owners = sorted({resource.owner for resource in intervals.resources().values()})
    neutral = balance(history.view, NEUTRAL.decode(), "EUR") - hub.escrow.claim(region, "EUR")
    neutral -= sum(map(intervals.owed, owners))
    neutral += unpaid_micro(hub, hub.parameters.regions.index(region))
    lines = []
    charges_eur: dict[Reason, dict[int, float]] = {reason: defaultdict(float) for reason in Reason}
    for interval, scheduled in history.schedules.items():
        if not history.bills_of(interval):
            neutral -= scheduled.schedule.transfer
        for name, bill in intervals.positions(interval).items():
            if bill.version:
                price = bill.price / (MICRO << PRICE_BITS)
                paid_eur = bill.credited / MICRO
                billed = (bill.power_w, price, bill.metered_wh, bill.substituted, paid_eur, bill.available_w)
                lines.append(Line(interval.start_s, name, bill.owner, *billed, _sold(history, interval, name)))
    for interval in history.gates.keys() | history.schedules.keys():
        for reason in Reason:
            for charge in charges(intervals, reason, interval).values():
                charges_eur[reason][interval.start_s] += charge.amount / MICRO
    incomes_eur = _incomes_eur(history.view, owners)
    uncoupled_s = [interval.start_s for interval, scheduled in history.schedules.items() if scheduled.is_alone]
    fully_coupled_s = [
        interval.start_s
        for interval, scheduled in history.schedules.items()
        if scheduled.schedule.suspension is None and not scheduled.is_alone
    ]
    refunds_eur = {
        interval.start_s: transferred.refund / MICRO
        for interval, scheduled in history.schedules.items()
        if (transferred := scheduled.schedule.for_positions)
    }
    return Books(
        lines,
        charges_eur,
        incomes_eur,
        neutral / MICRO,
        uncoupled_s,
        fully_coupled_s,
        refunds_eur,
        dict(_borders(hub, region)),
        not Rule.SHARED_BY_DEMAND.applies(history.view),
    )
