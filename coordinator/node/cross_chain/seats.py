"""Keeps the lists `chains` and `follows` in `node.yaml` equal to the node's seats. The node then opens them anew.

The node's own ledger may be old, or may end where the node lost its seat. The node therefore asks the chain's
validators, and acts only if more of them agree than can be faulty.

- A follower takes its seat when the epoch before it begins. From then on, the validators send it their messages.
- A former validator of a public chain follows it. A former validator of a region leaves it, and keeps the files.
- A new seat in a region needs private files, so `gridaccord member join` adds that chain.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping

from coordinator.consensus.validators import max_faulty
from coordinator.escrow.chain.registration import region_section
from coordinator.ledger.errors import StoreError
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, PREVIOUS, committee
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Trust
from coordinator.node.network.client import statuses_of
from coordinator.node.setup.home import GRID, SECRET, Home
from coordinator.node.setup.interval_files import has_intervals
from coordinator.node.setup.log import Log
from coordinator.node.setup.members import write_settings
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

LEFT = "seat.left"
"""Holds the epoch in which the node left a chain. If it is admitted again, its earlier seat does not count."""
_GUARD, _JOURNAL, _LEDGER = "sign.guard", "consensus.journal", "ledger.sqlite"
_LOOK_S = 0.5
_ASK_AGAIN_S = 3.0

Statuses = Mapping[bytes, pb.StatusReply]
"""The replies of peers, by their keys."""


class Seats:
    """Watches the seats of the node whose first consensus key is `key`."""

    def __init__(self, home: Home, key: bytes, trust: Trust, log: Log, later_keys: Collection[bytes] = ()) -> None:
        self._home = home
        self._key = key
        self._keys = {key, *later_keys}
        self._trust = trust
        self._log = log
        self.fault = ""
        """The reason why the node cannot note a change of its seats, or an empty string."""

    async def run(self, hosts: Collection[ChainHost], followed: Collection[FollowedChain]) -> None:
        """Run until cancelled."""
        while True:
            await asyncio.sleep(_LOOK_S)
            try:
                leaving = [host for host in hosts if self._may_have_lost_seat(host)]
                # If another node has the same key, that one holds the seat. Two nodes must never vote with one key.
                coming = [one for one in followed if not one.has_own_node and self._has_seat(one, CURRENT, NEXT)]
                if leaving or coming:
                    await self._ask_and_note(leaving, coming)
                    await asyncio.sleep(_ASK_AGAIN_S)
                self.fault = ""
            except (ConfigurationError, StoreError, OSError, ValueError) as error:
                self.fault = str(error)
                await asyncio.sleep(_ASK_AGAIN_S)

    def _has_seat(self, chain: ChainHost | FollowedChain, *slots: str) -> bool:
        return any(self._keys.intersection(committee(chain.durable_state.view, slot).public_keys) for slot in slots)

    def _may_have_lost_seat(self, host: ChainHost) -> bool:
        """Return whether the node had a seat since it last left a chain, and now lacks it or gets no blocks."""
        if host.is_healthy and self._has_seat(host, CURRENT, NEXT, PENDING):
            return False
        epoch = _epoch(host.durable_state)
        left = host.writer.folder / LEFT
        left_epoch = int(left.read_bytes()) if left.exists() else -1
        if self._has_seat(host, CURRENT):
            return epoch > left_epoch
        return epoch - 1 > left_epoch and self._has_seat(host, PREVIOUS)

    async def _ask_and_note(self, leaving: Collection[ChainHost], coming: Collection[FollowedChain]) -> None:
        self._home = self._home.refreshed()
        chains: list[ChainHost | FollowedChain] = [*leaving, *coming]
        keys = {key for chain in chains for key in committee(chain.durable_state.view, CURRENT).public_keys}
        peers = [peer for peer in self._home.settings.peers if peer.is_among(keys)]
        statuses = await statuses_of(peers, self._trust)
        for host in leaving:
            epochs = [epoch_without_seat(host.durable_state, key, statuses) for key in self._keys]
            if None not in epochs:
                self._leave(host, min(epoch for epoch in epochs if epoch is not None))
        for chain in coming:
            is_current = any(has_caught_up(chain.durable_state, key, statuses) for key in self._keys)
            if is_current and self._has_seat(chain, CURRENT, NEXT):
                self._take_seat(chain)

    def _leave(self, host: ChainHost, epoch: int) -> None:
        settings = self._home.refreshed().settings
        left = tuple(one for one in settings.chains if one.name == host.genesis.name)
        is_public = region_section(host.genesis) is None
        lists = {
            "chains": tuple(one for one in settings.chains if one not in left),
            "follows": (*settings.follows, *left) if is_public else settings.follows,
        }
        write_settings(self._home.path / "node.yaml", settings.model_copy(update=lists))
        replace_file(host.writer.folder / LEFT, b"%d\n" % epoch)
        self._log.warning("seat lost", chain=host.genesis.name, follows=is_public)

    def _take_seat(self, chain: FollowedChain) -> None:
        self._start_record_of_votes(chain)
        settings = self._home.refreshed().settings
        taken = tuple(one for one in settings.follows if one.name == chain.genesis.name)
        lists = {
            "chains": (*settings.chains, *taken),
            "follows": tuple(one for one in settings.follows if one not in taken),
        }
        write_settings(self._home.path / "node.yaml", settings.model_copy(update=lists))
        self._log.info("seat taken", chain=chain.genesis.name)

    def _start_record_of_votes(self, chain: FollowedChain) -> None:
        """Create the sign guard and the journal, unless the node has them from an earlier seat.

        If the seat has begun already, this folder may come from a backup, and the key may have voted since. Without a
        journal, the node rejoins. It cannot do so if a quorum needs all validators, but then no vote of its own can
        make a second block final either.
        """
        folder = self._home.chain_folder(chain.genesis.name)
        if (folder / _GUARD).exists():
            return
        current = committee(chain.durable_state.view, CURRENT)
        if self._has_seat(chain, CURRENT) and current.quorum < len(current.members):
            (folder / _JOURNAL).unlink(missing_ok=True)
        elif not (folder / _JOURNAL).exists():
            JournalFile.create(folder / _JOURNAL, chain.genesis.chain_id, self._key).close()
        SignGuard.create(folder / _GUARD, chain.genesis.chain_id, self._key).close()


def epoch_without_seat(state: LedgerState, key: bytes, statuses: Statuses) -> int | None:
    """Return an epoch in which a chain has gone on beyond `state` and plans no seat for this key, or None."""
    answers, needed = _answers(state, key, statuses)
    ahead = (one for one in answers if one.height > state.header.height)
    epochs: list[int] = [one.epoch for one in ahead if one.seats and key.hex() not in one.seats]
    return min(epochs) if epochs and len(epochs) >= needed else None


def has_caught_up(state: LedgerState, key: bytes, statuses: Statuses) -> bool:
    """Return whether `state` belongs to the chain's latest epoch."""
    answers, needed = _answers(state, key, statuses)
    return sum(one.epoch <= _epoch(state) for one in answers) >= needed


def _answers(state: LedgerState, key: bytes, statuses: Statuses) -> tuple[list[pb.ChainStatus], int]:
    """Return what the other validators in `state` say about its chain, and how many of them must agree."""
    seated = committee(state.view, CURRENT).public_keys
    others = [one for one in seated if one != key]
    chains = ({chain.chain_id: chain for chain in statuses[one].chains} for one in others if one in statuses)
    answers = [found[state.header.chain_id] for found in chains if state.header.chain_id in found]
    return answers, min(len(others), max_faulty(len(seated)) + 1)


def _epoch(state: LedgerState) -> int:
    """Return the epoch of the block after `state`."""
    return state.header.height // state.epoch_length


def check_can_open(home: Home) -> None:
    """Raise ConfigurationError if a chain in `node.yaml` lacks its files. A running node then keeps its chains."""
    for chain in home.settings.follows:
        home.genesis(chain.name)
    for chain in home.settings.chains:
        genesis, folder = home.genesis(chain.name), home.chain_folder(chain.name)
        if (folder / _LEDGER).exists() and not (folder / _GUARD).exists():
            remedy = "leave the chain under `follows`, and the node takes its seat by itself"
            raise ConfigurationError(f"{folder}: has a ledger, but no {_GUARD}; {remedy}")
        needed = (GRID, SECRET) if has_intervals(genesis) and region_section(genesis) is not None else ()
        for name in (name for name in needed if not (folder / name).exists()):
            remedy = "ask a validator for the files of `gridaccord member admit -o`, and run `gridaccord member join`"
            raise ConfigurationError(f"{folder}: lacks {name}; {remedy}")
