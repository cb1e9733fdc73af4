"""Makes a process of a consortium faulty for a while, and then repairs it."""

from __future__ import annotations

import asyncio
import signal

from actors.virtual_time.network import Network
from coordinator.ledger.machine.misconduct import offences
from tests.coordinator.node.consortium_harness import HUB, ORGANIZATIONS, REGIONS, Consortium
from tests.coordinator.node.manifests.plan import Fault, FaultKind
from tests.coordinator.node.manifests.recomputation import height_of

CHAINS = (HUB, *REGIONS)
PATIENCE_S = 90.0
"""A peer that sent garbage must wait up to a minute to reconnect."""
_BLOCKS = 2
_BYZANTINE = ("-m", "tests.coordinator.node.byzantine.validators")
_NEXT_VERSION = ("-m", "tests.coordinator.node.versioned")
_OTHER_PROGRAM = (FaultKind.BYZANTINE, FaultKind.OTHER_VERSION)


class Faults:
    """The faults in one consortium."""

    def __init__(self, consortium: Consortium, network: Network) -> None:
        self._consortium = consortium
        self._network = network

    async def happen(self, fault: Fault) -> None:
        """Start a fault, hold it and end it. If a quorum is left, hold the fault until the quorum has made blocks."""
        consortium = self._consortium
        others = [name for name in ORGANIZATIONS if name not in fault.nodes]
        await asyncio.sleep(fault.at_ms / 1000)
        heights = {} if fault.stops_finality else {chain: self.height(others[0], chain) for chain in CHAINS}
        streams = self._streams(fault.nodes[0], others)
        self._begin(fault)
        if fault.kind in _OTHER_PROGRAM:
            await self._connected_again(fault.nodes[0], others, streams)
        await asyncio.sleep(fault.hold_ms / 1000)
        for chain, height in heights.items():
            for name in others:

                async def finalizes(name: str = name, chain: str = chain, height: int = height) -> bool:
                    return self.height(name, chain) >= height + _BLOCKS

                await consortium.until(f"{name} finalizes on {chain} during {fault}", finalizes, PATIENCE_S)
        if fault.mode == "equivocate":
            await self._convicted(fault.nodes[0], others)
        self._end(fault)

    def height(self, name: str, chain: str) -> int:
        """Return the height of the last durable block on a node."""
        return height_of(self._consortium.ledger(name, chain))

    def _streams(self, name: str, others: list[str]) -> list[int]:
        """Return how often each of the others has connected to a node."""
        line = '"event": "connected", "node": "{}", "peer": "{}"'
        return [self._consortium.log(other).count(line.format(other, name)) for other in others]

    async def _connected_again(self, name: str, others: list[str], before: list[int]) -> None:
        async def connected() -> bool:
            return all(now > then for now, then in zip(self._streams(name, others), before, strict=True))

        await self._consortium.until(f"{name} is connected as another program", connected, PATIENCE_S)

    async def _convicted(self, culprit: str, others: list[str]) -> None:
        for chain in CHAINS:

            async def evidence(chain: str = chain) -> bool:
                views = [self._consortium.state(name, chain).view for name in others]
                return all(offences(view, f"{culprit}-validator") for view in views)

            await self._consortium.until(f"evidence against {culprit} is on {chain}", evidence, PATIENCE_S)

    def _begin(self, fault: Fault) -> None:
        consortium, name = self._consortium, fault.nodes[0]
        match fault.kind:
            case FaultKind.KILL | FaultKind.LOSE_LEDGER | FaultKind.LOSE_DISK:
                consortium.kill(*fault.nodes)
            case FaultKind.RESTART:
                consortium.kill(name, number=signal.SIGTERM)
            case FaultKind.PAUSE:
                consortium.send(name, signal.SIGSTOP)
            case FaultKind.CUT:
                self._network.cut_off = {name}
                self._network.end_broken_calls()
            case FaultKind.SILENCE:
                self._network.silent = {name}
            case FaultKind.OTHER_VERSION:
                consortium.kill(name, number=signal.SIGTERM)
                consortium.start(name, program=_NEXT_VERSION)
            case FaultKind.BYZANTINE:
                consortium.kill(name)
                consortium.start(name, fault.mode, program=_BYZANTINE)
        if fault.kind is FaultKind.LOSE_LEDGER:
            consortium.wipe(name, "sign.guard")
        elif fault.kind is FaultKind.LOSE_DISK:
            consortium.wipe(name)

    def _end(self, fault: Fault) -> None:
        """End a fault as `docs/guides/operate.md` describes for each failure."""
        consortium, name = self._consortium, fault.nodes[0]
        match fault.kind:
            case FaultKind.KILL | FaultKind.RESTART | FaultKind.LOSE_LEDGER:
                for killed in fault.nodes:
                    consortium.start(killed)
            case FaultKind.LOSE_DISK:
                consortium.start(name, "--rejoin")
            case FaultKind.PAUSE:
                consortium.send(name, signal.SIGCONT)
            case FaultKind.CUT | FaultKind.SILENCE:
                self._network.cut_off.clear()
                self._network.silent.clear()
            case FaultKind.OTHER_VERSION | FaultKind.BYZANTINE:
                consortium.restart(name)
