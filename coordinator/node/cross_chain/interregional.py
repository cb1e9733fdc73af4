"""Starts the services that connect a node's chains: registration of regions, relays, intervals and invoices."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from coordinator.consensus.signing import Scheme, Signer
from coordinator.escrow.chain.registration import is_hub, member_section, region_section
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.metering.witness import Witness
from coordinator.interval.validator.feeder_duty import FeederDuty
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.region_duty import RegionDuty
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.group_duty import GroupDuty
from coordinator.interval.validator.tree.member_duty import MemberDuty
from coordinator.interval.validator.tree.round import GroupKnowledge
from coordinator.interval.validator.tree.top_duty import TopDuty
from coordinator.interval.validator.tree.watch import TreeWatch
from coordinator.interval.validator.verdicts import HubWatch
from coordinator.ledger.machine.genesis import Genesis
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.tree.public import PublicTree
from coordinator.node.cross_chain.accepted_loss import accepted_loss_ms
from coordinator.node.cross_chain.binding import Binder
from coordinator.node.cross_chain.differences import Difference
from coordinator.node.cross_chain.escrow_reader import EscrowReader
from coordinator.node.cross_chain.feeder_engine import FeederEngine
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.cross_chain.hub_blocks import HubBlocks
from coordinator.node.cross_chain.interval_engine import Duty, IntervalEngine
from coordinator.node.cross_chain.mailbox import Mailboxes
from coordinator.node.cross_chain.own_transactions import ForwardedTransactions, OwnTransactions
from coordinator.node.cross_chain.reconciling import Reconciler
from coordinator.node.cross_chain.region_seat import RegionSeat
from coordinator.node.cross_chain.registering import members_of, register, register_outlined
from coordinator.node.cross_chain.relay import Relay, Side
from coordinator.node.cross_chain.signing_engine import SIGNATURE_CHANNEL, Post, SigningEngine
from coordinator.node.cross_chain.turns import Absent
from coordinator.node.hosting.final_chain import Ledger
from coordinator.node.hosting.host import ChainHost
from coordinator.node.hosting.invoicing import Invoicing
from coordinator.node.network.transport import Chain
from coordinator.node.network.waiting import first_error
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import (
    PublicFiles,
    feeder_knowledge,
    first_files,
    has_intervals,
    hub_knowledge,
    read_terms,
    region_knowledge,
)
from coordinator.node.setup.log import Log
from coordinator.node.setup.members import validator_of
from coordinator.node.setup.metrics import NodeMetrics
from gridaccord_base.errors import ConfigurationError


class Interregional:
    """The services that connect one node's chains. Without a hub, it only confirms invoices."""

    def __init__(
        self,
        home: Home,
        hosts: Mapping[bytes, ChainHost],
        followed: Mapping[bytes, FollowedChain],
        signer: Signer,
        post: Post,
        log: Log,
        absent: Absent = frozenset,
        scheme: Scheme | None = None,
    ) -> None:
        """The node validates the chains in `hosts`. It only follows the chains in `followed`.

        Raises ConfigurationError.
        """
        self._hosts = hosts
        self._followed = followed
        self._signer = signer
        self._post = post
        self._absent = absent
        self._scheme = scheme
        self._log = log
        self._name = me = validator_of(home.settings.organization)
        self._forwarded = {chain_id: ForwardedTransactions(chain, signer, me) for chain_id, chain in followed.items()}
        ledgers: dict[bytes, tuple[Genesis, Ledger]] = {
            **{chain_id: (host.genesis, host.writer) for chain_id, host in hosts.items()},
            **{chain_id: (chain.genesis, chain.ledger) for chain_id, chain in followed.items()},
        }
        settling = {chain_id: one for chain_id, one in ledgers.items() if _settles(one[0])}
        self.readers = {chain_id: EscrowReader(ledger) for chain_id, (_, ledger) in settling.items()}
        """Readers by chain id, for the chains that take part in settlements."""
        hubs = [chain_id for chain_id, (genesis, _) in settling.items() if is_hub(genesis)]
        self._members = members_of(home, [] if home.settings.mirror_of else hubs)  # A mirror must sign nothing.
        """The regions and groups of each hub. Only a tree of groups has more than one hub."""
        self._home = home
        self._engines: dict[bytes, IntervalEngine] = {}
        self._feeder_engine: FeederEngine | None = None
        self._reconcilers: dict[bytes, Reconciler] = {}
        self._relays: list[Relay] = []
        self._grid = PublicFiles()
        self._binders: list[Binder] = []

    async def open(self) -> None:
        """Open the ledgers and create the engines of hubs and bidding feeders. The chains must be open already.

        Raises StoreError and ConfigurationError.
        """
        for reader in self.readers.values():
            await asyncio.wrap_future(reader.submit(reader.open))
        if feeders := [*filter(None, map(self._feeder_seat, self._hosts.values()))]:
            self._feeder_engine = FeederEngine(
                self._name, self._signer, feeders, self._post, self._log, self._absent, self._scheme
            )
        for hub in map(self._side, self._members):
            if has_intervals(hub.host.genesis):
                self._engines[hub.host.genesis.chain_id] = self._create_engine(hub)
            for chain_id in (member.chain_id for member in self._members[hub.host.genesis.chain_id]):
                if host := self._hosts.get(chain_id):
                    accepted_ms = accepted_loss_ms(self._home.chain_folder(host.genesis.name))
                    seat = self.seats.get(host.genesis.name)
                    self._reconcilers[chain_id] = Reconciler(hub, self._side(chain_id), seat, accepted_ms, self._log)

    def _feeder_seat(self, host: ChainHost) -> RegionSeat | None:
        """Return the seat of a chain that bids in a parent region, or None. Raises ConfigurationError."""
        state = host.durable_state.view
        if (parent := parent_of(RegionIntervals.of(state))) is None:
            return None
        folder = self._home.chain_folder(host.genesis.name)
        duty = FeederDuty(feeder_knowledge(state, folder), parent)
        side = self._side(host.genesis.chain_id)
        self._binders.append(Binder(side, host, folder, self._name))
        return RegionSeat(side, duty, Witness(state, duty.known.grid, duty.known.public.interconnection, duty.grid_in))

    @property
    def _all_engines(self) -> list[SigningEngine]:
        return [*self._engines.values(), *([self._feeder_engine] if self._feeder_engine else [])]

    def _create_engine(self, hub: Side) -> IntervalEngine:
        """Create the engine of a hub. Raises ConfigurationError if the grid's files are missing or do not match."""
        view, genesis = hub.host.durable_state.view, hub.host.genesis
        folder = self._home.chain_folder(genesis.name)
        public, tree = self._grid.read(folder, view)
        public_under = partial(read_terms, folder, view)
        members = (self._hosts.get(member.chain_id) for member in self._members[genesis.chain_id])
        regions = [host for host in members if host and has_intervals(host.genesis) and not is_hub(host.genesis)]
        is_validator = genesis.chain_id in self._hosts
        transcript = Transcript()
        duty: Duty | None = None
        watch: HubWatch | None = None
        above = None
        if tree is None:
            watch = HubDuty(hub_knowledge(view, public), transcript, public_under)
            duty = watch if is_validator else None
        else:
            group = GroupKnowledge(tree, genesis.name)
            watch = TreeWatch(group, transcript) if regions else None
            if is_validator and (above := self._above(genesis, tree)):
                duty = GroupDuty(group, transcript, above.transcript, above.verdicts)
            elif is_validator:
                duty = TopDuty(group, transcript)
        blocks = self._blocks(hub, transcript, watch)
        self._binders.append(Binder(hub, hub.host, folder, self._name))
        # The further processes of an organization have no streams to the hub's validators.
        reaches_hub = not _has_own_node(hub)
        seats = []
        for host in regions:
            state, folder = host.durable_state.view, self._home.chain_folder(host.genesis.name)
            under = partial(_knowledge_under, host, folder, public_under)
            first = first_files(state)
            known = under(first) if first else region_knowledge(state, public, folder)
            if tree is None:
                own = RegionDuty(known, transcript, None, under, blocks.verdicts, rehearses=reaches_hub)
            else:
                own = MemberDuty(known, tree, transcript, blocks.verdicts)
            witness = Witness(state, known.grid, known.public.interconnection, own.grid_in)
            seats.append(RegionSeat(self._side(host.genesis.chain_id), own, witness))
            self._binders.append(Binder(seats[-1].side, hub.host, folder, self._name))
        return IntervalEngine(
            self._name,
            self._signer,
            hub,
            transcript,
            duty,
            seats,
            self._post,
            self._log,
            self._absent,
            above,
            self._scheme,
            blocks,
        )

    def _blocks(self, hub: Side, transcript: Transcript, watch: HubWatch | None) -> HubBlocks:
        """Return the blocks of a hub. If the organization's own node validates the hub, that node checks them."""
        folder = self._home.chain_folder(hub.host.genesis.name)
        return HubBlocks(hub, transcript, None if _has_own_node(hub) else watch, folder)

    def check_files(self) -> None:
        """Raise ConfigurationError if a file has changed that one of the chains binds."""
        for binder in self._binders:
            binder.check()

    def _above(self, hub: Genesis, tree: PublicTree) -> HubBlocks | None:
        """Return the hub above a group, or None for the top hub. Raises ConfigurationError if the node lacks it."""
        section = member_section(hub)
        if section is not None and section.hub_chain_id not in self._members:
            remedy = "list that hub under `chains` or `follows` in node.yaml"
            raise ConfigurationError(f"chain {hub.name}: its validators must read the hub above this group; {remedy}")
        if section is None:
            return None
        side = self._side(section.hub_chain_id)
        transcript = Transcript()
        return self._blocks(side, transcript, TreeWatch(GroupKnowledge(tree, side.host.genesis.name), transcript))

    @property
    def seats(self) -> dict[str, RegionSeat]:
        """The regions that this node validates and that have market intervals, by name."""
        return {seat.side.host.genesis.name: seat for engine in self._all_engines for seat in engine.seats}

    @property
    def mailboxes(self) -> dict[bytes, Chain]:
        """Maps SIGNATURE_CHANNEL to the engines' mailboxes. Empty before `open`, or if the hub runs no market."""
        of_chain = {chain_id: one.mailbox for one in self._all_engines for chain_id in one.signing_chains}
        return {SIGNATURE_CHANNEL: Mailboxes(of_chain)} if of_chain else {}

    async def run(self) -> None:
        """Run all services until cancelled. Raises the first error that stops one of them."""
        try:
            await self._run()
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for hub_id, members in self._members.items():
                hub = self._side(hub_id)
                if hub_id in self._hosts:
                    tasks.create_task(register(hub.host, hub.own, self._name, members, self._log))
                    tasks.create_task(register_outlined(hub.host, hub.own, self._name, self._home, self._log))
                for member in members:
                    if member.chain_id in self._hosts:
                        relay = Relay(hub, self._side(member.chain_id), self._name, self._log, self._absent)
                        self._relays.append(relay)
                        reconciler = self._reconcilers[member.chain_id]
                        tasks.create_task(reconciler.run())
                        tasks.create_task(_relay_when_current(relay, reconciler))
            for engine in self._all_engines:
                tasks.create_task(engine.run())
            for binder in self._binders:
                tasks.create_task(binder.run())
            for host in self._hosts.values():
                own = OwnTransactions(host, self._signer, self._name)
                tasks.create_task(Invoicing(host, own.submit, self._name, self._log).run())
            await asyncio.Event().wait()

    def _side(self, chain_id: bytes) -> Side:
        reader, host = self.readers[chain_id], self._hosts.get(chain_id)
        if host is not None:
            return Side(host, reader, OwnTransactions(host, self._signer, self._name))
        return Side(self._followed[chain_id], reader, self._forwarded[chain_id])

    @property
    def fault(self) -> str:
        """The reason why this node cannot sign statements about intervals, or an empty string."""
        return next((engine.fault for engine in self._all_engines if engine.fault), "")

    @property
    def has_due_work(self) -> bool:
        """True if a statement is due, or if a chain lacks a proof from another one."""
        return any(engine.has_work for engine in self._engines.values()) or any(one.has_work for one in self._relays)

    def uncleared(self) -> dict[str, str]:
        """Return the regions whose markets this node cannot clear, each with the reason."""
        return {name: reason for name, seat in self.seats.items() if (reason := seat.duty.uncleared)}

    @property
    def differences(self) -> list[Difference]:
        """The lasting differences in the books of the regions that this node validates."""
        return [difference for reconciler in self._reconcilers.values() for difference in reconciler.differences]

    def is_restoring(self, chain_id: bytes) -> bool:
        """Return whether a chain may still have to apply again what its hub has settled."""
        return chain_id in self._reconcilers and self._reconcilers[chain_id].is_restoring

    def show(self, metrics: NodeMetrics) -> None:
        """Set the metrics of the current coupling: attempt, round, and excluded regions."""
        for hub_id in self._engines:
            host = self._hosts.get(hub_id) or self._followed[hub_id]
            books = HubIntervals.of(host.durable_state.view)
            running = books.running
            if running is None:
                metrics.set_coupling(host.genesis.name, 0, 0, len(books.absent))
            else:
                metrics.set_coupling(host.genesis.name, running.attempt + 1, running.round, len(books.missing(running)))

    async def close(self) -> None:
        """Release the files."""
        for engine in self._all_engines:
            await asyncio.to_thread(engine.close)
        for reader in self.readers.values():
            await asyncio.to_thread(reader.close)


async def _relay_when_current(relay: Relay, reconciler: Reconciler) -> None:
    await reconciler.wait_for_hub()
    await relay.run()


def _knowledge_under(
    region: ChainHost, folder: Path, public_under: Callable[[bytes], PublicNetwork], files: bytes
) -> RegionKnowledge:
    return region_knowledge(region.durable_state.view, public_under(files), folder, files)


def _has_own_node(hub: Side) -> bool:
    return isinstance(hub.host, FollowedChain) and hub.host.has_own_node


def _settles(genesis: Genesis) -> bool:
    return is_hub(genesis) or region_section(genesis) is not None
