"""Finds the contracts that have not paid as written, and the communities whose payments do not add up."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from datetime import UTC, datetime

from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.extensions.contracts.chain.books import Contract
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import CENT_MICRO, MICRO
from gridaccord.results.region_history import RegionHistory
from gridaccord.runs import codes
from gridaccord.simulation.incidents.log import Notice
from gridaccord_base.diagnostics import Code

_CAUSES = {
    "formula": ("its formula failed, as by a division by zero", "check it with `gridaccord contract try`"),
    "price": ("one of its buses had no price", "choose a bus with a resource that always makes offers"),
}


def contract_notices(region: RegionHistory) -> Iterator[Notice]:
    """Yield the warnings about a region's contracts. The copies of a contract for a group of households share one."""
    failed = defaultdict[tuple[str, str], dict[bytes, Contract]](dict)
    owed_micro = defaultdict[str, int](int)
    communities = defaultdict[str, dict[bytes, Contract]](dict)
    for number, contract in RegionContracts.of(region.view).all().items():
        terms = contract.terms
        if contract.problem in _CAUSES:
            failed[terms.name, contract.problem][number] = contract
        owed_micro[terms.name] += abs(contract.owed)
        if terms.formula in TEMPLATES["community"].formulas:
            communities[terms.payee][number] = contract
    for (name, problem), contracts in sorted(failed.items()):
        if unpaid := _after_last_payment(region, contracts):
            ended = f"contract {name} has ended early, and pays nothing"
            yield _notice(codes.CONTRACT_ENDED_EARLY, name, unpaid, ended, *_CAUSES[problem])
    for name, amount in sorted(owed_micro.items()):
        if amount >= CENT_MICRO and region.schedules:
            problem = f"{amount / MICRO:,.2f} of the payments of contract {name} are still owed"
            cause = "a party's account and collateral are used up"
            yield _notice(codes.CONTRACT_IN_ARREARS, name, [max(region.schedules)], problem, cause)
    for name, members in sorted(communities.items()):
        yield from _remainder(region, name, members)
    yield from _positions(region)


def _positions(region: RegionHistory) -> Iterator[Notice]:
    """Before protocol version 6, a fixed price leaves the gain or loss of a day-ahead position with its owner."""
    contracts = RegionContracts.of(region.view).all().values()
    covering = [one for one in contracts if one.terms.covers_ppm or one.terms.uses("billed")]
    gains_micro = defaultdict[str, Counter[Interval]](Counter)
    for interval, lines in region.day_ahead.settled.items() if covering else ():
        if RegionIntervals.of(region.view).applies(Rule.COVERED_POSITIONS, interval):
            continue
        gain_micro = {line.resource: line.day_ahead + line.bought_back for line in lines}
        for terms in (one.terms for one in covering if one.is_in_force(interval)):
            if amount := gain_micro.get(terms.resources[0]):
                gains_micro[terms.name][interval] += amount * (terms.covers_ppm or PPM) // PPM
    for name, amounts in sorted(gains_micro.items()):
        if abs(amounts.total()) >= CENT_MICRO:
            result = f"{'gain' if amounts.total() > 0 else 'lose'} {abs(amounts.total()) / MICRO:,.2f}"
            cause = "a contract replaces only the real-time price, and day-ahead positions are paid apart"
            problem = f"beside the price of contract {name}, its meters {result}"
            yield _notice(codes.POSITION_OUTSIDE_CONTRACT, name, amounts, problem, cause)


def _after_last_payment(region: RegionHistory, contracts: dict[bytes, Contract]) -> set[Interval]:
    books = RegionContracts.of(region.view)
    unpaid = set[Interval]()
    for number, contract in contracts.items():
        for interval in sorted(region.schedules, reverse=True):
            if books.payment(interval, number):
                break
            if contract.terms.from_s <= interval.start_s < contract.terms.until_s:
                unpaid.add(interval)
    return unpaid


def _remainder(region: RegionHistory, name: str, members: dict[bytes, Contract]) -> Iterator[Notice]:
    """Each member's contract replaces the price at its own bus. So payments cancel only at equal prices."""
    books = RegionContracts.of(region.view)
    intervals = RegionIntervals.of(region.view)
    meters = [contract.terms.resources[0] for contract in members.values()]
    kept_micro: dict[Interval, int] = {}
    for interval in region.schedules:
        positions = (intervals.position(interval, meter) for meter in meters)
        has_several_prices = len({position.price for position in positions if position}) > 1
        if sales := books.sales(interval):
            has_several_prices |= len({sale.price for sale in map(sales.by_resource.get, meters) if sale}) > 1
        if has_several_prices and (amount := sum(books.payment(interval, number) for number in members)):
            kept_micro[interval] = amount
    total_micro = sum(kept_micro.values())
    if abs(total_micro) >= CENT_MICRO:
        result = f"{'keeps' if total_micro > 0 else 'lacks'} {abs(total_micro) / MICRO:,.2f}"
        cause = "the market's price differs between the members' buses, and no member bears the difference"
        yield _notice(codes.COMMUNITY_REMAINDER, name, kept_micro, f"the account of community {name} {result}", cause)


def _notice(
    code: Code, name: str, intervals: Collection[Interval], problem: str, cause: str, remedy: str = ""
) -> Notice:
    starts_s = sorted(interval.start_s for interval in intervals)
    first, last = (datetime.fromtimestamp(at_s, UTC).isoformat() for at_s in (starts_s[0], starts_s[-1]))
    when = f"at {first}" if first == last else f"in {len(starts_s):,} intervals from {first} to {last}"
    kind = "community" if code is codes.COMMUNITY_REMAINDER else "contract"
    diagnostic = code(f"{problem} {when}. Cause: {cause}", [name], remedy)
    return Notice(kind, starts_s[0], starts_s[-1], len(starts_s), diagnostic)
