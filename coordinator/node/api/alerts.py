"""Conditions that an operator must act on. `status`, the log and the metrics show them."""

from __future__ import annotations

import datetime
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path

from coordinator.interval.chain.region import NAME as INTERVALS
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import ALONE
from coordinator.ledger.machine.registry import protocol
from coordinator.node.chain.host import ChainHost
from coordinator.node.setup.identity import Identity

_CERTIFICATE_DAYS = 60
_CLOCK_S = 5.0
"""The node warns if its clock is off by more than this. If it is off by 10 s, validators refuse each other's blocks."""
BLOCKED_BLOCKS = 100
"""A transaction that waits for more than this many blocks counts as blocked."""
_CLEARING_S = 60
"""A schedule is overdue if it is still missing this many seconds after the start of its interval."""
FREE_BYTES = 2 * 2**30
"""With less free space, the node warns that the disk is almost full."""


def alerts(
    identity: Identity, hosts: Collection[ChainHost], now: datetime.datetime, folder: Path, market_fault: str
) -> list[str]:
    """Return the current alerts. Each one describes a problem and its remedy.

    `identity` comes from the node's own certificate, and `folder` is the node's folder. `market_fault` says why the
    node cannot sign statements about market intervals, and is empty if there is no such problem.
    """
    days = (identity.not_after - now).days
    found = []
    if days < _CERTIFICATE_DAYS:
        found.append(
            f"the certificate expires on {identity.not_after:%Y-%m-%d}, in {days} days: run `gridaccord renew`"
        )
    free_bytes = shutil.disk_usage(folder).free
    if free_bytes < FREE_BYTES:
        found.append(
            f"the disk has only {free_bytes / 2**30:.1f} GiB left: make room, or the node stops when it is full"
        )
    ahead_s = max((host.clock_ahead_s for host in hosts), key=abs, default=0.0)
    if abs(ahead_s) > _CLOCK_S:
        place = "ahead of" if ahead_s > 0 else "behind"
        found.append(f"the clock is {abs(ahead_s):,.0f} s {place} the other validators' clocks: synchronise it by NTP")
    if market_fault:
        found.append(f"the node cannot sign statements about market intervals: {market_fault}")
    return found + [f"chain {host.genesis.name} {alert}" for host in hosts for alert in _of_chain(host, now)]


def _of_chain(host: ChainHost, now: datetime.datetime) -> Iterator[str]:
    state = host.durable_state
    coming = protocol(state.view).pending_version
    if coming not in host.machine.versions:
        yield f"will soon switch to protocol version {coming}: install a release that supports this version"
    signer, since = host.mempool.oldest or ("", state.header.height)
    if state.header.height - since > BLOCKED_BLOCKS:
        remedy = f"ask {signer} to check for a skipped sequence number, invalid readings or a used-up byte allowance"
        yield f"has not included a transaction that arrived at height {since:,}: {remedy}"
    if host.genesis.has_module(INTERVALS):
        yield from _of_market(RegionIntervals.of(state.view), now)


def _of_market(region: RegionIntervals, now: datetime.datetime) -> Iterator[str]:
    """Yield an alert if a region has no schedule or is not coupled.

    Normally the clock closes the gates. If a participant (the stepper) closes them by hand, no schedule is overdue.
    """
    last, parameters = region.scheduled_topic, region.parameters
    until_s = parameters.opens_s if last is None else last.interval.end_s
    if not parameters.stepper and now.timestamp() > until_s + _CLEARING_S:
        since = datetime.datetime.fromtimestamp(until_s, datetime.UTC).isoformat()
        yield f"has had no schedule since {since}: check that owners make offers, and that the hub has new blocks"
    elif last is not None and last.attempt == ALONE:
        yield "cleared its last interval without the other regions: check its collateral and its connection to the hub"
