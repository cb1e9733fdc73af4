"""Ledgers of the first release are audited, prove facts, and hand their books to successors."""

import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.ledger.storage.store import Store
from coordinator.migration import closing as closing_module
from coordinator.migration.predecessor import POSITIONS
from tests.gridaccord.support import gridaccord
from tests.releases.stored import contents, equip, read_json
from tests.support.diagnostics import raised

LEDGER = "run/consortium/alpha/chains/north/ledger.sqlite"
TIME = "2024-03-01T09:00Z"


def change(ledger, statement):
    with closing(sqlite3.connect(ledger)) as connection, connection:
        connection.create_function("flipped", 1, lambda data: data[:-1] + bytes([data[-1] ^ 1]))
        assert connection.execute(statement).rowcount


@pytest.mark.slow
def test_the_audit_says_what_it_checked(format_2):
    report = gridaccord("audit", LEDGER, "--json").json
    assert report["valid"]
    assert report["readings"] > 0
    assert "does not execute" in report["scope"]


@pytest.mark.parametrize(
    ("table", "statement"),
    [
        ("state", "UPDATE state SET value = flipped(value) WHERE instr(key, CAST('account/alpha' AS BLOB))"),
        ("blocks", "UPDATE blocks SET payload = flipped(payload) WHERE length(payload)"),
        ("blocks", "DELETE FROM blocks WHERE height = 9"),
        ("blocks", "UPDATE meta SET value = CAST(value || ' ' AS BLOB) WHERE name = 'genesis'"),
        ("receipts", "UPDATE receipts SET receipt = flipped(receipt) WHERE height = 9"),
        ("certificates", "UPDATE certificates SET certificate = flipped(certificate)"),
        ("certificates", "DELETE FROM certificates"),
        ("readings", "UPDATE readings SET register_wh = register_wh + 1"),
        ("readings", "UPDATE reading_columns SET signature = flipped(signature)"),
        ("readings", "DELETE FROM reading_batches"),
    ],
)
def test_the_audit_finds_damage(format_2, table, statement):
    change(LEDGER, statement)
    ran = gridaccord("audit", LEDGER, "--json")
    assert (ran.code, json.loads(ran.out)["finding"]["table"]) == (1, table)


def test_a_later_ledger_cannot_get_the_weaker_audit(format_3):
    ledger = "run/consortium/alpha/chains/1/ledger.sqlite"
    for number, problem in ((2, "do not match"), (99, "keep the file, and upgrade")):
        change(ledger, f"UPDATE meta SET value = CAST('gridaccord-ledger-{number}' AS BLOB) WHERE name = 'format'")
        assert problem in gridaccord("audit", ledger).err


@pytest.mark.slow
def test_proofs_verify_and_changed_ones_do_not(format_2):
    printed = read_json("printed.json")
    chain_id = printed["prove"]["chain_id"]
    subjects = (
        f"bill load-4 {TIME}",
        f"reading unit-oil.injected {TIME}",
        f"transaction {printed['submit']['digest']}",
    )
    for subject in (*subjects, "account delta EUR"):
        said = gridaccord("prove", "consortium/alpha", *subject.split(), "-o", "proof.json")
        assert said.code == 0, said.err
        assert gridaccord("verify", "proof.json", "--chain-id", chain_id).out.startswith(said.out)
    assert "balance of 7.00 EUR" in said.out
    proof = read_json("proof.json")
    (entry,) = proof["entries"]
    for changed, problem in (
        ({"chain": {**proof["chain"], "validators": proof["chain"]["validators"][:1]}}, "genesis document"),
        ({"entries": [{**entry, "value": "01" + entry["value"][2:]}]}, "entry account/delta"),
        ({"entries": [{**entry, "salt": "00", "value": entry["value"][2:]}]}, "salt"),
    ):
        Path("proof.json").write_text(json.dumps(proof | changed))
        assert problem in gridaccord("verify", "proof.json").err
    short = gridaccord("prove", "consortium/alpha", "delta", "EUR", "--chain", "south", "--json").json
    assert short == printed["prove"] | {"height": short["height"], "block": short["block"]}


@pytest.mark.slow
def test_commands_for_nodes_point_to_migrate(format_2):
    equip(format_2 / "consortium")
    assert "gridaccord migrate" in gridaccord("submit", "consortium/alpha", "transfer", "{}").err


@pytest.mark.slow
def test_migration_keeps_all_money_and_leaves_the_original(format_2):
    before = contents("consortium")
    migrated = gridaccord("migrate", "consortium", "-o", "new", "--json").json
    chains = migrated["chains"]
    assert raised("pending-at-migration", migrated["diagnostics"]).subjects == ("465/0",)
    assert contents("consortium") == before
    assert chains["north"]["notes"] == ["payment 465/0 was still open, and is now cancelled"]
    books = {name: read_json(f"new/delta/chains/{name}/genesis.json")["modules"]["predecessor"] for name in chains}
    assert {name: one["tip"] for name, one in books.items()} == {name: one["old_tip"] for name, one in chains.items()}
    # No money was ever issued, so each region holds just what the hub says that it got from the others.
    positions = {one["name"]: one["amount"] for one in books.pop("hub")["amounts"] if one["book"] == POSITIONS}
    for name, one in books.items():
        assert sum(account["balance"] for account in one["accounts"]) == positions[name] != 0
    assert "does not exist yet" in gridaccord("migrate", "consortium", "-o", "new").err
    # The run's copy of the node stopped earlier, and gets the same chains with the ledgers of its peers.
    alone = gridaccord("migrate", "run/consortium/alpha", "-o", "alone", "--peer", "consortium", "--json")
    assert alone.json["chains"] == chains


def test_an_undecided_netting_is_paid_on_all_chains_alike(format_2, monkeypatch):
    chains = Path("run/consortium/alpha/chains")
    with (
        Store.open(chains / "hub/ledger.sqlite", read_only=True) as hub,
        Store.open(Path(LEDGER), read_only=True) as north,
    ):
        decided = [closing_module.closing_books(one, hub) for one in (hub, north)]
        held = sum(account.balance for account in decided[1].accounts.values())
        assert held == decided[0].amounts[POSITIONS, "north", "EUR"]
        *earlier, (last, _) = closing_module._settlements(hub)
        monkeypatch.setattr(closing_module, "_settlements", lambda _: [*earlier, (last, None)])
        assert closing_module.closing_books(north, hub) == decided[1]
        booked = closing_module.closing_books(hub, None).amounts[POSITIONS, "north", "EUR"] - held
        assert booked == last.opening.open.net("north", "EUR") != 0


@pytest.mark.slow
@pytest.mark.parametrize("chain", ["hub", "north"])
def test_a_stale_ledger_is_not_migrated(format_2, chain):
    shutil.copy(f"run/consortium/alpha/chains/{chain}/ledger.sqlite", f"consortium/alpha/chains/{chain}")
    ran = gridaccord("migrate", "consortium/alpha", "-o", "new")
    assert f"{chain}/ledger.sqlite: this copy lacks blocks" in ran.err
    assert not Path("new").exists()


def test_a_damaged_ledger_is_not_migrated(format_2):
    change("consortium/alpha/chains/hub/ledger.sqlite", "DELETE FROM receipts WHERE height = 3")
    assert "table receipts, height 3" in gridaccord("migrate", "consortium/alpha", "-o", "new").err
