"""The sizes that a chain allows, by protocol version.

Decoders and queues know no version, and accept the `LARGE` sizes. The state machine enforces those in force.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.consensus.messages import MAX_PAYLOAD_BYTES

MIB = 2**20
LARGE_SINCE = 4


@dataclass(frozen=True, slots=True)
class Sizes:
    """The upper limits of one protocol version."""

    transaction_bytes: int
    """The signed part of a transaction, and the value of an entry in the state."""
    block_bytes: int
    allowance_bytes: int
    """The transactions that a participant may send at once."""
    day_ahead_message_bytes: int
    planned_assets: int
    """The units and stores in a region's plan."""

    @property
    def statement_bytes(self) -> int:
        """The message of a statement. The rest of its transaction has room for the signatures."""
        return self.transaction_bytes - 2**16

    @property
    def day_ahead_bytes(self) -> int:
        """The content of a transaction of the day-ahead stage, such as a plan."""
        return self.day_ahead_message_bytes + 10_000


SMALL = Sizes(
    transaction_bytes=MIB,
    block_bytes=4 * MIB,
    allowance_bytes=16 * MIB,
    day_ahead_message_bytes=1_000_000,
    planned_assets=1_000,
)
LARGE = Sizes(
    transaction_bytes=64 * MIB,
    block_bytes=MAX_PAYLOAD_BYTES,
    allowance_bytes=256 * MIB,
    day_ahead_message_bytes=67_000_000,
    planned_assets=10_000,
)


def sizes_of(version: int) -> Sizes:
    """Return the limits of a protocol version."""
    return LARGE if version >= LARGE_SINCE else SMALL
