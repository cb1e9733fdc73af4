"""The party's side of the access by key. It trusts the chain's id, but not the node that answers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme, Signer
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.proofs.proof_file import decode_proof_file, proven_header
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.node.network.client import Client
from coordinator.node.parties.excerpts import Excerpt, join_pages
from coordinator.node.parties.requests import PARTY_CALLS_PER_S, Page, sign_request
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.identity import Credentials, server_name
from coordinator.node.transactions.signing_again import until_numbered
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

ALL_INTERVALS = 2**32 - 1
_VALID_BLOCKS, _FINAL_WITHIN_S = 1_000, 60.0
_PAGES_MAX = 1_000


@dataclass(frozen=True, slots=True)
class RemoteRegion:
    """A region as one party sees it. `nodes` are the address and key of each node to try, in order.

    A party without a certificate leaves the key and certificate in `credentials` empty.
    """

    chain_id: bytes
    nodes: Sequence[tuple[str, bytes]]
    credentials: Credentials
    signer: Signer
    checkpoint: TrustedCheckpoint | None = None

    async def read(self, last: int = 0) -> Excerpt:
        """Return the party's proven entries, with bills and payments of the `last` intervals. Raises CallFailed."""

        async def ask(client: Client, node: bytes) -> Excerpt:
            pages, wanted = [], Page(min(last, ALL_INTERVALS)).encode()
            for _ in range(_PAGES_MAX):
                reply = await client.call("ReadOwn", self._request(node, wanted))
                pages.append(decode_proof_file(reply.proof.encode()))
                if not (wanted := reply.next_page):
                    return join_pages(pages, self.chain_id, self.signer.public_key, Ed25519Scheme(), self.checkpoint)
                await asyncio.sleep(1 / PARTY_CALLS_PER_S)
            raise CallFailed(f"{client.address}: the answer has over {_PAGES_MAX:,} pages; ask for fewer intervals")

        return await self._first_answer(ask)

    async def submit(self, kind: str, content: bytes) -> Receipt:
        """Sign a transaction, and return its receipt once it is final. Raises CallFailed.

        All of the receipt is proven, except its `detail`. Each kind that a party may send is safe to repeat.
        """
        return await until_numbered(lambda: self._submit(kind, content))

    async def _submit(self, kind: str, content: bytes) -> Receipt:
        own = await self.read()
        body = Transaction(own.party, own.participant.next_sequence, own.header.height + _VALID_BLOCKS, kind, content)
        signed = sign_transaction(self.signer, self.chain_id, body)

        async def ask(client: Client, node: bytes) -> Receipt:
            reply = await client.call("SubmitOwn", self._request(node, signed.encoded), _FINAL_WITHIN_S)
            proof = decode_proof_file(reply.proof.encode())
            proven_header(proof, Ed25519Scheme(), self.checkpoint)
            if proof.chain.chain_id != self.chain_id or proof.outcome is None:
                raise InvalidProof("the answer has no receipt of the expected chain")
            receipt = Receipt.decode(proof.outcome.receipt)
            if receipt.transaction != signed.digest(self.chain_id):
                raise InvalidProof("the receipt belongs to another transaction")
            return replace(receipt, detail=reply.detail)

        try:
            return await self._first_answer(ask)
        except CallFailed as error:
            raise CallFailed(
                f"{error}; the transaction may be final all the same, so look before you repeat it",
                is_transient=error.is_transient,
            ) from None

    def _request(self, node: bytes, content: bytes) -> pb.PartyRequest:
        signed = sign_request(self.signer, self.chain_id, node, int(runtime().time_s()), content)
        return pb.PartyRequest(chain_id=self.chain_id, signed=signed)

    async def _first_answer[T](self, ask: Callable[[Client, bytes], Awaitable[T]]) -> T:
        """Ask one node after the other. If all fail, prefer a refusal to the news that a node is away."""
        failures = []
        for address, node in self.nodes:
            try:
                async with Client(address, self.credentials, server_name(node)) as client:
                    return await ask(client, node)
            except CallFailed as error:
                failures.append(error)
            except (InvalidProof, DecodeError) as error:
                failures.append(CallFailed(f"{address}: its answer is not proven: {error}"))
        raise min(failures, key=lambda one: one.is_transient, default=CallFailed("there is no node to ask; name one"))
