"""A parent's side of the letters of its bidding feeders: the methods PostLetter and AwaitLetter.

A feeder needs no certificate of the consortium, and is no reader of the parent's chain. It learns only its own letter.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

import grpc

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import decode_header
from coordinator.consensus.signing import KeyRing
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeder_mail, feeder_of, letter_to_feeder
from coordinator.interval.chain.region.letters import FEEDER_LETTER, FromFeeder, open_feeder_letter
from coordinator.interval.statements.letters import Letter
from coordinator.ledger.errors import InvalidTransaction
from coordinator.node.cross_chain.own_transactions import OwnTransactions
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.access import Bucket, Malformed, tolerant
from coordinator.node.parties.carrier import Awaited, is_news, may_leave, prove_letter
from coordinator.node.parties.requests import checked_request
from coordinator.node.parties.service import REQUEST_BYTES_MAX, count_call, refusing
from coordinator.node.services.confirming import not_confirmed
from coordinator.node.services.queries import Queries
from coordinator.node.services.server import LEDGER_SERVICE
from coordinator.node.setup.errors import Busy, PeerRefused, ServiceError
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_AWAIT_S = 20.0
_CALLS_PER_S = 1_000.0
_CALLS_BURST = 4_000.0
_BYTES_PER_S = 2**13
_BYTES_BURST = 2**20
"""The node signs the transactions of letters, so one feeder must not use up the node's allowance of bytes."""


class LetterService:
    """Answers the feeders of the regions that a node validates."""

    def __init__(
        self, ring: KeyRing, validator: str, hosts: Mapping[bytes, ChainHost], readers: Mapping[bytes, Queries]
    ) -> None:
        self._ring = ring
        self._hosts = {chain_id: host for chain_id, host in hosts.items() if host.genesis.has_module(REGION)}
        self._own = {chain_id: OwnTransactions(host, ring, validator) for chain_id, host in self._hosts.items()}
        self._readers = readers
        self._calls = Bucket(_CALLS_PER_S, _CALLS_BURST)
        self._bytes = defaultdict[tuple[bytes, str], Bucket](lambda: Bucket(_BYTES_PER_S, _BYTES_BURST))
        self._posting = defaultdict[tuple[bytes, str], asyncio.Lock](asyncio.Lock)

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the gRPC handler of both methods."""
        methods: dict[str, tuple[Callable[..., Any], Any]] = {
            "PostLetter": (self._post, pb.LetterRequest),
            "AwaitLetter": (self._await, pb.PartyRequest),
        }
        handlers = {
            name: grpc.unary_unary_rpc_method_handler(
                method, tolerant(kind.FromString), pb.LetterReply.SerializeToString
            )
            for name, (method, kind) in methods.items()
        }
        return grpc.method_handlers_generic_handler(LEDGER_SERVICE, handlers)

    def _host(self, request: pb.LetterRequest | pb.PartyRequest | Malformed) -> ChainHost:
        count_call(self._calls)
        if isinstance(request, Malformed) or request.ByteSize() > REQUEST_BYTES_MAX:
            raise DecodeError("the request is not a valid message for this method")
        host = self._hosts.get(request.chain_id)
        if host is None:
            raise ServiceError("this node does not validate the parent region; correct `parent_nodes` in node.yaml")
        return host

    async def _post(self, request: pb.LetterRequest, context: Any) -> pb.LetterReply:
        async with refusing(context):
            host = self._host(request)
            posted = FromFeeder.decode(request.content)
            if is_news(host, open_feeder_letter, request.content):
                await self._submit(host, posted.feeder, request.content)
            mail = feeder_mail(RegionIntervals.of(host.durable_state.view), posted.feeder)
            chain_id = decode_header(posted.letter.header).chain_id
            epoch = mail.chains.epoch(chain_id) if mail.chains.follows(chain_id) else 0
            return pb.LetterReply(read_number=mail.read.number, feeder_epoch=epoch)

    async def _submit(self, host: ChainHost, name: str, content: bytes) -> None:
        """Submit a valid letter, unless another validator of the feeder has just brought the same one."""
        chain_id = host.genesis.chain_id
        lock = self._posting[chain_id, name]
        has_waited = lock.locked()
        async with lock:
            if has_waited and not is_news(host, open_feeder_letter, content):
                return
            allowance = self._bytes[chain_id, name]
            if allowance.take(len(content)):
                allowance.give_back(len(content))
                raise Busy(f"feeder {name} sends too many letters; try again in a moment")
            try:
                await self._own[chain_id].submit(FEEDER_LETTER, content)
            except InvalidTransaction as error:
                raise ServiceError(str(error)) from None

    async def _await(self, request: pb.PartyRequest, context: Any) -> pb.LetterReply:
        async with refusing(context):
            host = self._host(request)
            *former_keys, key = self._ring.public_keys
            now_s = int(runtime().time_s())
            signed = checked_request(request.signed, request.chain_id, key, now_s, host.machine.scheme, (*former_keys,))
            awaited = Awaited.decode(signed.content)
            name = awaited.feeder
            if signed.public_key not in _validators_of(host, name):
                raise PeerRefused(f"region {host.genesis.name} has admitted no feeder {name!r} with this validator")
            with suppress(TimeoutError):
                async with asyncio.timeout(runtime().timeout_s(_AWAIT_S)):
                    while not _has_letter(host, awaited):
                        await host.new_block.wait()
            if not _has_letter(host, awaited):
                return pb.LetterReply()
            proof = await self._readers[request.chain_id].read(prove_letter, letter_to_feeder(name), awaited.epoch)
            if not await may_leave(host, proof):
                raise ServiceError(not_confirmed(host))
            return pb.LetterReply(letter=proof.encode())


def _has_letter(host: ChainHost, awaited: Awaited) -> bool:
    letter = host.durable_state.view.find(letter_to_feeder(awaited.feeder), Letter)
    return letter is not None and letter.number > awaited.number


def _validators_of(host: ChainHost, name: str) -> tuple[bytes, ...]:
    """Return the keys of a feeder's validators, as far as its parent knows them."""
    books = RegionIntervals.of(host.durable_state.view)
    feeder = feeder_of(books, name)
    if feeder is None or not feeder.chain_id:
        return feeder.terms.public_keys if feeder else ()
    chains = feeder_mail(books, name).chains
    return chains.validators(feeder.chain_id, chains.epoch(feeder.chain_id)).public_keys
