"""Carries the letters between a bidding feeder and its parent. Each validator of the feeder runs a carrier.

The carrier stays connected to one node of the parent, and moves on if that node fails or has no answer. It trusts no
node, because each chain checks the other's letters with its light client. A letter replaces the one before, so the
carrier needs no memory: after a restart, it compares the latest letters of both sides.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import KeyRing, Signer
from coordinator.escrow.chain.chains import BOUNDARIES_MAX, ProvenEntry
from coordinator.escrow.protocol.types import RegionName
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import LETTER_TO_PARENT, Mail, parent_mail
from coordinator.interval.chain.region.letters import PARENT_LETTER, FromFeeder, open_parent_letter, own_bid
from coordinator.interval.statements.letters import Letter
from coordinator.ledger.errors import InvalidProof, InvalidTransaction, Rejected
from coordinator.ledger.formats.codec import Height, Record
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.view import BlockContext, Context, Records
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.own_transactions import OwnTransactions
from coordinator.node.cross_chain.turns import Absent
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client, client_of
from coordinator.node.network.transport import CUT
from coordinator.node.network.waiting import first_error
from coordinator.node.parties.requests import sign_request
from coordinator.node.services.queries import Queries
from coordinator.node.setup.errors import PeerRefused, ServiceError
from coordinator.node.setup.home import ChainSettings, PeerSettings
from coordinator.node.setup.identity import Credentials, authorities_for, server_name
from coordinator.node.setup.log import Log
from coordinator.node.transactions.lingering import awaits_schedule
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_CALL_S = 60.0
_FIRST_PAUSE_S = 0.25
_LAST_PAUSE_S = 4.0
_ALERT_S = 30.0
"""A restart of the parent's node takes less than this."""
_PATIENCE_DELAYS = 10
"""Each validator waits this many network delays for each one before it, so a letter is usually carried only once."""


@dataclass(frozen=True, slots=True)
class Awaited(Record):
    """A feeder asks for a letter after the one with this `number`. It knows the parent's validators up to `epoch`."""

    feeder: RegionName
    number: Height
    epoch: Height


def prove_letter(store: Store, key: bytes, known_epoch: int) -> ProvenEntry:
    """Prove the latest letter to a chain that knows the validators up to an epoch. Raises InvalidProof."""
    state = store.state
    header = state.header
    certificate = store.certificate(header.height)
    if certificate is None:
        raise InvalidProof(f"height {header.height} has no certificate yet")
    epochs = range(known_epoch, header.epoch)
    boundaries = tuple(boundary.encode() for boundary in filter(None, map(store.boundary, epochs[:BOUNDARIES_MAX])))
    value = state.tree.get(key) if len(boundaries) == len(epochs) else None
    return ProvenEntry(boundaries, header.encode(), certificate.encode(), value, state.tree.prove(key))


async def may_leave(host: ChainHost, proof: ProvenEntry) -> bool:
    """Wait briefly until the node's mirror has a letter. Return whether the letter may go to the other chain.

    Dispatch needs the letters, so they go on while the mirror is off. The exception is a letter with a payment that
    was ordered on this chain, as long as the mirror lacks an order.
    """
    copy = host.mirror_copy
    if await copy.keeps_up() or copy.has(copy.order_height) or proof.value is None:
        return True
    letter = Letter.decode(proof.value)
    is_to_parent = letter.parent_chain_id != host.genesis.chain_id
    ordered = (one for one in letter.shipments.shipments if one.route.payer and not one.route.origin)
    return not any(is_to_parent or one.region == host.genesis.name for one in ordered)


def is_news(host: ChainHost, handler: Callable[[Context, bytes], object], content: bytes) -> bool:
    """Let `handler` open a letter on a chain's last state. Return False if it has been read. Raises PeerRefused.

    Only the block acts on the letter.
    """
    state = host.durable_state
    header = state.header
    view = state.view
    block = BlockContext(
        header.chain_id, header.height + 1, header.epoch, header.time_ms, header.version, host.machine.scheme
    )
    try:
        handler(Context(view, block, Records(view, b"")), content)
    except (Rejected, DecodeError) as error:
        if isinstance(error, Rejected) and error.code == "again":
            return False
        raise PeerRefused(f"the letter is not valid: {error}") from None
    return True


class Carrier:
    """The carrier of one validator of a feeder. `settings` has the nodes that validate the parent."""

    def __init__(
        self,
        host: ChainHost,
        reader: Queries,
        settings: ChainSettings,
        signer: Signer,
        validator: str,
        trust: Trust,
        log: Log,
        absent: Absent,
        delay_to_s: Callable[[PeerSettings], float],
    ) -> None:
        """`delay_to_s` returns the simulated delay of a link, as in `Transport.impair`."""
        self._delay_to_s = delay_to_s
        self._host = host
        self._reader = reader
        self._nodes = settings.parent_nodes
        self._authority = settings.parent_authority.encode()
        self._ring = KeyRing.of(signer)
        self._validator = validator
        self._own = OwnTransactions(host, signer, validator)
        self._trust = trust
        self._log = log.bind(carrier=host.genesis.name)
        self._absent = absent
        self._pause_s = _FIRST_PAUSE_S
        self._fault = ""
        self._failing_since_s = 0.0

    @property
    def fault(self) -> str:
        """Why the calls to the parent have failed for a while, or an empty string."""
        return self._fault if runtime().monotonic_s() - self._failing_since_s >= _ALERT_S else ""

    @property
    def _mail(self) -> Mail:
        return parent_mail(RegionIntervals.of(self._host.durable_state.view))

    def _rank(self) -> int:
        """Return the number of connected validators whose turns come before this one."""
        names = sorted({*committee(self._host.durable_state.view, CURRENT).names} - self._absent())
        return names.index(self._validator) if self._validator in names else len(names)

    async def _wait_for_turn(self) -> None:
        await asyncio.sleep(self._rank() * _PATIENCE_DELAYS * self._host.pace.delay_ms / 1000)

    async def run(self) -> None:
        """Run until cancelled."""
        # The validators of a feeder, and the feeders of a parent, begin with different nodes.
        place = int.from_bytes(self._host.genesis.chain_id) + self._rank()
        while True:
            node = self._nodes[place % len(self._nodes)]
            try:
                await self._visit(node)
            except (ServiceError, InvalidTransaction, ValueError) as error:
                if not self._fault:
                    self._failing_since_s = runtime().monotonic_s()
                if str(error) != self._fault:
                    self._log.info("parent not reached", node=node.name, reason=str(error))
                self._fault = str(error)
                await asyncio.sleep(runtime().pause_s(self._pause_s))
                self._pause_s = min(2 * self._pause_s, _LAST_PAUSE_S)
            place += 1

    def _client(self, node: PeerSettings) -> Client:
        """Return a connection to a node. A community has no certificate of its parent's consortium, and needs none."""
        if not self._authority:
            return client_of(node, self._trust)
        credentials = Credentials(b"", b"", authorities_for(self._authority, node.organization))
        return Client(node.address, credentials, server_name(bytes.fromhex(node.public_key)))

    async def _visit(self, node: PeerSettings) -> None:
        """Exchange letters with a node until it fails, or until an instruction is overdue."""
        try:
            async with self._client(node) as client, asyncio.TaskGroup() as tasks:
                posting = tasks.create_task(self._post_letters(client, node))
                await self._fetch_letters(client, node)
                posting.cancel()
        except BaseExceptionGroup as group:
            raise first_error(group) from None

    async def _travel(self, node: PeerSettings) -> None:
        """Wait for the simulated delay to or from a node. Raises PeerRefused if the link is cut."""
        if (delay_s := self._delay_to_s(node)) == math.inf:
            raise PeerRefused(CUT)
        if delay_s:
            await asyncio.sleep(delay_s)

    async def _post_letters(self, client: Client, node: PeerSettings) -> None:
        posted_number = 0
        known_epoch = 0
        blank = self._mail.blank
        while True:
            new_block = self._host.new_block
            letter = self._host.durable_state.view.find(LETTER_TO_PARENT, Letter) or blank
            # The parent must learn of new validators even without a letter, or it would not answer them.
            if letter.number <= posted_number and known_epoch >= self._host.durable_state.header.epoch:
                await new_block.wait()
                continue
            await self._wait_for_turn()
            try:
                proof = await self._reader.read(prove_letter, LETTER_TO_PARENT, known_epoch)
            except InvalidProof:
                await new_block.wait()
                continue
            if not await may_leave(self._host, proof):
                await asyncio.sleep(runtime().pause_s(_FIRST_PAUSE_S))
                continue
            request = pb.LetterRequest(
                chain_id=letter.parent_chain_id, content=FromFeeder(letter.feeder, proof).encode()
            )
            await self._travel(node)
            reply: pb.LetterReply = await client.call("PostLetter", request, _CALL_S)
            await self._travel(node)
            if (reply.read_number, reply.feeder_epoch) == (posted_number, known_epoch):
                raise PeerRefused("it has not taken the feeder's letter")
            posted_number = reply.read_number
            known_epoch = reply.feeder_epoch

    async def _fetch_letters(self, client: Client, node: PeerSettings) -> None:
        while True:
            mail = self._mail
            awaited = Awaited(mail.blank.feeder, mail.read.number, mail.chains.epoch(mail.blank.parent_chain_id))
            content = await self._fetch(client, node, awaited)
            latest = content
            # The letter with the instruction will repeat this one, so a single block can take both.
            if content and (early := self._before_instruction(content)):
                latest = await self._fetch(client, node, replace(awaited, number=early.number))
            if content:
                await self._wait_for_turn()
                await self._deliver(latest or content, awaited)
            if not latest and len(self._nodes) > 1 and awaits_schedule(self._mail.books):
                return  # This node may be withholding the letter.

    async def _fetch(self, client: Client, node: PeerSettings, awaited: Awaited) -> bytes:
        """Return the proof of the parent's next letter, or nothing if the node has had none for a while."""
        parent_id = self._mail.blank.parent_chain_id
        signer = self._ring.among(committee(self._host.durable_state.view, CURRENT).public_keys)
        now_s = int(runtime().time_s())
        signed = sign_request(signer, parent_id, bytes.fromhex(node.public_key), now_s, awaited.encode())
        await self._travel(node)
        request = pb.PartyRequest(chain_id=parent_id, signed=signed)
        reply: pb.LetterReply = await client.call("AwaitLetter", request, _CALL_S)
        await self._travel(node)
        self._pause_s = _FIRST_PAUSE_S
        self._fault = ""
        return reply.letter

    def _before_instruction(self, content: bytes) -> Letter | None:
        """Return the unchecked letter if the feeder's bid still awaits its instruction, and the letter lacks that."""
        mail = self._mail
        gate = mail.books.gate
        instruction = mail.read.instruction
        if gate is None or own_bid(mail.books, gate) is None or mail.books.has_schedule(gate):
            return None
        if instruction is not None and instruction.interval >= gate:
            return None
        with suppress(DecodeError):  # `_deliver` refuses a malformed letter.
            letter = Letter.decode(ProvenEntry.decode(content).value or b"")
            if letter.instruction == instruction and letter.number > mail.read.number:
                return letter
        return None

    async def _deliver(self, content: bytes, awaited: Awaited) -> None:
        """Put the parent's letter on the feeder's chain, unless another validator has. Raises PeerRefused."""
        if is_news(self._host, open_parent_letter, content):
            await self._own.submit(PARENT_LETTER, content)
        mail = self._mail
        if (mail.read.number, mail.chains.epoch(mail.blank.parent_chain_id)) == (awaited.number, awaited.epoch):
            raise PeerRefused("it has sent an old letter")
