"""The terms of a contract, and the facts about an interval that the contract's formula can use.

Every contract is a payment from one participant to another, on top of the bills of the market. One side gains exactly
what the other loses, and the contract changes neither the dispatch nor the bill of anybody else. Under a tariff, for
example, the supplier refunds the customer's market bill and charges the tariff price instead.

A formula can use the named constants in `Terms.values`, and the facts below. "The resource" is the first one that the
contract lists. Prices are in micro-units per MWh.

injected_wh, withdrawn_wh     what the resource injected and withdrew; `flows` says when both can be above 0
scheduled_wh                  the resource's scheduled injection; negative for a withdrawal
available_wh                  the most energy that the resource offered to inject
billed                        what the market paid to the resource's owner, in micro-units; negative if the owner paid
price                         the market price for the resource
mean_price                    the region's mean price, weighted by demand
bus_price, from_bus_price     the prices at `Terms.bus` and `Terms.from_bus`; each defaults to `price`
mark_price                    the region's mean price on the previous day
remaining_s                   the time from the end of this interval to the end of the contract
earlier_mark_price            `mark_price` of the previous interval; 0 in the contract's first interval
earlier_remaining_s           `remaining_s` of the previous interval; 0 in the contract's first interval
group_injected_wh, group_withdrawn_wh     injection and withdrawal, summed over all resources of the contract
month_injected_wh, month_withdrawn_wh     the resource's totals for the month, before this interval
baseline_wh                   the resource's mean withdrawal at this time on earlier days (see below)
duration_s                    the length of the interval
day_s, day_elapsed_s          the length of the local day, and the part of it that passed before this interval
year, month, day, weekday, hour, minute   local time at the start of the interval; Monday is 1

A contract can set the price for a share of the resource's energy. `covers_ppm` is that share, in parts per million.
With 250000, for example, the formula sees a quarter of the resource's energies and a quarter of `billed`. The default,
0, is special: the formula then sees the full amounts. The `group_` energies are never scaled.

The `month_` energies are 0 when the contract begins, and return to 0 at the start of each month (local time).

If `baseline_days` is above 0, the contract is a demand response event: somebody asks a customer to use less.
`baseline_wh` is 0 if too few earlier days qualify, or if the resource has no readings during the event. The module
`baseline` chooses the days.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from itertools import pairwise
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.contracts.formula import LENGTH_MAX, FormulaError, check_formula, evaluate, is_name
from coordinator.extensions.contracts.prices import Prices
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.shipments import ADDRESS_BYTES_MAX
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Int64, Record, Size, Uint32, check_ascending
from coordinator.ledger.formats.transaction import NAME_MAX
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.market.fixed_point import PRICE_BITS

PPM = 1_000_000
_WORD = re.compile(r"\w+", re.ASCII)
RESOURCES_MAX, VALUES_MAX, CONTRACTS_MAX = 64, 64, 64
LAST_S = 253_370_764_800
"""The year 9999, the last one of the calendar that formulas use."""
_DAY_S = 86_400
BASELINE_DAYS_MAX = 30
FACTS = (
    "injected_wh", "withdrawn_wh", "scheduled_wh", "available_wh", "billed", "price", "mean_price",
    "group_injected_wh", "group_withdrawn_wh", "month_injected_wh", "month_withdrawn_wh", "baseline_wh", "duration_s",
    "year", "month", "day", "weekday", "hour", "minute", "bus_price", "from_bus_price",
    "mark_price", "remaining_s", "earlier_mark_price", "earlier_remaining_s",
)  # fmt: skip
DAY_FACTS = ("day_s", "day_elapsed_s")
"""The facts that protocol version 2 added. Older contracts may have values with these names, so values come first."""
RENT = NEUTRAL.decode()
"""The account with the region's congestion rent. It is the payer of transmission rights."""
RIGHT = "power_w * duration_s / 3600 * (bus_price - from_bus_price) / 1000000"
"""The only formula that may be paid out of the congestion rent."""


_Typed = Annotated[str, Size(0, 100)]
Gross = tuple[int, int]
"""Injected and withdrawn energy, in Wh."""


class MissingPrice(FormulaError):
    """The chain has no price for the contract's `bus` or `from_bus`."""


@dataclass(frozen=True, slots=True)
class Offset(Record):
    """The difference between local time and UTC, valid from `from_s`. Each clock change starts a new offset."""

    from_s: Height
    offset_s: Int64


@dataclass(frozen=True, slots=True)
class Terms(Record):
    """A contract between two participants, for the intervals that start between `from_s` and `until_s`.

    In each of these intervals, the `payer` pays the result of the formula to the `payee`, in micro-units. If the result
    is negative, the payee pays the payer. Either side can end the contract with `notice_s` seconds of notice. Either
    side can post collateral.

    A demand response event is announced at `noticed_s`. Its baseline is the mean withdrawal on `baseline_days` days
    before the announcement.

    If a side keeps its money in another region, `payer_region` or `payee_region` names that region. If `currency` is
    set, a chain with another currency rejects the contract.

    `pays`, `quantities` and `zone` are the terms as their author typed them. The chain only stores these texts. Each
    party checks that they give `formula`, `values` and `offsets`.
    """

    ADDED: ClassVar[int] = 3

    name: Annotated[str, Size(1, 400)]
    payer: str
    payee: str
    resources: Annotated[tuple[str, ...], Size(1, RESOURCES_MAX)]
    from_s: Height
    until_s: Height
    formula: str
    values: Annotated[tuple[tuple[str, Int64], ...], Size(0, VALUES_MAX)] = ()
    covers_ppm: Uint32 = 0
    offsets: Annotated[tuple[Offset, ...], Size(0, 256)] = ()
    payer_collateral: Int64 = 0
    payee_collateral: Int64 = 0
    notice_s: Uint32 = 0
    baseline_days: Uint32 = 0
    noticed_s: Height = 0
    bus: Annotated[str, Size(0, NAME_MAX)] = ""
    from_bus: Annotated[str, Size(0, NAME_MAX)] = ""
    payer_region: Annotated[str, Size(0, ADDRESS_BYTES_MAX)] = ""
    payee_region: Annotated[str, Size(0, ADDRESS_BYTES_MAX)] = ""
    currency: str = ""
    pays: Annotated[str, Size(0, LENGTH_MAX)] = ""
    quantities: Annotated[tuple[tuple[_Typed, _Typed], ...], Size(0, VALUES_MAX)] = ()
    zone: _Typed = ""

    @property
    def buses(self) -> tuple[str, ...]:
        """The buses given in `bus` and `from_bus`."""
        return tuple(filter(None, (self.bus, self.from_bus)))

    @property
    def needs_volumes(self) -> bool:
        """True if the formula depends on month-to-date energy."""
        return self.uses("month_injected_wh", "month_withdrawn_wh")

    def uses(self, *facts: str) -> bool:
        """Return whether the formula uses one of these facts."""
        return any(fact in _words(self.formula) and fact not in dict(self.values) for fact in facts)

    def check(self) -> None:
        """Raise DecodeError if the terms are invalid."""
        check_ascending([offset.from_s for offset in self.offsets], "the times of offsets")
        if len({*self.resources}) < len(self.resources):
            raise DecodeError("resources: a resource is listed twice; remove the duplicate")
        if self.payer == self.payee:
            raise DecodeError(f"payee: {self.payee[:60]!r} would pay itself; name another participant")
        if not self.from_s < self.until_s <= LAST_S:
            raise DecodeError("until_s: the contract must end after it begins, and before the year 9999")
        if min(self.payer_collateral, self.payee_collateral) < 0:
            raise DecodeError("collateral: it must be 0 or more")
        if self.covers_ppm > PPM:
            raise DecodeError(f"covers_ppm: {self.covers_ppm} is more than the whole meter; use at most {PPM}")
        if any(abs(offset.offset_s) > _DAY_S for offset in self.offsets):
            raise DecodeError("offsets: local time may differ from UTC by at most a day")
        _check_formula(self.formula, tuple([name for name, _ in self.values]))
        self._check_baseline()
        if RENT in (self.payer, self.payee):
            self._check_right()

    def _check_right(self) -> None:
        if self.payee == RENT or self.formula != RIGHT or not (self.bus and self.from_bus):
            remedy = "use the template transmission_right with `bus` and `from_bus`"
            raise DecodeError(f"payer: the account {RENT} can only pay transmission rights; {remedy}")
        if self.payer_collateral or self.payer_region:
            raise DecodeError(
                f"payer: {RENT} pays from this region's congestion rent; remove payer_collateral and payer_region"
            )

    def _check_baseline(self) -> None:
        if not self.baseline_days:
            if self.noticed_s or "baseline_wh" in _words(self.formula):
                raise DecodeError("baseline_days: give the number of earlier days to average for `baseline_wh`")
            return
        if self.baseline_days > BASELINE_DAYS_MAX:
            raise DecodeError(f"baseline_days: {self.baseline_days} is too many; use at most {BASELINE_DAYS_MAX}")
        if self.until_s - self.from_s > _DAY_S:
            raise DecodeError("until_s: an event lasts at most a day; make a separate contract for each day")
        if self.noticed_s > self.from_s:
            raise DecodeError("noticed_s: the customer must hear of an event before it begins")


@lru_cache(maxsize=4096)
def _words(formula: str) -> frozenset[str]:
    return frozenset(_WORD.findall(formula))


@lru_cache(maxsize=4096)
def _check_formula(formula: str, names: tuple[str, ...]) -> None:
    """Raise DecodeError for a bad formula or value name.

    The check is cached, because many contracts share a formula.
    """
    check_ascending(names, "the names of values")
    wrong = next((name for name in names if not is_name(name) or name in FACTS), None)
    if wrong is not None:
        reason = "the name of a fact" if wrong in FACTS else "not a lower-case name of at most 32 characters"
        raise DecodeError(f"values: {wrong[:40]!r} is {reason}; choose another name")
    try:
        check_formula(formula, (*FACTS, *DAY_FACTS, *names))
    except FormulaError as error:
        raise DecodeError(f"formula: {error}") from None


@dataclass(frozen=True, slots=True)
class Contracts(Record):
    """Contracts that their parties accept as one package, such as those of an energy community."""

    contracts: Annotated[tuple[Terms, ...], Size(1, CONTRACTS_MAX)]


def payment(
    terms: Terms,
    interval: Interval,
    positions: Mapping[str, Position],
    prices: Prices,
    at_buses: Mapping[str, int],
    baseline_wh: int = 0,
    month_wh: tuple[int, int] = (0, 0),
    version: int = NEWEST_VERSION,
    gross_wh: Mapping[str, Gross] | None = None,
) -> int:
    """Return what the payer owes the payee for an interval, in micro-units. Raises FormulaError.

    `positions` are the schedules and bills of the contract's resources. `at_buses` has prices by bus.
    `month_wh` is what the first resource injected and withdrew earlier in the month. `version` is the protocol version
    under which the interval got its schedule. Without `gross_wh`, the formula sees each resource's net energy.
    """
    known = facts(terms, interval, positions, prices, at_buses, baseline_wh, month_wh, gross_wh)
    amount = evaluate(terms.formula, {**known, **dict(terms.values)}, version)
    return prices.funded(amount) if terms.payer == RENT else amount


def facts(
    terms: Terms,
    interval: Interval,
    positions: Mapping[str, Position],
    prices: Prices,
    at_buses: Mapping[str, int],
    baseline_wh: int = 0,
    month_wh: tuple[int, int] = (0, 0),
    gross_wh: Mapping[str, Gross] | None = None,
) -> dict[str, int]:
    """Return the facts that a formula can use. If the resource made no offer for the interval, its energy is 0."""
    own = positions.get(terms.resources[0], Position(0, prices.mean << PRICE_BITS, ""))
    for bus in terms.buses:
        if bus not in at_buses:
            raise MissingPrice(f"bus {bus} has no price; name a bus where a resource always makes offers")
    earlier = prices.earlier if prices.earlier and prices.earlier.start_s >= terms.from_s else None
    part = terms.covers_ppm or PPM
    gross_wh = gross_wh or {name: gross_of(position) for name, position in positions.items()}
    injected_wh, withdrawn_wh = gross_wh.get(terms.resources[0], (0, 0))
    return {
        "injected_wh": injected_wh * part // PPM,
        "withdrawn_wh": withdrawn_wh * part // PPM,
        "scheduled_wh": _share(own.power_w * interval.duration_s // WATT_SECONDS_PER_WH, part),
        "available_wh": own.available_w * interval.duration_s // WATT_SECONDS_PER_WH * part // PPM,
        "billed": _share(own.credited, part),
        "price": own.price >> PRICE_BITS,
        "mean_price": prices.mean,
        "bus_price": at_buses[terms.bus] if terms.bus else own.price >> PRICE_BITS,
        "from_bus_price": at_buses[terms.from_bus] if terms.from_bus else own.price >> PRICE_BITS,
        "mark_price": prices.mark,
        "remaining_s": max(0, terms.until_s - interval.end_s),
        "earlier_mark_price": earlier.price if earlier else 0,
        "earlier_remaining_s": terms.until_s - earlier.start_s - interval.duration_s if earlier else 0,
        "group_injected_wh": sum(given for given, _ in gross_wh.values()),
        "group_withdrawn_wh": sum(taken for _, taken in gross_wh.values()),
        "month_injected_wh": month_wh[0] * part // PPM,
        "month_withdrawn_wh": month_wh[1] * part // PPM,
        "baseline_wh": 0 if own.substituted else baseline_wh * part // PPM,
        "duration_s": interval.duration_s,
        **_calendar(interval.start_s + offset_at(terms.offsets, interval.start_s)),
        **(_local_day(terms.offsets, terms.from_s, interval.start_s) if terms.uses(*DAY_FACTS) else {}),
    }


def gross_of(position: Position) -> Gross:
    """Return the net energy of a bill as injection and withdrawal, one of which is 0."""
    return max(0, position.metered_wh), max(0, -position.metered_wh)


def _local_day(offsets: Sequence[Offset], begins_s: int, at_s: int) -> dict[str, int]:
    """Return the length of the local day at a time, and how much of it has passed.

    A day has one piece for each offset that applies on it. The offset at `begins_s` also stands for all earlier times.
    """
    midnight_s = (at_s + offset_at(offsets, at_s)) // _DAY_S * _DAY_S
    changes = (one.from_s for one in offsets if one.from_s > begins_s and abs(one.from_s - at_s) < 2 * _DAY_S)
    length_s = elapsed_s = 0
    for from_s, until_s in pairwise((at_s - 2 * _DAY_S, *changes, at_s + 2 * _DAY_S)):
        day_from_s = midnight_s - offset_at(offsets, max(from_s, begins_s))
        first_s, last_s = max(from_s, day_from_s), min(until_s, day_from_s + _DAY_S)
        length_s += max(0, last_s - first_s)
        elapsed_s += max(0, min(last_s, at_s) - first_s)
    return {"day_s": length_s, "day_elapsed_s": elapsed_s}


def _share(amount: int, part: int) -> int:
    """Return `part` ppm of an amount, rounded towards zero: half of 5 is 2, and half of -5 is -2."""
    return amount * part // PPM if amount >= 0 else -(-amount * part // PPM)


def offset_at(offsets: Sequence[Offset], at_s: int) -> int:
    """Return the difference between local time and UTC at a time, in seconds."""
    return next((one.offset_s for one in reversed(offsets) if one.from_s <= at_s), 0)


def month_of(offsets: Sequence[Offset], at_s: int) -> int:
    """Return the month in local time as one number: year * 12 + month, where January is 0."""
    # All times of a day share one entry of the cache.
    local = _calendar((at_s + offset_at(offsets, at_s)) // _DAY_S * _DAY_S)
    return local["year"] * 12 + local["month"] - 1


@lru_cache(maxsize=1024)
def _calendar(local_s: int) -> Mapping[str, int]:
    """Return the calendar facts of a local time. They are cached, because many contracts need the same ones."""
    local = datetime.fromtimestamp(max(0, local_s), UTC)
    return {
        "year": local.year,
        "month": local.month,
        "day": local.day,
        "weekday": local.isoweekday(),
        "hour": local.hour,
        "minute": local.minute,
    }


def offsets_of(zone: str, from_s: int, until_s: int) -> tuple[Offset, ...]:
    """Return the offsets of a time zone such as Europe/Rome during a contract.

    The terms store the offsets, so that the chain does not depend on any machine's time zone database.
    """
    from zoneinfo import ZoneInfo

    place = ZoneInfo(zone)

    def offset_s(at_s: int) -> int:
        difference = datetime.fromtimestamp(at_s, place).utcoffset()
        assert difference is not None, "a time with a zone has an offset"
        return int(difference.total_seconds())

    quarters = range(from_s - from_s % 900, until_s, 900)
    days = (quarters[max(0, first - 1) : first + 96] for first in range(0, len(quarters), 96))
    changed = (day for day in days if offset_s(day[0]) != offset_s(day[-1]))
    changes = [after for day in changed for before, after in pairwise(day) if offset_s(before) != offset_s(after)]
    return tuple(Offset(at_s, offset_s(at_s)) for at_s in (quarters[0], *changes))
