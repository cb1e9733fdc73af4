"""The operator's page: the health of the nodes, alerts with remedies, held readings and suspected meters."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path

from coordinator.interval.chain.region import RegionIntervals
from coordinator.node.network.client import Client
from coordinator.node.services.alerts import CRITICAL, WARNING
from coordinator.node.services.member_alerts import absence
from coordinator.node.setup.home import Home
from coordinator.node.setup.mirror_files import check_not_replaced
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.orders import waiting_orders
from gridaccord.audit.run_ledgers import LEDGER
from gridaccord.member.gateway.store import STORE_FILE, refused_readings
from gridaccord.results.table_files import FOLDER as TABLES
from gridaccord.results.table_files import StoredTables
from gridaccord.runs.run_folder import COMPLETE
from gridaccord.web.ledgers import Folder, Json
from gridaccord_base.errors import GridAccordError
from protos.gridaccord.v1 import service_pb2 as pb

_STATUS_S, _ROWS_MAX, _IN_DOUBT_MS = 5.0, 500, 15 * 60_000
_EVENTS_BYTES, _EVENTS_MAX = 2**18, 50


async def health(folder: Folder) -> Json:
    """Ask the folder's nodes for their status. The nodes of a complete run have stopped, and are not asked."""
    is_over = folder.run is not None and folder.run.manifest().get("state") == COMPLETE
    homes = [] if is_over or folder.needs_no_node else [one for one in folder.homes() if (one / "node.yaml").is_file()]
    return {"nodes": await asyncio.gather(*map(_node, homes)), "is_over": is_over}


async def _node(home: Path) -> Json:
    try:
        check_not_replaced(home)
    except GridAccordError as error:
        problem, _, remedy = str(error).partition("; ")
        return _silent_node(home, _alert(problem, remedy, CRITICAL))
    try:
        opened = Home(home)
        async with Client(opened.settings.listen, opened.credentials("auditor")) as client:
            status: pb.StatusReply = await client.call("GetStatus", pb.StatusRequest(), _STATUS_S)
        orders = waiting_orders(opened)
    except GridAccordError as error:
        return _silent_node(home, _without_status(home, error))
    chains = [
        {
            "name": chain.name,
            "height": chain.height,
            "healthy": chain.healthy and not chain.fault,
            "role": "follows" if chain.followed else "votes" if chain.may_vote else "does not vote yet",
            "awaits_seat": chain.awaits_seat,
            "advice": chain.advice,
            "waiting": chain.waiting_transactions,
            "finality_ms": chain.finality_p50_us / 1000 if chain.finality_samples else None,
        }
        for chain in status.chains
    ]
    peers = [{"name": peer.name, "connected": peer.connected} for peer in status.peers]
    node = {"name": status.node, "answers": True, "alerts": list(alerts(status)), "chains": chains, "peers": peers}
    node |= {"orders": orders} if orders else {}
    return node | ({"mirror": status.mirror, "mirror_is_ready": status.mirror_is_ready} if status.mirror else {})


def _silent_node(home: Path, alert: Json) -> Json:
    return {"name": home.resolve().name, "answers": False, "alerts": [alert], "chains": [], "peers": []}


def _without_status(home: Path, error: GridAccordError) -> Json:
    """Return the alert about a node that gives no status. Its time is that of the last change of its ledgers."""
    changes_s = []
    for file in home.glob(f"chains/*/{LEDGER}*"):
        with suppress(OSError):  # SQLite may just have removed its log.
            status = file.stat()
            # Readers also touch the index of the log, and create an empty log.
            changes_s += [status.st_mtime] if status.st_size and not file.name.endswith("-shm") else []
    since_ms = round(1000 * max(changes_s)) if changes_s else None
    _, is_standby, own_alert = str(error).partition("ALERT: ")
    if is_standby:
        problem, _, remedy = own_alert.partition(": ")
        return _alert(problem, remedy, CRITICAL, since_ms)
    remedy = (
        f"If it is not running, start it with `gridaccord serve {home}`. If it hangs, check its disk, and restart it."
    )
    return _alert(f"The node does not answer: {error}", remedy, CRITICAL, since_ms)


def alerts(status: pb.StatusReply) -> Iterator[Json]:
    """Yield the node's own alerts, and those that follow from its status."""
    for text, details in zip_longest(status.alerts, status.alert_details):
        problem, _, remedy = text.partition(": ")
        yield _alert(problem, remedy, details.rank, details.since_ms) if details else _alert(problem, remedy)
    for chain in status.chains:
        if chain.fault:
            problem = f"The chain {chain.name} is no longer followed: {chain.fault}"
            yield _alert(problem, "Ask for an audit of the chain.", CRITICAL, chain.time_ms)
        elif not (chain.healthy or chain.awaits_seat):
            remedy = chain.advice or "Check the connections to its validators, and the load of the machine and disk."
            yield _alert(f"The chain {chain.name} has no new blocks.", remedy, CRITICAL, chain.time_ms)
        due_ms = min((one.since_ms + _IN_DOUBT_MS for one in chain.in_doubt), default=chain.time_ms)
        if chain.time_ms > due_ms:
            problem = f"Money of {chain.name} has waited for the hub's decision for over 15 minutes."
            yield _alert(problem, "Check that the hub has new blocks, and that this node reads them.", WARNING, due_ms)
    for peer in status.peers:
        # After a while, the node has an alert of its own.
        if not peer.connected and not any(absence(peer.name) in text for text in status.alerts):
            remedy = "Check its address in `node.yaml` and the firewall, or ask its operator to start it."
            yield _alert(f"There is no connection to {peer.name}: {peer.reason}", remedy, WARNING)


def _alert(problem: str, remedy: str, rank: str = "", since_ms: int | None = None) -> Json:
    """Return an alert. Nodes up to 0.8.0 give theirs no rank and no time."""
    return {"problem": problem, "remedy": remedy, **({"rank": rank, "since_ms": since_ms or None} if rank else {})}


def metering(folder: Folder) -> Json:
    """Return the readings that gateways hold back, the suspected meters, and the last events of a run."""
    held = list[Json]()
    of_run = _suspects_of_run(folder)
    found = list(of_run or ())
    for chain in (chain for chain in folder.chains() if chain.is_region):
        for home in folder.homes():
            held += [
                {"region": chain.name, "meter": column.device, "end_s": column.end_s, "reason": reason}
                for column, reason in refused_readings(state_folder(home, chain.name) / STORE_FILE)
            ]
        with chain.opened() as ledger:
            found += _suspects_of_validators(chain.name, RegionIntervals.of(ledger.state.view))
    # If both searches name a suspect, the validators' finding is shown, because bills follow it.
    suspects = {(row["region"], row["bus"] or row["meter"]): row for row in found}
    return {
        "held": held[:_ROWS_MAX],
        "held_total": len(held),
        "suspects": list(suspects.values())[:_ROWS_MAX],
        "suspects_total": len(suspects),
        "awaits_search": folder.run is not None and of_run is None,
        "events": None if folder.is_node else _last_events(folder.path / "events.jsonl"),
    }


def _suspects_of_validators(region: str, books: RegionIntervals) -> Iterator[Json]:
    """Yield the latest finding. A feeder meter stands for all households at its `bus`."""
    for finding in list(books.suspects.findings().values())[-1:]:
        buses = {f"{name}.feeder": resource.bus for name, resource in books.resources().items()}
        for row in finding.suspects.rows:
            place = {"region": region, "meter": row.meter, "bus": buses.get(row.meter)}
            yield place | {"found_s": finding.last.end_s, "missing_per_mille": row.missing_per_mille}


def _suspects_of_run(folder: Folder) -> list[Json] | None:
    """Return the suspects that a run's report lists, or None without its tables.

    Validators search once a day by default, so a short run ends before they find anything.
    """
    if folder.run is None:
        return None
    try:
        rows = StoredTables(folder.path / TABLES)["suspects"].to_pylist()
    except OSError:
        return None
    return [
        {
            "region": row["region"],
            "meter": row["device"],
            "bus": None if row["device"] else row["bus"],
            "missing_share": row["missing_share"],
        }
        for row in rows
    ]


def _last_events(file: Path) -> list[Json]:
    """Return the last events, the newest first. A line that the run is still writing is left out."""
    if not file.is_file():
        return []
    with file.open("rb") as stream:
        skipped = stream.seek(max(0, file.stat().st_size - _EVENTS_BYTES))
        lines = stream.read().split(b"\n")[1 if skipped else 0 : -1]
    return [json.loads(line) for line in reversed(lines[-_EVENTS_MAX:])]
