"""The ledgers bind every file that decides a result. Nodes, audits and reports refuse a changed one by name."""

import json
import shutil

import pytest

import gridaccord as ga
from coordinator.ledger.machine.file_digests import FILE, BoundFile, bound_digests
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.setup.bound_files import FileChanged, file_digest
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.runs import driver
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord
from tests.support.run_records import verify

CHAINS = "consortium/alpha/chains"
EDITS = {
    f"{CHAINS}/hub/interconnection.json": (b"50000000", b"65000000"),
    f"{CHAINS}/hub/run.json": (b'"lacks_readings": false', b'"lacks_readings": true'),
    f"{CHAINS}/north/grid.json": (b'"a"', b'"z"'),
    f"{CHAINS}/north/region.secret": (b"", b"x"),
    "case.npz": (b"PK", b"KP"),
    "market.json": (b'"part": null', b'"part": [0, 1]'),
    "stores.json": (b"10000000", b"20000000"),
    "manifest.json": (b'"config_hash": "', b'"config_hash": "0'),
}


def small(folder, **keys):
    return scenario_file(folder, intervals=1, organizations=1, cluster={"network": "simulated"}, **keys)


def edit(file, old, new):
    assert old in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(old, new))


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bound")
    silent = [{"kind": "silent", "interval": 0, "region": "west"}]
    return ga.run(small(folder, west=True, faults=silent, market={"step_s": 2}), folder / "run").folder


@pytest.fixture
def folder(finished, tmp_path):
    return shutil.copytree(finished, tmp_path / "run")


@pytest.mark.slow
@pytest.mark.parametrize("name", EDITS)
def test_a_changed_file_is_refused_by_name(folder, name):
    edit(folder / name, *EDITS[name])
    commands = [("report", folder), *[("audit", folder / "consortium/alpha")] * name.startswith(CHAINS)]
    for ran in (gridaccord(*command) for command in commands):
        assert (ran.code, f"{name}: differs from the file that the ledger binds" in ran.err) == (1, True)


@pytest.mark.slow
def test_layout_and_events_change_no_verdict_and_a_missing_key_is_named(folder):
    grid = folder / CHAINS / "north/grid.json"
    grid.write_text(json.dumps(json.loads(grid.read_text()), indent=4), newline="\r\n")
    edit(folder / "events.jsonl", b'"silent": ["west"]', b'"silent": []')
    verification = verify(folder)
    assert (verification.passed, verification.on_trust, verification.check("coupled").checked) == (True, "", 3)
    (folder / CHAINS / "north/region.secret").unlink()
    (folder / "stores.json").unlink()
    on_trust = verify(folder).on_trust
    assert "grids of north are taken on trust" in on_trust
    assert "stores.json" in on_trust


@pytest.mark.slow
def test_an_audit_names_a_grid_that_it_cannot_check(folder):
    edit(folder / CHAINS / "north/grid.json", b'"a"', b'"z"')
    (folder / CHAINS / "north/region.secret").unlink()
    result, unchecked, *_ = gridaccord("audit", folder / "consortium/alpha").out.splitlines()
    assert result.endswith("valid (only the ledgers)")
    assert unchecked.startswith("not checked      north/grid.json: it or region.secret cannot be read")
    assert [*json.loads(gridaccord("audit", folder / CHAINS / "north", "--json").out)["unchecked_files"]] == [
        "grid.json"
    ]


@pytest.mark.slow
def test_a_reader_of_the_ledger_cannot_test_a_guess_about_the_grid(finished):
    north = finished / CHAINS / "north"
    digest = bound_digests(read_ledger(north / "ledger.sqlite"))["grid.json"]
    grid, secret = ((north / name).read_bytes() for name in ("grid.json", "region.secret"))
    assert digest == file_digest("grid.json", grid, secret).hex() != file_digest("grid.json", grid).hex()


@pytest.mark.heavy(keep=["north/grid.json-change1-None-True", "hub/groups.json-change3-groups3-True"])
@pytest.mark.parametrize(
    ("name", "change", "groups", "by_node"),
    [
        ("hub/interconnection.json", (b"50000000", b"65000000"), None, False),
        ("north/grid.json", (b'"a"', b'"z"'), None, True),
        ("group 1/interconnection.json", (b"50000000", b"25000000"), [["north", "south"], "west"], True),
        ("hub/groups.json", (b'"north", "south"', b'"south", "north"'), [["north", "south"], "west"], True),
    ],
)
def test_no_market_starts_on_a_changed_file(tmp_path, monkeypatch, name, change, groups, by_node):
    class Editing(ga.RunListener):
        def heading(self, prepared):
            edit(tmp_path / "run" / CHAINS / name, *change)

    if by_node:
        monkeypatch.setattr(driver, "_check_files", lambda homes: None)
    with pytest.raises(FileChanged, match=name):
        ga.run(small(tmp_path, west=True, batteries=[], groups=groups), tmp_path / "run", listener=Editing())


@pytest.mark.slow
def test_validators_bind_the_files_that_genesis_lacks(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.founding.documents.genesis_parameters", lambda files: {})
    verification = ga.run(small(tmp_path, batteries=[]), tmp_path / "run").verification
    assert verification.passed
    assert not verification.on_trust
    assert "does not bind" not in verification.joint_optimum.claim


def test_only_a_quorum_binds_a_file_and_nobody_replaces_it():
    chain = IntervalChain()

    def signal(validator, digest):
        change = Change(FILE, BoundFile("terms/ab/grid.json", digest * 32).encode())
        return chain.block((SIGNAL, change.encode()), signer=validator)

    assert [signal("v0", b"a"), signal("v1", b"a"), signal("v2", b"b")] == [[""]] * 3
    assert not bound_digests(chain.state.view)
    signal("v3", b"a")
    assert bound_digests(chain.state.view) == {"terms/ab/grid.json": "61" * 32}
    assert signal("v0", b"b") == ["bound"]
