"""Signs and submits transactions for the organization's other nodes, which share this node's key.

Only one node can count the sequence numbers of a key on a chain. The nodes that follow the hub from this node therefore
hand it their statements and proofs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import grpc

from coordinator.escrow.chain.handlers import PROOF_KINDS
from coordinator.interval.statements.signed import STATEMENT
from coordinator.ledger.errors import InvalidTransaction
from coordinator.node.cross_chain.own_transactions import Transactions
from coordinator.node.network.access import IN_PARTS
from coordinator.node.services.server import LEDGER_SERVICE
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.identity import Identity
from protos.gridaccord.v1 import service_pb2 as pb

_KINDS = (STATEMENT, *PROOF_KINDS)
"""The content of these transactions proves itself, so a caller gains nothing from this node's signature."""


class OwnNodeService:
    """The method SubmitForNode of the service Ledger."""

    def __init__(
        self, key: bytes, hubs: Mapping[bytes, Transactions], identify: Callable[[Mapping[str, Any]], Identity]
    ) -> None:
        """`key` is this node's consensus key. `hubs` submits transactions to each hub that this node validates."""
        self._key = key
        self._hubs = hubs
        self._identify = identify

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the gRPC handler of the method."""
        codecs = pb.NodeRequest.FromString, pb.NodeReply.SerializeToString
        method = grpc.unary_unary_rpc_method_handler(self._submit, *codecs)
        methods = dict.fromkeys(("SubmitForNode", "SubmitForNode" + IN_PARTS), method)
        return grpc.method_handlers_generic_handler(LEDGER_SERVICE, methods)

    async def _submit(self, request: pb.NodeRequest, context: Any) -> pb.NodeReply:
        if self._identify(context.auth_context()).public_key != self._key:
            reason = "only a node with this node's consensus key may call this; sign the transaction and use Submit"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)
        if request.kind not in _KINDS or request.chain_id not in self._hubs:
            reason = f"this node signs only {', '.join(_KINDS)} for others, and only on a hub that it validates"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, reason)
        try:
            outcome = await self._hubs[request.chain_id].submit(request.kind, request.content)
        except (InvalidTransaction, ServiceError) as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
            raise
        return pb.NodeReply(receipt=outcome.receipt.encode(), detail=outcome.receipt.detail)
