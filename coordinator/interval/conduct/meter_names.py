"""The names of meters. A name says what a device measures; `metering/energy.py` lists the naming patterns."""

from __future__ import annotations

INJECTED, WITHDRAWN, FEEDER, CHECK = ".injected", ".withdrawn", ".feeder", ".check"
_SIGNS = {INJECTED[1:]: 1, WITHDRAWN[1:]: -1}
_ONLY = ""
METER_OPERATOR = b"meter_operator/"


def operator_key(connection: str, operator: str) -> bytes:
    """Return the key of the entry that lets a meter operator register the meters of a customer's connection."""
    return METER_OPERATOR + connection.encode() + b"\0" + operator.encode()


def parse_register_name(device: str) -> tuple[str, str, int] | None:
    """Return the resource, the metering point and the sign of a register. Return None for other device names."""
    head, _, last = device.rpartition(".")
    if last in _SIGNS:
        return head, _ONLY, _SIGNS[last]
    resource, _, direction = head.rpartition(".")
    return (resource, last, _SIGNS[direction]) if last and direction in _SIGNS else None
