"""The invariants I1 to I10 of the escrow protocol across all chains.

The model checker, the simulator and the tests all use this module.

An observation has the present state of each chain (its books) and the chain's history. The hub's history lists the
opened settlements, the counted votes and the decisions. A region's history lists the stages that each settlement went
through. I11 (a replay gives the same state) needs two runs, so the simulator checks it elsewhere.

`coordinator.escrow` explains the protocol and its terms.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.protocol.errors import InvariantViolated
from coordinator.escrow.protocol.records import HubRecord, HubTransition, RegionState, RegionTransition
from coordinator.escrow.protocol.types import (
    HUB,
    Decided,
    Opened,
    Opening,
    Outcome,
    Reason,
    SettlementId,
    Verdict,
)
from gridaccord.fault_injection.payments.memory import HubMemory, RegionMemory


@dataclass(frozen=True, slots=True)
class Decision:
    """A decision in the hub's history."""

    sid: SettlementId
    open_digest: bytes
    outcome: Outcome
    reason: Reason
    height: int


@dataclass(frozen=True, slots=True)
class CountedVerdict:
    """A region's vote on a settlement, as recorded by the hub in the block at `height`."""

    sid: SettlementId
    region: str
    verdict: Verdict
    height: int


@dataclass(frozen=True, slots=True)
class EnteredState:
    """A state that a settlement reached in a region.

    At that time, the region knew that the hub had closed all settlements up to `watermark`.
    """

    sid: SettlementId
    state: RegionState
    open_digest: bytes
    watermark: SettlementId | None


@dataclass(frozen=True, slots=True)
class HubObservation:
    """The books and the history of one node of the hub. `height` is the height of the node's last final block."""

    books: HubMemory
    height: int
    opened: tuple[tuple[SettlementId, Opening], ...] = ()
    decided: tuple[Decision, ...] = ()
    counted: tuple[CountedVerdict, ...] = ()

    def after(self, transition: HubTransition) -> HubObservation:
        """Return books and history after a transition."""
        opened = [(event.sid, event.opening) for event in transition.events if isinstance(event, Opened)]
        latest = {record.sid: record for record in transition.records}
        decided, counted = [], []
        for event in transition.events:
            if isinstance(event, Decided):
                record = latest[event.sid]
                assert record.reason is not None, "a decision has a reason"
                assert record.decided_height is not None, "a decision has a height"
                decided.append(
                    Decision(event.sid, event.open_digest, event.outcome, record.reason, record.decided_height)
                )
        for record in latest.values():
            earlier = self.books.record(record.sid)
            before = earlier.votes if earlier is not None else (None,) * len(record.votes)
            for name, old, new in zip(record.participants, before, record.votes, strict=True):
                if new is not None and new != old:
                    counted.append(CountedVerdict(record.sid, name, new.verdict, new.height))
        return replace(
            self,
            books=self.books.apply(transition),
            opened=(*self.opened, *opened),
            decided=(*self.decided, *decided),
            counted=tuple(sorted((*self.counted, *counted), key=_counted_key)),
        )


@dataclass(frozen=True, slots=True)
class RegionObservation:
    """The books and the history of one region."""

    books: RegionMemory
    entered: tuple[EnteredState, ...] = ()

    def after(self, transition: RegionTransition) -> RegionObservation:
        """Return books and history after a transition."""
        entered = [
            EnteredState(record.sid, record.state, record.open_digest, self.books.watermark)
            for record in transition.records
        ]
        return RegionObservation(self.books.apply(transition), (*self.entered, *entered))

    def states(self, sid: SettlementId) -> tuple[RegionState, ...]:
        """Return the states that a settlement reached in this region, in order."""
        return tuple(entry.state for entry in self.entered if entry.sid == sid)


@dataclass(frozen=True, slots=True)
class Observation:
    """All chains at one time. `hubs` has the hub's state as different nodes see it. The newest state comes first.

    `supply` is the amount of each asset that genesis issued.
    """

    hubs: tuple[HubObservation, ...]
    regions: tuple[RegionObservation, ...]
    supply: Mapping[str, int]


def check(observation: Observation) -> None:
    """Raise InvariantViolated unless I1 to I9 hold and every settlement was decided in time (a part of I10)."""
    hub = observation.hubs[0]
    _check_outcomes(hub, observation.regions)
    for other in observation.hubs[1:]:
        _check_same_decisions(hub, other)
    _check_decisions(hub, observation.regions)
    check_money(observation)
    _check_decided_in_time(hub)


def check_money(observation: Observation) -> None:
    """Raise InvariantViolated unless I4 to I7 and I9 hold. They hold even after a region has dropped blocks."""
    _check_conservation(observation)
    for region in observation.regions:
        _check_escrow(region)
        _check_order_of_states(region)
    _check_positions(observation.hubs[0])


def check_settled(observation: Observation) -> None:
    """Raise InvariantViolated if a settlement is undecided, or if a region has not applied the decision.

    I10 requires every settlement to finish once the network has healed.
    """
    hub = observation.hubs[0]
    for sid in hub.books.unclosed():
        record = hub.books.record(sid)
        _require("I10", record is not None and record.outcome is not None, f"{sid} is still open")
        _require("I10", record is not None and _applied(hub.books, record), f"{sid} is not applied everywhere")
    for region in observation.regions:
        for sid, record_ in region.books.records.items():
            _require("I10", record_.state is not RegionState.YES, f"{sid} is still in doubt in {region.books.region}")


def _applied(books: HubMemory, record: HubRecord) -> bool:
    """Return whether every participant applied a settlement.

    Frozen regions are ignored.
    """
    pairs = zip(record.participants, record.applied, strict=True)
    return all(done or books.regions[name].frozen for name, done in pairs)


def _counted_key(item: CountedVerdict) -> tuple[SettlementId, str]:
    return item.sid, item.region


def _require(name: str, holds: bool, reason: str) -> None:
    if not holds:
        raise InvariantViolated(name, reason)


def _check_outcomes(hub: HubObservation, regions: tuple[RegionObservation, ...]) -> None:
    """I1: no settlement is COMMITTED in one region and ABORTED in another."""
    for sid, _ in hub.opened:
        states = [state for region in regions for state in region.states(sid)]
        both = RegionState.COMMITTED in states and RegionState.ABORTED in states
        _require("I1", not both, f"{sid} is committed in one region and aborted in another")


def _check_same_decisions(hub: HubObservation, other: HubObservation) -> None:
    """I2: two nodes of the hub never decide differently."""
    decided = {decision.sid: decision for decision in hub.decided}
    for decision in other.decided:
        _require("I2", decided.get(decision.sid, decision) == decision, f"two hub nodes differ on {decision.sid}")


def _check_decisions(hub: HubObservation, regions: tuple[RegionObservation, ...]) -> None:
    """Check three rules about the hub's decisions.

    I2: no settlement is decided twice.
    I3: a COMMIT needs a YES from each participant by the deadline.
    I8: no settlement times out before its deadline has passed.
    """
    openings = dict(hub.opened)
    seen: dict[SettlementId, Outcome] = {}
    for decision in hub.decided:
        sid, opening = decision.sid, openings[decision.sid]
        deadline = opening.open.deadline_height
        _require("I2", sid not in seen, f"{sid} is decided twice")
        seen[sid] = decision.outcome
        early = decision.reason is Reason.DEADLINE and decision.height <= deadline
        _require("I8", not early, f"{sid} timed out at height {decision.height}, but its deadline is height {deadline}")
        if decision.outcome is Outcome.COMMIT:
            _check_commit(hub, regions, sid, opening)
    for region in regions:
        for entry in region.entered:
            committed = entry.state is RegionState.COMMITTED
            _require("I3", not committed or seen.get(entry.sid) is Outcome.COMMIT, f"{entry.sid} was never committed")


def _check_commit(
    hub: HubObservation, regions: tuple[RegionObservation, ...], sid: SettlementId, opening: Opening
) -> None:
    by_name = {region.books.region: region for region in regions}
    for name in opening.open.participants:
        in_time = any(
            (item.sid, item.region, item.verdict) == (sid, name, Verdict.YES)
            and item.height <= opening.open.deadline_height
            for item in hub.counted
        )
        _require("I3", in_time, f"{sid} was committed without a YES from {name} by the deadline")
        voted_yes = any(
            (entry.sid, entry.state, entry.open_digest) == (sid, RegionState.YES, opening.digest)
            for entry in by_name[name].entered
        )
        _require("I3", voted_yes, f"{sid} was committed, but {name} never voted YES on this OPEN")


def _check_conservation(observation: Observation) -> None:
    """I4: the total of all money equals the amount issued at genesis.

    The total covers free balances, escrow, the hub's accounts, and committed amounts that regions have yet to apply.
    """
    hub = observation.hubs[0]
    openings = dict(hub.opened)
    committed = [openings[item.sid].open for item in hub.decided if item.outcome is Outcome.COMMIT]
    sids = [item.sid for item in hub.decided if item.outcome is Outcome.COMMIT]
    for asset, issued in observation.supply.items():
        total = sum(amount for (_, of), amount in hub.books.accounts.items() if of == asset)
        for region in observation.regions:
            books = region.books
            total += sum(amount for (_, of), amount in books.balances.items() if of == asset)
            total += sum(amount for (_, _, of), amount in books.escrow.items() if of == asset)
            for sid, content in zip(sids, committed, strict=True):
                if RegionState.COMMITTED not in region.states(sid):
                    total += content.net(books.region, asset)
        _require("I4", total == issued, f"{total} {asset} exist, but {issued} were issued")


def _check_escrow(region: RegionObservation) -> None:
    """I5: no account exceeds its credit limit. Escrow holds exactly the debits of all pending settlements.

    A settlement is pending if the region has voted YES and has not applied the hub's decision yet.
    """
    books = region.books
    for (account, asset), amount in books.balances.items():
        enough = amount + books.credit_limit(account, asset) >= 0
        _require("I5", enough, f"{account!r} in {books.region} holds {amount} {asset}")
    expected = {
        (record.sid, leg.account, leg.asset): -leg.amount
        for record in books.records.values()
        if record.state is RegionState.YES
        for leg in record.legs
        if leg.amount < 0
    }
    _require("I5", dict(books.escrow) == expected, f"the escrow of {books.region} differs from the debits it voted for")


def _check_order_of_states(region: RegionObservation) -> None:
    """I6: each settlement is applied at most once. I7: no YES for an aborted or closed settlement."""
    applied: list[SettlementId] = []
    aborted: list[SettlementId] = []
    name = region.books.region
    for entry in region.entered:
        if entry.state in (RegionState.COMMITTED, RegionState.ABORTED):
            _require("I6", entry.sid not in applied, f"{entry.sid} is applied twice in {name}")
            applied.append(entry.sid)
        if entry.state is RegionState.ABORTED:
            aborted.append(entry.sid)
        if entry.state is RegionState.YES:
            _require("I7", entry.sid not in aborted, f"{name} voted YES on {entry.sid} after its ABORT")
            closed = entry.watermark is not None and entry.sid <= entry.watermark
            _require("I7", not closed, f"{name} voted YES on {entry.sid}, which the hub has closed")


def _check_positions(hub: HubObservation) -> None:
    """I9: positions (money received minus money paid) sum to zero, and no region owes more than its limit."""
    books = hub.books
    for asset in sorted({asset for _, asset in books.positions}):
        total = sum(amount for (_, of), amount in books.positions.items() if of == asset)
        _require("I9", total == 0, f"net positions in {asset} sum to {total}")
    for (name, asset), amount in books.positions.items():
        within = name == HUB or amount >= -books.limit(name, asset)
        _require("I9", within, f"{name} owes {-amount} {asset}, but its limit is {books.limit(name, asset)}")


def _check_decided_in_time(hub: HubObservation) -> None:
    """I10: every settlement is decided no later than the first block after its deadline."""
    for record in hub.books.records.values():
        late = record.outcome is None and hub.height > record.deadline_height
        _require("I10", not late, f"{record.sid} is undecided after height {hub.height}")
