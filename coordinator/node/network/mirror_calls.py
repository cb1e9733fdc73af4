"""Lets a command that reads a node's ledger report an order only once the node's mirror has it."""

from __future__ import annotations

from pathlib import Path

from coordinator.node.network.client import Client
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.mirror_files import read_note
from protos.gridaccord.v1 import service_pb2 as pb

NOT_CONFIRMED = "not confirmed, because the mirror"
"""A node begins its error with these words."""
HALTED = "has halted, because"


async def await_mirror(path: Path, chain: str, *, before_order: bool = False) -> None:
    """Wait until the mirror of a folder's node has all orders of a chain so far. Raises CallFailed.

    With `before_order`, wait instead until the chain takes new orders. The ledger of a stopped node stays readable,
    because an audit or a recovery needs it.
    """
    # A chain without a mirror may have halted, and then takes no order either.
    if not (read_note(path).address or (before_order and (path / "chains" / chain / "sign.guard").exists())):
        return
    home = Home(path)
    if all(seat.name != chain for seat in home.settings.chains):
        return
    request = pb.AwaitMirrorRequest(chain_id=home.genesis(chain).chain_id, before_order=before_order)
    try:
        async with Client(home.settings.listen, home.credentials("auditor")) as client:
            await client.call("AwaitMirror", request)
    except CallFailed as error:
        if NOT_CONFIRMED in str(error) or (before_order and HALTED in str(error)):
            raise
