"""The file through which a gateway passes its alerts to its node. It also tells the node that the gateway runs.

The gateway keeps the file in its own folder, and sends its content to the node, which stores it in the same place.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from coordinator.node.services.alerts import Alert, Kind
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format
from gridaccord_base.text import some_of

ALERTS_FILE = "alerts.json"
RECONNECT_S = 30
"""A gateway needs less than this to connect again after a restart of its node."""
_FORMAT = Format("gateway-alerts")
_UNREADABLE = (OSError, ValueError, KeyError, TypeError, OverflowError)


def write_gateway_alerts(
    folder: Path, alerts: Iterable[Alert], time_s: float, valid_s: float | None, running: Iterable[str] = ()
) -> None:
    """Write a gateway's alerts. It must write again within `valid_s`. None means that it stops. Raises OSError.

    `running` has the devices that may be outside their safe states.
    """
    rows = [{"kind": alert.kind, "text": alert.text, "subject": alert.subject} for alert in alerts]
    content = {"time_s": time_s, "valid_s": valid_s, "alerts": rows, "running": sorted(running)}
    replace_file(folder / ALERTS_FILE, json_text(_FORMAT.stamped(content)).encode())


def take_gateway_alerts(home: Path, chain: str, content: bytes) -> None:
    """Store the file that a gateway has sent, unless both share the folder. Raises OSError."""
    path = home / "gateway" / chain / ALERTS_FILE
    if not path.exists() or path.read_bytes() != content:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(path, content)


def left_running(folder: Path) -> list[str]:
    """Return the devices that the last gateway has left outside their safe states, as far as its file tells."""
    try:
        return [*map(str, _FORMAT.read_json(folder / ALERTS_FILE)["running"])]
    except _UNREADABLE:
        return []


def gateway_alerts(home: Path, now: datetime, serving_s: float = math.inf) -> Iterator[Alert]:
    """Yield the alerts of all gateways that have run for a node, which has itself been running for `serving_s`."""
    for path in sorted(home.glob(f"gateway/*/{ALERTS_FILE}")):
        try:
            yield from _read(path, now, serving_s)
        except _UNREADABLE:
            remedy = "run the gateway and the node with the same release and user"
            yield Alert(Kind.GATEWAY, f"the node cannot read {path}: {remedy}", path.parent.name)


def _read(path: Path, now: datetime, serving_s: float) -> Iterator[Alert]:
    content = _FORMAT.read_json(path)
    chain = path.parent.name
    is_stopped = content["valid_s"] is None
    if is_stopped or now.timestamp() > content["time_s"] + content["valid_s"]:
        since = datetime.fromtimestamp(int(content["time_s"]), UTC).isoformat()
        problem = f"the gateway of chain {chain} has been {'stopped' if is_stopped else 'silent'} since {since}"
        retiring = f"delete {path} to retire it"
        if running := content.get("running"):
            problem += f", and {some_of(running)} may still run at the last set point"
            retiring = f"set the safe state by hand and {retiring}"
        yield Alert(Kind.GATEWAY, f"{problem}: start `gridaccord gateway`, or {retiring}", chain)
    for alert in content["alerts"]:
        if (alert["kind"], alert["subject"]) == (Kind.GATEWAY, "") and serving_s < RECONNECT_S:
            continue  # The gateway was cut off because this node was off.
        yield Alert(Kind(alert["kind"]), str(alert["text"]), f"{chain}/{alert['subject']}".rstrip("/"))
