"""Says why a validator gets no blocks, and when a coming seat begins.

The node's own ledger cannot tell a chain that stands still from one that goes on without this node. So a node without
new blocks asks the chain's validators. Their answers are not proven, and decide nothing but the text.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import timedelta
from typing import NamedTuple

from coordinator.consensus.epochs import boundary_height
from coordinator.ledger.formats.records import VALIDATOR
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee, protocol
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, is_too_old
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Trust
from coordinator.node.network.client import statuses_of
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.trading import UNTIL_LIFTED
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import service_pb2 as pb

_ASK_S = 3.0
_Answers = Mapping[bytes, pb.ChainStatus]
"""A chain's status on the peers that have answered, by their keys."""


class Advice(NamedTuple):
    """The fields `advice`, `awaits_seat` and `seat_height` of a chain's status."""

    text: str = ""
    awaits_seat: bool = False
    seat_height: int = 0


class Adviser:
    """Advises the operator of the node with these consensus keys."""

    def __init__(self, keys: Collection[bytes]) -> None:
        self._keys = set(keys)
        self._answers: dict[str, _Answers] = {}
        """The latest answers about each chain of which this node gets no blocks."""

    async def run(
        self, hosts: Collection[ChainHost], peers: Callable[[], Sequence[PeerSettings]], trust: Trust
    ) -> None:
        """Ask the peers while a chain has no new blocks, until cancelled."""
        while True:
            await asyncio.sleep(_ASK_S)
            stalled = [host for host in hosts if not (host.is_healthy or host.fault)]
            keys = {key for host in stalled for key in committee(host.durable_state.view, CURRENT).public_keys}
            statuses = await statuses_of([peer for peer in peers() if peer.is_among(keys)], trust)
            self._answers = {host.genesis.name: _answers_about(host, statuses) for host in stalled}

    def advice(self, chain: ChainHost | FollowedChain) -> Advice:
        """Return the advice about a chain. It is empty if all is well, and until the peers have been asked."""
        if chain.fault:
            return Advice()
        if chain.is_healthy or isinstance(chain, FollowedChain):
            return self._of_own_ledger(chain)
        answers = self._answers.get(chain.genesis.name)
        # Validators send blocks only to the validators of this epoch and the next.
        if not (self._has_seat(chain, CURRENT) or self._has_seat(chain, NEXT)):
            return Advice("", True) if answers is None else self._of_newcomer(chain, answers)
        return Advice() if answers is None else Advice(self._of_standstill(chain, answers))

    def _has_seat(self, chain: ChainHost | FollowedChain, slot: str) -> bool:
        return not self._keys.isdisjoint(committee(chain.durable_state.view, slot).public_keys)

    def _of_own_ledger(self, chain: ChainHost | FollowedChain) -> Advice:
        """Return the start of a coming seat, from the ledger of a node that gets the blocks."""
        slots = enumerate((CURRENT, NEXT, PENDING))
        epochs_ahead = next((ahead for ahead, slot in slots if self._has_seat(chain, slot)), 0)
        if not epochs_ahead:
            return Advice(_of_lift(chain))
        height = chain.durable_state.header.height
        seat_height = _first_height(chain, height, epochs_ahead)
        text = f"this node's seat begins with block {seat_height:,}, {_in_time(chain, seat_height - height)}"
        return Advice(text, seat_height=seat_height)

    def _of_newcomer(self, host: ChainHost, answers: _Answers) -> Advice:
        latest = max(answers.values(), key=lambda answer: answer.height, default=None)
        if latest is None:
            return Advice("this node knows of no seat of its own, and no validator answers: check its peers")
        if not any(key.hex() in latest.seats for key in self._keys):
            return Advice("this node has no seat: ask a quorum of the members to run `gridaccord member admit`")
        if any(key.hex() in latest.served_seats for key in self._keys):
            return Advice(f"this node should now get the blocks up to {latest.height:,}: if not, check its connections")
        served_height = _first_height(host, latest.height, 1)
        seat_height = _first_height(host, latest.height, 2)
        if not latest.healthy:
            problem = f"this node's seat begins with block {seat_height:,}, but the chain is at {latest.height:,}"
            return Advice(f"{problem} and has no new blocks: ask its validators", seat_height=seat_height)
        text = (
            f"the chain is healthy at block {latest.height:,}. This node gets blocks from {served_height:,} on, and its"
            f" seat begins with block {seat_height:,}, {_in_time(host, seat_height - latest.height)}: keep it running"
        )
        return Advice(text, True, seat_height)

    def _of_standstill(self, host: ChainHost, answers: _Answers) -> str:
        height = host.durable_state.header.height
        if ahead := [answer.height for answer in answers.values() if answer.healthy and answer.height > height]:
            return f"the chain goes on at block {max(ahead):,} without this node: check its clock, disk and connections"
        seated = committee(host.durable_state.view, CURRENT)
        silent_keys = host.silent_validators()
        # These validators run, but may not vote, because they have lost the records of their votes.
        barred: list[str] = []
        absent: list[str] = []
        for name, key in zip(seated.names, seated.public_keys, strict=True):
            organization = name.removesuffix(VALIDATOR)
            answer = answers.get(key)
            if key in self._keys:
                barred += [] if host.may_vote else [organization]
            elif answer is not None and _is_barred(key, answer):
                barred.append(organization)
            elif answer is None or not answer.may_vote or key in silent_keys:
                absent.append(organization)
        if len(seated.members) - len(barred) < seated.quorum:
            return f"a quorum is impossible, because {some_of(barred)} may not vote: all run `gridaccord recover`"
        if absent:
            return f"the chain waits for {some_of(absent)}: ask the operators there to check their nodes"
        return "enough validators answer, but too late: check the clocks, the disks, and the load of the machines"


def _of_lift(chain: ChainHost | FollowedChain) -> str:
    """Return what a chain waits for while it is too old to trade, or an empty text."""
    view = chain.durable_state.view
    if not is_too_old(view):
        return ""
    if protocol(view).pending_version < OLDEST_TRADING_VERSION:
        return f"it {UNTIL_LIFTED}: install this release on the nodes of a quorum"
    return f"it {UNTIL_LIFTED}, within two epochs: keep them running"


def _answers_about(host: ChainHost, statuses: Mapping[bytes, pb.StatusReply]) -> _Answers:
    chains = ((key, chain) for key, status in statuses.items() for chain in status.chains)
    return {key: chain for key, chain in chains if chain.chain_id == host.genesis.chain_id}


def _is_barred(key: bytes, status: pb.ChainStatus) -> bool:
    """Return whether a validator knows of its seat and has no more blocks to fetch, but still may not vote."""
    return key.hex() in status.seats and not (status.may_vote or status.healthy or status.fault)


def _first_height(chain: ChainHost | FollowedChain, final_height: int, epochs_ahead: int) -> int:
    """Return the height of the first block of a later epoch, counted from the epoch of the next block."""
    epoch_length = chain.genesis.epoch_length
    return boundary_height(final_height // epoch_length + epochs_ahead - 1, epoch_length) + 1


def _in_time(chain: ChainHost | FollowedChain, blocks: int) -> str:
    """Estimate the time for some blocks. A chain keeps its heartbeat while a change of seats waits for its epoch."""
    block_ms = max(chain.pace.heartbeat_ms, chain.pace.minimum_interval_ms)
    return f"in about {timedelta(seconds=blocks * block_ms // 1000)} at one block per heartbeat"
