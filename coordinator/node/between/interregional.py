"""Starts the services that connect a node's chains: registration of regions, relays, and the interval engine."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from coordinator.consensus.signing import Signer
from coordinator.escrow.ledger.registration import is_hub, region_section
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.metering.witness import Witness
from coordinator.interval.party.hub_duty import HubDuty
from coordinator.interval.party.region_duty import RegionDuty
from coordinator.interval.party.transcript import Transcript
from coordinator.ledger.machine.genesis import Genesis
from coordinator.node.between.escrow_reader import EscrowReader
from coordinator.node.between.following import FollowedChain
from coordinator.node.between.interval_engine import SIGNATURE_CHANNEL, IntervalEngine, Post, RegionSeat
from coordinator.node.between.own_transactions import ForwardedTransactions, OwnTransactions
from coordinator.node.between.registering import regions_of, register
from coordinator.node.between.relay import Relay, Side
from coordinator.node.between.turns import Absent
from coordinator.node.chain.final_chain import Ledger
from coordinator.node.chain.host import ChainHost
from coordinator.node.network.transport import Chain
from coordinator.node.network.waiting import first_error
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import has_intervals, hub_knowledge, read_public, region_knowledge
from coordinator.node.setup.log import Log
from coordinator.node.setup.members import validator_of
from coordinator.node.setup.metrics import NodeMetrics


class Interregional:
    """The services that connect one node's chains. A node without a hub has none."""

    def __init__(
        self,
        home: Home,
        hosts: Mapping[bytes, ChainHost],
        followed: Mapping[bytes, FollowedChain],
        signer: Signer,
        post: Post,
        log: Log,
        absent: Absent = frozenset,
    ) -> None:
        """The node validates the chains in `hosts`. It only follows the chains in `followed`.

        Raises ConfigurationError.
        """
        self._hosts = hosts
        self._followed = followed
        self._signer = signer
        self._post = post
        self._absent = absent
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
        self._hub = hubs[0] if hubs else None
        self._regions = () if self._hub is None else regions_of(home, self._hub)
        self._home = home
        self._engine: IntervalEngine | None = None

    async def open(self) -> None:
        """Open the ledgers and create the interval engine. The chains must be open already. Raises StoreError."""
        for reader in self.readers.values():
            await asyncio.wrap_future(reader.submit(reader.open))
        if self._hub is not None:
            hub = self._side(self._hub)
            self._engine = self._create_engine(hub) if has_intervals(hub.host.genesis) else None

    def _create_engine(self, hub: Side) -> IntervalEngine:
        """Create the interval engine. Raises ConfigurationError if the grid's files are missing or do not match."""
        view = hub.host.durable_state.view
        public = read_public(self._home.chain_folder(hub.host.genesis.name), HubIntervals.of(view).parameters.topology)
        seats, transcript = [], Transcript()
        for region in self._regions:
            host = self._hosts.get(region.chain_id)
            if host is not None and has_intervals(host.genesis):
                folder = self._home.chain_folder(host.genesis.name)
                known = region_knowledge(host.durable_state.view, public, folder)
                own = RegionDuty(known, transcript)
                witness = Witness(host.durable_state.view, known.grid, public.interconnection, own.grid_in)
                seats.append(RegionSeat(self._side(region.chain_id), own, witness))
        is_seated = hub.host.genesis.chain_id in self._hosts
        duty = HubDuty(hub_knowledge(view, public), transcript) if is_seated else None
        return IntervalEngine(
            self._name, self._signer, hub, transcript, duty, seats, self._post, self._log, self._absent
        )

    @property
    def seats(self) -> dict[str, RegionSeat]:
        """The regions that this node validates and that have market intervals, by name."""
        seats = () if self._engine is None else self._engine.seats
        return {seat.side.host.genesis.name: seat for seat in seats}

    @property
    def mailboxes(self) -> dict[bytes, Chain]:
        """Maps SIGNATURE_CHANNEL to the engine's mailbox. Empty before `open`, or if the hub runs no market."""
        return {} if self._engine is None else {SIGNATURE_CHANNEL: self._engine.mailbox}

    async def run(self) -> None:
        """Run all services until cancelled. Raises the first error that stops one of them."""
        try:
            await self._run()
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            if self._hub is not None:
                hub = self._side(self._hub)
                if self._hub in self._hosts:
                    tasks.create_task(register(hub.host, hub.own, self._name, self._regions, self._log))
                for region in self._regions:
                    if region.chain_id in self._hosts:
                        relay = Relay(hub, self._side(region.chain_id), self._name, self._log, self._absent)
                        tasks.create_task(relay.run())
            if self._engine is not None:
                tasks.create_task(self._engine.run())
            await asyncio.Event().wait()

    def _side(self, chain_id: bytes) -> Side:
        reader, host = self.readers[chain_id], self._hosts.get(chain_id)
        if host is not None:
            return Side(host, reader, OwnTransactions(host, self._signer, self._name))
        return Side(self._followed[chain_id], reader, self._forwarded[chain_id])

    @property
    def fault(self) -> str:
        """The reason why this node cannot sign statements about intervals, or an empty string."""
        return "" if self._engine is None else self._engine.fault

    def show(self, metrics: NodeMetrics) -> None:
        """Set the metrics of the current coupling: attempt, round, and excluded regions."""
        if self._hub is None or self._engine is None:
            return
        host = self._hosts.get(self._hub) or self._followed[self._hub]
        books = HubIntervals.of(host.durable_state.view)
        running = books.running
        if running is None:
            metrics.set_coupling(host.genesis.name, 0, 0, len(books.absent))
        else:
            metrics.set_coupling(host.genesis.name, running.attempt + 1, running.round, len(running.excluded))

    async def close(self) -> None:
        """Release the files."""
        if self._engine is not None:
            await asyncio.to_thread(self._engine.close)
        for reader in self.readers.values():
            await asyncio.to_thread(reader.close)


def _settles(genesis: Genesis) -> bool:
    return is_hub(genesis) or region_section(genesis) is not None
