"""The chain carries out one transaction for each signer and key."""

from dataclasses import replace

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.transaction import (
    OrderKey,
    decode_signed_part,
    decode_transaction,
    sign_transaction,
    sign_unique,
)
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.order_keys import ORDER_KEYS, UsedKey, UsedKeys, entry_of
from coordinator.node.transactions.mempool import Mempool
from tests.coordinator.ledger.support import Chain, codes

KEY = OrderKey(b"n" * 32, b"f" * 32)


def keyed(chain, payer, amount, key=KEY, ahead=0):
    body = replace(chain.pay(payer, "carol", amount, ahead=ahead).transaction, key=key)
    return decode_transaction(sign_transaction(chain.signer(payer), chain.chain_id, body).encoded)


def paid(chain):
    return accounts.balance(chain.state.view, "carol", "EUR")


def test_a_key_counts_once_for_each_signer_whatever_the_order():
    chain = Chain()
    before = paid(chain)
    first = keyed(chain, "alice", 1)
    assert codes(chain.add(first, keyed(chain, "alice", 1, ahead=1))) == ["", "duplicate"]
    other = keyed(chain, "alice", 2, replace(KEY, fingerprint=b"g" * 32))
    assert codes(chain.add(other, keyed(chain, "bob", 4))) == ["duplicate", ""]
    assert paid(chain) == before + 5
    entry = entry_of("alice", KEY)
    assert chain.state.view.find(entry, UsedKey) == UsedKey(KEY, first.digest(chain.chain_id), 1)
    assert entry.startswith(tuple(chain.machine.dated))


def test_a_refused_order_leaves_its_key_free():
    chain = Chain()
    assert codes(chain.add(keyed(chain, "alice", 10**18))) != [""]
    assert codes(chain.add(keyed(chain, "alice", 1))) == [""]


def test_a_note_uses_a_key_of_its_signer_and_replaces_no_entry():
    chain = Chain()
    notes = [UsedKey(KEY, bytes([height]) * 32, height) for height in (7, 8)]
    assert codes(chain.add(chain.transaction("alice", ORDER_KEYS, UsedKeys(tuple(notes)).encode()))) == [""]
    assert chain.state.view.find(entry_of("alice", KEY), UsedKey) == notes[0]
    assert codes(chain.add(keyed(chain, "alice", 1), keyed(chain, "bob", 1))) == ["duplicate", ""]


def test_version_9_admits_no_key():
    chain = Chain(version=9)
    with pytest.raises(InvalidTransaction, match="needs protocol version 10"):
        chain.check_admissible(chain.state, keyed(chain, "alice", 1))
    with pytest.raises(InvalidTransaction, match="needs protocol version 10"):
        Mempool(chain.chain_id, chain.scheme, chain.machine.kinds).add(chain.state, keyed(chain, "alice", 1))
    notes = UsedKeys((UsedKey(KEY, bytes(32), 1),)).encode()
    assert codes(chain.add(chain.transaction("alice", ORDER_KEYS, notes))) == ["unknown_kind"]


@pytest.mark.parametrize("size", [0, 32, 65])
def test_a_key_of_another_size_is_malformed(size):
    payload = Chain().pay("alice", "bob", 1).envelope.payload
    with pytest.raises(DecodeError):
        decode_signed_part(payload + bytes([6 << 3 | 2, size]) + bytes(size))


def test_a_nonce_changes_only_the_digest():
    chain = Chain(version=9)
    body = chain.pay("alice", "bob", 1).transaction
    copies = [sign_unique(chain.signer("alice"), chain.chain_id, body, bytes([byte]) * 8) for byte in (1, 255)]
    assert [decode_transaction(signed.encoded).transaction for signed in copies] == [body, body]
    assert len({signed.digest(chain.chain_id) for signed in copies}) == 2
    assert codes(chain.add(copies[1])) == [""]
