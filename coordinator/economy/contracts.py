"""The ledger module for contracts: payments between participants, computed from a region's bills.

Agreement     contracts      a list of new contracts (`Contracts`); none begins until all parties have accepted the list
Transactions  end_contract   one side ends a contract after the notice period
              pay_debt       one side pays an amount that it could not afford when it was due
Event         contracts_paid all contracts have been paid for an interval; emitted again after a corrected bill

Key                       entry
rules                     Rules
contract/<id>             Contract
of/<resource> 0x00 <id>   Cover: an index of the contracts by their first resource
paid/<interval><id>       what the contract has paid for the interval, in 8 bytes; absent if nothing
due/<late><interval>      Due: progress in paying an interval. `late` is 1 for corrections, so they are paid last
closing/<time_s><id>      an index of the contracts by `Contract.closes_s`, the time when their payments become final
prices/<interval>         Prices
prices/<interval><bus>    the price at a bus, in 8 bytes
mark                      Mark: the price that is currently used to value forward contracts
bus/<bus> 0x00 <id>       an index of the contracts by the buses whose prices they use
right/<id>                an index of the contracts that are transmission rights
abroad/, allowed/         see `remittances`
sample/...                see `baseline`
volume/, again/, turn     see `volumes`

To "pay a contract" is to compute its amount for an interval and move that money between its two sides. When a bill is
corrected, only the difference is paid. The balances end up as if the readings had been right from the start. Each block
pays a limited number of contracts, which bounds the block's execution time. The clock for contracts advances at each
gate closure; the timestamps of blocks play no part.

A contract lists one or more resources. If its first resource gets a new owner, the contract ends.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from itertools import chain, groupby, islice, takewhile

from coordinator.consensus.errors import DecodeError
from coordinator.economy import baseline, remittances, volumes
from coordinator.economy.formula import FormulaError
from coordinator.economy.origin import Certificates
from coordinator.economy.prices import Mark, Prices, bus_prices, congestion_rent, mean_price
from coordinator.economy.pseudonyms import DEFAULTS, NEW_PSEUDONYM, change_pseudonym
from coordinator.economy.sites import Site, has_sites
from coordinator.economy.terms import PPM, RENT, Contracts, MissingPrice, Terms, payment
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region import (
    BILLED_EVENT,
    DELIVERED_EVENT,
    DISPATCH_EVENT,
    NEW_OWNER_EVENT,
    Billed,
    Paid,
    RegionIntervals,
)
from coordinator.interval.chain.region.recovery import RENT_EVENT
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import BooksBroken, GenesisError, Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Hash, Height, Int128, Record, Uint32
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import SMALL, number_of, text_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import count, participant_of, present_name
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, Records, View

NAME = "contracts"
END, PAY_DEBT, PAID_EVENT = "end_contract", "pay_debt", "contracts_paid"
_RULES, _CONTRACT, _OF, _PAID, _DUE, _CLOSING = b"rules", b"contract/", b"of/", b"paid/", b"due/", b"closing/"
_PRICES, _MARK, _BUS, _RIGHT = b"prices/", b"mark", b"bus/", b"right/"
_RIGHTS_MAX = 256
"""Maximum number of transmission rights in a region.

The number is limited because the block that stores a new schedule must evaluate every right.
"""
_INTERVALS_PER_BLOCK = 64
_METERS_PER_PAYMENT, _PAYMENTS_WITH_HISTORY = 16, 4
"""Weights for estimating the work of a block. Paying a simple contract is one unit of work.

A contract whose formula depends on earlier intervals costs 4 units. Every 16 resources in a contract add one unit.
"""
_ID_BYTES = 32
RESOURCE_CONTRACTS_MAX = 64
"""Maximum number of contracts with the same first resource.

A contract that has ended still counts towards this limit until its payments are final.
"""


@dataclass(frozen=True, slots=True)
class Rules(Record):
    """The rules for contracts, from genesis.

    A contract ends if a debt stays unpaid for longer than `grace_s`. `payments_per_block` limits the payments in one
    block.
    """

    grace_s: Uint32
    payments_per_block: Uint32


@dataclass(frozen=True, slots=True)
class Contract(Record):
    """A contract, which applies to intervals that start before `until_s`.

    `owed` is the unpaid debt: positive if the payer owes it, negative if the payee does. `since_s` is the time when the
    debt arose. After `closes_s`, no bill can change the contract's payments.

    If the chain ended the contract early, `problem` gives the reason: the formula failed (`formula`), a bus had no
    price (`price`), a debt was overdue (`unpaid`), or the resource changed hands (`owner`).
    """

    terms: Terms
    until_s: Height
    closes_s: Height
    owed: Int128 = 0
    since_s: Height = 0
    problem: str = ""

    def is_in_force(self, interval: Interval) -> bool:
        """Return whether the contract applies to an interval."""
        return self.terms.from_s <= interval.start_s < self.until_s


@dataclass(frozen=True, slots=True)
class Cover(Record):
    """A contract's period, and its share of the meter's energy.

    `part_ppm` is that share. For example, 300,000 means that the contract sets the price of 30 % of the energy.
    If the contract is a demand response event, `caller` is its payer. Otherwise `caller` is empty.
    """

    from_s: Height
    until_s: Height
    part_ppm: Uint32
    caller: str = ""


@dataclass(frozen=True, slots=True)
class Due(Record):
    """Progress in paying the contracts of an interval.

    Contracts are paid in order of id, and `last` is the latest id reached. `count` and `moved` are running totals for
    the event `contracts_paid`.
    """

    last: bytes = b""
    count: Uint32 = 0
    moved: Int128 = 0


@dataclass(frozen=True, slots=True)
class ContractsPaid(Record):
    """The event `contracts_paid`: how many contracts made a new payment, and how much money changed hands."""

    interval: Interval
    count: Uint32
    moved: Int128


@dataclass(frozen=True, slots=True)
class End(Record):
    """The content of `end_contract`. The contract no longer applies to intervals that start at `until_s` or later."""

    contract: Hash
    until_s: Height


@dataclass(frozen=True, slots=True)
class Debt(Record):
    """The content of `pay_debt`."""

    contract: Hash


@dataclass(frozen=True, slots=True)
class RegionContracts:
    """The contracts on a region's chain. Anyone may read them; only the handlers below write them."""

    records: Records

    @staticmethod
    def of(view: View) -> RegionContracts:
        """Return the contracts stored in a state."""
        return RegionContracts(Records(view, CONTRACTS.prefix))

    def all(self) -> dict[bytes, Contract]:
        """Return all contracts by id."""
        return {key[len(_CONTRACT) :]: Contract.decode(value) for key, value in self.records.items(_CONTRACT)}

    def find(self, contract: bytes) -> Contract | None:
        """Return a contract, or None."""
        return self.records.find(_CONTRACT + contract, Contract)

    def covering(self, resource: str) -> dict[bytes, Cover]:
        """Return the contracts whose first resource is `resource`, by id."""
        prefix = _of(resource, b"")
        return {key[len(prefix) :]: Cover.decode(value) for key, value in self.records.items(prefix)}

    def events(self, terms: Terms) -> list[baseline.Period]:
        """Return the periods of all demand response events with the same payer and first resource as `terms`."""
        covers = self.covering(terms.resources[0]).values()
        return [(one.from_s, one.until_s) for one in covers if one.caller == terms.payer and one.from_s < one.until_s]

    def prices(self, interval: Interval) -> Prices | None:
        """Return the prices of an interval, or None if the interval has no schedule or is too old."""
        return self.records.find(_PRICES + interval.encode(), Prices)

    def bus_prices(self, interval: Interval, terms: Terms) -> dict[str, int]:
        """Return the known prices at the buses that a contract names, in micro-units per MWh."""
        found = {bus: self.records.get(_PRICES + interval.encode() + bus.encode()) for bus in terms.buses}
        return {bus: int.from_bytes(value, "big", signed=True) for bus, value in found.items() if value}

    def is_due(self, interval: Interval) -> bool:
        """Return whether an interval still has contract payments to make, including corrections."""
        repeated = any(start <= interval.encode() for _, start in self.records.items(volumes.AGAIN))
        return repeated or any(self.records.get(_due(interval, is_late=late)) is not None for late in (False, True))

    def paid(self, interval: Interval) -> dict[bytes, int]:
        """Return what each contract has paid for an interval, in micro-units."""
        prefix = _PAID + interval.encode()
        found = self.records.items(prefix)
        return {key[len(prefix) :]: int.from_bytes(value, "big", signed=True) for key, value in found}

    def payment(self, interval: Interval, contract: bytes) -> int:
        """Return what a contract has paid for an interval, in micro-units."""
        return int.from_bytes(self.records.get(_PAID + interval.encode() + contract) or b"", "big", signed=True)


def id_of(terms: Terms) -> bytes:
    """Return the id of a contract."""
    return hashlib.sha256(terms.encode()).digest()


# Begin and end.


def _begin(context: Context, content: bytes) -> None:
    books = RegionIntervals(context)
    for terms in Contracts.decode(content).contracts:
        _check_parties(context, books, terms)
        if terms.from_s < books.first_open_s:
            raise Rejected("too_late", f"{terms.name}: the gate of the first interval has closed; choose a later start")
        if terms.noticed_s > books.first_open_s:
            raise Rejected("too_late", f"{terms.name}: `noticed_s` is in the future; give the time of the announcement")
        _add(context, books, terms)


def _add(context: Context, books: RegionIntervals, terms: Terms) -> None:
    """Store a contract, and lock the collateral of both sides."""
    _check_cover(context, terms)
    _check_place(context, books, terms)
    contract = id_of(terms)
    if context.records.get(_CONTRACT + contract) is not None:
        raise Rejected("exists", f"{terms.name}: there is a contract with the same terms; change its name")
    for party, amount in ((terms.payer, terms.payer_collateral), (terms.payee, terms.payee_collateral)):
        if amount:
            accounts.lock(
                context.view,
                _collateral(contract, party),
                books.parameters.asset,
                present_name(context.view, party),
                amount,
            )
    _put(context, contract, Contract(terms, terms.until_s, _closes_s(context, terms.until_s)))
    for key in _index_keys(contract, terms):
        context.records.put(key, b"\x01")


def _index_keys(contract: bytes, terms: Terms) -> list[bytes]:
    """Return the index keys of a contract: one for each bus that it names, and one if it is a transmission right."""
    rights = [_RIGHT + contract] if terms.payer == RENT else []
    return [*rights, *(_BUS + bus.encode() + b"\0" + contract for bus in terms.buses)]


def _check_place(context: Context, books: RegionIntervals, terms: Terms) -> None:
    """Raise Rejected unless the terms fit this region."""
    asset = books.parameters.asset
    if terms.currency not in ("", asset):
        raise Rejected("other_currency", f"{terms.name}: this region pays in {asset}; convert the contract to {asset}")
    regions = {terms.payer_region, terms.payee_region} - {""}
    if regions and books.escrow.region in regions:
        remedy = "give payer_region and payee_region only for other regions"
        raise Rejected("same_region", f"{terms.name}: the meter is in {books.escrow.region}; {remedy}")
    if terms.payer == RENT and len(list(context.records.items(_RIGHT))) >= _RIGHTS_MAX:
        problem = f"the region already has the maximum of {_RIGHTS_MAX} transmission rights"
        raise Rejected("too_many", f"{terms.name}: {problem}; wait until one has ended and its payments are final")


def signer_for(books: RegionIntervals, side: str) -> str:
    """Return who signs for a side of a contract.

    A transmission right is paid from the congestion rent, so the grid's operator signs as its payer.
    """
    return books.parameters.operator if side == RENT else present_name(books.context.view, side)


def _check_parties(context: Context, books: RegionIntervals, terms: Terms) -> None:
    """Check that both sides have agreed. Resource owners must agree too, because the contract reveals their energy."""
    needed = {terms.payer: "its payer", terms.payee: "its payee"}
    for name in terms.resources:
        resource = books.resource(name)
        if resource is None:
            raise Rejected("no_resource", f"{terms.name}: there is no resource {name[:60]!r} in this region")
        needed.setdefault(resource.owner, f"the owner of {name}")
    for party, part in needed.items():
        signer = signer_for(books, party)
        if signer not in context.parties or participant_of(context.view, signer) is None:
            raise Rejected("not_party", f"{terms.name}: {signer[:60]!r}, {part}, must be a party to the agreement")


def _check_cover(context: Context, terms: Terms) -> None:
    """Raise Rejected if contracts would together set the price for more than 100 % of a meter's energy."""
    others = RegionContracts(context.records).covering(terms.resources[0]).values()
    if len(others) >= RESOURCE_CONTRACTS_MAX:
        raise Rejected("too_many", f"{terms.name}: {terms.resources[0]} has {len(others)} contracts, the maximum")
    beside = [one for one in others if one.from_s < terms.until_s and terms.from_s < one.until_s]
    covered = _covered_ppm(beside)
    if covered + terms.covers_ppm > PPM:
        left = f"only {PPM - covered} ppm of the energy of {terms.resources[0]} are free for this contract"
        raise Rejected("covered", f"{terms.name}: other contracts cover the meter; {left}")


def _covered_ppm(covers: Collection[Cover]) -> int:
    """Return the largest share of a meter's energy that the contracts together cover at any one time."""
    parts = (sum(one.part_ppm for one in covers if one.from_s <= other.from_s < one.until_s) for other in covers)
    return max(parts, default=0)


def _of(resource: str, contract: bytes) -> bytes:
    return _OF + resource.encode() + b"\0" + contract


def _due(interval: Interval, *, is_late: bool) -> bytes:
    return _DUE + bytes((is_late,)) + interval.encode()


def _closing(contract: bytes, closes_s: int) -> bytes:
    return _CLOSING + closes_s.to_bytes(8, "big") + contract


def _collateral(contract: bytes, party: str) -> bytes:
    return hashlib.sha256(contract + party.encode()).digest()


def _closes_s(context: Context, until_s: int) -> int:
    """Return the time at which the payments of a contract become final, if it ends at `until_s`."""
    return until_s + RegionIntervals(context).parameters.duration_s + reading_rules(context.view).late_limit_s


def _put(context: Context, contract: bytes, changed: Contract) -> None:
    """Store a contract, and update its entries in the indexes `of/` and `closing/`."""
    before, terms = context.records.find(_CONTRACT + contract, Contract), changed.terms
    if before is not None:
        context.records.delete(_closing(contract, before.closes_s))
    context.records.put(_closing(contract, changed.closes_s), b"\x01")
    cover = Cover(terms.from_s, changed.until_s, terms.covers_ppm, terms.payer if terms.baseline_days else "")
    context.records.put(_of(terms.resources[0], contract), cover.encode())
    context.records.put(_CONTRACT + contract, changed.encode())


def _ended(context: Context, contract: Contract, until_s: int, problem: str = "") -> Contract:
    """Return a copy of the contract that ends no later than `until_s`.

    A contract that starts after `until_s` then never applies.
    """
    until_s = min(contract.until_s, until_s)
    problem = contract.problem if contract.problem == "unpaid" else problem
    return replace(contract, until_s=until_s, closes_s=_closes_s(context, until_s), problem=problem)


def _on_end(context: Context, content: bytes) -> None:
    end = End.decode(content)
    found = _own_contract(context, end.contract)
    earliest_s = RegionIntervals(context).first_open_s + found.terms.notice_s
    if not earliest_s <= end.until_s < found.until_s:
        raise Rejected("bad_time", f"until_s must be from {earliest_s} to {found.until_s - 1}")
    _put(context, end.contract, _ended(context, found, end.until_s))


def _on_pay_debt(context: Context, content: bytes) -> None:
    wanted = Debt.decode(content).contract
    found = _own_contract(context, wanted)
    with _reporting_rent(context):
        paid = _move(context, wanted, found, 0)
    if paid.owed == found.owed:
        raise Rejected("insufficient_balance", f"{abs(found.owed)} micro-units are owed; nothing could be paid")
    _put(context, wanted, paid)


def _on_new_owner(context: Context, payload: bytes) -> None:
    """End the contracts of a resource that has changed hands, because the new owner has not agreed to them."""
    until_s = RegionIntervals(context).first_open_s
    for contract, cover in RegionContracts(context.records).covering(payload.decode()).items():
        found = context.records.find(_CONTRACT + contract, Contract)
        if found is not None and cover.until_s > until_s:
            _put(context, contract, _ended(context, found, until_s, "owner"))


def _own_contract(context: Context, contract: bytes) -> Contract:
    found = context.records.find(_CONTRACT + contract, Contract)
    sides = () if found is None else (found.terms.payer, found.terms.payee)
    if found is None or context.signer not in (signer_for(RegionIntervals(context), side) for side in sides):
        raise Rejected("no_contract", f"{context.signer} has no contract {contract.hex()}")
    return found


# Payments.


def _on_dispatch(context: Context, payload: bytes) -> None:
    """Store the prices of a new schedule, and its congestion rent."""
    interval, books, records = Dispatch.decode(payload).interval, RegionIntervals(context), context.records
    positions, key, earlier = books.positions(interval), _PRICES + interval.encode(), records.find(_MARK, Mark)
    at_buses = bus_prices(books, positions) if any(records.items(_BUS)) else {}
    for bus, price in at_buses.items():
        if any(records.items(_BUS + bus.encode() + b"\0")):
            records.put(key + bus.encode(), price.to_bytes(8, "big", signed=True))
    mean, wanted = mean_price(_electric(context, positions) or positions.values()), 0
    for right, _ in records.items(_RIGHT):
        found = records.find(_CONTRACT + right[len(_RIGHT) :], Contract)
        if found is not None and found.is_in_force(interval):
            with suppress(FormulaError):  # Billing will hit the same error and end the contract.
                wanted += max(0, payment(found.terms, interval, {}, Prices(mean), at_buses))
    transfer = books.escrow.expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset) or 0
    mark = (earlier or Mark()).following(interval.start_s, mean)
    rent = congestion_rent(interval, positions.values(), transfer)
    records.put(_MARK, mark.encode())
    records.put(key, Prices(mean, mark.price, earlier, rent, wanted).encode())


def _electric(context: Context, positions: Mapping[str, Position]) -> list[Position]:
    """Return the positions at electricity buses. It makes no sense to average the prices of different carriers."""
    books, sites = RegionIntervals(context), Certificates.of(context.view)
    if not has_sites(sites.records):
        return list(positions.values())
    return [row for name, row in positions.items() if (one := books.resource(name)) and sites.site(one.bus) == Site()]


def _on_billed(context: Context, payload: bytes) -> None:
    """Mark the contracts of a billed interval as due.

    A later demand response event may use this interval for its baseline. If the bill changes that baseline, the event's
    payment is computed again.
    """
    billed, books = Billed.decode(payload), RegionIntervals(context)
    if not any(context.records.items(_CONTRACT)):
        return
    _put_due(context, billed.interval, is_late=billed.version > 1)

    def terms_of(contract: bytes) -> Terms | None:
        found = context.records.find(_CONTRACT + contract, Contract)
        return None if found is None else found.terms

    for start_s in sorted(baseline.correct_samples(context.records, billed.interval, books, terms_of)):
        _put_due(context, replace(billed.interval, start_s=start_s), is_late=True)


def _put_due(context: Context, interval: Interval, *, is_late: bool) -> None:
    context.records.put(_due(interval, is_late=is_late), Due().encode())


@contextmanager
def _reporting_rent(context: Context) -> Iterator[None]:
    """Emit an event with the change in the neutral account's balance during the `with` block.

    Transmission rights are paid from this account.
    """
    books = RegionIntervals(context)
    before = accounts.balance(context.view, RENT, books.parameters.asset)
    yield
    received = accounts.balance(context.view, RENT, books.parameters.asset) - before
    if received and books.gate is not None:
        context.emit(RENT_EVENT, Paid(books.gate, max(-INT64_MAX, min(received, INT64_MAX))).encode())


def _end_of_block(context: Context) -> None:
    rules = context.records.find(_RULES, Rules)
    if rules is None:
        return
    with _reporting_rent(context):
        left = _pay_due(context, rules)
    if left is not None:
        _repeat(context, left, rules)
        remittances.ship(context, max(1, left))
        _close(context, rules.payments_per_block)


def _pay_due(context: Context, rules: Rules) -> int | None:
    """Pay the contracts that are due.

    Return how many more payments fit into this block, or None if some contracts must wait for the next block.
    """
    left, books = rules.payments_per_block, RegionIntervals(context)
    for key, value in islice(context.records.items(_DUE), _INTERVALS_PER_BLOCK):
        interval, due = Interval.decode(key[len(_DUE) + 1 :]), Due.decode(value)
        for contract, found in () if books.is_settled(interval) else _after(context, due.last):
            if left <= 0:
                context.records.put(key, due.encode())
                return None
            paid, left = 0, left - 1
            if found.is_in_force(interval):
                paid = _pay(context, interval, contract, found, rules)
                left -= _effort(found.terms) - 1
            due = replace(due, last=contract, count=due.count + bool(paid), moved=due.moved + abs(paid))
        context.records.delete(key)
        context.emit(PAID_EVENT, ContractsPaid(interval, due.count, due.moved).encode())
    return left


def _repeat(context: Context, left: int, rules: Rules) -> None:
    """Recompute later payments of the month after a bill was corrected.

    Some formulas use the month's energy so far. For them, a correction on 3 May can change every later payment in May.
    Such contracts take turns, within a budget of `left` units of work.
    """
    while left > 0 and (wanted := volumes.next_repeated(context.records)) is not None:
        key, interval, volume = wanted
        contract = key[-_ID_BYTES:]
        found = context.records.find(_CONTRACT + contract, Contract)
        if found is None:
            context.records.delete(key)
        elif RegionIntervals(context).is_settled(interval):
            volumes.count(context.records, contract, found.terms, interval, volume.energy_wh)
        else:
            _pay(context, interval, contract, found, rules)
        left -= 1 if found is None else _effort(found.terms)


def _effort(terms: Terms) -> int:
    """Estimate how much work it takes to pay this contract. A simple contract counts as 1."""
    reads_others = terms.baseline_days or terms.needs_volumes
    return (_PAYMENTS_WITH_HISTORY if reads_others else 1) + len(terms.resources) // _METERS_PER_PAYMENT


def _after(context: Context, last: bytes) -> Iterator[tuple[bytes, Contract]]:
    """Yield the contracts whose id is greater than `last`, sorted by id."""
    for key, value in context.records.items(_CONTRACT, _CONTRACT + last):
        yield key[len(_CONTRACT) :], Contract.decode(value)


def _pay(context: Context, interval: Interval, contract: bytes, found: Contract, rules: Rules) -> int:
    """Pay a contract for an interval. Return the amount. If the interval was paid before, return only the change.

    If the formula fails, the contract pays nothing for this interval and ends.
    """
    books, paid_key = RegionIntervals(context), _PAID + interval.encode() + contract
    rows = {name: books.position(interval, name) for name in found.terms.resources}
    positions: dict[str, Position] = {name: row for name, row in rows.items() if row is not None}
    baseline_wh = _baseline_wh(context, interval, contract, found.terms)
    month_wh = _month_wh(context, interval, contract, found.terms, rows[found.terms.resources[0]])
    known = RegionContracts(context.records)
    prices, at_buses = known.prices(interval), known.bus_prices(interval, found.terms)
    if prices is None:
        return 0  # Nobody has a schedule in this interval.
    try:
        amount, changed = payment(found.terms, interval, positions, prices, at_buses, baseline_wh, month_wh), found
    except FormulaError as error:
        problem = "price" if isinstance(error, MissingPrice) else "formula"
        amount, changed = 0, _ended(context, found, books.first_open_s, problem)
    difference = amount - known.payment(interval, contract)
    if difference or found.owed:
        changed = _move(context, contract, changed, difference)
        if changed.owed and _gate_s(context) - changed.since_s > rules.grace_s:
            changed = _defaulted(context, _ended(context, changed, books.first_open_s, changed.problem))
    if changed != found:
        _put(context, contract, changed)
    if amount and difference:
        context.records.put(paid_key, amount.to_bytes(8, "big", signed=True))
    elif difference:
        context.records.delete(paid_key)
    return difference


def _defaulted(context: Context, found: Contract) -> Contract:
    """Record that the debtor has failed to pay. Each contract counts against the debtor at most once."""
    if found.problem != "unpaid":
        debtor = found.terms.payer if found.owed > 0 else found.terms.payee
        count(context.view, present_name(context.view, debtor), DEFAULTS)
    return replace(found, problem="unpaid")


def _month_wh(
    context: Context, interval: Interval, contract: bytes, terms: Terms, own: Position | None
) -> tuple[int, int]:
    """Return the energy injected and withdrawn earlier in the month, and add this interval to the monthly totals.

    If the formula does not use these totals, return zeros and store nothing.
    """
    if not terms.needs_volumes:
        return 0, 0
    energy_wh = 0 if own is None else own.metered_wh
    return volumes.count(context.records, contract, terms, interval, energy_wh)


def _baseline_wh(context: Context, interval: Interval, contract: bytes, terms: Terms) -> int:
    if not terms.baseline_days:
        return 0
    events = RegionContracts(context.records).events(terms)
    return baseline.stored_baseline_wh(context.records, contract, terms, interval, RegionIntervals(context), events)


def _gate_s(context: Context) -> int:
    gate = RegionIntervals(context).gate
    return 0 if gate is None else gate.start_s


def _move(context: Context, contract: bytes, found: Contract, amount: int) -> Contract:
    """Pay `amount` plus any earlier debt. The money comes from the debtor's account first, then from collateral."""
    terms, asset, due = found.terms, RegionIntervals(context).parameters.asset, found.owed + amount
    debtor, creditor = (terms.payer, terms.payee) if due > 0 else (terms.payee, terms.payer)
    missing = _transfer(context.view, asset, debtor, creditor, abs(due), _collateral(contract, debtor))
    owed = missing if due > 0 else -missing
    # Only money that was really paid can be forwarded to the creditor's home region, so leave out what is still owed.
    payer_gain, payee_gain = min(0, owed) - min(0, found.owed) - amount, amount - max(0, owed) + max(0, found.owed)
    remittances.count(context.records, terms.payer_region, terms.payer, payer_gain)
    remittances.count(context.records, terms.payee_region, terms.payee, payee_gain)
    is_older = owed * found.owed > 0
    return replace(found, owed=owed, since_s=found.since_s if is_older else _gate_s(context) if owed else 0)


def _transfer(view: View, asset: str, debtor: str, creditor: str, amount: int, collateral: bytes) -> int:
    """Transfer as much as an account and its collateral allow, and return the shortfall."""
    debtor, creditor = present_name(view, debtor), present_name(view, creditor)
    if amount <= 0 or debtor == creditor:
        return 0
    try:
        accounts.transfer(view, asset, debtor, creditor, amount)
    except Rejected:
        return _transfer_part(view, asset, debtor, creditor, amount, collateral)
    return 0


def _transfer_part(view: View, asset: str, debtor: str, creditor: str, amount: int, collateral: bytes) -> int:
    """Pay as much as possible, first from the account and then from collateral. Return the shortfall."""
    possible = min(amount, INT64_MAX, INT64_MAX - accounts.balance(view, creditor, asset))
    free = min(possible, max(0, accounts.available(view, debtor, asset)))
    if free:
        accounts.transfer(view, asset, debtor, creditor, free)
    escrow = accounts.escrow_of(view, collateral)
    if free == possible or escrow is None:
        return amount - free
    taken = min(possible - free, escrow.amount)
    accounts.release(view, collateral, debtor)
    accounts.transfer(view, asset, debtor, creditor, taken)
    if escrow.amount > taken:
        accounts.lock(view, collateral, asset, debtor, escrow.amount - taken)
    return amount - free - taken


def _close(context: Context, most: int) -> None:
    """Delete the records of payments that can no longer change. Then delete the contracts that have closed."""
    now_s, late_limit_s = _gate_s(context), reading_rules(context.view).late_limit_s

    def is_final(key: bytes) -> bool:
        if key.startswith((_PAID, _PRICES)):
            return Interval.of_key(key.partition(b"/")[2]).end_s + late_limit_s < now_s
        if key.startswith(baseline.SAMPLE):
            return baseline.is_final(key, now_s, late_limit_s)
        if key.startswith((volumes.AGAIN, volumes.VOLUME)):
            return volumes.is_final(key, now_s, late_limit_s)
        return int.from_bytes(key[len(_CLOSING) :][:8], "big") < now_s

    prefixes = (_PAID, _PRICES, baseline.SAMPLE, volumes.AGAIN, volumes.VOLUME, _CLOSING)
    found = [takewhile(is_final, (key for key, _ in context.records.items(prefix))) for prefix in prefixes]
    for key in islice(chain(*found), most):
        if key.startswith(_CLOSING):
            _forget(context, key[len(_CLOSING) + 8 :])
        else:
            context.records.delete(key)


def _forget(context: Context, contract: bytes) -> None:
    """Release the collateral of a contract, and delete the contract unless somebody still owes money.

    If the collateral would overflow an account's balance, the contract is kept until the account has room.
    """
    found = context.records.find(_CONTRACT + contract, Contract)
    assert found is not None, "a contract stays until it closes"
    for party in (found.terms.payer, found.terms.payee):
        escrow = accounts.escrow_of(context.view, _collateral(contract, party))
        owner = present_name(context.view, party)
        if escrow is not None and accounts.balance(context.view, owner, escrow.asset) + escrow.amount > INT64_MAX:
            return
        if escrow is not None:
            accounts.release(context.view, _collateral(contract, party), owner)
    context.records.delete(_closing(contract, found.closes_s))
    context.records.delete(_of(found.terms.resources[0], contract))
    for key in _index_keys(contract, found.terms):
        context.records.delete(key)
    if found.owed:
        context.records.put(_CONTRACT + contract, _defaulted(context, found).encode())
    else:
        context.records.delete(_CONTRACT + contract)


def _check(view: View) -> None:
    """Raise BooksBroken if the contracts violate an invariant.

    Together, contracts may cover at most 100 % of a meter's energy. No contract may pay outside its period.
    Transmission rights may not receive more than the congestion rent.
    """
    books = RegionContracts.of(view)
    known = books.all()
    for resource in {one.terms.resources[0] for one in known.values()}:
        if _covered_ppm(books.covering(resource).values()) > PPM:
            raise BooksBroken(f"{NAME}: contracts cover more than the whole meter {resource}")
    for at, entries in groupby(books.records.items(_PAID), lambda entry: entry[0][len(_PAID) : -_ID_BYTES]):
        interval, from_rent = Interval.decode(at), 0
        for key, value in entries:
            found = known.get(key[-_ID_BYTES:])
            if found is None or not found.is_in_force(interval):
                raise BooksBroken(
                    f"{NAME}: {key[-_ID_BYTES:].hex()} has paid outside its period, at {interval.start_s} s"
                )
            from_rent += max(0, int.from_bytes(value, "big", signed=True)) if found.terms.payer == RENT else 0
        if from_rent > (books.prices(interval) or Prices(0)).rent:
            raise BooksBroken(f"{NAME}: transmission rights got more than the congestion rent at {interval.start_s} s")


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    grace_s = number_of(section, "grace_s", NAME, least=0, most=SMALL)
    payments = number_of(section, "payments_per_block", NAME, most=SMALL)
    context.records.put(_RULES, Rules(grace_s, payments).encode())
    _begin_at_genesis(context, section.get("agreed", []))
    debits = section.get("debits", [])
    if not isinstance(debits, list) or not all(isinstance(entry, dict) for entry in debits):
        raise GenesisError(f"{NAME}: `debits` must be a list of objects with the keys party, region and amount")
    for entry in debits:
        allowance = remittances.Allowance(text_of(entry, "region", NAME), number_of(entry, "amount", NAME, least=0))
        remittances.allow(context.records, text_of(entry, "party", NAME), allowance)


def blocks_to_pay(section: Mapping[str, object]) -> int:
    """Return the maximum number of blocks needed to pay the genesis contracts for one interval."""
    contracts = _agreed(section.get("agreed", []))
    return 1 + sum(map(_effort, contracts)) // number_of(section, "payments_per_block", NAME, most=SMALL)


def _agreed(agreed: object) -> list[Terms]:
    """Return the contracts that a genesis document contains."""
    if not isinstance(agreed, list):
        raise GenesisError(f"{NAME}: `agreed` must be a list")
    try:
        return [terms for part in agreed for terms in Contracts.decode(bytes.fromhex(part)).contracts]
    except (TypeError, ValueError, DecodeError) as error:
        raise GenesisError(f"{NAME}: `agreed` must be contracts in hexadecimal: {error}") from None


def _begin_at_genesis(context: Context, agreed: object) -> None:
    """Begin the contracts of the genesis document. They need no signatures: everyone has accepted the genesis."""
    for terms in _agreed(agreed):
        for name in (terms.payer, terms.payee):
            if participant_of(context.view, name) is None:
                raise GenesisError(f"{NAME}: {terms.name}: {name[:60]!r} is not a participant of this region")
        _add(context, RegionIntervals(context), terms)


CONTRACTS = Module(
    name=NAME,
    handlers={END: _on_end, PAY_DEBT: _on_pay_debt, remittances.ALLOW: remittances.on_allow},
    agreements={NAME: _begin, NEW_PSEUDONYM: change_pseudonym},
    listeners={
        DISPATCH_EVENT: _on_dispatch,
        DELIVERED_EVENT: remittances.on_delivered,
        BILLED_EVENT: _on_billed,
        NEW_OWNER_EVENT: _on_new_owner,
    },
    end_of_block=_end_of_block,
    genesis=_genesis,
    check=_check,
)
"""The ledger module. It needs the module `interval_region`."""
