"""The work of a mirror beside following its chains: it acknowledges each stored block, and takes up changed files.

It also compares itself with its node, rehearses its promotion, and stands aside while `gridaccord recover` carries
that out.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of, statuses_of
from coordinator.node.network.waiting import first_of
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.services.successor import LOOK_S, is_being_promoted, missing_certificate, prepared_trust
from coordinator.node.setup.certificates import write_private
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home, NodeSettings, PeerSettings
from coordinator.node.setup.members import MEMBER, Member, write_settings
from coordinator.node.setup.mirror_files import REMAKE, is_copied, moved_port, read_note, shared_digests, write_note
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError, GridAccordError
from gridaccord_base.settings import read_settings
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import service_pb2 as pb

COMPARE_S = 5.0
LAG_S = 30.0
"""A mirror lags if it may lack a block that is this old."""
_OWN_SETTINGS = ("listen", "metrics", "parties", "mirror_of")
"""These keys of `node.yaml` have addresses. A mirror takes all others from its node."""


@contextmanager
def held_guards(home: Home, first_key: bytes) -> Iterator[None]:
    """Lock the sign guards of a mirror, as a validator does. Raises StoreError if another program has the folder."""
    with ExitStack() as guards:
        for chain in home.settings.chains if home.settings.mirror_of else ():
            if (path := home.chain_folder(chain.name) / "sign.guard").exists():
                guards.enter_context(SignGuard(path, home.genesis(chain.name).chain_id, first_key))
        yield


def readiness(mirror: str, obstacles: Sequence[str]) -> pb.Readiness:
    """Return the verdict about a mirror. Both the mirror and its node show it."""
    verdict = f"is NOT ready to take over: {'; '.join(obstacles)}" if obstacles else "could take over now"
    return pb.Readiness(is_ready=not obstacles, text=f"{mirror} {verdict}")


def mirror_lag_alerts(lag_s: float, mirror: str, remedy: str) -> Iterator[Alert]:
    """Yield the alert about a mirror that lags. Both the mirror and its node show it."""
    if lag_s > LAG_S:
        yield Alert(Kind.MIRROR, f"{mirror} may lack the blocks of the last {lag_s:,.0f} s: {remedy}", "lag")


def lost_blocks(mirror: str, chains: Sequence[str]) -> str:
    """Return the advice about a mirror that is ahead of its node. Both of them show it."""
    problem = f"{mirror} has blocks of {', '.join(chains)} that its node has lost, and may be their last copy"
    remedy = "stop the node, and promote the mirror with `gridaccord recover`"
    return f"{problem}: {remedy}; if you have accepted that loss, keep the mirror's folder aside"


class Mirror:
    """Compares the `chains` and the folder of a mirror with those of its `node`."""

    def __init__(self, home: Home, node: PeerSettings, chains: Mapping[bytes, FollowedChain], trust: Trust) -> None:
        """Raises ConfigurationError."""
        self._home = home
        self._node = node
        self._chains = chains
        self._trust = trust
        self._address = read_settings(home.path / MEMBER, Member).address
        self._note = read_note(home.path)
        if self._note.former_key:
            raise ConfigurationError(f"{home.path}: this mirror's promotion has begun; repeat `gridaccord recover`")
        self._complete_s: float | None = None
        """The last time up to which the mirror surely has all blocks of the node."""
        self._awaited: tuple[float, Mapping[str, int]] | None = None
        """A time, and the node's heights at that time, which the mirror has not reached yet."""
        self._problem = ""
        self._lacking: set[str] = set()
        """The chains whose last block the node lacked at the last comparison."""
        self._found_obstacles = ["it has just started"]
        """The result of the last rehearsal."""

    @property
    def lag_s(self) -> float:
        """The age of the oldest block that the mirror may lack."""
        if self._complete_s is not None:
            return runtime().monotonic_s() - self._complete_s
        oldest_ms = min((chain.durable_state.header.time_ms for chain in self._chains.values()), default=0)
        return runtime().time_s() - oldest_ms / 1000

    def _lost_chains(self) -> list[str]:
        names = {chain.genesis.name for chain in self._chains.values() if chain.has_fork}
        return sorted(names | self._lacking)

    def alerts(self) -> Iterator[Alert]:
        """Yield the alerts about a lag, and about files that a promotion would lack."""
        if lost := self._lost_chains():  # Every other remedy may erase these blocks.
            yield Alert(Kind.MIRROR, lost_blocks("this mirror", lost), "ahead")
            return
        faults = (f"{chain.genesis.name}, {chain.fault}; {REMAKE}" for chain in self._chains.values() if chain.fault)
        remedy = self._problem or next(faults, f"see `source left` in its log; if the node erased the blocks, {REMAKE}")
        yield from mirror_lag_alerts(self.lag_s, "this mirror", remedy)
        if outdated := self._note.outdated:
            yield Alert(Kind.MIRROR, f"this mirror lacks the node's {some_of(outdated)}: {REMAKE}", "files")

    def readiness(self) -> pb.Readiness:
        """Return whether one command could promote this mirror now."""
        if lost := self._lost_chains():
            return pb.Readiness(text=lost_blocks(f"the mirror at {self._address}", lost))
        obstacles = [*self._found_obstacles]
        if outdated := self._note.outdated:
            obstacles.append(f"it lacks the node's {some_of(outdated)} ({REMAKE})")
        # Once the node is lost, the lag grows without any further loss.
        if self.lag_s > LAG_S and not self._problem:
            obstacles.append("it is behind its node")
        for chain in self._chains.values():
            seated = committee(chain.durable_state.view, CURRENT)
            if chain.fault:
                obstacles.append(f"it no longer follows {chain.genesis.name} ({REMAKE})")
            if 1 < len(seated.members) == seated.quorum:
                others = "the others would have to stop their nodes, and run `gridaccord recover` too"
                obstacles.append(f"{chain.genesis.name} has fewer than four validators, so {others}")
        return readiness(f"the mirror at {self._address}", obstacles)

    async def run(self) -> None:
        """Work until a promotion begins."""
        async with asyncio.TaskGroup() as group:
            work = self._keep_acknowledging(), self._keep_comparing(), self._keep_rehearsing()
            tasks = [*map(group.create_task, work)]
            while not is_being_promoted(self._home.path):
                await asyncio.sleep(LOOK_S)
            for task in tasks:
                task.cancel()

    async def _keep_acknowledging(self) -> None:
        while True:
            with suppress(ServiceError, OSError, ValueError):  # The comparison reports what is wrong.
                async with client_of(self._node, self._trust) as client:
                    await client.acknowledge(self._stored_blocks())
            await asyncio.sleep(LOOK_S)

    async def _stored_blocks(self) -> AsyncIterator[pb.Acknowledgement]:
        """Yield the last block of each chain, and then each new last block as soon as it is on the disk."""
        heights: dict[bytes, int] = {}
        while True:
            coming = [chain.new_block for chain in self._chains.values()]
            for chain_id, chain in self._chains.items():
                last = chain.durable_state.header
                if heights.get(chain_id) != last.height:
                    heights[chain_id] = last.height
                    yield pb.Acknowledgement(
                        chain_id=chain_id, height=last.height, digest=last.digest, time_ms=last.time_ms
                    )
            await first_of(coming, None)

    async def _keep_rehearsing(self) -> None:
        while True:
            try:
                self._found_obstacles = await self._rehearse()
            except (GridAccordError, OSError, ValueError) as error:
                self._found_obstacles = [str(error)]
            await asyncio.sleep(COMPARE_S if self._found_obstacles else LAG_S)

    async def _rehearse(self) -> list[str]:
        """Call each member with the certificate of the promotion, which changes nothing there. Return the obstacles."""
        peers = self._home.settings.peers
        statuses = await statuses_of(peers, prepared_trust(self._home) or self._trust)
        silent = [peer.name for peer in peers if not peer.is_among(statuses)]
        unreached = f"it gets no answer from {some_of(silent)} (check these nodes, and the network)" if silent else ""
        return [*filter(None, (missing_certificate(self._home), unreached))]

    async def _keep_comparing(self) -> None:
        while True:
            try:
                await self._compare()
                self._problem = ""
            except (ServiceError, OSError, ValueError) as error:
                self._problem = f"check its node ({error}); if that is lost, run `gridaccord recover` here"
            await asyncio.sleep(COMPARE_S)

    async def _compare(self) -> None:
        self._note_progress()
        digests = await asyncio.to_thread(shared_digests, self._home.path)
        asked_s = runtime().monotonic_s()
        request = pb.MirrorRequest(
            address=self._address, lag_ms=max(0, round(1000 * self.lag_s)), digests=digests, readiness=self.readiness()
        )
        # The node has streamed these blocks before it replies, so it can lack one only if it has lost it.
        stored = {one.genesis.name: one.durable_state for one in self._chains.values()}
        async with client_of(self._node, self._trust) as client:
            reply: pb.MirrorReply = await client.call("CompareMirror", request)
        self._lacking = {*reply.lacking} | {
            name
            for name, height in reply.heights.items()
            if name in stored and stored[name].header.height > height and _has_one_validator(stored[name])
        }
        self._awaited = self._awaited or (asked_s, reply.heights)
        self._note_progress()
        copied = {name: content for name, content in reply.files.items() if is_copied(name)}
        for name, content in copied.items():
            await asyncio.to_thread(_install, self._home.path / name, content)
        if (outdated := tuple(sorted({*reply.differing} - {*copied}))) != self._note.outdated:
            self._note = replace(self._note, outdated=outdated)
            write_note(self._home.path, self._note)
        if not any(map(is_copied, outdated)):  # A new chain needs all its files first.
            self._take_settings(NodeSettings.model_validate_json(reply.settings))

    def _note_progress(self) -> None:
        own = {chain.genesis.name: chain.durable_state.header.height for chain in self._chains.values()}
        has_fault = any(chain.fault for chain in self._chains.values())
        if self._awaited and not has_fault and not self._lacking:
            asked_s, heights = self._awaited
            if all(own.get(name, 0) >= height for name, height in heights.items()):
                self._complete_s = asked_s
                self._awaited = None

    def _take_settings(self, wanted: NodeSettings) -> None:
        self._home = self._home.refreshed()
        settings = self._home.settings
        own = {key: getattr(settings, key) for key in _OWN_SETTINGS}
        own["parties"] = settings.parties or moved_port(wanted.parties, self._address)
        # A mirror opens this port, which would be taken on its node's machine.
        if self._address.rpartition(":")[0] != settings.mirror_of.rpartition(":")[0]:
            own["metrics"] = settings.metrics or moved_port(wanted.metrics, self._address)
        changed = wanted.model_copy(update=own)
        if changed != settings:
            write_settings(self._home.path / "node.yaml", changed)


def _has_one_validator(state: LedgerState) -> bool:
    return len(committee(state.view, CURRENT).members) == 1


def _install(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_name(f"{path.name}.new")
    write_private(unfinished, content)
    unfinished.replace(path)
