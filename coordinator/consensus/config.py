"""Settings of the consensus core. Times are integers in ns.

All nodes of a chain use the same epoch length. Each node chooses the delays that suit its network.
"""

from __future__ import annotations

from dataclasses import dataclass, field

_SECOND_NS = 1_000_000_000


@dataclass(frozen=True, slots=True)
class Config:
    """Settings of a chain and of a node. Everything but `delta_ns` and `epoch_length` has a default.

    Timeouts depend on an assumed network delay. This delay starts at `delta_ns`. While views keep ending without a
    final block, the delay grows by the ratio `growth` per view, up to `delta_cap_ns`. Blocks are at least
    `minimum_interval_ns` apart. A leader without transactions proposes an empty block after `heartbeat_ns`.
    While the application reports that it is idle, the leader rests for `idle_ns` instead.

    A node does not wait for a leader that has been silent for `skip_timeout_ns`. If nothing becomes final for
    `standstill_ns`, the node sends its messages again. Leave `skip_timeout_ns` or `standstill_ns` at 0 to have it
    computed from `delta_ns` and `pause_ns`. This software supports the protocol versions from `lowest_version` to
    `highest_version`.
    """

    delta_ns: int
    epoch_length: int
    heartbeat_ns: int = 0
    minimum_interval_ns: int = 0
    growth: tuple[int, int] = (6, 5)
    delta_cap_ns: int = 100 * _SECOND_NS
    skip_timeout_ns: int = 0
    standstill_ns: int = 0
    max_clock_drift_ns: int = 10 * _SECOND_NS
    repair_cap_ns: int = 30 * _SECOND_NS
    standstill_certificates: int = 16
    tally_views: int = 32
    certificate_views: int = 256
    lowest_version: int = 1
    highest_version: int = 1
    idle_ns: int = 0
    deltas_ns: tuple[int, ...] = field(init=False, repr=False)
    """The network delay assumed after 0, 1, 2, ... views without finality."""

    def __post_init__(self) -> None:
        numerator, denominator = self.growth
        if self.delta_ns <= 0 or self.epoch_length < 1 or not numerator > denominator > 0:
            raise ValueError("delta_ns and epoch_length must be positive, and growth must be a ratio above 1")
        deltas = [self.delta_ns]
        while deltas[-1] < self.delta_cap_ns:
            deltas.append(min(self.delta_cap_ns, deltas[-1] * numerator // denominator + 1))
        object.__setattr__(self, "deltas_ns", tuple(deltas))
        pause = max(self.heartbeat_ns, self.minimum_interval_ns)
        if not self.skip_timeout_ns:
            object.__setattr__(self, "skip_timeout_ns", 2 * pause + 10 * self.delta_ns)
        if not self.standstill_ns:
            object.__setattr__(self, "standstill_ns", pause + 10 * self.delta_ns)

    @property
    def pause_ns(self) -> int:
        """The longest time that a correct leader waits before it builds a block, unless the chain is idle."""
        return max(self.heartbeat_ns, self.minimum_interval_ns)
