"""The export and import limits of a connection, as one OpenADR event that does not end.

Its intervals follow each other without a gap: the limits of each market interval, and then the fallback for ten years.
A client that loses the server therefore knows by itself when to fall back.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import sha256

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.connection_limits import ConnectionLimit, LimitOrder
from coordinator.interval.statements.topics import Interval
from gridaccord.audit.run_ledgers import open_view
from gridaccord.member.openadr.prices import Program, metadata, timestamp
from gridaccord.member.openadr.requests import Json

_PAYLOADS = {"EXPORT_CAPACITY_LIMIT": "export_w", "IMPORT_CAPACITY_LIMIT": "import_w"}
_FOR_EVER = "P3650D"
"""The specification writes P9999Y, but some clients refuse a duration in years."""


def limit_events(program: Program, resources: Sequence[str], now_s: float) -> list[Json]:
    """Return an event for each connection of these resources that has limits."""
    if not resources:
        return []
    with open_view(program.ledger) as view:
        books = RegionIntervals.of(view)
        orders, closure_s = _from_now_on(books, now_s), books.parameters.gate_closure_s
    found: dict[str, list[LimitOrder]] = {}
    for resource in resources:
        if own := [one for one in orders if resource in one.limit.resources]:
            found[own[-1].limit.name] = own
    return [_event(program, name, own, closure_s) for name, own in found.items()]


def _from_now_on(books: RegionIntervals, now_s: float) -> list[LimitOrder]:
    """Return the orders of the last scheduled interval that has begun, and of all later ones."""
    topic, orders = books.scheduled_topic, list[LimitOrder]()
    if topic is None or books.limit_rules is None:
        return []
    last, oldest = topic.interval, books.oldest_limits
    for start_s in range(last.start_s, (oldest or last).start_s - 1, -last.duration_s):
        orders[:0] = books.limits(Interval(start_s, last.duration_s))
        if orders and orders[0].interval.start_s <= now_s:
            break
    return orders


def _periods(orders: Sequence[LimitOrder]) -> Iterator[tuple[int, int | None, ConnectionLimit]]:
    """Yield the start, the end and the limits of each period. The last one has no end."""
    for order, next_s in zip(orders, [*(one.interval.start_s for one in orders[1:]), None], strict=True):
        end_s = order.until_s if next_s is None else min(order.until_s, next_s)
        yield order.interval.start_s, end_s, order.limit
        if end_s != next_s:
            yield end_s, next_s, order.fallback


def _event(program: Program, name: str, orders: Sequence[LimitOrder], gate_closure_s: int) -> Json:
    first_s, last_s = orders[0].interval.start_s, orders[-1].interval.start_s
    return {
        **metadata(f"{program.id}-limits-{sha256(name.encode()).hexdigest()[:16]}", "EVENT", last_s - gate_closure_s),
        "programID": program.id,
        "eventName": f"limits of {name}",
        "payloadDescriptors": [
            {"objectType": "EVENT_PAYLOAD_DESCRIPTOR", "payloadType": kind, "units": "KW"} for kind in _PAYLOADS
        ],
        "intervalPeriod": {"start": timestamp(first_s), "duration": f"PT{orders[0].interval.duration_s}S"},
        "intervals": [
            {
                "id": number,
                "intervalPeriod": {
                    "start": timestamp(start_s),
                    "duration": _FOR_EVER if end_s is None else f"PT{end_s - start_s}S",
                },
                "payloads": [{"type": kind, "values": [getattr(limit, key) / 1000]} for kind, key in _PAYLOADS.items()],
            }
            for number, (start_s, end_s, limit) in enumerate(_periods(orders))
        ],
    }
