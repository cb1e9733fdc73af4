"""Asks a stopped node's witnesses and its mirror which blocks its ledgers lack, before a recovery drops any."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import cached_property

from coordinator.consensus.header import Header
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.keys import load_ring
from coordinator.node.hosting.witness_notes import LossRecord, Note, is_in_ledger
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of, statuses_of
from coordinator.node.services.own_mirror import same_member
from coordinator.node.services.witnesses import ANSWER_S
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import Home, PeerSettings
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.mirror_files import read_note
from coordinator.runtime import runtime
from gridaccord.backup.folder import BackupError
from gridaccord.backup.stopped_chain import StoppedChain
from gridaccord_base.errors import GridAccordError
from protos.gridaccord.v1 import service_pb2 as pb


class OtherCopies:
    """Asks other machines about the chains of one folder. Methods raise GridAccordError or OSError."""

    def __init__(self, home: Home, chains: Sequence[StoppedChain], without: Collection[str]) -> None:
        """The recovery may drop the blocks of a mirror whose address is in `without`."""
        self._home = home
        self._without = without
        self._ring = load_ring(home.validator_key)
        self._trust: Trust | None = None
        with suppress(GridAccordError):  # An old backup may lack usable certificates. Then nobody answers.
            self._trust = Trust(home)
        self._sole = [chain for chain in chains if self._is_sole_validator(chain)]
        self._notes = {chain.name: asyncio.run(self._shown_notes(chain)) for chain in self._sole}
        newest = (max(notes, key=lambda note: (note.era_ms, note.height)) for notes in self._notes.values() if notes)
        self._mirrors = sorted({read_note(home.path).address, *(note.mirror for note in newest)} - {""})
        """The addresses of the mirror. The witnesses know that of a mirror which is younger than the folder."""

    def note_losses(self, accepts_loss: bool) -> None:
        """Mark each chain with one validator that has lost blocks. With consent, void the notes of these blocks."""
        lost = [chain for chain in self._sole if self._has_lost_blocks(chain)]
        for chain in self._sole:
            if accepts_loss or chain in lost:
                self.check_mirror(chain, chain.store.state.header)
        for chain in lost:
            chain.note_loss()
        for chain in self._sole if accepts_loss else ():
            folder = self._home.chain_folder(chain.name)
            earlier_ms = [LossRecord.read(folder).era_ms, *(note.era_ms for note in self._notes[chain.name])]
            earlier_ms += (copy.time_ms for copy in self._mirrored(chain))
            LossRecord(max(runtime().time_ns() // 1_000_000, max(earlier_ms) + 1)).write(folder)

    def check_mirror(self, chain: StoppedChain, last: Header) -> None:
        """Raise BackupError unless it is known that no mirror has a block which going on from `last` would drop."""
        for address in (address for address in self._mirrors if address not in self._without):
            promote = "promote it by running `gridaccord recover` there"
            status = self._statuses[address]
            if status is None:
                problem = f"the mirror at {address} does not answer, and may have later blocks of {chain.name}"
                remedy = f"start it, or {promote}; if it is lost too, give --without {address}"
                raise BackupError(f"{self._home.path}: {problem}; {remedy}")
            for copy in (copy for copy in status.chains if copy.chain_id == chain.chain_id):
                is_rival = copy.height <= chain.store.state.header.height and not _is_kept(chain, copy)
                if copy.height > last.height or is_rival:
                    problem = f"the mirror at {address} has block {copy.height:,} of {chain.name}, which would be lost"
                    raise BackupError(f"{self._home.path}: {problem}; keep this node off, and {promote}")

    def _is_sole_validator(self, chain: StoppedChain) -> bool:
        keys = committee(chain.store.state.view, CURRENT).public_keys
        return len(keys) == 1 and keys[0] in self._ring.public_keys

    def _has_lost_blocks(self, chain: StoppedChain) -> bool:
        era_ms = LossRecord.read(self._home.chain_folder(chain.name)).era_ms
        return (
            chain.standing().report.loss is not None
            or not all(is_in_ledger(chain.store, note.height, note.digest) for note in self._notes[chain.name])
            or any(copy.time_ms > era_ms and not _is_kept(chain, copy) for copy in self._mirrored(chain))
        )

    def _mirrored(self, chain: StoppedChain) -> list[pb.ChainStatus]:
        statuses = filter(None, self._statuses.values())
        return [copy for status in statuses for copy in status.chains if copy.chain_id == chain.chain_id]

    @cached_property
    def _statuses(self) -> dict[str, pb.StatusReply | None]:
        return {address: self._status_at(address) for address in self._mirrors}

    def _status_at(self, address: str) -> pb.StatusReply | None:
        mirror = same_member(self._home, self._ring.first_key, address)
        return asyncio.run(statuses_of([mirror], self._trust)).get(self._ring.first_key) if self._trust else None

    async def _shown_notes(self, chain: StoppedChain) -> list[Note]:
        """Return the valid notes of the witnesses, and the one that has halted the node."""
        record = LossRecord.read(self._home.chain_folder(chain.name))
        shown = [record.proof]
        key = self._ring.public_key

        async def ask(peer: PeerSettings, trust: Trust) -> None:
            with suppress(ServiceError, ValueError):
                async with client_of(peer, trust) as client:
                    shown.append(
                        (await client.call("KeepNote", pb.NoteRequest(chain_id=chain.chain_id), ANSWER_S)).note
                    )

        if trust := self._trust:
            # The node signs with a new key only once its certificate names that key.
            key = read_identity(trust.credentials.certificate, trust.credentials.authority).public_key
            await asyncio.gather(*(ask(peer, trust) for peer in self._home.settings.peers))
        return [note for signed in shown if (note := record.valid_note(signed, chain.chain_id, key))]


def _is_kept(chain: StoppedChain, copy: pb.ChainStatus) -> bool:
    return is_in_ledger(chain.store, copy.height, copy.tip)
