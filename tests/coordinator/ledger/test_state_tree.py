"""The state tree, compared with a dict: its root depends only on its entries, and it proves presence and absence."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import OpeningError
from coordinator.ledger.formats.state_tree import (
    EMPTY_ROOT,
    KEY_MAX,
    NO_SALT,
    StateProof,
    StateTree,
    tree_of,
    verify_state,
)

KEYS = st.one_of(st.binary(max_size=4), st.sampled_from([b"account/" + bytes([n % 3] * (n % 6)) for n in range(12)]))
ENTRIES = st.dictionaries(KEYS, st.binary(max_size=6), max_size=40)


@pytest.mark.slow
@given(st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=4)), max_size=60))
def test_it_is_a_map_whose_root_depends_only_on_its_entries(steps: list[tuple[bytes, bytes | None]]) -> None:
    tree = StateTree()
    model: dict[bytes, bytes] = {}
    for key, value in steps:
        before = (tree.root, dict(tree.items()), model.get(key))
        changed = tree.delete(key) if value is None else tree.set(key, value)
        assert changed.get(key) == value
        assert (tree.root, dict(tree.items()), tree.get(key)) == before, "a tree never changes"
        tree = changed
        model.pop(key, None) if value is None else model.update({key: value})
    assert list(tree.items()) == sorted(model.items())
    assert all(tree.get(key) == model.get(key) for key, _ in steps)
    assert tree.root == tree_of(sorted(model.items())).root == tree_of(sorted(model.items(), reverse=True)).root
    assert model or tree.root == EMPTY_ROOT


@pytest.mark.slow
@given(ENTRIES, st.binary(max_size=2))
def test_items_of_a_prefix_are_complete_and_in_order(entries: dict[bytes, bytes], prefix: bytes) -> None:
    tree = tree_of(entries.items())
    assert list(tree.items(prefix)) == sorted(item for item in entries.items() if item[0].startswith(prefix))


@pytest.mark.slow
@given(ENTRIES, st.binary(max_size=2), KEYS)
def test_items_begin_behind_a_key(entries: dict[bytes, bytes], prefix: bytes, end: bytes) -> None:
    expected = sorted(item for item in entries.items() if item[0].startswith(prefix) and item[0] > prefix + end)
    assert list(tree_of(entries.items()).items(prefix, prefix + end)) == expected


@pytest.mark.slow
@given(ENTRIES, KEYS, st.binary(max_size=6))
def test_proofs_show_presence_and_absence(entries: dict[bytes, bytes], key: bytes, other: bytes) -> None:
    tree = tree_of(entries.items())
    proof = StateProof.decode(tree.prove(key).encode())
    verify_state(tree.root, key, entries.get(key), proof)
    for wrong in (None, other, other + b"!"):
        if wrong != entries.get(key):
            with pytest.raises(OpeningError):
                verify_state(tree.root, key, wrong, proof)
    with pytest.raises(OpeningError):
        verify_state(b"r" * 32, key, entries.get(key), proof)


@pytest.mark.slow
@given(ENTRIES.filter(len), st.data())
def test_a_changed_proof_shows_nothing(entries: dict[bytes, bytes], data: st.DataObject) -> None:
    tree = tree_of(entries.items())
    key = data.draw(st.sampled_from(sorted(entries)) | KEYS)
    encoded = bytearray(tree.prove(key).encode())
    encoded[data.draw(st.integers(0, len(encoded) - 1))] ^= data.draw(st.integers(1, 255))
    try:
        proof = StateProof.decode(bytes(encoded))
    except DecodeError:
        return
    with pytest.raises(OpeningError):
        verify_state(tree.root, key, entries.get(key), proof)


@given(st.lists(st.tuples(st.text("ab", max_size=3).map(str.encode), st.booleans()), max_size=30))
def test_a_prefix_without_keys_is_found_again_after_a_write(steps: list[tuple[bytes, bool]]) -> None:
    tree = StateTree()
    entries: dict[bytes, bytes] = {}
    for key, is_written in steps:
        tree = tree.set(key, b"value") if is_written else tree.delete(key)
        entries = {**entries, key: b"value"} if is_written else {k: v for k, v in entries.items() if k != key}
        for prefix, _ in steps:
            assert list(tree.items(prefix)) == sorted(entry for entry in entries.items() if entry[0].startswith(prefix))


def test_another_leaf_s_path_does_not_prove_absence() -> None:
    tree = tree_of([(bytes([n]), b"v") for n in range(32)])
    stranger = tree.prove(bytes([9]))
    with pytest.raises(OpeningError, match="bits of the key"):
        verify_state(tree.root, bytes([8]), None, replace(stranger, salt=NO_SALT))
    with pytest.raises(OpeningError, match="ascending order"):
        verify_state(tree.root, bytes([9]), b"v", replace(stranger, bits=stranger.bits[::-1]))


def test_nobody_can_check_a_guess_of_the_entry_beside_a_proven_one() -> None:
    entries = [(b"a", b"1"), (b"b", b"2")]
    proof, guessed = (tree_of(entries, secret).prove(b"a") for secret in (b"secret", b"another"))
    assert proof.siblings != guessed.siblings
    assert tree_of(entries, b"secret").prove(b"c").salt == NO_SALT
    with pytest.raises(OpeningError):
        verify_state(tree_of(entries, b"secret").root, b"a", b"1", replace(proof, salt=guessed.salt))


def test_long_shared_prefixes_are_handled() -> None:
    keys = [b"k" * length for length in range(KEY_MAX + 1)]
    tree = tree_of([(key, b"v") for key in keys])
    assert [key for key, _ in tree.items()] == sorted(keys)
    for key in (b"", keys[-1], b"k" * 60):
        verify_state(tree.root, key, b"v", tree.prove(key))


def test_proofs_grow_with_the_logarithm() -> None:
    tree = tree_of([(n.to_bytes(4, "big"), b"v") for n in range(4096)])
    assert len(tree.prove((77).to_bytes(4, "big")).bits) == 12


@given(st.binary(max_size=200))
def test_proof_bytes_are_decoded_or_refused(data: bytes) -> None:
    with suppress(DecodeError):
        assert StateProof.decode(data).encode() == data


def test_an_empty_tree_has_one_proof() -> None:
    proof = StateTree().prove(b"k")
    assert proof == StateProof((), (), None, bytes(32))
    with pytest.raises(OpeningError):
        verify_state(tree_of([(b"a", b"b")]).root, b"k", None, proof)


@pytest.mark.slow
@given(ENTRIES, KEYS, st.binary(max_size=2))
def test_trees_share_a_prefix_until_an_entry_under_it_changes(
    entries: dict[bytes, bytes], key: bytes, prefix: bytes
) -> None:
    before = tree_of(entries.items())
    after = before.set(key, b"something else")
    if key.startswith(prefix):
        assert not after.shares(before, prefix)
        assert after.part(prefix) is not before.part(prefix)
    elif any(other.startswith(prefix) for other in entries):
        assert after.shares(before, prefix)
        assert after.part(prefix) is before.part(prefix)
    else:
        assert after.shares(before, prefix), "nothing is under the prefix in either"
    assert before.shares(before, prefix)
