"""The network of one chain: delay, loss, duplication, reordering, partitions in one or both directions, blocked links.

Before the network heals, the delay of a message is random, so messages overtake each other. Some messages are lost or
arrive a second time much later. A cut link loses all messages, and a blocked link holds them back for a while.
Once the network has healed, every message arrives within DELTA_NS. Frozen nodes are the exception: they have stopped
for good, and send and receive nothing.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from gridaccord.fault_injection.options import DELTA_NS, Options

_CLOG_DELTAS = 40
_LONGEST_DELTAS = 40


class Network:
    """Decides when messages arrive. Nodes are given by their numbers."""

    def __init__(self, options: Options, size: int, rng: random.Random) -> None:
        self._options = options
        self._size = size
        self._rng = rng
        self.healed = False
        self.fixed_delay_ns: int | None = None
        """Tests can set this: every message then takes exactly this long."""
        self._cut = [[False] * size for _ in range(size)]
        self._is_cut = False
        self._clogged_until_ns = [[0] * size for _ in range(size)]
        self._frozen = [False] * size
        self.lost = 0

    def delays_ns(self, source: int, target: int, now_ns: int) -> tuple[int, ...]:
        """Return the delay of each copy of a message in ns. The result is empty if the message is lost."""
        if self._frozen[source] or self._frozen[target]:
            return ()
        if self.fixed_delay_ns is not None:
            return (self.fixed_delay_ns,)
        draw = self._rng.random
        if self.healed:
            return (DELTA_NS // 50 + int(draw() * 0.4 * DELTA_NS),)
        options = self._options
        if self._cut[source][target] or draw() < options.loss:
            self.lost += 1
            return ()
        delay_ns = max(0, self._clogged_until_ns[source][target] - now_ns) + self._delay_ns(draw)
        if options.duplication and draw() < options.duplication:
            return delay_ns, delay_ns + int(draw() * 10 * DELTA_NS)
        return (delay_ns,)

    def _delay_ns(self, draw: Callable[[], float]) -> int:
        """Draw a delay with a long tail. Its median is about `slow_ns`.

        The formula avoids functions such as `log`, whose results can differ between machines.
        """
        share = draw()
        return min(int(self._options.slow_ns * share / (1.02 - share)), _LONGEST_DELTAS * DELTA_NS) + DELTA_NS // 50

    def disturb(self, now_ns: int) -> list[tuple[int, int]]:
        """At random, start or end a partition, and block a link. Return the pairs of nodes that are connected again."""
        options, rng = self._options, self._rng
        reconnected: list[tuple[int, int]] = []
        if options.partition and rng.random() < options.partition:
            reconnected = self._toggle_partition()
        if options.clog and rng.random() < options.clog:
            source, target = rng.randrange(self._size), rng.randrange(self._size)
            self._clogged_until_ns[source][target] = now_ns + int(rng.random() * _CLOG_DELTAS * DELTA_NS)
        return reconnected

    def _toggle_partition(self) -> list[tuple[int, int]]:
        if self._is_cut:
            return self._mend()
        rng, size = self._rng, self._size
        side = [rng.random() < 0.5 for _ in range(size)]
        one_way = self._options.asymmetric and rng.random() < 0.5
        for source in range(size):
            for target in range(size):
                differ = side[source] != side[target]
                self._cut[source][target] = differ and (not one_way or side[source])
        self._is_cut = True
        return []

    def _mend(self) -> list[tuple[int, int]]:
        pairs = [(a, b) for a in range(self._size) for b in range(self._size) if self._cut[a][b]]
        self._cut = [[False] * self._size for _ in range(self._size)]
        self._is_cut = False
        return pairs

    def heal(self, frozen: list[int]) -> None:
        """Deliver every message within DELTA_NS from now on, except messages to or from frozen nodes."""
        self._mend()
        self.healed = True
        for node in frozen:
            self._frozen[node] = True
