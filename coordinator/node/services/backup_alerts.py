"""Alerts about a chain whose only copy is on this node's disk."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterator
from pathlib import Path

from coordinator.node.hosting.host import ChainHost
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.setup.home import LAST_BACKUP
from coordinator.node.setup.mirror_files import NOTE

_UNSAVED_S = 2 * 86_400
"""A daily backup may fail once."""


def last_backup_s(home: Path) -> float:
    """Return the UTC time of a folder's last complete backup, or 0 if none is known."""
    try:
        return datetime.datetime.fromisoformat((home / LAST_BACKUP).read_text(encoding="utf-8").strip()).timestamp()
    except OSError, ValueError:
        return 0.0


def backup_alerts(home: Path, hosts: Collection[ChainHost], now: datetime.datetime) -> Iterator[Alert]:
    """Yield an alert if a chain that the node validates alone has had no backup for two days.

    A mirror counts as a copy, because it raises its own alert as soon as it lags.
    """
    limit_s = now.timestamp() - _UNSAVED_S
    alone = [host.genesis.name for host in hosts if host.is_sole_validator and _start_s(host) < limit_s]
    if alone and not (home / NOTE).exists() and last_backup_s(home) < limit_s:
        problem = f"this node validates {', '.join(alone)} alone, without a mirror or a backup of the last two days"
        yield Alert(Kind.BACKUP, f"{problem}: run `gridaccord backup` daily, and keep the result on another site")


def _start_s(host: ChainHost) -> float:
    time_ms = host.genesis.content["time_ms"]
    assert isinstance(time_ms, int), "the chain has started from this document"
    return time_ms / 1000
