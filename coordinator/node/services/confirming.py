"""Holds back each reply that would confirm an order until the node's mirror has it, and a witness has noted it.

See `chain.mirror_copy` and `chain.witnessed`.
"""

from __future__ import annotations

import asyncio
from typing import Any

import grpc

from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.mirror_calls import NOT_CONFIRMED
from coordinator.runtime import runtime

ORDER_PATIENCE_S = 20.0
"""An order outlasts a restart of the mirror. It may wait twice within the 60 s of its call."""
READ_PATIENCE_S = 8.0
"""The gate ends a call that only reads after 10 s."""
_OFF_S = 1.0


async def confirm(host: ChainHost, height: int, context: Any, patience_s: float = READ_PATIENCE_S) -> None:
    """Return once the mirror has a block, or abort the call.

    The status is ABORTED, because clients take UNAVAILABLE as a reason to try another node, and this chain has none.
    """
    if not is_confirmable(host, height):
        await asyncio.gather(
            host.mirror_copy.wait(height, runtime().timeout_s(patience_s)), host.witnessed.wait(height)
        )
    if host.loss or not host.mirror_copy.has(height):
        await context.abort(grpc.StatusCode.ABORTED, host.loss or not_confirmed(host))


def is_confirmable(host: ChainHost, height: int) -> bool:
    """Return whether `confirm` would return at once."""
    return host.mirror_copy.has(height) and host.witnessed.has(height) and not host.loss


async def confirm_state(host: ChainHost, context: Any) -> None:
    """Return once the mirror has all orders in a state that the caller has just read, or abort the call."""
    if not (host.mirror_copy.is_needed or host.witnessed.patience_s()):
        return
    # Another thread may have read a block that is on the disk, but that the host is only about to learn of.
    stored_height = host.writer.store.state.header.height
    while host.mirror_copy.last_height < stored_height:
        await host.new_block.wait()
    await confirm(host, host.mirror_copy.order_height, context)


async def admit_order(host: ChainHost, context: Any, patience_s: float = ORDER_PATIENCE_S) -> None:
    """Abort the call if the chain has halted, or the mirror stays off. An order in no block cannot be lost."""
    if host.loss:
        await context.abort(grpc.StatusCode.ABORTED, host.loss)
    if host.mirror_copy.lag_s > _OFF_S:
        await confirm(host, host.mirror_copy.last_height, context, patience_s)


def not_confirmed(host: ChainHost) -> str:
    """Return the error for a caller whose order waits for the mirror."""
    copy = host.mirror_copy
    problem = "has blocks that this node lacks" if copy.is_ahead else f"lacks the last blocks of {host.genesis.name}"
    return f"{NOT_CONFIRMED} at {copy.address()} {problem}; `gridaccord status` on the node says how to go on"
