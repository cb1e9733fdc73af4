"""Lets the peers witness the chains that this node validates alone, and halts a chain whose folder has lost blocks.

Nobody else has the blocks of such a chain, so an old image or an emptied folder would go on as if nothing was missing.
The node therefore leaves a signed note of its last block with each peer, and checks every note that a peer shows it.

The node calls its peers, and does not use their streams. A starting node thus need not wait until a peer dials it, and
learns at once that a peer is down, or runs a release without notes.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from coordinator.consensus.header import Header
from coordinator.consensus.signing import Signer
from coordinator.node.hosting.host import ChainHost
from coordinator.node.hosting.witness_notes import LossRecord, Note, is_in_ledger
from coordinator.node.network.access import REPLACED, Trust
from coordinator.node.network.client import Client, client_of
from coordinator.node.network.transport import Link
from coordinator.node.network.waiting import first_error, first_of
from coordinator.node.services.own_mirror import are_convincing
from coordinator.node.setup.errors import CallFailed
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

ANSWER_S = 3.0
"""A silent peer delays the first block, or a confirmation that no other peer witnesses, by this time."""
START_S = 8.0
"""Peers may start together with this node. For this time, a confirmation waits for the first of them."""
SYNC_S = 10.0
"""Unless a confirmation waits, a witness writes a note this often at most, and only if the state has changed."""
_LOOK_S = 1.0
_DECLINED_S = 600.0


@dataclass(slots=True)
class _Witness:
    """One peer's knowledge of one chain."""

    link: Link
    session: object = None
    """The peer's stream at the last call. A new stream may mean a restart, or a new release."""
    is_asked: bool = False
    answers: bool = False
    knows_newer_key: bool = False
    declined_s: float = -math.inf
    kept: bytes = b""
    synced: Header | None = None
    synced_s: float = -math.inf

    @property
    def declines(self) -> bool:
        return self.link.session is self.session and runtime().monotonic_s() - self.declined_s < _DECLINED_S

    @property
    def is_reachable(self) -> bool:
        return not self.declines and (self.answers or self.link.session is not None)


class Witnesses:
    """The witnesses of a node's chains. Create this before the open `hosts` run. Raises GridAccordError."""

    def __init__(self, hosts: Collection[ChainHost], signer: Signer, links: Mapping[bytes, Link], trust: Trust) -> None:
        self._chains = [_WitnessedChain(host, signer, links) for host in hosts]
        self._links = links
        self._trust = trust

    async def run(self, ask_mirror: Callable[[], Awaitable[object]]) -> None:
        """Run until cancelled. Raises the error that stops this node."""
        for chain in self._chains:
            chain.began_s = runtime().monotonic_s()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._begin(ask_mirror))
                await self._keep_talking(tasks)
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    async def _begin(self, ask_mirror: Callable[[], Awaitable[object]]) -> None:
        if asking := [chain for chain in self._chains if chain.is_asking]:
            with suppress(TimeoutError):
                await asyncio.wait_for(ask_mirror(), runtime().timeout_s(ANSWER_S))
            await asyncio.gather(*(chain.begin() for chain in asking))

    async def _keep_talking(self, tasks: asyncio.TaskGroup) -> None:
        talks: dict[Link, asyncio.Task[None]] = {}
        while True:
            links = list(self._links.values()) if any(chain.is_alone for chain in self._chains) else []
            for link in [link for link in talks if link not in links]:
                talks.pop(link).cancel()
            talks |= {link: tasks.create_task(self._talk(link)) for link in links if link not in talks}
            for chain in self._chains:
                chain.check_mirror()
            await asyncio.sleep(_LOOK_S)

    async def _talk(self, link: Link) -> None:
        async with client_of(link.peer, self._trust) as client, asyncio.TaskGroup() as tasks:
            for chain in self._chains:
                tasks.create_task(chain.talk(link, client))


class _WitnessedChain:
    def __init__(self, host: ChainHost, signer: Signer, links: Mapping[bytes, Link]) -> None:
        self._host = host
        self._signer = signer
        self._links = links
        self._record = LossRecord.read(host.writer.folder)
        self._witnesses: dict[Link, _Witness] = {}
        self._signed: tuple[Note, bytes] | None = None
        self.began_s = math.inf
        self._is_heard = False
        self._asked = asyncio.Event()
        host.witnessed.is_asking = self.is_alone
        host.witnessed.patience_s = self._patience_s

    @property
    def is_alone(self) -> bool:
        """True if this node alone makes the blocks. A restored node makes none, and may yet find other validators."""
        host = self._host
        return host.is_sole_validator and host.core.state.rejoin is None and not host.fault

    @property
    def is_asking(self) -> bool:
        return self._host.witnessed.is_asking

    async def begin(self) -> None:
        """Let the chain go on once each peer has answered or failed to."""
        await self._check(self._record.proof)
        deadline_s = self.began_s + runtime().timeout_s(ANSWER_S)
        while self.is_alone and not self._are_all_asked() and runtime().monotonic_s() < deadline_s:
            self._asked.clear()
            await first_of([self._asked], _LOOK_S)
        self.check_mirror()
        self._host.witnessed.is_asking = False
        self._host.wake()

    def _are_all_asked(self) -> bool:
        return all(link in self._witnesses and self._witnesses[link].is_asked for link in self._links.values())

    @property
    def _is_starting(self) -> bool:
        return runtime().monotonic_s() - self.began_s < START_S

    def _patience_s(self) -> float:
        if not self.is_alone:
            return 0.0
        if self._links and self._is_starting and not self._is_heard:
            return START_S
        return ANSWER_S if any(witness.is_reachable for witness in self._witnesses.values()) else 0.0

    async def talk(self, link: Link, client: Client) -> None:
        """Keep one peer's note up to date, until cancelled."""
        witness = self._witnesses[link] = _Witness(link)
        try:
            while True:
                wanted = self._host.witnessed.wanted
                is_awaited = self._is_starting and not witness.declines
                if self.is_alone and (witness.is_reachable or is_awaited or not witness.is_asked):
                    await self._call(witness, client)
                await first_of([wanted], runtime().pause_s(_LOOK_S))
        finally:
            del self._witnesses[link]

    async def _call(self, witness: _Witness, client: Client) -> None:
        session = witness.link.session
        try:
            # The peer takes a note only from a caller that has seen the one before, which may need a second call.
            if not await self._leave_note(witness, client) and self.is_alone:
                await self._leave_note(witness, client)
            witness.answers = True
            witness.knows_newer_key = False
            witness.declined_s = -math.inf
        except CallFailed as error:
            witness.answers = False
            witness.knows_newer_key = REPLACED in str(error)
            witness.declined_s = -math.inf if error.is_transient else runtime().monotonic_s()
        self._check_key()
        witness.session = session
        witness.is_asked = True
        self._is_heard |= witness.answers or witness.declines
        self._asked.set()

    async def _leave_note(self, witness: _Witness, client: Client) -> bool:
        """Return whether the peer has the note of the last block. Otherwise check the one it has. Raises CallFailed."""
        header = self._host.durable_state.header
        if witness.synced is not None and witness.synced.state_root == header.state_root:
            self._host.witnessed.acknowledge(header.height)  # Each order changes the state.
        note = self._note_of(header)
        must_sync = self._must_sync(witness, header)
        if note == witness.kept and not must_sync and witness.link.session is witness.session:
            return True
        request = pb.NoteRequest(chain_id=header.chain_id, note=note, replaces=witness.kept, sync=must_sync)
        reply: pb.NoteReply = await client.call("KeepNote", request, ANSWER_S)
        is_taken = reply.is_taken and reply.note == note
        if not is_taken:
            witness.synced = None
            await self._check(reply.note)
        elif must_sync:
            witness.synced = header
            witness.synced_s = runtime().monotonic_s()
            self._host.witnessed.acknowledge(header.height)
        witness.kept = reply.note
        return is_taken

    def _must_sync(self, witness: _Witness, header: Header) -> bool:
        synced = witness.synced
        if synced is None or synced.state_root == header.state_root:
            return synced is None
        return (
            synced.height < self._host.witnessed.wanted_height or runtime().monotonic_s() - witness.synced_s >= SYNC_S
        )

    def _note_of(self, header: Header) -> bytes:
        note = Note(
            header.chain_id, self._record.era_ms, header.height, header.digest, self._host.mirror_copy.address()
        )
        if self._signed is None or self._signed[0] != note:
            self._signed = note, note.signed(self._signer)
        return self._signed[1]

    async def _check(self, signed: bytes) -> None:
        """Halt the chain if a note proves that its ledger has lost blocks."""
        writer = self._host.writer
        note = self._record.valid_note(signed, self._host.genesis.chain_id, self._signer.public_key)
        if note is None:
            return
        is_kept = await asyncio.wrap_future(writer.submit(is_in_ledger, writer.store, note.height, note.digest))
        if not is_kept and self.is_alone:
            self._halt(f"a witness proves that this folder has lost block {note.height:,}", note, signed)

    def _check_key(self) -> None:
        """Halt the chain if this folder is older than a rotation of its key. Peers show such a node no notes.

        A node with a mirror stops altogether on such refusals (`own_mirror`).
        """
        if self._host.mirror_copy.address():
            return
        refusing = {link.peer.organization for link, witness in self._witnesses.items() if witness.knows_newer_key}
        if self.is_alone and are_convincing(len(refusing), len(self._links)):
            remedy = "restore a backup made after `gridaccord member rotate --validator`"
            self._host.halt(
                "the members know a newer key of this node",
                f"stop the node, and {remedy}, unless your mirror has taken over",
            )

    def check_mirror(self) -> None:
        """Halt the chain if the mirror has a block that the ledger lacks, unless the operator has given it up."""
        copy = self._host.mirror_copy
        if self.is_alone and copy.is_needed and copy.is_ahead and copy.shown.time_ms > self._record.era_ms:
            shown = copy.shown
            note = Note(shown.chain_id, self._record.era_ms, shown.height, shown.digest, copy.address())
            self._halt("the mirror has blocks that this folder has lost", note, note.signed(self._signer))

    def _halt(self, problem: str, note: Note, signed: bytes) -> None:
        home = self._host.writer.folder.parents[1]
        command = f"gridaccord recover {home} reports --chain {self._host.genesis.name} --accept-loss"
        remedy = f"put back a newer folder, or give up the lost blocks with `{command}`"
        if mirror := self._host.mirror_copy.address() or note.mirror:
            remedy = f"promote the mirror at {mirror}; if that is lost too, run `{command} --without {mirror}`"
        self._host.halt(problem, f"stop the node, and {remedy}")
        replace(self._record, proof=signed).write(self._host.writer.folder)
