"""Entries that pile up leave memory, and nobody can tell from the state's content, root or proofs."""

from __future__ import annotations

import gc
import os
import random
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats import state_tree
from coordinator.ledger.formats.state_tree import StateTree, tree_of, verify_state
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import Module
from coordinator.ledger.storage import state_pages
from coordinator.ledger.storage.page_hashes import PAGE_HASHES
from coordinator.ledger.storage.state_pages import StatePages
from coordinator.ledger.storage.store import Store
from tests.coordinator.ledger.support import Chain

SECRET = b"secret"


@pytest.fixture(autouse=True)
def frequent_sweeps(monkeypatch):
    monkeypatch.setattr(state_pages, "WRITES_PER_SWEEP", 100)
    monkeypatch.setattr(state_pages, "_READ_AT_ONCE", 700)


def key_of(number: int) -> bytes:
    return b"bill/" + (number // 20).to_bytes(4, "big") + b"unit-%d" % (number % 20)


def objects_in(tree: StateTree) -> int:
    """Count the nodes that a tree holds in memory."""
    found = [tree]
    for node in found:
        found += (one for one in gc.get_referents(node) if type(one).__module__ == StateTree.__module__)
    return len(found)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_every_version_keeps_its_entries_root_and_proofs(tmp_path, seed):
    rng, pages = random.Random(seed), StatePages(tmp_path, [b"bill/", b"absent/"])
    model = {key_of(number): rng.randbytes(9) for number in range(1500)} | {b"account": b"1", b"zone": b"2"}
    tree, versions = pages.read_tree(iter(sorted(model.items())), SECRET), []
    for step in range(600):
        key = key_of(rng.randrange(2000))
        if rng.random() < 0.4:
            tree, _ = tree.delete(key), model.pop(key, None)
        else:
            model[key] = rng.randbytes(9)
            tree = tree.set(key, model[key])
        pages.written(tree, [key])
        if step % 149 == 0:
            versions.append((tree, dict(model)))
    assert objects_in(tree) < len(model) / 4
    for tree, entries in versions:
        root, after = tree_of(entries.items(), SECRET).root, key_of(rng.randrange(2000))
        assert tree.root == root
        assert list(tree.items()) == sorted(entries.items())
        assert [key for key, _ in tree.items(b"bill/", after)] == sorted(k for k in entries if after < k < b"c")
        for key in (key_of(rng.randrange(2000)) for _ in range(20)):
            assert tree.get(key) == entries.get(key)
            verify_state(root, key, entries.get(key), tree.prove(key))


def test_other_threads_read_and_write_during_a_sweep(tmp_path):
    entries = {key_of(number): b"old" for number in range(3000)}
    pages, tree, changed = StatePages(tmp_path, [b"bill/"]), tree_of(entries.items(), SECRET), list(entries)[::31]

    def root_after_changes() -> bytes:
        found = tree
        for key in changed:
            found = found.set(key, b"new")
        return found.root

    usual_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(3) as threads:
            roots = [threads.submit(root_after_changes) for _ in range(3)]
            pages.written(tree, entries)
    finally:
        sys.setswitchinterval(usual_s)
    expected = tree_of((entries | dict.fromkeys(changed, b"new")).items(), SECRET).root
    assert {root.result() for root in roots} == {expected}


@pytest.mark.slow
def test_the_file_stops_growing_when_old_entries_are_deleted(tmp_path):
    pages, tree, sizes = StatePages(tmp_path, [b"bill/"]), StateTree(), []
    for number in range(9000):
        tree = tree.set(key_of(number), b"bill").delete(key_of(max(0, number - 1000)))
        pages.written(tree, [key_of(number)])
        sizes.append(pages.file_bytes)
    assert 0 < sizes[-1] <= 1.2 * sizes[4000]
    assert os.listdir(tmp_path) == [PAGE_HASHES]
    assert (tmp_path / PAGE_HASHES).stat().st_size < sizes[-1]


def test_a_damaged_page_is_not_read(tmp_path):
    pages = StatePages(tmp_path, [b"bill/"])
    tree = pages.read_tree(iter(sorted((key_of(number), b"bill") for number in range(500))), SECRET)
    for offset in range(20, pages.file_bytes, 64):
        os.pwrite(pages._descriptor, b"damage", offset)
    with pytest.raises(StoreError, match="scratch file is damaged"):
        list(tree.items())


@pytest.mark.slow
def test_a_ledger_holds_few_of_its_dated_entries_in_memory(tmp_path):
    def write_bills(context):
        for number in range(100):
            context.records.put(key_of(100 * context.block.height + number), b"bill")

    module, path = Module("market", {}, write_bills, dated=[b"bill/"]), tmp_path / "ledger.sqlite"
    chain = Chain(real=False, modules=(CORE, module), path=path)
    chain.store.close()
    with Store.open(path, dated=chain.machine.dated) as chain.store:
        chain.state = replace(chain.state, tree=chain.store.state.tree)
        for _ in range(50):
            chain.add()
        while_running = objects_in(chain.state.tree)
    with Store.open(path, dated=chain.machine.dated) as restarted, Store.open(path) as whole:
        assert list(restarted.state.tree.items()) == list(whole.state.tree.items())
        assert max(while_running, objects_in(restarted.state.tree)) < objects_in(whole.state.tree) / 20


def restarted(folder, entries, secret=SECRET):
    return StatePages(folder, [b"bill/"]).read_tree(iter(sorted(entries.items())), secret)


def test_a_restart_hashes_few_of_the_entries_that_a_running_node_has_paged_out(tmp_path, monkeypatch):
    monkeypatch.setattr(state_pages, "_READ_AT_ONCE", 2000)
    monkeypatch.setattr(state_pages, "WRITES_PER_SWEEP", 1000)
    pages = StatePages(tmp_path, [b"bill/"])
    tree = StateTree(secret=SECRET)
    for number in range(4000):
        tree = tree.set(key_of(number), b"bill")
        pages.written(tree, [key_of(number)])
    root = tree.root
    hashed = []
    salt_of = state_tree.salt_of
    monkeypatch.setattr(state_tree, "salt_of", lambda secret, key: hashed.append(key) or salt_of(secret, key))
    assert restarted(tmp_path, dict(tree.items())).root == root
    assert len(hashed) < 4000 / 5


@pytest.mark.parametrize("change", ["value", "more keys", "fewer keys", "secret", "damaged hashes", "torn hashes"])
def test_remembered_hashes_never_hide_a_change(tmp_path, change):
    entries = {key_of(number): b"bill" for number in range(1500)}
    restarted(tmp_path, entries)
    secret = b"other" if change == "secret" else SECRET
    records = bytearray((tmp_path / PAGE_HASHES).read_bytes())
    if change == "value":
        entries[key_of(300)] = b"bell"
    elif change == "more keys":
        entries |= {key_of(number) + b"x": b"new" for number in range(0, 1500, 333)}
    elif change == "fewer keys":
        del entries[key_of(300)]
    elif change == "damaged hashes":
        records[40::68] = bytes(len(records[40::68]))
    elif change == "torn hashes":
        del records[-100:]
    (tmp_path / PAGE_HASHES).write_bytes(records)
    tree = restarted(tmp_path, entries, secret)
    assert tree.root == tree_of(entries.items(), secret).root
    assert dict(tree.items()) == entries
    verify_state(tree.root, key_of(1000), b"bill", tree.prove(key_of(1000)))
