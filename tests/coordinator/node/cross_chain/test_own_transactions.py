"""Transactions that a node signs itself are executed exactly once and in order, despite conflicts and losses."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.consensus.signing import Ed25519Signer, KeyRing
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.records import Account
from coordinator.ledger.formats.transaction import Transaction, decode_transaction, sign_transaction
from coordinator.ledger.machine.registry import participant_of
from coordinator.node.cross_chain.own_transactions import OwnTransactions
from coordinator.node.hosting.host import ChainHost
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.node.hosting.lone_chain import PARTICIPANT, PARTICIPANT_SIGNER, SIGNER, VALIDATOR, running


def transfer(amount: int) -> bytes:
    return pb.Transfer(to=PARTICIPANT, asset="EUR", amount=amount).SerializeToString()


def received(host: ChainHost) -> int:
    data = host.durable_state.tree.get(Account.key(PARTICIPANT, "EUR"))
    return 0 if data is None else Account.decode(data).balance


def used(host: ChainHost) -> int:
    participant = participant_of(host.durable_state.view, VALIDATOR)
    assert participant is not None
    return participant.next_sequence


def test_concurrent_transactions_become_final_in_order(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path) as host:
            own = OwnTransactions(host, SIGNER, VALIDATOR)
            outcomes = await asyncio.gather(*(own.submit("transfer", transfer(2**n)) for n in range(20)))
            places = [(outcome.height, outcome.receipt.place) for outcome in outcomes]
            assert places == sorted(places)
            assert {outcome.receipt.code for outcome in outcomes} == {""}
            assert received(host) == 2**20 - 1
            assert used(host) == 20

    asyncio.run(scenario())


def test_a_rejected_transaction_is_reported_and_not_retried(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path) as host:
            outcome = await OwnTransactions(host, SIGNER, VALIDATOR).submit("transfer", transfer(10**12))
            assert outcome.receipt.code
            assert used(host) == 1

    asyncio.run(scenario())


def test_a_transaction_behind_a_rotation_is_signed_again_with_the_new_key(tmp_path: Path) -> None:
    new = Ed25519Signer(b"\3" * 32)
    proof = prove_possession(new, ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, VALIDATOR))
    rotation = pb.NewKey(public_key=new.public_key, possession=proof).SerializeToString()

    async def scenario() -> None:
        async with running(tmp_path) as host:
            own = OwnTransactions(host, KeyRing((SIGNER, new)), VALIDATOR)
            _, paid = await asyncio.gather(own.submit("rotate_key", rotation), own.submit("transfer", transfer(7)))
            assert paid.height < 256, "it must not wait until its first copy expires"
            assert (received(host), used(host)) == (7, 2)

    asyncio.run(scenario())


class Overtaken(ChainHost):
    """Uses the first sequence number for another transaction, as one in a peer's queue could."""

    overtaken = False

    def submit(self, encoded: bytes) -> bytes:
        signed = decode_transaction(encoded)
        if self.overtaken:
            return super().submit(encoded)
        self.overtaken = True
        other = Transaction(VALIDATOR, signed.transaction.sequence, 10**6, "transfer", transfer(500))
        super().submit(sign_transaction(SIGNER, self.genesis.chain_id, other).encoded)
        return signed.digest(self.genesis.chain_id)


def test_a_transaction_whose_sequence_number_is_taken_is_signed_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, Overtaken) as host:
            outcome = await OwnTransactions(host, SIGNER, VALIDATOR).submit("transfer", transfer(7))
            assert outcome.receipt.code == ""
            assert received(host) == 507
            assert used(host) == 2

    asyncio.run(scenario())


class Forgetful(ChainHost):
    """Loses the first transaction."""

    lost = False

    def submit(self, encoded: bytes) -> bytes:
        if self.lost:
            return super().submit(encoded)
        self.lost = True
        return decode_transaction(encoded).digest(self.genesis.chain_id)


@pytest.mark.slow
def test_an_expired_transaction_is_signed_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, Forgetful) as host:
            outcome = await OwnTransactions(host, SIGNER, VALIDATOR).submit("transfer", transfer(7))
            assert outcome.height > 256
            assert received(host) == 7

    asyncio.run(scenario())


def test_a_wrong_key_or_participant_is_refused(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path) as host:
            with pytest.raises(InvalidTransaction, match="signature"):
                await OwnTransactions(host, PARTICIPANT_SIGNER, VALIDATOR).submit("transfer", transfer(1))
            with pytest.raises(InvalidTransaction, match="not registered"):
                await OwnTransactions(host, SIGNER, "nobody").submit("transfer", transfer(1))

    asyncio.run(scenario())
