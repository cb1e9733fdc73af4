"""The loop that collects signatures on a node's statements, and submits them.

A subclass works out which statements are due. All computations run in a separate thread, so that consensus votes never
wait for an optimization.
"""

from __future__ import annotations

import asyncio
import hashlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict

from coordinator.consensus.signing import Ed25519Scheme, Scheme, Signer
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.rehearsal import Pass, Passes
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.receipt import DONE
from coordinator.node.cross_chain.mailbox import Mailbox
from coordinator.node.cross_chain.region_seat import AtHome, RegionSeat
from coordinator.node.cross_chain.relay import Side
from coordinator.node.cross_chain.signature_exchange import PeerMessage, SignatureExchange
from coordinator.node.cross_chain.statement_signer import Agenda, Output, StatementSigner
from coordinator.node.cross_chain.turns import Absent, Moment
from coordinator.node.network.waiting import first_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime

SIGNATURE_CHANNEL = hashlib.sha256(b"gridaccord/v1/letters").digest()
"""A reserved chain id for signature messages. The id lets these messages share the connections that the chains use."""
_IDLE_S = 0.5
_PATIENCE_DELAYS = 2
_TOO_LATE = ("unexpected", "gate_closed", "again", "other_epoch", "bad_version", "no_such_interval")
"""The rejection codes that are to be expected if another validator submitted the same statement first."""
Post = Callable[[bytes, bytes, bytes], None]
"""Sends a message to a peer. The arguments are the chain id, the peer's key and the data."""
Targets = Mapping[tuple[bytes, bytes], Side]
"""Maps (id of the signing chain, id of the receiving chain) to the receiving chain."""
_Messages = Sequence[tuple[bytes, PeerMessage]]
_Submission = tuple[Side, Statement]


class SigningEngine(ABC):
    """Signs the statements of some chains that the node validates. `seats` are the regions among them."""

    def __init__(
        self,
        me: str,
        signer: Signer,
        seats: Sequence[RegionSeat],
        targets: Targets,
        post: Post,
        log: Log,
        absent: Absent,
        scheme: Scheme | None,
    ) -> None:
        self.mailbox = Mailbox()
        self._me = me
        self.seats = tuple(seats)
        self._post = post
        self._absent = absent
        self._scheme = scheme or Ed25519Scheme()
        self._log = log.bind(part="intervals")
        self._targets = targets
        self._signers = {key: self._statement_signer(signer, *key, side) for key, side in targets.items()}
        self._round_began_s = 0.0
        self._last_read: list[tuple[Side, bytes]] = []
        """The watched chains, each with the root of the state that the last finished round has seen."""
        self._computed_s = 0.0
        """The time of long computations. It does not count as waiting for the others, which compute the same."""
        self._under_way: set[tuple[int, Topic, bytes]] = set()
        self.fault = ""
        """The reason why this node cannot sign statements now, or an empty string."""
        self._thread = runtime().new_thread("intervals")
        for seat in self.seats:
            seat.state = seat.side.host.durable_state
            seat.side.host.followers.append(seat.blocks.extend)
            seat.side.host.idleness.needs_ms.append(seat.next_bill_ms)

    def _statement_signer(self, signer: Signer, source: bytes, target: bytes, side: Side) -> StatementSigner:
        patience_s = _PATIENCE_DELAYS * side.host.pace.delay_ms / 1000
        exchange = SignatureExchange(signer, self._scheme, target, lambda: side.host.durable_state.view.sizes)
        return StatementSigner(self._me, exchange, patience_s, to_hub=target != source or is_hub(side.host.genesis))

    @property
    def signing_chains(self) -> set[bytes]:
        """The ids of the chains for which this engine signs statements."""
        return {source for source, _ in self._targets}

    @abstractmethod
    async def run(self) -> None:
        """Run until cancelled."""

    async def _work(self, watched: Sequence[Side]) -> None:
        """Make a round after each block of these chains, and after each message of a peer."""
        loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as tasks:
            while True:
                new_blocks = [side.host.new_block for side in watched]
                reading = [(side, side.state_root) for side in watched]
                messages, submissions = await loop.run_in_executor(self._thread, self._round, self.mailbox.take())
                self._last_read = reading
                for peer, message in messages:
                    self._post(SIGNATURE_CHANNEL, peer, message.encode())
                for side, statement in submissions:
                    tasks.create_task(self._submit(side, statement))
                await first_of([*new_blocks, self.mailbox.has_messages], runtime().pause_s(_IDLE_S))

    def close(self) -> None:
        """Wait for the current computation. Call this before closing the ledgers that it reads."""
        self._thread.shutdown(cancel_futures=True)

    # These methods run in the thread.

    @abstractmethod
    def _follow_chains(self) -> None:
        """Process the new blocks, and call `_follow` with the statements that are due."""

    @abstractmethod
    def _now(self, source: bytes, target: bytes) -> Moment:
        """Return the time by which the validators of `source` take turns to submit to `target`."""

    def _rehearse(self, received: Passes) -> Passes:
        """Go on with the rehearsal of a hub's rounds, if there is one. Return the messages to send."""
        return []

    @property
    def _waited_s(self) -> float:
        return self._round_began_s - self._computed_s

    def _round(self, received: _Messages) -> tuple[_Messages, list[_Submission]]:
        """Process new blocks and messages. Return the messages to send and the statements to submit."""
        self._round_began_s = runtime().monotonic_s()
        self._follow_chains()
        passes = self._rehearse([(peer, message) for peer, message in received if isinstance(message, Pass)])
        self._log_fault()
        for peer, message in received:
            if not isinstance(message, Pass) and (key := (message.chain_id, message.target)) in self._signers:
                self._signers[key].receive(peer, message)
        outputs = {key: signer.work(self._now(*key)) for key, signer in self._signers.items() if signer.has_work}
        self._computed_s += max(0.0, runtime().monotonic_s() - self._round_began_s - _IDLE_S)
        messages, submissions = self._combined(outputs)
        return [*passes, *messages], submissions

    def _combined(self, outputs: dict[tuple[bytes, bytes], Output]) -> tuple[_Messages, list[_Submission]]:
        messages = [message for output in outputs.values() for message in output.messages]
        return messages, [(self._targets[key], one) for key, output in outputs.items() for one in output.statements]

    def _follow(self, source: bytes, target: bytes, agenda: Agenda) -> None:
        self._signers[source, target].follow(agenda, self._now(source, target))

    def _follow_own_chain(self, seat: RegionSeat, home: AtHome, drafts: dict[Topic, bytes]) -> None:
        """Update the statements for a region's own chain: those of its market, and those about its meters."""
        region = seat.state.view
        name = seat.side.host.genesis.name
        for reason in (one for one in seat.duty.skipped if one not in seat.skipped):
            self._log.warning("change of the grid skipped", region=name, reason=reason)
        seat.skipped = seat.duty.skipped
        drafts = drafts | home.drafts
        for interval, misfit in seat.witness.new_misfits(region, seat.billing.increases_wh, seat.billing.meters):
            self._log.warning("meters do not fit", region=name, start_s=interval.start_s, **asdict(misfit))
        agenda = Agenda(seat.duty.drafts(drafts), drafts.keys(), home.validators, home.names)
        self._follow(seat.chain_id, seat.chain_id, agenda)

    def _faults(self) -> list[str]:
        return [*(seat.duty.fault for seat in self.seats), *(signer.fault for signer in self._signers.values())]

    def _log_fault(self) -> None:
        fault = next((text for text in self._faults() if text), "")
        if fault and fault != self.fault:
            self._log.warning("cannot sign statements", reason=fault)
        self.fault = fault

    # These methods run in the event loop.

    async def _submit(self, side: Side, statement: Statement) -> None:
        """Submit a statement to its chain, unless it is being submitted already."""
        key = (id(side), statement.topic, statement.chain_id)
        if key in self._under_way:
            return
        self._under_way.add(key)
        try:
            # Shipments carry payments, and confirm those that have arrived. Dispatch does not need them.
            source = self._targets.get((statement.chain_id, statement.chain_id), side)
            if statement.topic.step is Step.SHIPMENTS and side is not source and not await source.is_mirrored():
                return
            outcome = await side.own.submit(STATEMENT, statement.encode())
            if outcome.receipt.code not in (DONE, *_TOO_LATE):
                code, detail = outcome.receipt.code, outcome.receipt.detail
                self._log.info("statement rejected", topic=str(statement.topic), code=code, detail=detail)
        except (InvalidTransaction, ServiceError) as error:
            self._log.warning("statement not submitted", topic=str(statement.topic), reason=str(error))
        finally:
            self._under_way.discard(key)
