"""Pays the contracts of billed intervals.

To "pay a contract" is to compute its amount for an interval and move that money between its two sides. When a bill is
corrected, only the difference is paid. The balances end up as if the readings had been right from the start. Each block
pays a limited number of contracts, which bounds the block's execution time. The clock for contracts advances at each
gate closure; the timestamps of blocks play no part.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import accumulate, islice

from coordinator.extensions.contracts import baseline, volumes
from coordinator.extensions.contracts.chain.books import (
    CONTRACT,
    DUE,
    ID_BYTES,
    PAID,
    PAID_EVENT,
    Contract,
    ContractsPaid,
    Due,
    RegionContracts,
    Rules,
    Stage,
    due_key,
    ended,
    gate_s,
    put_contract,
)
from coordinator.extensions.contracts.chain.debts import defaulted, move_with_suppliers
from coordinator.extensions.contracts.chain.grants import (
    CLAIMS_PER_PAYMENT,
    grant_claims,
    grants_of,
    has_sales,
    store_claims,
    time_keys,
)
from coordinator.extensions.contracts.claims import Role, granted_part, sale_micro, seen_by_share
from coordinator.extensions.contracts.flows import Piece, bridges_gaps, pieces
from coordinator.extensions.contracts.formula import FormulaError
from coordinator.extensions.contracts.positions import covers_positions, for_positions_micro
from coordinator.extensions.contracts.terms import Gross, MissingPrice, Terms, gross_of, payment
from coordinator.interval.chain.region import (
    Billed,
    RegionIntervals,
)
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX, INT64_MIN
from coordinator.ledger.machine.view import Context

_INTERVALS_PER_BLOCK = 64
_METERS_PER_PAYMENT, _PAYMENTS_WITH_HISTORY = 16, 4
"""Weights for estimating the work of a block. Paying a simple contract is one unit of work.

A contract whose formula depends on earlier intervals costs 4 units. Every 16 resources in a contract add one unit.
"""


def on_billed(context: Context, payload: bytes) -> None:
    """Mark the contracts of a billed interval as due.

    A later demand response event may use this interval for its baseline. If the bill changes that baseline, the event's
    payment is computed again.
    """
    billed, books = Billed.decode(payload), RegionIntervals(context)
    if not any(context.records.items(CONTRACT)):
        return
    _put_due(context, billed.interval, is_late=billed.version > 1)

    def terms_of(contract: bytes) -> Terms | None:
        found = context.records.find(CONTRACT + contract, Contract)
        return None if found is None else found.terms

    for start_s in sorted(baseline.correct_samples(context.records, billed.interval, books, terms_of)):
        _put_due(context, replace(billed.interval, start_s=start_s), is_late=True)


def _put_due(context: Context, interval: Interval, *, is_late: bool) -> None:
    stage = Stage.CLAIM if has_sales(context.records) else Stage.PAY
    context.records.put(due_key(interval, is_late=is_late), Due(stage=stage).encode())
    if stage is Stage.CLAIM and is_late and (first := context.records.find(due_key(interval, is_late=False), Due)):
        # The first payment is still under way, and must not mix claims on two versions of the bill.
        context.records.put(due_key(interval, is_late=False), replace(first, last=b"", stage=stage).encode())


def _grant(context: Context, interval: Interval, due: Due, left: int) -> tuple[Due, int]:
    """Collect and grant the claims on a bill, within `left` units of work. Return the progress, and the units left."""
    books = RegionIntervals(context)
    if due.stage is Stage.CLAIM:
        for number, contract in _after(context, due.last):
            if left <= 0:
                return due, left
            left -= max(1, effort(contract.terms) * store_claims(books, interval, number, contract))
            due = replace(due, last=number)
        due = replace(due, last=b"", stage=Stage.GRANT)
    for key in sorted(key for key in time_keys(books, interval) if key > due.last):
        if left <= 0:
            return due, left
        left -= grant_claims(context.records, key) // CLAIMS_PER_PAYMENT
        due = replace(due, last=key)
    return replace(due, last=b"", stage=Stage.PAY), left


def pay_due(context: Context, rules: Rules) -> int | None:
    """Pay the contracts that are due.

    Return how many more payments fit into this block, or None if some contracts must wait for the next block.
    """
    left, books = rules.payments_per_block, RegionIntervals(context)
    for key, value in islice(context.records.items(DUE), _INTERVALS_PER_BLOCK):
        interval, due = Interval.decode(key[len(DUE) + 1 :]), Due.decode(value)
        if due.stage is not Stage.PAY and not books.is_settled(interval):
            due, left = _grant(context, interval, due, left)
            if due.stage is not Stage.PAY:
                context.records.put(key, due.encode())
                return None
        for contract, found in () if books.is_settled(interval) else _after(context, due.last):
            if left <= 0:
                context.records.put(key, due.encode())
                return None
            paid, left = 0, left - 1
            if times := _times_in_force(context, interval, contract, found):
                paid = _pay(context, interval, contract, found, rules)
                left -= effort(found.terms) * len(times) - 1
            due = replace(due, last=contract, count=due.count + bool(paid), moved=due.moved + abs(paid))
        context.records.delete(key)
        context.emit(PAID_EVENT, ContractsPaid(interval, due.count, due.moved).encode())
    return left


def repeat(context: Context, left: int, rules: Rules) -> None:
    """Recompute later payments of the month after a bill was corrected.

    Some formulas use the month's energy so far. For them, a correction on 3 May can change every later payment in May.
    Such contracts take turns, within a budget of `left` units of work.
    """
    while left > 0 and (wanted := volumes.next_repeated(context.records)) is not None:
        key, interval, volume = wanted
        contract = key[-ID_BYTES:]
        found = context.records.find(CONTRACT + contract, Contract)
        if found is None:
            context.records.delete(key)
        elif RegionIntervals(context).is_settled(interval):
            volumes.count(context.records, contract, found.terms, interval, volume.energy_wh)
        else:
            _pay(context, interval, contract, found, rules)
        left -= 1 if found is None else effort(found.terms)


def effort(terms: Terms) -> int:
    """Estimate how much work it takes to pay this contract. A simple contract counts as 1."""
    reads_others = terms.baseline_days or terms.needs_volumes
    return (_PAYMENTS_WITH_HISTORY if reads_others else 1) + len(terms.resources) // _METERS_PER_PAYMENT


def _after(context: Context, last: bytes) -> Iterator[tuple[bytes, Contract]]:
    """Yield the contracts whose id is greater than `last`, sorted by id."""
    for key, value in context.records.items(CONTRACT, CONTRACT + last):
        yield key[len(CONTRACT) :], Contract.decode(value)


def _times_in_force(context: Context, interval: Interval, contract: bytes, found: Contract) -> list[Interval]:
    """Return the intervals for which a contract pays with the bill of an interval."""
    has_gaps = RegionContracts(context.records).has_flows(contract) and bridges_gaps(found.terms)
    return list(filter(found.is_in_force, (*(RegionIntervals(context).gaps(interval) if has_gaps else ()), interval)))


def billed_parts(
    books: RegionIntervals, interval: Interval, contract: bytes, found: Contract
) -> tuple[dict[str, Position], list[Piece]]:
    """Return the positions of a contract's resources in the order of its terms, and the parts of their bills."""
    positions = {name: row for name in found.terms.resources if (row := books.position(interval, name))}
    known = RegionContracts.of(books.context.view)
    if not known.has_flows(contract):
        return positions, [Piece(interval, positions, {name: gross_of(row) for name, row in positions.items()})]
    parts = pieces(books, found.terms, interval, positions)
    if has_sales(known.records) and known.standing(contract).role is Role.SHARE:
        parts = [seen_by_share(found.terms, part, grants_of(known, contract, part.interval)) for part in parts]
    return positions, [part for part in parts if found.is_in_force(part.interval)]


def _pay(context: Context, interval: Interval, contract: bytes, found: Contract, rules: Rules) -> int:
    """Pay a contract for an interval. Return the amount. If the interval was paid before, return only the change.

    If the formula fails, the contract pays nothing for this interval and ends.
    """
    books, known = RegionIntervals(context), RegionContracts(context.records)
    positions, parts = billed_parts(books, interval, contract, found)
    baseline_wh = _baseline_wh(context, interval, contract, found.terms)
    # A contract may have ended in the time without a schedule. Its last interval then keeps the payment.
    paid_at = parts[-1].interval if parts else interval
    paid_key = PAID + paid_at.encode() + contract
    months_wh = _months_wh(context, interval, contract, found.terms, parts)
    prices, at_buses = known.prices(interval), known.bus_prices(interval, found.terms)
    if prices is None:
        return 0  # Nobody has a schedule in this interval.
    changed, version = found, known.version_of(interval)
    role = known.standing(contract).role if has_sales(context.records) else Role.FIRM
    try:
        amount = 0
        for part, month_wh in zip(parts, months_wh, strict=False):
            at = part.interval
            pays = partial(payment, found.terms, at, part.positions, prices, at_buses, baseline_wh, month_wh, version)
            amount += sale_micro(pays, part, grants_of(known, contract, at) if role is Role.SALE else ())
        if found.is_in_force(interval) and covers_positions(found.terms) and (sales := known.sales(interval)):
            before_wh = months_wh[len(parts) - 1]
            ahead_micro = for_positions_micro(found.terms, interval, positions, prices, at_buses, before_wh, sales)
            grants = () if role is Role.FIRM else grants_of(known, contract, interval, is_ahead=True)
            amount += granted_part(ahead_micro, grants)
        if not INT64_MIN <= amount <= INT64_MAX:
            raise FormulaError("the sum does not fit 64 bits")
    except FormulaError as error:
        problem = "price" if isinstance(error, MissingPrice) else "formula"
        amount, changed = 0, ended(context, found, books.first_open_s, problem)
    difference = amount - known.payment(paid_at, contract)
    if difference or found.owed:
        changed = move_with_suppliers(context, contract, changed, difference, paid_at, positions)
        if changed.owed and gate_s(context) - changed.since_s > rules.grace_s:
            changed = defaulted(context, ended(context, changed, books.first_open_s, changed.problem))
    if changed != found:
        put_contract(context, contract, changed)
    if amount and difference:
        context.records.put(paid_key, amount.to_bytes(8, "big", signed=True))
    elif difference:
        context.records.delete(paid_key)
    return difference


def _months_wh(
    context: Context, interval: Interval, contract: bytes, terms: Terms, parts: Sequence[Piece]
) -> list[Gross]:
    """Return the energy of the month before each part, and add this interval to the monthly totals.

    If the formula does not use these totals, return zeros and store nothing.
    """
    if not terms.needs_volumes:
        return [(0, 0)] * len(parts)
    own = [part.gross_wh.get(terms.resources[0], (0, 0)) for part in parts]
    injected_wh, withdrawn_wh = sum(one[0] for one in own), sum(one[1] for one in own)
    both_ways_wh = min(injected_wh, withdrawn_wh)
    before = volumes.count(context.records, contract, terms, interval, injected_wh - withdrawn_wh, both_ways_wh)
    return list(accumulate(own, lambda total, more: (total[0] + more[0], total[1] + more[1]), initial=before))


def _baseline_wh(context: Context, interval: Interval, contract: bytes, terms: Terms) -> int:
    if not terms.baseline_days:
        return 0
    events = RegionContracts(context.records).events(terms)
    return baseline.stored_baseline_wh(context.records, contract, terms, interval, RegionIntervals(context), events)
