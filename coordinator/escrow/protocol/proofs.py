"""Events in finalized blocks of other chains, with proofs. A chain learns about other chains in no other way.

A proof contains the certificate of a block. The event is in that block or in an earlier one. The verifier first checks
the certificate's signatures, so it must know the validators of the certificate's epoch. It then checks that the event
really is in the certified block or in one of its ancestors. A proof with surplus data is refused. The verifier is
`ledger.chains.Chains`. The protocol sees only its results, so it does not depend on the format of blocks.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ProvenEvent:
    """An event of a finalized block. Only the verifier creates one.

    `height` is the height of the block that contains the event. `epoch` is the epoch of the certificate that proves
    this block. That certificate may belong to a later block. The event's block may have no certificate of its own. Or
    its own certificate may be too old to check, because the verifier discards the validators of old epochs.
    """

    chain_id: bytes
    epoch: int
    height: int
    event: bytes


@dataclass(frozen=True, slots=True)
class ProvenFork:
    """A chain has finalized two different blocks at `height`. Only the verifier creates one."""

    chain_id: bytes
    height: int
