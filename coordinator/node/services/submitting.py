"""Queues the transactions of a client's call, and waits for their outcomes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any

import grpc

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import InvalidTransaction, TryAgain
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.transaction import Transaction, decode_transaction
from coordinator.ledger.machine.handlers import READINGS, VERSION
from coordinator.ledger.machine.registry import registered_key
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.cross_chain.own_transactions import outcome_of
from coordinator.node.hosting.host import ChainHost
from coordinator.node.services.confirming import ORDER_PATIENCE_S, admit_order, confirm
from coordinator.node.services.quorum_guard import Connected, check_quorum
from coordinator.node.setup.errors import ServiceError
from coordinator.node.transactions.outcomes import Outcome
from protos.gridaccord.v1 import ledger_pb2 as ledger_pb
from protos.gridaccord.v1 import service_pb2 as pb

TRANSACTIONS_PER_CALL = 256
_BETWEEN_PAUSES = 64
"""After this many transactions, the node lets its other work go first."""


async def submit_all(
    host: ChainHost, encoded: Sequence[bytes], wait: bool, context: Any, connected: Connected | None = None
) -> list[pb.SubmitReply]:
    """Queue transactions and send them to all peers. Abort the call at the first one that the node refuses.

    With `connected`, the node also refuses a change after which the connected validators would be no quorum.
    """
    replies, waiting = [], []
    with ExitStack() as unwanted:
        for number, data in enumerate(encoded):
            place = f"transaction {number}: " if len(encoded) > 1 else ""
            try:
                transaction = decode_transaction(data).transaction
                _check_client_transaction(host, transaction)
                if host.mirror_copy.is_order(transaction):
                    await admit_order(host, context)
                if connected is not None:
                    await check_quorum(host, transaction, connected)
                digest = host.submit(data)
            except (InvalidTransaction, DecodeError) as error:
                host.metrics.refused_transactions.inc()
                is_transient = isinstance(error, TryAgain)
                code = grpc.StatusCode.UNAVAILABLE if is_transient else grpc.StatusCode.FAILED_PRECONDITION
                await context.abort(code, f"{place}{error}")
                raise
            if wait:
                signing_key = registered_key(host.execution.delivered.view, transaction.signer)
                waiting.append((place, transaction, signing_key, final := host.outcomes.wait_for(digest)))
                unwanted.callback(final.cancel)
            else:
                replies.append(pb.SubmitReply(digest=digest))
            if (number + 1) % _BETWEEN_PAUSES == 0:
                await asyncio.sleep(0)
        for place, transaction, signing_key, final in waiting:
            outcome = await outcome_of(host, transaction, final, signing_key)
            if outcome is None:
                reason = f"the transaction has expired, or its sequence number {transaction.sequence} is already used"
                if signing_key != registered_key(host.execution.delivered.view, transaction.signer):
                    reason = f"the key of {transaction.signer} has been replaced"
                await context.abort(grpc.StatusCode.UNAVAILABLE, f"{place}{reason}; sign it again")
                raise ServiceError(reason)
            if host.mirror_copy.is_order(transaction):
                await confirm(host, outcome.height, context, ORDER_PATIENCE_S)
            replies.append(reply_of(outcome))
    return replies


def _check_client_transaction(host: ChainHost, transaction: Transaction) -> None:
    """Raise InvalidTransaction if a transaction would halt this node or could never enter a block.

    Raises DecodeError if its content is malformed.
    """
    if transaction.kind == READINGS:
        raise InvalidTransaction("use SubmitReadings to submit readings, as a batch")
    change = Change.decode(transaction.content) if transaction.kind == SIGNAL else None
    if change is not None and change.kind == VERSION:
        wanted = parse(ledger_pb.Version, change.content, len(change.content)).version
        if wanted not in host.machine.versions:
            known = ", ".join(map(str, host.machine.versions))
            raise InvalidTransaction(f"this node runs version {known}, not {wanted}; install the new release first")


def reply_of(outcome: Outcome) -> pb.SubmitReply:
    """Return the reply that tells a client the outcome of its transaction."""
    receipt = outcome.receipt
    return pb.SubmitReply(digest=receipt.transaction, height=outcome.height, code=receipt.code, detail=receipt.detail)
