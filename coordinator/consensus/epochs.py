"""Epochs: each has a fixed number of blocks, one set of validators and one protocol version.

The validators and the version are known one epoch in advance.
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.consensus.validators import ValidatorSet


@dataclass(frozen=True, slots=True)
class EpochConfig:
    """The validators of an epoch, and the protocol version of its blocks."""

    validators: ValidatorSet
    version: int

    @property
    def epoch(self) -> int:
        return self.validators.epoch


def epoch_of(height: int, epoch_length: int) -> int:
    """Return the epoch of the block at a height. Genesis (height 0) counts as part of epoch 0."""
    return max(0, height - 1) // epoch_length


def boundary_height(epoch: int, epoch_length: int) -> int:
    """Return the height of the last block of an epoch."""
    return (epoch + 1) * epoch_length
