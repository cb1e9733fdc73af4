"""A chain's only validator stops if its folder has lost blocks, and nothing else lets a witness stop it."""

import shutil
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from coordinator.consensus.signing import KeyRing
from coordinator.ledger.storage.keys import load_ring
from coordinator.node.hosting.witness_notes import NOTE_BYTES_MAX, Note
from coordinator.node.network.access import Trust
from coordinator.node.network.client import client_of, run
from coordinator.node.services import note_keeper
from coordinator.node.services.note_keeper import NoteKeeper
from coordinator.node.services.server import ledger_handler
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.mishaps.story import MEMBERS, MIRROR_ADDRESS, union_in
from tests.coordinator.node.mishaps.test_rotation import rotate

pytestmark = pytest.mark.slow
PEERS = ("alpha", "gamma", "delta")
RECOVER = ("recover", "beta", "reports", "--chain", "valley")


@pytest.fixture
def union(tmp_path):
    with union_in(tmp_path) as union:
        yield union


def chain_of(union, machine="beta", name="valley"):
    return next(chain for chain in union.status(machine)["chains"] if chain["name"] == name)


def halts(union, machine="beta"):
    return [text for text in union.status(machine)["alerts"] if "has halted" in text]


def return_from_image(union, machine="beta"):
    union.kill(machine)
    shutil.rmtree(machine)
    Path("image").rename(machine)


def lose_a_payment(union):
    """Kill beta at the instant of a confirmation, and put back an image from just before the order."""
    shutil.copytree("beta", "image")
    assert union.transfer("beta", 3000).code == 0
    return_from_image(union)


def assert_halted(union, remedy):
    height = chain_of(union)["height"]
    refused = union.transfer("beta", 11)
    assert refused.code != 0
    assert remedy in refused.err
    (alert,) = halts(union)
    assert remedy in alert
    assert remedy in union.pay("beta", 9).err
    time.sleep(20)
    assert chain_of(union)["height"] == height


def accept_loss(union, *options):
    union.kill("beta")
    union.succeed(*RECOVER, "--accept-loss", *options)
    union.start("beta")
    union.succeed("status", "beta", "--wait")


def test_an_image_stops_and_its_mirror_keeps_the_payment(union):
    union.found()
    union.make_mirror()
    lose_a_payment(union)
    union.start("beta")
    time.sleep(5)
    assert_halted(union, f"promote the mirror at {MIRROR_ADDRESS}")
    union.kill("beta")
    assert f"the mirror at {MIRROR_ADDRESS} has block" in union.run(*RECOVER, "--accept-loss").err
    union.promote()
    assert union.transfer("mirror", 11).code == 0
    assert (union.balance_eur("mirror"), halts(union, "mirror")) == (3011, [])


def test_an_image_from_just_before_a_confirmation_stops_until_the_loss_is_accepted(union):
    union.found()
    assert union.transfer("beta", 7).code == 0
    lose_a_payment(union)
    union.kill(*PEERS)  # The notes must be on their disks.
    union.start(*PEERS)
    time.sleep(1)
    union.start("beta")
    time.sleep(5)
    assert_halted(union, "--chain valley --accept-loss")
    assert chain_of(union, name="hub")["healthy"]

    union.kill(*MEMBERS)
    union.start("beta")
    time.sleep(20)
    assert len(halts(union)) == 1, "the folder remembers the proof"
    union.kill("beta")
    asked = union.run(*RECOVER)
    assert (asked.code, "give --accept-loss" in asked.out) == (1, True)
    union.start(*MEMBERS)
    accept_loss(union)
    assert union.transfer("beta", 11).code == 0
    union.kill("beta")
    union.start("beta")
    time.sleep(10)
    assert (union.balance_eur("beta"), halts(union)) == (18, [])


def test_an_emptied_folder_stops(union):
    union.found()
    assert union.transfer("beta", 3000).code == 0
    union.kill("beta")
    for pattern in ("*.sqlite*", "sign.guard", "consensus.journal"):
        for file in Path("beta/chains/valley").glob(pattern):
            file.unlink()
    union.start("beta")
    time.sleep(20)
    assert_halted(union, "--accept-loss")
    assert chain_of(union)["height"] == 0
    accept_loss(union)
    assert union.transfer("beta", 11).code == 0
    assert union.balance_eur("beta") == 11


@pytest.mark.heavy
def test_a_late_proof_stops_a_node_that_has_passed_the_noted_block(union):
    union.found()
    shutil.copytree("beta", "image")
    assert union.transfer("beta", 3000).code == 0
    noted_height = chain_of(union)["height"]
    return_from_image(union)
    union.cut_off("beta")
    union.start("beta")
    time.sleep(200)
    assert chain_of(union)["height"] > noted_height
    union.reconnect()
    time.sleep(10)
    assert_halted(union, "--accept-loss")
    accept_loss(union)
    assert union.transfer("beta", 11).code == 0


def test_a_hub_with_one_validator_has_witnesses(union):
    union.found(hub=["gamma"])
    shutil.copytree("gamma", "image")
    assert union.pay("beta", 7000, "--address", "127.0.0.1:7133").code == 0
    time.sleep(2)
    return_from_image(union, "gamma")
    union.start("gamma")
    time.sleep(10)
    (alert,) = halts(union, "gamma")
    assert "chain hub has halted" in alert
    union.kill("gamma")
    union.succeed("recover", "gamma", "reports", "--accept-loss")
    union.start("gamma")
    time.sleep(20)
    assert chain_of(union, "gamma", "hub")["healthy"]


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("knows_mirror", [True, False])
def test_recover_drops_no_block_that_a_mirror_may_hold(union, knows_mirror):
    union.found()
    union.succeed("backup", "beta", "-o", "first")
    union.make_mirror()
    union.succeed("backup", "beta", "-o", "nightly")
    assert union.transfer("beta", 3000).code == 0
    union.kill("beta")
    shutil.rmtree("beta")
    union.succeed("restore", "nightly" if knows_mirror else "first", "beta")
    refused = union.run(*RECOVER, "--accept-loss")
    assert (refused.code, f"the mirror at {MIRROR_ADDRESS} has block" in refused.err) == (1, True)
    union.kill("mirror")
    refused = union.run(*RECOVER, "--accept-loss")
    assert (refused.code, f"give --without {MIRROR_ADDRESS}" in refused.err) == (1, True)
    assert union.balance_eur("mirror") == 3000
    assert "agreed to go on" in union.succeed(*RECOVER, "--accept-loss", "--without", MIRROR_ADDRESS).out


def test_recover_keeps_a_mirrors_blocks_of_a_shared_chain(union):
    union.found()
    union.make_mirror()
    for name in MEMBERS:
        union.succeed("backup", name, "-o", f"nightly-{name}")
    assert union.pay("beta", 3000).code == 0
    time.sleep(2)
    union.kill(*MEMBERS)
    for name in MEMBERS:
        shutil.rmtree(name)
        union.succeed("restore", f"nightly-{name}", name)
    for name in PEERS:
        union.run("recover", name, "reports", "--chain", "hub")
    refused = union.run("recover", "beta", "reports", "--chain", "hub", "--accept-loss")
    assert "of hub, which would be lost" in refused.err
    assert (refused.code, f"the mirror at {MIRROR_ADDRESS} has block" in refused.err) == (1, True)


def test_peers_without_notes_delay_nothing_and_the_mirror_is_a_witness(union):
    """Like these peers, a node of 0.10.0 answers that it does not know the method."""
    with patch.object(NoteKeeper, "handler", lambda _: ledger_handler()):
        union.found()
        union.kill("beta")
        union.start("beta")
        time.sleep(0.5)
        began_s = time.time()
        assert union.transfer("beta", 7).code == 0
        assert time.time() - began_s < 1
        union.make_mirror()
        lose_a_payment(union)
        union.start("beta")
        time.sleep(5)
        assert_halted(union, "the mirror has blocks that this folder has lost")


def test_forged_and_replayed_notes_stop_nobody(union):
    union.found()
    home = Home(Path("beta"))
    valley = home.genesis("valley").chain_id
    future = Note(valley, 2**60, 2**40, bytes(32))
    keys = {name: KeyRing.of(load_ring(Home(Path(name)).validator_key)) for name in ("alpha", "beta")}
    name = f"{keys['beta'].first_key.hex()}-{valley.hex()}"
    old = Path("alpha", note_keeper.WITNESSED, name).read_bytes()
    assert union.transfer("beta", 3000).code == 0
    union.kill(*MEMBERS)
    shown = (future.signed(keys["alpha"]), replace(future, chain_id=bytes(32)).signed(keys["beta"]), old)
    for peer, note in zip(PEERS, shown, strict=True):
        Path(peer, note_keeper.WITNESSED, name).write_bytes(note)
    union.start(*MEMBERS)
    time.sleep(5)
    assert union.transfer("beta", 11).code == 0
    assert (union.balance_eur("beta"), halts(union)) == (3011, [])


def test_a_witness_writes_little(union, monkeypatch):
    union.found()
    time.sleep(60)
    with patch.object(note_keeper, "replace_file") as write:
        height = chain_of(union)["height"]
        time.sleep(120)
        assert chain_of(union)["height"] > height + 5
        assert not write.called

    async def leave(chain_id, note):
        home = Home(Path("beta"))
        async with client_of(next(peer for peer in home.settings.peers if peer.name == "alpha"), Trust(home)) as client:
            return await client.call("KeepNote", pb.NoteRequest(chain_id=chain_id, note=note, sync=True))

    monkeypatch.setattr(note_keeper, "CHAINS_MAX", 3)
    assert [run(leave(bytes([number]) * 32, b"note")).is_taken for number in range(4)] == [True, True, False, False]
    with pytest.raises(CallFailed, match="at most 512"):
        run(leave(bytes(32), bytes(NOTE_BYTES_MAX + 1)))


def test_an_image_from_before_a_rotation_stops_although_no_peer_shows_it_a_note(union):
    union.found()
    shutil.copytree("beta", "image")
    rotate(union, "beta")
    assert union.transfer("beta", 3000).code == 0
    return_from_image(union)
    union.start("beta")
    time.sleep(5)
    assert_halted(union, "restore a backup made after")
