"""A validator that breaks the protocol: the real node with a faulty core or faulty streams.

    python -m tests.coordinator.node.byzantine.validators HOME MODE

equivocate  proposes two blocks as leader, and votes to nullify views that it finalizes; continues to vote after it has
            lost its seat
replay      repeats old messages, certificates and transactions, its own and those of others
garbage     sends bytes that are not messages, and frames whose parts do not fit together
flood       sends as much as its peers accept: stale votes, requests and invalid transactions
"""

from __future__ import annotations

import asyncio
import os
import random
import sys
from collections import deque
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from actors.validators.equivocator import EquivocatingCore
from coordinator.consensus.core.core import Core
from coordinator.consensus.effects import Broadcast, Effect, Send
from coordinator.consensus.header import Header
from coordinator.consensus.inputs import Input, Received
from coordinator.consensus.messages import GetPayload, GetRange, Message, Vote, Want, encode
from coordinator.consensus.signing import VoteKind, vote_bytes
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.node import node as node_module
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network import transport as transport_module
from coordinator.node.network.frames import Outbox
from coordinator.node.setup.home import Home
from protos.gridaccord.v1 import service_pb2 as pb
from tests.support.simulation import is_simulated, replace_in_this_process

_KEPT = 2_000
_REPLAYED_PER_STEP = 8
_GARBAGE_S = 0.05
_USURPED_S, _VIEWS_AHEAD = 0.1, 8
_SIMULATED_FLOOD_S = 0.01
"""Simulated work takes no time, so a flood without pauses would stop the clock."""
_NICE = 10
"""A real attacker has its own machine. Here it must not take processor time from the nodes that it attacks."""


class Parrot:
    """The core, which also repeats old messages at every step, its own and those of others."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._heard: deque[Message] = deque(maxlen=_KEPT)
        self._recipients: tuple[bytes, ...] = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    def step(self, now_ns: int, event: Input) -> tuple[Effect, ...]:
        """Return the effects of the core, and some old messages."""
        effects = self._core.step(now_ns, event)
        if isinstance(event, Received):
            self._heard.append(event.message)
        for effect in effects:
            if isinstance(effect, Broadcast):
                self._recipients = effect.recipients
            if isinstance(effect, Broadcast | Send):
                self._heard.append(effect.message)
        again = random.sample(list(self._heard), min(_REPLAYED_PER_STEP, len(self._heard)))
        return (*effects, *(Broadcast(message, self._recipients) for message in again if self._recipients))


class ByzantineHost(ChainHost):
    """A validator that attacks in the way that `mode` selects."""

    def __init__(self, mode: str, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.mode = mode

    async def open(self, force_rejoin: bool = False) -> None:
        """Open the chain and start the attack."""
        await super().open(force_rejoin)
        if self.mode == "equivocate":
            self.core = EquivocatingCore(self.core, self._signer, self.genesis.chain_id)  # type: ignore[assignment]
            self._spawn(self._vote_without_a_seat())
        elif self.mode == "replay":
            self.core = Parrot(self.core)  # type: ignore[assignment]
            self._spawn(self._repeat_transactions())
        elif self.mode == "garbage":
            self._spawn(self._post_garbage())
        elif self.mode == "flood":
            self._spawn(self._flood())

    def _peers(self) -> list[bytes]:
        keys = self.execution.delivered.epoch_configs()[0].validators.public_keys
        return [key for key in keys if key != self._signer.public_key]

    async def _vote_without_a_seat(self) -> None:
        while True:
            await asyncio.sleep(_USURPED_S)
            peers, status = self._peers(), self.core.status
            if len(peers) < self.execution.delivered.epoch_configs()[0].validators.size:
                continue
            for view in range(status.view, status.view + _VIEWS_AHEAD):
                digest = random.randbytes(32)
                signed = vote_bytes(VoteKind.NOTARIZE, self.genesis.chain_id, status.epoch, view, 0, digest)
                vote = Vote(VoteKind.NOTARIZE, status.epoch, view, 0, digest, self._signer.sign(signed))
                for peer in peers:
                    self._post(peer, encode(vote))

    async def _repeat_transactions(self) -> None:
        while True:
            height = self.writer.store.state.header.height
            await asyncio.sleep(_GARBAGE_S)
            if height:
                block = await asyncio.wrap_future(
                    self.writer.submit(self.writer.store.block, random.randint(1, height))
                )
                assert block is not None
                for transaction in decode_payload(block.payload):
                    self._spread(transaction.encoded)

    async def _post_garbage(self) -> None:
        while True:
            await asyncio.sleep(_GARBAGE_S)
            for peer in self._peers():
                self._post(peer, random.randbytes(random.choice((0, 1, 40, 200, 20_000, 200_000))))

    async def _flood(self) -> None:
        header: Header = self.execution.delivered.header
        number = 0
        while True:
            await asyncio.sleep(_SIMULATED_FLOOD_S if is_simulated() else 0)
            for message in self._requests(header):
                for peer in self._peers():
                    self._post(peer, encode(message))
            number += 1
            body = Transaction("nobody", number, 10**9, "transfer", random.randbytes(2_000))
            self._spread(sign_transaction(self._signer, self.genesis.chain_id, body).encoded)

    def _requests(self, header: Header) -> Iterator[Message]:
        epoch, view = self.core.status.epoch, self.core.status.view
        yield Want(epoch, random.randint(1, view + 3))
        yield GetRange(1)
        yield GetPayload(header.payload_digest)
        for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE):
            yield Vote(
                kind, epoch, max(1, view + random.randint(-40, 1)), 0, random.randbytes(32), random.randbytes(64)
            )


class TornOutbox(Outbox):
    """An outbox that sometimes sends an invalid part of a long message."""

    def next_frame(self) -> pb.Frame | None:
        """Return the next frame, or an invalid one now and then."""
        if random.random() < 0.01:
            data = random.randbytes(100)
            return pb.Frame(
                chunk=pb.Chunk(chain_id=bytes(32), digest=data[:32], size=2**31, offset=random.randint(0, 9), data=data)
            )
        return super().next_frame()


async def main(home: str, mode: str) -> None:
    """Run the node."""
    if not is_simulated():
        os.nice(_NICE)
        random.seed(1)
    replace_in_this_process(node_module, "ChainHost", partial(ByzantineHost, mode))
    if mode == "garbage":
        replace_in_this_process(transport_module, "Outbox", TornOutbox)
    await node_module.Node(Home(Path(home))).run()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
