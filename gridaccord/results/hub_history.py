"""The intervals on the hub's chain: messages, agreements, and the settlements that follow from them.

This module executes the chain again from genesis and repeats the checks of a hub validator. It uses
`coordinator.market.coupling` to verify every result, boundary state and agreement, and to compute the public outcomes.
In a tree of groups, it reads the chain of every group too, and joins their intervals.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, NamedTuple

import numpy as np

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.protocol.types import HUB, Decided, Kind, Leg, Opened, Outcome, SettlementId
from coordinator.escrow.protocol.types import decode_event as decode_escrow_event
from coordinator.extensions.day_ahead.results import RESULT, Result
from coordinator.extensions.treasury.bank import BANK_PAYMENT
from coordinator.interval.chain.before_v10.pools import is_current
from coordinator.interval.chain.exchange_before_v10 import EXCHANGE_EVENT, AmountsDue
from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended, HubIntervals, Parameters
from coordinator.interval.chain.hub_debts import suspension_nonce
from coordinator.interval.chain.hub_shipments import channel, shipments_nonce, unnetted_micro
from coordinator.interval.chain.hub_ties import TieRules, first_tie_rules, tie_rules
from coordinator.interval.chain.hub_totals import Unbilled, unbilled_in
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.sheets.books import POSTED_EVENT, Posted
from coordinator.interval.statements.decisions import (
    SUSPENDED,
    Agreed,
    Blamed,
    Computed,
    HubMessage,
    decode_hub_message,
)
from coordinator.interval.statements.grids import Summaries
from coordinator.interval.statements.schedules import Metered, TieMeters
from coordinator.interval.statements.shipments import Batch, Shipment
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import Interval, Step, Topic, exchange_nonce, netting_nonce
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.fallback import fixed_injection_w
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.tree.audit import joined, regions_in
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.machine.state import Applied
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import from_fine
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.tree.public import PublicTree
from coordinator.migration.coupling import Couplings, nonce_topology
from gridaccord.audit.errors import RunError
from gridaccord.audit.joint_optimum import HubReplay, JointOptimum, joint_optimum
from gridaccord.audit.ledger_blocks import LedgerBlock, kept_blocks, read_blocks, replay
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.accounts_before_v10 import Accounts
from gridaccord.results.hub_sheets import Sheets, SheetVersion
from gridaccord.results.run_grid import RunLedgers
from topology.arrays import IntArray

HUB_SENDER = "hub"
_CLOCK_ERROR_MS = 60_000
_TiesOut = Callable[[Interval], tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class Message:
    """A statement on the hub's chain, from a region or from the hub. `height` and `time_ms` refer to its block."""

    topic: Topic
    sender: str
    size_bytes: int
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class Agreement:
    """The final result of a coupling, signed by a quorum of the hub, with its public prices and flows.

    `held_w` maps the number of each excluded region to its assumed exports at its boundary buses. `curves` has the
    numbers of the regions that sent one offer curve, and kept their limits to themselves. If the folder lacks
    hubs of a tree, the numbers are right only for the `known` regions, and for their tie-lines and links.
    """

    topic: Topic
    agreed: Agreed
    outcome: PublicOutcome
    held_w: Mapping[int, IntArray]
    time_ms: int
    curves: tuple[int, ...] = ()
    known: frozenset[str] | None = None

    def covers(self, *regions: str) -> bool:
        """Return whether the numbers of any of these regions are known."""
        return self.known is None or not self.known.isdisjoint(regions)


@dataclass(frozen=True, slots=True)
class EndedInterval:
    """An interval that the hub has ended.

    `excluded` lists the excluded regions by number. `ties_out` names the tie-lines that were out of service.
    `summaries` are what the hub knew of grids that had changed.
    """

    interval: Interval
    coupled: bool
    excluded: tuple[int, ...]
    agreement: Agreement | None
    time_ms: int
    ties_out: tuple[str, ...]
    summaries: Summaries = ()
    unwatched_ties: tuple[str, ...] = ()
    """The tie-lines inside groups that were excluded. The coupling ignored their limits."""
    last_agreed_w: Mapping[int, IntArray] = field(default_factory=dict)
    """With the fallback `held`, each region's exports before this interval. It may hold them without the hub."""
    of_terms: PublicNetwork | None = None
    """The public network of the interval's terms. None stands for that of genesis."""

    def public(self, first: PublicNetwork) -> PublicNetwork:
        """Return the interval's public network with all tie-lines, given that of genesis."""
        return changed_public(self.of_terms or first, self.summaries).network


class Purpose(StrEnum):
    """The purpose of a netting."""

    COUPLING = "netting"
    """The payments between regions for the exchange that the coupling scheduled."""
    EXCHANGE = "exchange"
    """The difference between metered and scheduled exchange over tie-lines, in an interval without a sheet."""
    SHIPMENTS = "shipments"
    """Payments under contracts whose payer and payee are in different regions."""
    SUSPENSION = "suspension"
    """The debts for all that the transfers of earlier intervals have not paid."""
    REPAYMENT = "repayment"
    """Money that a region and the hub still owe each other, because earlier nettings excluded the region."""


@dataclass(frozen=True, slots=True)
class Netting:
    """A settlement of an interval. Each of its `legs` changes one account.

    `outcome` is None until the hub decides. An aborted netting may be followed by a new one.
    """

    interval: Interval
    purpose: Purpose
    sid: SettlementId
    legs: tuple[Leg, ...]
    opened_ms: int
    outcome: Outcome | None = None
    decided_ms: int | None = None


@dataclass
class Shipments:
    """The money and certificates that have passed through the hub."""

    sent: list[tuple[str, Shipment]] = field(default_factory=list)
    """The shipments that reached the hub, each with the region that sent it."""
    forwarded: dict[str, list[Shipment]] = field(default_factory=dict)
    """The shipments that the hub has forwarded or returned to each region."""
    unnetted_micro: dict[str, int] = field(default_factory=dict)
    """The amount that the next netting must pay to each region."""
    late: set[tuple[str, Interval]] = field(default_factory=set)
    """The regions and intervals whose contributions came after the hub's deadline."""
    _followed: int = 0

    def follow(self, books: HubIntervals) -> None:
        """Read the hub's outgoing queues. Call this after every block, because the hub deletes delivered shipments."""
        for number, name in enumerate(books.parameters.regions):
            known = self.forwarded.setdefault(name, [])
            known += channel(books, number).queued(len(known))
        self.unnetted_micro = unnetted_micro(books)
        for sender, shipment in self.sent[self._followed :]:
            if shipment.contribution and not is_current(books, shipment.interval):
                self.late.add((sender, shipment.interval))
        self._followed = len(self.sent)


class _FixedPrice(NamedTuple):
    """The hub's `suspension_price` from a block on, or None under older rules. Intervals before `open_s` had begun."""

    price: int | None
    open_s: int
    time_ms: int


@dataclass
class Suspensions:
    """The hub's suspensions of the market, and the prices that it has fixed for them."""

    declared: set[Interval] = field(default_factory=set)
    """The intervals for which the hub's validators have suspended the market in all regions."""
    _fixed: list[_FixedPrice] = field(default_factory=list)

    def follow(self, books: HubIntervals, entry: LedgerBlock) -> None:
        """Read the state after a block."""
        price = books.parameters.suspension_price if Rule.SUSPENSION.applies(books.context.view) else None
        if not self._fixed or self._fixed[-1].price != price:
            self._fixed.append(_FixedPrice(price, books.first_open_s, entry.header.time_ms if self._fixed else 0))

    def fixed_prices_between(self, coupled_s: int, until_ms: int) -> set[int | None]:
        """Return the values of `suspension_price` from the coupling of one interval until a time."""
        earlier = [fixed for fixed in self._fixed if fixed.open_s <= coupled_s]
        later = [fixed for fixed in self._fixed[len(earlier) :] if fixed.time_ms <= until_ms + _CLOCK_ERROR_MS]
        return {fixed.price for fixed in (*earlier[-1:], *later)} or {None}


@dataclass
class HubHistory:
    """Everything about intervals and payments on the hub's chain, in the order of the chain."""

    parameters: Parameters
    ended: list[EndedInterval] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    nettings: dict[SettlementId, Netting] = field(default_factory=dict)
    exchanges: list[AmountsDue] = field(default_factory=list)
    tie_meters: dict[Interval, dict[str, tuple[Metered, ...]]] = field(default_factory=dict)
    """The tie-line readings that the regions reported, by interval and region."""
    unbilled: list[Unbilled] = field(default_factory=list)
    tie_rules: TieRules | None = None
    payments: dict[SettlementId, tuple[Leg, ...]] = field(default_factory=dict)
    """The committed payments between accounts. Each leg changes one account."""
    shipments: Shipments = field(default_factory=Shipments)
    transfers: dict[Interval, dict[str, int]] = field(default_factory=dict)
    """The amount that each of the hub's members receives by an agreement, in micro-units."""
    parts: dict[str, HubHistory] = field(default_factory=dict)
    """In a tree, the history of each hub's own chain, by name. Only these have nettings and payments."""
    results: list[Result] = field(default_factory=list)
    """The results of the day-ahead market that regions have signed."""
    has_outages: bool = False
    """Whether a region has announced that it disconnects or reconnects a tie-line."""
    first_positions: dict[tuple[str, str], int] | None = None
    view: View | None = None
    """The state after the last block that was executed. `first_positions` are those after the first."""
    suspensions: Suspensions = field(default_factory=Suspensions)
    accounts: Accounts = field(default_factory=Accounts)
    posted: list[SheetVersion] = field(default_factory=list)
    """Each version of a sheet that has changed an amount. In a tree, only the `parts` have these and `sheets`."""
    sheets: Sheets = field(default_factory=Sheets)
    optimum: JointOptimum | None = None
    """What the members' signed messages prove. Ledgers of format 2 have no such proof."""
    replays: Sequence[HubReplay] = field(default=(), compare=False)
    """The checks on which that proof rests."""

    def follow(self, books: HubIntervals) -> None:
        """Take note of the state after a block."""
        self.shipments.follow(books)
        self.view = books.context.view
        if self.first_positions is None:
            self.first_positions = books.escrow.positions()

    @property
    def hubs(self) -> dict[str, HubHistory]:
        """The history of each chain that settles payments. The top hub has the name `HUB`."""
        return self.parts or {HUB: self}

    def members(self, interval: Interval) -> tuple[int, ...]:
        """Return the numbers of the regions that trade in an interval."""
        if self.view is None or self.parts:
            return tuple(range(len(self.parameters.regions)))
        return HubIntervals.of(self.view).members(interval.start_s)

    def by_region[Value](self, values: Sequence[Value]) -> dict[str, Value]:
        """Return values by the names of the regions. A region that joined later has none."""
        return dict(zip(self.parameters.regions[: len(values)], values, strict=True))

    def tie_rules_in(self, interval: Interval) -> TieRules | None:
        """Return the rules for metered exchange, with the tie-lines of an interval's terms."""
        return self.tie_rules if self.view is None or self.parts else tie_rules(HubIntervals.of(self.view), interval)

    def hub_of(self, region: str) -> HubHistory:
        """Return the history of the chain that settles a region's payments."""
        return next(one for one in self.hubs.values() if region in one.parameters.regions)


class HubPart(NamedTuple):
    """The history of one hub's own chain, and the checks of its statements."""

    history: HubHistory
    checks: HubReplay


class HubFollower:
    """Builds the `part` of a hub from its executed blocks. Only a hub outside a tree needs the grids of the `run`."""

    def __init__(self, chain: ChainFile, run: RunLedgers | None) -> None:
        view = chain.view()
        checks = HubReplay(chain.path.parent, view)
        record = HubHistory(
            checks.parameters, tie_rules=None if checks.tree else first_tie_rules(HubIntervals.of(view))
        )
        duty = checks.watch if isinstance(checks.watch, HubDuty) else None
        sender = chain.name if checks.tree and chain.name != checks.tree.top else HUB_SENDER
        self.part = HubPart(record, checks)
        self._chain = chain
        self._run = run
        self._reader = _HubReader(record, duty, record.parameters.topology, sender)
        self._held: dict[int, bytes] = {}
        self.height = 0

    def replayed(self) -> HubPart:
        """Execute the chain from genesis, without an audit. Raises InvalidBlock and RunError."""
        for entry, applied in replay(self._chain):
            self.add(entry.block, applied)
        return self.part

    def add(self, block: Block, applied: Applied) -> None:
        """Add the next block. Raises RunError if an agreement does not follow from the messages."""
        record, checks = self.part
        books = HubIntervals.of(applied.state.view)
        entry = LedgerBlock(block, applied.receipts, None)
        checks.add(block, applied)
        if checks.tree and checks.finding is not None:
            raise RunError(f"{self._chain.name}, height {block.header.height}: {checks.finding.reason}")
        shipments = record.shipments
        forwarded = {name: len(own) for name, own in shipments.forwarded.items()}
        arrived = len(shipments.sent)
        record.follow(books)
        record.suspensions.follow(books, entry)
        known = len(record.ended)
        self._reader.add_block(entry, books.chains(), books.ties_out)
        ended = [one.interval for one in record.ended[known:]]
        record.accounts.follow(books, entry, ended, shipments.sent[arrived:])
        record.sheets.follow(books, ended, shipments.sent[arrived:], _from_above(entry))
        for name, own in shipments.forwarded.items():
            record.sheets.add_results(name, own[forwarded.get(name, 0) :])
        for place in () if checks.tree else range(known, len(record.ended)):
            self._add_grid(place, books)
        self.height = block.header.height

    def _add_grid(self, place: int, books: HubIntervals) -> None:
        """Give an interval that has just ended the grid of its time, and the exports that regions may hold."""
        record = self.part.history
        run = self._run
        assert run is not None, "this hub is in no tree"
        held = self._held
        interval = record.ended[place].interval
        ended = replace(record.ended[place], summaries=books.summaries(interval.start_s))
        if run.later:
            ended = replace(ended, of_terms=run.public_in(interval))
            held = held if not place or record.ended[place - 1].of_terms is ended.of_terms else {}
        if held:
            public = ended.public(run.public).without_ties(ended.ties_out)
            held_w = {k: fixed_injection_w(k, public, record.parameters.asset, held[k]) for k in held}
            ended = replace(ended, last_agreed_w=held_w)
        record.ended[place] = ended
        self._held = held | books.held_injections()


def read_hub_history(run: RunLedgers, parts: Mapping[str, HubPart] | None = None) -> HubHistory:
    """Read the chains of the hubs, or join their `parts` if these have been read.

    Raises InvalidBlock if a block is not valid, and RunError if an agreement does not follow from the messages.
    """
    if not run.hubs:
        return _without_hub(RegionIntervals.of(run.hub.view()).parameters.asset)
    if run.hub.is_format_2:
        view = run.hub.view()
        record = HubHistory(HubIntervals.of(view).parameters, tie_rules=first_tie_rules(HubIntervals.of(view)))
        _read_format_2(run, record)
        return record
    parts = parts or {chain.name: HubFollower(chain, run).replayed() for chain in (*run.groups, run.hub)}
    for part in parts.values():
        part.checks.tree = run.tree
    if run.tree is not None:
        return _read_tree(run, run.tree, parts)
    record, checks = parts[run.hub.name]
    record.replays = [checks]
    record.optimum = joint_optimum(record.replays)
    return record


def read_kept_hubs(run: RunLedgers) -> HubHistory:
    """Read the blocks that the hubs have kept. Without an earlier state, the intervals have no `agreement`."""
    if not run.hubs:
        return read_hub_history(run)
    parts = {}
    for chain in run.hubs:
        books = HubIntervals.of(view := chain.view())
        part = parts[chain.name] = HubHistory(books.parameters, view=view)
        sender = chain.name if run.tree and chain.name != run.tree.top else HUB_SENDER
        reader = _HubReader(part, None, books.parameters.topology, sender, lacks_blocks=True)
        chain_ids = books.chains()
        for entry in kept_blocks(chain):
            reader.add_block(entry, chain_ids, lambda interval: ())
    if run.tree is None:
        return parts[run.hub.name]
    record = _joined(run, run.tree, parts)
    excluded: dict[Interval, set[int]] = {}
    for part in parts.values():
        for ended in part.ended:
            members = (part.parameters.regions[place] for place in ended.excluded)
            excluded.setdefault(ended.interval, set()).update(regions_in(run.tree, members))
    top = parts[run.hub.name]
    record.ended = [replace(ended, excluded=tuple(sorted(excluded[ended.interval]))) for ended in top.ended]
    return record


def _joined(run: RunLedgers, tree: PublicTree, of_hubs: Mapping[str, HubHistory]) -> HubHistory:
    """Return the messages and payments of all hubs of a tree, without their intervals."""
    groups = dict(of_hubs)
    top = groups.pop(run.hub.name)
    record = HubHistory(replace(top.parameters, regions=run.public.interconnection.region_names))
    record.parts = {HUB if run.hub.name == tree.top else run.hub.name: top, **groups}
    record.messages = sorted(
        (one for part in record.parts.values() for one in part.messages), key=lambda one: one.time_ms
    )
    record.shipments.sent = [one for part in record.parts.values() for one in part.shipments.sent]
    return record


def _without_hub(asset: str) -> HubHistory:
    """Return the history for the node of a feeder: a hub without members, of which only the asset is known."""
    numbers = ("opens_s", "duration_s", "step_s", "absent_s", "round_limit", "session_intervals", "collateral")
    unknown: dict[str, Any] = dict.fromkeys(numbers, 0)
    return HubHistory(Parameters(asset, bytes(32), regions=(), **unknown))


def _read_tree(run: RunLedgers, tree: PublicTree, of_hubs: Mapping[str, HubPart]) -> HubHistory:
    """Return the history as if all regions had one hub. An interval is left out until its groups have decided too."""
    replays = {name: part.checks for name, part in of_hubs.items()}
    parts = {name: part.history for name, part in of_hubs.items()}
    unseen = tree.groups.keys() - replays.keys()
    record = _joined(run, tree, parts)
    top = parts.pop(run.hub.name)
    record.replays = [*replays.values()]
    record.optimum = joint_optimum(record.replays)
    ended_in = {name: {one.interval for one in part.ended} for name, part in parts.items()}
    for ended in top.ended:
        interval = ended.interval
        found = {name: one.agreements[interval] for name, one in replays.items() if interval in one.agreements}
        if not ended.coupled:
            excluded = regions_in(tree, (top.parameters.regions[place] for place in ended.excluded))
            record.ended.append(replace(ended, excluded=excluded))
            continue
        taking_part = (
            one for name in found for k, one in enumerate(tree.groups[name]) if k not in found[name].excluded
        )
        if any(name in parts and name not in found and interval not in ended_in[name] for name in taking_part):
            continue
        try:
            whole = joined(tree, found, interval.duration_s, unseen)
        except (ProtocolError, CertificateError) as error:
            raise RunError(f"{interval}: the agreements of the groups do not fit together: {error}") from None
        last = max(
            (one for one in top.messages if one.topic.interval == interval and one.topic.step is Step.DECISION),
            key=lambda one: one.height,
        )
        known = frozenset(member for name in found for member in tree.groups[name]) if unseen else None
        agreement = Agreement(last.topic, whole.agreed, whole.outcome, {}, last.time_ms, whole.curves, known)
        record.ended.append(
            replace(ended, excluded=whole.excluded, agreement=agreement, unwatched_ties=whole.unwatched_ties)
        )
    return record


def _read_format_2(run: RunLedgers, record: HubHistory) -> None:
    """Read a chain of the first release, whose blocks cannot be executed again."""
    chains = [region.genesis.chain_id for region in run.regions]
    couplings = Couplings(run.public, chains, holds=record.parameters.holds)
    reader = _HubReader(record, couplings, nonce_topology(record.parameters.topology, record.parameters.asset))
    for entry in read_blocks(run.hub):
        for statement, receipt in _statements(entry):
            couplings.add_statement(statement)
            for event in receipt.events:
                couplings.add_event(event)
        reader.add_block(entry, chains, couplings.ties_out)


def _statements(entry: LedgerBlock) -> Iterator[tuple[Statement, Receipt]]:
    return ((Statement.decode(one.content), receipt) for one, receipt in entry.done() if one.kind == STATEMENT)


def _from_above(entry: LedgerBlock) -> Iterator[Shipment]:
    """Yield the shipments that a group has copied from the hub above it."""
    for statement, _ in _statements(entry):
        is_own_batch = statement.chain_id == entry.header.chain_id and statement.topic.step is Step.SHIPMENTS
        if is_own_batch and isinstance(copied := decode_hub_message(statement.message), Computed):
            yield from Batch.decode(copied.message).shipments


class _HubReader:
    """Reads the hub's chain block by block, and keeps the state of the current interval."""

    def __init__(
        self,
        record: HubHistory,
        duty: HubDuty | Couplings | None,
        topology: bytes,
        name: str = HUB_SENDER,
        *,
        lacks_blocks: bool = False,
    ) -> None:
        """Without a `duty`, the ended intervals get no agreement. `name` is the sender of the hub's own statements.

        With `lacks_blocks`, the settlements that rest on earlier blocks are left out.
        """
        self._lacks_blocks = lacks_blocks
        self._name = name
        self.record = record
        self._duty = duty
        self._topology = topology
        self._names: dict[bytes, str] = {}
        self._agreement: Agreement | None = None
        self._purposes: dict[bytes, tuple[Interval, Purpose]] = {}
        """The interval and purpose of each netting, by its nonce."""
        self._open_payments: dict[SettlementId, tuple[Leg, ...]] = {}

    def add_block(self, entry: LedgerBlock, chains: Sequence[bytes], ties_out: _TiesOut) -> None:
        """Add the next block. `chains` has the chain id of each region."""
        self._names = {chain: name for name, chain in self.record.by_region(chains).items()}
        for statement, receipt in _statements(entry):
            if statement.chain_id == entry.header.chain_id:
                if statement.topic.step is Step.SHIPMENTS:  # A group has copied its results from the hub above.
                    continue
                self._add_message(entry, statement, self._name)
                self._add_agreement(entry, statement.topic, decode_hub_message(statement.message))
            elif statement.topic.step is Step.SHIPMENTS:
                self._add_batch(self._names[statement.chain_id], Batch.decode(statement.message))
            elif statement.topic.step is Step.OUTAGE:  # Outages do not belong to the rounds of an interval.
                self.record.has_outages = True
            else:
                self._add_region_statement(entry, statement, receipt)
        self.record.results += (Result.decode(one.content) for one, _ in entry.done() if one.kind == RESULT)
        for transaction, receipt in entry.done():
            for opened in _opened_by(receipt) if transaction.kind == BANK_PAYMENT else ():
                # Only an execution follows the stakes.
                owing = [*self.record.accounts.stakes, *(one.posted.interval for one in self.record.posted[-1:])]
                for interval in [max(owing)] if owing else [ended.interval for ended in self.record.ended[-1:]]:
                    self._purposes[opened.opening.open.nonce] = (interval, Purpose.SUSPENSION)
        self.record.unbilled += unbilled_in(entry.receipts)
        for receipt in entry.receipts:
            for event in receipt.events:
                self._add_event(entry, event, ties_out)

    def _add_batch(self, sender: str, batch: Batch) -> None:
        for shipment in batch.shipments:
            self.record.shipments.sent.append((sender, shipment))
            if shipment.declaration and shipment.declaration.imports_wh:
                rows = tuple(Metered(*reading) for reading in shipment.declaration.imports_wh)
                self.record.tie_meters.setdefault(shipment.interval, {})[sender] = rows

    def _add_region_statement(self, entry: LedgerBlock, statement: Statement, receipt: Receipt) -> None:
        name, interval = self._names[statement.chain_id], statement.topic.interval
        self._add_message(entry, statement, name)
        if statement.topic.step is Step.TIES:
            self.record.tie_meters.setdefault(interval, {})[name] = TieMeters.decode(statement.message).rows
        for opened in _opened_by(receipt):
            # `_add_message` has registered all regular nettings, so an unknown nonce must belong to a repayment.
            self._purposes.setdefault(opened.opening.open.nonce, (interval, Purpose.REPAYMENT))

    def _add_message(self, entry: LedgerBlock, statement: Statement, sender: str) -> None:
        header, topic = entry.header, statement.topic
        self.record.messages.append(Message(topic, sender, len(statement.message), header.height, header.time_ms))
        about = (topic.interval, self._topology, self.record.parameters.asset)
        self._purposes[netting_nonce(*about)] = (topic.interval, Purpose.COUPLING)
        self._purposes[exchange_nonce(*about)] = (topic.interval, Purpose.EXCHANGE)
        self._purposes[shipments_nonce(topic.interval)] = (topic.interval, Purpose.SHIPMENTS)
        self._purposes[suspension_nonce(topic.interval)] = (topic.interval, Purpose.SUSPENSION)

    def _add_agreement(self, entry: LedgerBlock, topic: Topic, message: HubMessage) -> None:
        if isinstance(message, Blamed) and message.reason.endswith(SUSPENDED):
            self.record.suspensions.declared.add(topic.interval)
        if not isinstance(message, Agreed):
            return
        self.record.transfers[topic.interval] = {one.name: one.amount for one in message.regions}
        if self._duty is None:
            return
        outcome = self._duty.outcome
        if outcome is None:
            raise RunError(
                f"hub, height {entry.header.height}: {topic} does not follow from the chain: {self._duty.fault}"
            )
        held = {region.index: _whole_w(region) for region in self._duty.stand_ins}
        self._agreement = Agreement(topic, message, outcome, held, entry.header.time_ms)

    def _add_event(self, entry: LedgerBlock, event: Event, ties_out: _TiesOut) -> None:
        if event.kind == END_EVENT:
            self._end_interval(entry, event, ties_out)
        elif event.kind == POSTED_EVENT:
            header = entry.header
            self.record.posted.append(SheetVersion(Posted.decode(event.payload), header.height, header.time_ms))
        elif event.kind == EXCHANGE_EVENT:
            self.record.exchanges.append(AmountsDue.decode(event.payload))
        elif event.kind == ESCROW_EVENT:
            change = decode_escrow_event(event.payload)
            if isinstance(change, Opened):
                self._add_opened(change, entry.header.time_ms)
            elif isinstance(change, Decided):
                self._add_decided(change, entry.header.time_ms)

    def _add_opened(self, opened: Opened, time_ms: int) -> None:
        sid, opening = opened.sid, opened.opening.open
        if opening.kind is Kind.NETTING and self._lacks_blocks and opening.nonce not in self._purposes:
            return
        if opening.kind is Kind.NETTING:
            self.record.nettings[sid] = Netting(*self._purposes[opening.nonce], sid, opening.legs, time_ms)
        else:
            self._open_payments[sid] = opening.legs

    def _add_decided(self, decided: Decided, time_ms: int) -> None:
        record, netting = self.record, self.record.nettings.get(decided.sid)
        if netting is not None:
            record.nettings[decided.sid] = replace(netting, outcome=decided.outcome, decided_ms=time_ms)
        elif decided.outcome is Outcome.COMMIT and (decided.sid in self._open_payments or not self._lacks_blocks):
            record.payments[decided.sid] = self._open_payments[decided.sid]

    def _end_interval(self, entry: LedgerBlock, event: Event, ties_out: _TiesOut) -> None:
        ended = Ended.decode(event.payload)
        interval, coupled, excluded = ended.interval, ended.coupled, ended.excluded
        agreement = self._agreement if coupled else None
        if coupled and self._duty is not None and (agreement is None or agreement.topic.interval != interval):
            raise RunError(f"hub, height {entry.header.height}: {interval} is coupled, but has no agreed result")
        time_ms = entry.header.time_ms
        self.record.ended.append(EndedInterval(interval, coupled, excluded, agreement, time_ms, ties_out(interval)))
        self._agreement = None


def _opened_by(receipt: Receipt) -> Iterator[Opened]:
    for event in receipt.events:
        change = decode_escrow_event(event.payload) if event.kind == ESCROW_EVENT else None
        if isinstance(change, Opened):
            yield change


def _whole_w(region: ExcludedRegion) -> IntArray:
    return from_fine(region.fixed_injection_fine).round().astype(np.int64)
