"""A simulated node that withholds its batches, lies about them, or does not check them."""

from __future__ import annotations

from coordinator.node.readings.checks import BatchChecks
from coordinator.node.readings.serving import Serving
from protos.gridaccord.v1 import service_pb2 as pb
from tests.support.simulation import replace_in_this_process, serve

_honest_window = Serving._window


def _wrong_window(serving: Serving, request: pb.BatchRequest) -> list[pb.BatchPart]:
    parts = list(_honest_window(serving, request))
    for part in parts:
        part.data = part.data[:-1] + bytes([part.data[-1] ^ 1])
    return parts


_FAULTS = {
    "withholding": (Serving, "requested", lambda *_: None),
    "lying": (Serving, "_window", _wrong_window),
    "unchecking": (BatchChecks, "_check", lambda *_: None),
}


async def main(home: str, fault: str) -> None:
    replace_in_this_process(*_FAULTS[fault])
    await serve(home)
