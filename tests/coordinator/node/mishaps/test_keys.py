"""An order with a key happens exactly once, and two orders stay two."""

import asyncio
import hashlib
import re
import shutil
import time
from pathlib import Path
from unittest.mock import patch

import pytest

from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.storage.keys import load_key
from coordinator.node.cross_chain.paying import Payment, sign_payment
from coordinator.node.network.client import Client
from coordinator.node.setup.home import Home
from gridaccord.cli.accounts.pay import _open
from gridaccord.cli.consortium.sending import submit_once
from protos.gridaccord.v1 import ledger_pb2
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.mishaps.story import EUR, MEMBERS, union_in

pytestmark = pytest.mark.slow


@pytest.fixture
def union(tmp_path):
    with union_in(tmp_path) as union:
        yield union


def transfer_of(amount_eur):
    return ledger_pb2.Transfer(to="delta", asset="EUR", amount=amount_eur * EUR).SerializeToString()


def as_beta(work):
    async def run():
        home = Home(Path("beta"))
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            return await work(client, home)

    return asyncio.run(run())


def transfer_at_once(keys):
    """Pay 1 EUR for each key. Each payment has its own connection, as a command has."""

    async def transfer(home, key):
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            return await submit_once(client, home, home.genesis("valley"), "transfer", transfer_of(1), key)

    replies = as_beta(lambda _, home: asyncio.gather(*(transfer(home, key) for key in keys)))
    assert {reply.code for reply in replies} == {""}
    return {reply.digest for reply in replies}


def keep_as_0_10(name, amount_eur, *, is_sent, is_to_coast=False):
    """Write a file of `submitted/` as release 0.10.0 does, and return the digest of its transaction."""

    async def keep(client, home):
        genesis = home.genesis("hub" if is_to_coast else "valley")
        signer = load_key(home.path / "keys/participant.key")
        known = await client.call(
            "GetParticipant", pb.ParticipantRequest(chain_id=genesis.chain_id, participant="beta")
        )
        kind = "escrow_open" if is_to_coast else "transfer"
        content = purpose = transfer_of(amount_eur)
        if is_to_coast:
            payment = Payment("beta", "valley", "coast", "alpha", "EUR", amount_eur * EUR)
            content = sign_payment(payment, genesis, known.height, signer).encoded
            fields = (
                f"owner='beta', source='valley', target='coast', account='alpha', asset='EUR', amount={payment.amount}"
            )
            purpose = f"Payment({fields})".encode()
        body = Transaction("beta", known.next_sequence, known.height + 1000, kind, content)
        signed = sign_transaction(signer, genesis.chain_id, body)
        file = f"{genesis.name}-{name}"
        path = home.path / "submitted" / (hashlib.sha256(file.encode()).hexdigest() if "/" in name else file)
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(hashlib.sha256(kind.encode() + b"\0" + purpose).digest() + signed.encoded)
        if is_sent:
            await client.call(
                "Submit", pb.SubmitRequest(chain_id=genesis.chain_id, transaction=signed.encoded, wait=True)
            )
        return signed.digest(genesis.chain_id).hex()

    return as_beta(keep)


@pytest.mark.heavy
def test_a_promoted_mirror_knows_the_keys(union):
    union.found()
    union.make_mirror()
    old = keep_as_0_10("invoice-12", 20, is_sent=True)
    first = union.transfer("beta", 3000, "--key", "invoice-13")
    between = union.pay("beta", 7000, "--key", "invoice-14")
    assert (first.code, between.code) == (0, 0)
    time.sleep(60)
    union.kill("beta")
    warned = union.run("recover", union.homes["mirror"], "reports").out
    assert "repeat only the commands that were not confirmed" in warned
    assert "record again" not in warned
    union.promote()
    assert union.transfer("mirror", 20, "--key", "invoice-12").out.split()[:2] == [old, "final"]
    assert union.transfer("mirror", 3000, "--key", "invoice-13").out == first.out
    assert union.pay("mirror", 7000, "--key", "invoice-14").out == between.out
    for other in (union.transfer("mirror", 1, "--key", "invoice-13"), union.pay("mirror", 1, "--key", "invoice-14")):
        assert (other.code, "already used for a different transaction" in other.err) == (1, True)
    assert (union.balance_eur("mirror"), union.balance_eur("alpha", "alpha", "coast")) == (3020, 7000)


def test_one_key_does_not_serve_both_a_transfer_and_a_payment_between_regions(union):
    union.found()
    assert union.transfer("beta", 3000, "--key", "invoice-13").code == 0
    assert union.pay("beta", 7000, "--key", "invoice-14").code == 0
    for second in (union.pay("beta", 3000, "--key", "invoice-13"), union.transfer("beta", 7000, "--key", "invoice-14")):
        assert (second.code, "already used for a different transaction" in second.err) == (1, True)
    time.sleep(60)
    assert (union.balance_eur("beta"), union.balance_eur("alpha", "alpha", "coast")) == (3000, 7000)


@pytest.mark.heavy
def test_equal_payments_that_wait_for_validators_are_each_made_once(union):
    union.found(valley=MEMBERS)
    union.kill("gamma", "delta")
    failed = [union.transfer("beta", 800, "--key", key) for key in ("rent-1", "rent-2", "rent-1", "")]
    assert [ran.code for ran in failed] == [1] * 4
    keys = [re.search(r"Repeat the command with --key (\S+)", ran.err)[1] for ran in failed]
    union.start("gamma")
    time.sleep(30)
    assert [union.transfer("beta", 800, "--key", key).code for key in keys] == [0] * 4
    assert union.balance_eur("beta") == 2400
    second_copy = union.run("outcome", "beta", failed[2].err.split()[1])
    assert "duplicate: an earlier transaction with the same key was carried out" in second_copy.err


@pytest.mark.heavy
def test_100_payments_that_start_at_once_all_succeed(union):
    union.found(hub=["alpha"], valley=MEMBERS)
    started_s = time.time()
    assert len(transfer_at_once([*(f"bill-{number}" for number in range(50)), *[""] * 50])) == 100
    assert time.time() - started_s < 30
    assert len(transfer_at_once(["rent"] * 5)) == 1
    assert union.balance_eur("beta") == 101


@pytest.mark.heavy
def test_100_payments_between_regions_that_start_at_once_all_succeed(union):
    union.found(hub=["beta"])
    payment = Payment("beta", "valley", "coast", "alpha", "EUR", EUR)
    as_beta(
        lambda client, home: asyncio.gather(
            *(_open(client, home, home.genesis("hub"), payment, "") for _ in range(100))
        )
    )
    time.sleep(30)
    assert union.balance_eur("alpha", "alpha", "coast") == 100


def test_the_files_of_0_10_move_to_the_chains(union):
    union.found(hub=["beta"])
    final = keep_as_0_10("final", 1, is_sent=True)
    slashed = keep_as_0_10("2030/12", 2, is_sent=True)
    between = keep_as_0_10("2030/13", 7000, is_sent=True, is_to_coast=True)
    keep_as_0_10("refused", 10**6, is_sent=True)
    keep_as_0_10("displaced", 4, is_sent=False)
    pending = keep_as_0_10("pending", 8, is_sent=False)
    Path("beta/submitted/valley-damaged").write_bytes(b"x")
    assert "different transaction" in union.transfer("beta", 9, "--key", "pending").err
    assert "restore this file from a backup" in union.transfer("beta", 9, "--key", "damaged").err
    Path("beta/submitted/valley-damaged").unlink()
    shutil.copytree("beta/submitted", "copy")

    for _ in range(2):
        for key, amount_eur, digest in (("pending", 8, pending), ("final", 1, final), ("2030/12", 2, slashed)):
            assert union.transfer("beta", amount_eur, "--key", key).out.split()[:2] == [digest, "final"]
        assert union.transfer("beta", 4, "--key", "displaced").code == 0
        assert "insufficient" in union.transfer("beta", 10**6, "--key", "refused").err
        repeated = union.pay("beta", 7000, "--key", "2030/13")
        assert (repeated.code, repeated.err.split()[1]) == (0, between)
        assert not Path("beta/submitted").exists()
        assert (union.balance_eur("beta"), union.balance_eur("alpha", "alpha", "coast")) == (15, 7000)
        shutil.copytree("copy", "beta/submitted")  # A backup brings the files back.


def test_an_old_key_whose_block_is_erased_does_not_pay_again(union):
    union.found(hub=["alpha"])
    keep_as_0_10("old", 1, is_sent=True)
    call = Client.call

    async def without_old_blocks(client, method, *arguments):
        reply = await call(client, method, *arguments)
        if method == "GetParticipant":
            reply.first_height = reply.height + 2
        return reply

    with patch.object(Client, "call", without_old_blocks), patch.object(Client, "outcome", return_value=None):
        assert "may have been carried out" in union.transfer("beta", 1, "--key", "old").err
    assert not Path("beta/submitted").exists()
    assert union.transfer("beta", 1, "--key", "old").code == 0
    assert union.balance_eur("beta") == 1


def test_version_9_refuses_a_key_and_keeps_equal_orders_apart(union):
    with patch("coordinator.node.setup.consortium.NEWEST_VERSION", 9):
        union.found(hub=["alpha"], epoch_length=20)
    old = keep_as_0_10("old", 100, is_sent=True)
    refused = union.transfer("beta", 100, "--key", "old")
    assert (refused.code, "--key needs protocol version 10 on chain valley" in refused.err) == (1, True)
    assert len(transfer_at_once([""] * 10)) == 10
    union.succeed("signal", "beta", "version", '{"version": 10}', "--chain", "valley")
    for _ in range(100):
        time.sleep(15)
        if not (repeated := union.transfer("beta", 100, "--key", "old")).code:
            break
    assert repeated.out.split()[:2] == [old, "final"]
    assert union.balance_eur("beta") == 110
