"""A checkpoint that a verifier trusts. It names the validators in office, so former validators cannot forge a proof.

The chain id names only the first validators. After they have left, their keys could still sign a second history. A
verifier that has a recent checkpoint refuses this history, because the validators of the checkpoint never signed it.
The text is a C2SP checkpoint with one more line. It has no signature: the verifier gets it from somebody it trusts.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from coordinator.consensus.header import Header
from coordinator.ledger.errors import CheckpointError, InvalidProof
from coordinator.ledger.proofs.checkpoint import Checkpoint, origin_of
from coordinator.ledger.storage.store import Store

_FILE_MAX = 4096
_FORM = re.compile(
    r"gridaccord/([0-9a-f]{64}) ([1-9]\d{0,18}) ([A-Za-z0-9+/]{43}=)"
    r" validators ([0-9a-f]{64}) in epoch (\d{1,19}) at ([\dT:-]{19}Z)",
    re.ASCII,
)


@dataclass(frozen=True, slots=True)
class TrustedCheckpoint:
    """The first `size` headers of a chain with their Merkle `root`, and the validators of the last of these blocks."""

    chain_id: bytes
    size: int
    root: bytes
    validators_root: bytes
    epoch: int
    time: str

    @staticmethod
    def of(store: Store) -> TrustedCheckpoint:
        """Return the checkpoint of a ledger's last block."""
        header, history = store.state.header, store.state.history
        time = f"{datetime.fromtimestamp(header.time_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
        chain_id = store.genesis.chain_id
        return TrustedCheckpoint(chain_id, history.size, history.root, header.validators_root, header.epoch, time)

    @staticmethod
    def read(file: Path) -> TrustedCheckpoint:
        """Read a file. Raises CheckpointError, OSError."""
        try:
            with file.open(encoding="utf-8-sig") as stream:
                text = stream.read(_FILE_MAX)
        except UnicodeDecodeError:
            raise CheckpointError(f"{file}: this checkpoint is not UTF-8; save it as UTF-8") from None
        found = _FORM.fullmatch(" ".join(text.split()))
        if found is None:
            raise CheckpointError(f"{file}: this is not a checkpoint; give a file that `gridaccord checkpoint` wrote")
        chain_id, size, root, validators, epoch, time = found.groups()
        hashes = base64.b64decode(root), bytes.fromhex(validators)
        return TrustedCheckpoint(bytes.fromhex(chain_id), int(size), *hashes, int(epoch), time)

    @property
    def text(self) -> str:
        """The content of the file."""
        line = f"validators {self.validators_root.hex()} in epoch {self.epoch} at {self.time}\n"
        return Checkpoint(origin_of(self.chain_id), self.size, self.root, line).text

    def check_signers(self, changes: Sequence[Header], certified: Header) -> None:
        """Raise InvalidProof unless this checkpoint's validators, or their successors, have signed `certified`.

        `changes` are the last headers before each change of validators. The caller has verified all certificates.
        """
        if certified.chain_id != self.chain_id:
            raise InvalidProof("checkpoint: it belongs to another chain")
        signed = [certified, *(header for header in changes if header.epoch >= self.epoch)]
        if all(header.validators_root != self.validators_root for header in signed):
            raise InvalidProof(
                f"checkpoint: the validators of {self.time} have not signed this proof, so it is forged or outdated;"
                " `gridaccord recertify` on a node updates a true proof"
            )

    def check_ledger(self, store: Store) -> None:
        """Raise InvalidProof unless an audited ledger contains this checkpoint, or its validators signed the end."""
        if store.genesis.chain_id != self.chain_id:
            raise InvalidProof("the checkpoint belongs to another chain")
        if store.history.size < self.size:
            if store.state.header.validators_root != self.validators_root:
                raise InvalidProof("the ledger ends before the checkpoint, and with other validators; get a newer copy")
        elif self.size < store.first_height:
            raise InvalidProof(
                f"the checkpoint is older than the snapshot, so get a newer one; {store.missing_history}"
            )
        elif replace(store.history, size=self.size).root != self.root:
            raise InvalidProof(f"the ledger's first {self.size:,} blocks are not those of the checkpoint")
