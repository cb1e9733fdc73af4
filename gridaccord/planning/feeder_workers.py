"""Feeders as the unit of parallel work. Their plans, curves and divisions depend on no other feeder.

Callers hand a batch to `for_each_feeder`. It runs in this process, unless a study has chosen other workers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from coordinator.market.feeders.points import has_ac_rows
from gridaccord_base.grouping import grouped
from topology.bidding_feeders import BiddingFeeder
from topology.dc import DcNetwork

ArgumentsOf = Callable[[str], tuple[Any, ...]]
"""Returns the arguments for the feeder with a name. The first is its program: the same object, if asked again.

Workers ask as late as they can, so a caller can prepare one feeder while they work on another.
"""


class Workers:
    """Makes the calls in this process. A subclass may have other processes, which keep each feeder's latest program."""

    def expect(self, feeders: int) -> None:
        """Prepare for a batch of this size, while the caller still works on its arguments."""

    def work[Result](
        self, function: Callable[..., Result], names: Sequence[str], arguments_of: ArgumentsOf
    ) -> dict[str, Result]:
        """Make a call for each name, and return the results in the same order."""
        return {name: function(*arguments_of(name)) for name in names}


_IN_THIS_PROCESS = Workers()
_workers = ContextVar("feeder workers", default=_IN_THIS_PROCESS)


@contextmanager
def using_workers(workers: Workers) -> Iterator[None]:
    """Let these workers take all batches within a `with` block."""
    token = _workers.set(workers)
    try:
        yield
    finally:
        _workers.reset(token)


def expect_feeders(count: int) -> None:
    """Announce a batch, so that workers can start meanwhile. Raises the errors of the workers."""
    _workers.get().expect(count)


def for_each_feeder[Result](
    function: Callable[..., Result], names: Sequence[str], arguments_of: ArgumentsOf
) -> dict[str, Result]:
    """Return the result of each call. Raises the errors of the function, and those of the workers."""
    return _workers.get().work(function, names, arguments_of)


def for_each_market[Result](
    method: Callable[..., Result], networks: Sequence[DcNetwork], arguments_of: ArgumentsOf
) -> dict[str, Result]:
    """Do the same for a method of `FeederMarket`. A market without a solver is quicker to clear than to send."""
    results = for_each_feeder(method, [network.name for network in networks if has_ac_rows(network)], arguments_of)
    names = (network.name for network in networks)
    return {name: results[name] if name in results else method(*arguments_of(name)) for name in names}


def from_streets_up(feeders: Sequence[BiddingFeeder]) -> list[list[int]]:
    """Return the numbers of the feeders in batches. Each batch needs only the curves of the batches before it."""
    height: dict[str, int] = {}
    for feeder in feeders:
        height[feeder.parent] = max(height.get(feeder.parent, 0), height.setdefault(feeder.name, 0) + 1)
    batches = grouped((height[feeder.name], number) for number, feeder in enumerate(feeders))
    return [batches[level] for level in sorted(batches)]
