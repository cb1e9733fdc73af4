"""Signs offers, plans and the records of meters for the organization's gateway, which so needs no key that can pay."""

from __future__ import annotations

from typing import Any

import grpc

from coordinator.consensus.errors import DecodeError
from coordinator.day_ahead import board, books, results
from coordinator.interval.chain.region import OFFERS
from coordinator.interval.chain.region.sealing import OPEN, SEAL
from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.formats.transaction import decode_signed_part, sign_transaction
from coordinator.ledger.machine.meter_log import METER_EVENTS
from coordinator.ledger.storage.keys import load_key
from coordinator.node.api.server import LEDGER_SERVICE
from coordinator.node.network.access import IN_PARTS, Gate
from coordinator.node.setup.credential_files import GATEWAY_KEY
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Role
from protos.gridaccord.v1 import service_pb2 as pb

_OF_METERS = ("register_device", "rotate_device_key", METER_EVENTS)
_OF_PLANS = (books.MODELS, books.PLAN, books.RELEASE, books.DERATES, board.POST, board.LEAVE, results.RESULT)
_KINDS = (OFFERS, SEAL, OPEN, *_OF_METERS, *_OF_PLANS)


def gateway_handler(home: Home, gate: Gate) -> grpc.GenericRpcHandler:
    """Return the handler of the method SignForGateway."""

    async def sign(request: pb.SignRequest, context: Any) -> Any:
        caller = gate.authenticate(context.auth_context())
        code = grpc.StatusCode.PERMISSION_DENIED
        try:
            transaction = decode_signed_part(request.transaction)
            if Role.GATEWAY not in caller.roles or not (home.path / GATEWAY_KEY).exists():
                reason = f"a node signs only for a gateway, and only if its folder has {GATEWAY_KEY}"
            # Only the holder of a key can bind a certificate to it, so not even an authority can pose as the gateway.
            elif caller.public_key != (signer := load_key(home.path / "keys" / "participant.key")).public_key:
                reason = "the certificate does not name this node's participant key; renew it after a rotation"
            elif transaction.kind not in _KINDS or len(request.chain_id) != 32:
                reason = f"a gateway may send only {', '.join(_KINDS)}, each with the id of its chain"
            else:
                signed = sign_transaction(signer, request.chain_id, transaction)
                return pb.SignReply(signature=signed.envelope.signature)
        except (DecodeError, KeyFileError) as error:
            code = grpc.StatusCode.UNAVAILABLE if isinstance(error, KeyFileError) else grpc.StatusCode.INVALID_ARGUMENT
            reason = str(error)
        await gate.refuse(context, code, "SignForGateway", str(context.peer()), reason)

    method = grpc.unary_unary_rpc_method_handler(sign, pb.SignRequest.FromString, pb.SignReply.SerializeToString)
    methods = dict.fromkeys(("SignForGateway", "SignForGateway" + IN_PARTS), method)
    return grpc.method_handlers_generic_handler(LEDGER_SERVICE, methods)
