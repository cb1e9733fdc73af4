"""Halts each chain of a node whose ledger file is lost, and says what to do. The other chains go on."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence

from coordinator.ledger.errors import LedgerLost
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.cross_chain.retention import writer_of
from coordinator.node.hosting.host import ChainHost
from coordinator.node.hosting.ledger_watch import LedgerWatch
from coordinator.node.services.alerts import Alert, Kind
from coordinator.runtime import runtime

_LOOK_S = 1.0


class WatchedLedgers:
    """The ledgers of the chains that a node validates or follows."""

    def __init__(self, chains: Sequence[ChainHost | FollowedChain]) -> None:
        self._chains = chains
        self._watches: dict[ChainHost | FollowedChain, LedgerWatch] = {}
        self.lost: list[ChainHost | FollowedChain] = []
        self._alerts: list[Alert] = []

    async def open(self) -> None:
        """Begin to watch the open ledgers."""
        for chain in self._chains:
            writer = writer_of(chain)
            self._watches[chain] = await asyncio.wrap_future(writer.submit(LedgerWatch, writer.store))

    def alerts(self) -> Iterator[Alert]:
        """Yield the alerts about followed chains. A host has its own."""
        return iter(self._alerts)

    async def run(self) -> None:
        """Run until cancelled. An idle chain writes rarely, and so would notice a loss late."""
        while True:
            await asyncio.sleep(runtime().pause_s(_LOOK_S))
            await asyncio.gather(*map(self._check, tuple(self._watches)))

    async def _check(self, chain: ChainHost | FollowedChain) -> None:
        try:
            await asyncio.wrap_future(writer_of(chain).submit(self._watches[chain].check))
        except LedgerLost as error:
            del self._watches[chain]
            self.lost.append(chain)
            if isinstance(chain, ChainHost):
                chain.lose_ledger(error)
                return
            chain.fault = str(error)
            name = chain.genesis.name
            remedy = "stop the node, move ledger.sqlite* away, and start it; it fetches all blocks again"
            self._alerts.append(Alert(Kind.HALTED, f"chain {name} has halted, because {error}: {remedy}", name))
