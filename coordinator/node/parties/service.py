"""The node's side of the access by key: the methods ReadOwn and SubmitOwn.

Members reach them on the node's usual port. The optional port `parties` has only these two methods and those of
`letters`, and asks for no client certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import grpc
from cachetools import LRUCache, TTLCache

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts.chain import END, PAY_DEBT
from coordinator.extensions.treasury.bank import BANK_PAYMENT
from coordinator.interval.chain.region.enclosures import TO_PARENT_BYTES_MAX
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.transaction import decode_transaction
from coordinator.ledger.machine.approvals import APPROVERS
from coordinator.ledger.machine.state import ACCEPT, LedgerState
from coordinator.ledger.proofs.proof_file import Found, ProofFile, proof_of_receipt
from coordinator.ledger.storage.store import Store
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Bucket, Malformed, Trust, tolerant
from coordinator.node.network.sockets import sockets
from coordinator.node.parties.excerpts import make_page
from coordinator.node.parties.requests import PARTY_CALLS_PER_S, Page, authenticate
from coordinator.node.services.confirming import confirm_state
from coordinator.node.services.queries import Queries
from coordinator.node.services.server import LEDGER_SERVICE, LedgerService
from coordinator.node.setup.errors import Busy, PeerRefused, ServiceError
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

KINDS = (ACCEPT, END, PAY_DEBT, BANK_PAYMENT, APPROVERS)
"""The kinds of transactions that SubmitOwn takes."""
_CALLS_PER_S, _BURST_S = 200.0, 4
_CONNECTIONS_MAX = 256
REQUEST_BYTES_MAX = 2**17 + TO_PARENT_BYTES_MAX
"""The longest request is the letter of a feeder with a whole batch of shipments, and their enclosures."""
_OPTIONS = (
    ("grpc.max_receive_message_length", REQUEST_BYTES_MAX),
    ("grpc.max_concurrent_streams", 4),
    ("grpc.max_allowed_incoming_connections", _CONNECTIONS_MAX),
    ("grpc.server_handshake_timeout_ms", 5_000),
    ("grpc.max_connection_idle_ms", 10_000),
    ("grpc.max_connection_age_ms", 60_000),
    ("grpc.max_connection_age_grace_ms", 60_000),
    ("grpc.http2.min_ping_interval_without_data_ms", 1_000),
    ("grpc.so_reuseport", 0),
)


class PartyService:
    """Answers the parties of the chains that a node validates. `key` is the node's own."""

    def __init__(
        self,
        key: bytes,
        hosts: Mapping[bytes, ChainHost],
        readers: Mapping[bytes, Queries],
        ledger: LedgerService,
        former_keys: tuple[bytes, ...] = (),
    ) -> None:
        """The cards of parties may still name one of the node's `former_keys`."""
        self._former_keys = former_keys
        self._key = key
        self._hosts = dict(hosts)
        self._readers = readers
        self._ledger = ledger
        self._calls = Bucket(_CALLS_PER_S, _CALLS_PER_S * _BURST_S)
        self._calls_of: LRUCache[str, Bucket] = LRUCache(4_096)
        self._states: TTLCache[tuple[bytes, int], LedgerState] = TTLCache(64, ttl=60)
        """The states from which parties will want more pages, by chain and height."""
        self._reading = asyncio.Lock()
        """Parties queue here, so that at most one of them is ahead of the members' own queries."""

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the gRPC handler of both methods."""
        codecs = tolerant(pb.PartyRequest.FromString), pb.PartyReply.SerializeToString
        methods = {"ReadOwn": self._read, "SubmitOwn": self._submit}
        handlers = {name: grpc.unary_unary_rpc_method_handler(method, *codecs) for name, method in methods.items()}
        return grpc.method_handlers_generic_handler(LEDGER_SERVICE, handlers)

    async def listen(self, address: str, trust: Trust, *others: grpc.GenericRpcHandler) -> grpc.aio.Server:
        """Start a server for parties without a certificate. Raises ServiceError."""
        server = sockets().server(_OPTIONS)
        server.add_generic_rpc_handlers((self.handler(), *others))
        try:
            server.add_secure_port(address, trust.server_credentials(needs_certificate=False))
        except RuntimeError:
            raise ServiceError(f"cannot listen on {address}; set `parties` in node.yaml to a free HOST:PORT") from None
        await server.start()
        return server

    async def _read(self, request: pb.PartyRequest, context: Any) -> pb.PartyReply:
        async with refusing(context):
            host, party, content = self._admit(request)
            page = Page.decode(content)
            state = self._states.get((request.chain_id, page.height)) if page.height else host.durable_state
            if state is None:
                raise ServiceError(f"this node no longer has the state at height {page.height}; read again")
            await confirm_state(host, context)
            async with self._reading:
                proof, following = await self._readers[request.chain_id].read(make_page, state, party, page)
            if following is not None:
                self._states[request.chain_id, following.height] = state
            return pb.PartyReply(proof=proof.to_json(), next_page=following.encode() if following else b"")

    async def _submit(self, request: pb.PartyRequest, context: Any) -> pb.PartyReply:
        async with refusing(context):
            _, party, content = self._admit(request)
            transaction = decode_transaction(content).transaction
            if transaction.signer != party or transaction.kind not in KINDS:
                raise PeerRefused(f"a party may submit only its own transactions of the kinds {', '.join(KINDS)}")
            if transaction.key is not None:
                raise PeerRefused(
                    "a party's transaction must not have an order's key, which the chain would keep forever"
                )
            wanted = pb.SubmitRequest(chain_id=request.chain_id, transaction=content, wait=True)
            done = await self._ledger.submit(wanted, context)
            proof = await self._readers[request.chain_id].read(_prove_outcome, done)
            return pb.PartyReply(proof=proof.to_json(), detail=done.detail)

    def _admit(self, request: pb.PartyRequest | Malformed) -> tuple[ChainHost, str, bytes]:
        """Return the chain, the party and the content of a request."""
        count_call(self._calls)
        if isinstance(request, Malformed):
            raise DecodeError("the request is not a valid message for this method")
        host = self._hosts.get(request.chain_id)
        if host is None or not host.durable_state.header.height:
            raise ServiceError("this node has no block of this region; ask one of its validators")
        view, now_s = host.durable_state.view, int(runtime().time_s())
        party, content = authenticate(
            request.signed, view, request.chain_id, self._key, now_s, host.machine.scheme, self._former_keys
        )
        count_call(self._calls_of.setdefault(party, Bucket(PARTY_CALLS_PER_S, PARTY_CALLS_PER_S * _BURST_S)))
        return host, party, content


def count_call(calls: Bucket) -> None:
    if calls.take():
        calls.give_back()
        raise Busy("too many calls; try again in a moment")


@asynccontextmanager
async def refusing(context: Any) -> AsyncIterator[None]:
    """Turn expected errors into the status of a call."""
    try:
        yield
    except PeerRefused as error:
        await context.abort(grpc.StatusCode.PERMISSION_DENIED, str(error))
    except DecodeError as error:
        await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
    except Busy as error:
        await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error))
    except (ServiceError, InvalidProof) as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))


def _prove_outcome(store: Store, done: pb.SubmitReply) -> ProofFile:
    receipt = next(one for one in store.receipts(done.height) if one.transaction == done.digest)
    return proof_of_receipt(store, "outcome", (), Found(receipt))
