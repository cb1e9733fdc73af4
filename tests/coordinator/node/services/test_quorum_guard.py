"""A node refuses a change of seats or keys that would stop its chain, unless the change is forced."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from benchmarks.cluster import Cluster
from coordinator.ledger.formats.records import Committee
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.machine.registry import PENDING, committee
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.services.quorum_guard import lack_of_quorum, wanted_committee
from gridaccord.audit.run_ledgers import read_ledger
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

NEW_KEY = b"n" * 32


def seats(letters: str) -> Committee:
    """Return a validator for each letter. A capital letter stands for the same name with a new key."""
    return Committee(tuple((f"{letter.lower()}-validator", letter.encode() * 32) for letter in letters))


@pytest.mark.parametrize(
    ("current", "wanted", "present", "is_sound"),
    [
        ("abcd", "abc", "abcd", True),
        ("abcd", "abc", "abc", True),
        ("abcd", "abd", "abc", False),
        ("abcd", "abcde", "abcd", True),
        ("abcd", "abcde", "abc", False),
        ("abcd", "abcde", "abce", True),
        ("abcd", "abcD", "abc", True),
        ("abcd", "abCd", "abc", False),
        ("a", "ab", "a", True),
        ("ab", "aB", "ab", False),
        ("a", "A", "a", False),
        ("a", "abc", "a", False),
        ("a", "b", "a", False),
        ("abcd", "abe", "abcd", False),
    ],
)
def test_only_a_single_newcomer_may_be_missing_from_a_quorum(
    current: str, wanted: str, present: str, is_sound: bool
) -> None:
    assert (lack_of_quorum(seats(current), seats(wanted), seats(present).public_keys) == "") == is_sound


def test_every_way_to_change_seats_or_keys_is_seen() -> None:
    view = Chain().state.view
    first, *others = committee(view, PENDING).members
    replaced = Committee(((first[0], NEW_KEY), *others))

    def wanted(kind: str, content: bytes) -> Committee | None:
        return wanted_committee(view, Transaction(first[0], 0, 10, kind, content))

    def signalled(kind: str, message: pb.Validators | pb.Participants) -> Committee | None:
        return wanted(SIGNAL, Change(kind, message.SerializeToString()).encode())

    def with_new_key(name: str) -> pb.Participants:
        return pb.Participants(participants=[pb.NewParticipant(participant=name, public_key=NEW_KEY)])

    assert signalled("validators", pb.Validators(validators=VALIDATORS[1:])) == Committee(tuple(others))
    assert signalled("participants", with_new_key(first[0])) == replaced
    assert wanted("rotate_key", pb.NewKey(public_key=NEW_KEY).SerializeToString()) == replaced
    assert signalled("participants", with_new_key("alice")) is None
    assert signalled("validators", pb.Validators(validators=VALIDATORS)) is None
    assert signalled("validators", pb.Validators(validators=["nobody"])) is None


@pytest.mark.heavy
@simulated()
def test_three_of_four_cannot_dismiss_a_running_validator_unless_they_force_it(tmp_path: Path) -> None:
    running = ("alpha", "beta", "gamma")
    with Cluster(tmp_path, pace={"delay_ms": 100}) as cluster:
        cluster.kill("delta")
        asyncio.run(cluster.ready(running))
        alpha = cluster.home("alpha")

        def chosen_after(*arguments: str) -> list[str]:
            for name in running:
                ran = gridaccord("member", "dismiss", cluster.home(name), *arguments)
                assert ran.code == 0, ran.err
            names = committee(read_ledger(cluster.ledger(running[-1])), PENDING).names
            return [name.removesuffix("-validator") for name in names]

        refused = gridaccord("member", "dismiss", alpha, "gamma")
        assert refused.code == 1
        assert refused.err.splitlines()[-1].endswith(
            "this change would stop chain hub: only 2 of its 3 validators would vote, and a quorum needs 3;"
            " first bring back or dismiss delta, or add --force"
        )
        assert gridaccord("member", "keys", tmp_path / "new/gamma", "--address", "127.0.0.1:1").code == 0
        peers = (alpha / "node.yaml").read_text()
        assert "first bring back delta," in gridaccord("member", "admit", alpha, tmp_path / "new/gamma/member.yaml").err
        assert (alpha / "node.yaml").read_text() == peers
        issued = cluster.folder / "authority/issued"
        assert "first bring back delta," in gridaccord("tls", "revoke", cluster.folder, issued / "gamma.pem").err
        assert gridaccord("tls", "revoke", cluster.folder, issued / "delta.pem").code == 0
        only_delta = json.dumps({"validators": ["delta-validator"]})
        assert gridaccord("signal", alpha, "validators", only_delta, "--force").code == 0
        assert gridaccord("signal", alpha, "validators", only_delta, "--force").code == 0
        assert chosen_after("gamma", "--force") == ["alpha", "beta", "delta"]
        assert chosen_after("delta") == ["alpha", "beta"]


@pytest.mark.slow
@simulated()
def test_four_validators_replace_the_keys_of_only_one_at_a_time(tmp_path: Path) -> None:
    with Cluster(tmp_path, pace={"delay_ms": 100}) as cluster:
        asyncio.run(cluster.ready())
        for name, code in ("delta", 0), ("gamma", 1):
            gridaccord("member", "keys", tmp_path / "new" / name, "--address", "127.0.0.1:1")
            ran = gridaccord("member", "admit", cluster.home("alpha"), tmp_path / "new" / name / "member.yaml")
            assert ran.code == code, ran.err
        assert "first wait until earlier changes of keys are in force" in ran.err
