"""A process keeps few objects for each device, and nobody can tell from states, proofs or genesis documents."""

from __future__ import annotations

import copy
import dataclasses
import gc
import hashlib
import json
import random
import weakref

import pytest

from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.formats.state_tree import tree_of, verify_state
from coordinator.ledger.machine.block_readings import Devices
from coordinator.ledger.machine.genesis import decode_genesis, encode_genesis, start
from coordinator.ledger.storage.state_pages import StatePages
from coordinator.ledger.storage.store import Store
from tests.coordinator.ledger.support import Chain
from tests.coordinator.ledger.test_state_pages import SECRET, objects_in

NAMES = [f"street.withdrawn.{number:05}" for number in range(1000)]


def public_key(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()


@pytest.fixture(scope="module")
def chain():
    return Chain(real=False)


@pytest.fixture
def content(chain):
    owned = {"owner": "alice", "account": "bob"}
    return chain.content() | {"devices": [{"name": n, **owned, "public_key": public_key(n).hex()} for n in NAMES]}


@pytest.mark.heavy(keep=["2"])
@pytest.mark.parametrize("seed", range(5))
def test_a_packed_tree_answers_like_a_plain_one(seed):
    rng = random.Random(seed)

    def any_key() -> bytes:
        return rng.choice([b"key/", b"key/", b"key/", b"kez/", b"a"]) + bytes(
            rng.choices(b"\0abc\xff", k=rng.randrange(6))
        )

    plain = tree_of(((any_key(), rng.randbytes(rng.randrange(3))) for _ in range(2000)), SECRET)
    packed = tree_of(plain.items(), SECRET)
    for step in range(300):
        if step % 100 == 0:
            packed.pack(b"key/")
        key, value, before = any_key(), rng.randbytes(3), packed
        plain, packed = (tree.set(key, value) if step % 2 else tree.delete(key) for tree in (plain, packed))
        assert packed.root == plain.root
        key = any_key()
        prefix, near = key[: rng.randrange(4, 8)], sorted(any_key() for _ in range(20))
        assert packed.get(key) == plain.get(key)
        assert list(packed.get_each(near)) == [plain.get(one) for one in near]
        assert list(packed.items(prefix)) == list(plain.items(prefix))
        assert list(packed.items(prefix, key)) == list(plain.items(prefix, key))
        assert not packed.shares(before, prefix) or list(packed.items(prefix)) == list(before.items(prefix))
        assert packed.prove(key) == plain.prove(key)
        verify_state(plain.root, key, plain.get(key), packed.prove(key))


def test_a_prefix_within_a_packed_subtree_is_known_to_be_unchanged():
    tree = tree_of((Device.key(name), b"meter") for name in NAMES)
    tree.pack(DEVICE)
    part = tree.part(Device.key(NAMES[7]))
    for name in NAMES:
        tree.prove(Device.key(name))
    assert tree.set(b"account", b"1").part(Device.key(NAMES[7])) is part


@pytest.mark.slow
def test_devices_are_packed_at_genesis_and_when_a_ledger_opens(chain, content, tmp_path):
    genesis = decode_genesis(encode_genesis(content))
    Store.create(tmp_path / "ledger.sqlite", genesis, chain.machine).close()
    with Store.open(tmp_path / "ledger.sqlite") as store:
        for state in (start(genesis, chain.machine), store.state):
            plain = tree_of(state.tree.items(), genesis.secret)
            assert state.header.state_root == plain.root
            assert objects_in(state.tree) < objects_in(plain) / 10


def test_devices_that_register_later_are_packed_too(tmp_path):
    keys = [Device.key(f"{name}.{phase}") for name in NAMES for phase in "ab"]
    tree = tree_of((key, b"meter") for key in keys)
    StatePages(tmp_path, ()).written(tree, keys)
    assert objects_in(tree) < len(keys) / 5


def test_keys_and_owners_are_read_from_packed_records(chain, content):
    devices = Devices(start(decode_genesis(encode_genesis(content)), chain.machine))
    asked = [NAMES[500], "unknown", NAMES[501], NAMES[3]]
    assert devices.keys(asked) == [public_key(name) if name in NAMES else None for name in asked]
    assert devices.foreign(asked, "alice") == [1]
    for other in ("bob", "alic", "alice2", "", None):
        assert devices.foreign(asked, other) == [0, 1, 2, 3]


def test_a_large_document_keeps_no_devices_but_still_gives_them(content):
    encoded = encode_genesis(content)
    genesis = decode_genesis(encoded)
    assert genesis.content["devices"] is not genesis.content["devices"]
    assert genesis.content == json.loads(encoded) == json.loads(json.dumps(genesis.content))
    assert (genesis.content != json.loads(encoded), genesis.content.get("devices")) == (False, content["devices"])
    assert dataclasses.replace(genesis, encoded=encoded + b" ").chain_id != genesis.chain_id
    assert genesis.content | {} == copy.deepcopy(genesis.content) == genesis.content.copy() == json.loads(encoded)
    assert genesis.encoded == encode_genesis(genesis.content) == encoded
    assert genesis.identity.document == hashlib.sha256(encoded).digest()
    assert genesis.secret == hashlib.sha256(b"gridaccord/salts" + encoded).digest()


@pytest.mark.slow
def test_a_process_holds_a_large_document_once_and_only_while_it_is_used(content):
    genesis = decode_genesis(encode_genesis(content))
    assert decode_genesis(encode_genesis(content)) is genesis
    assert decode_genesis(encode_genesis(content | {"name": "other"})) != genesis
    held = weakref.ref(genesis)
    del genesis
    gc.collect()
    assert held() is None
