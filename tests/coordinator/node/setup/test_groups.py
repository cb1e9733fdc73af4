"""`init` and `run` with groups of regions: each organization's files, and what they refuse before any start."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.genesis import machine_of, start
from coordinator.node.cross_chain.paying import hub_of
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import GROUPS, Home
from coordinator.node.setup.interval_files import PublicFiles
from coordinator.node.setup.modules import MODULES
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.node.small_market import write_grid
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord

CHAINS = {
    "hub": {"role": "hub", "validators": ["alpha"]},
    "north": {"role": "region", "validators": ["alpha"]},
    "lowland": {"role": "group", "validators": ["beta"]},
    "south": {"role": "region", "group": "lowland", "validators": ["gamma"]},
    "west": {"role": "region", "group": "lowland", "validators": ["alpha"]},
}


def init(folder, intervals=None, day_ahead=None, **changes):
    common = {"assets": [{"name": "EUR", "issuer": "alpha"}]}
    content = {
        "name": "tree",
        "organizations": [
            {"name": name, "address": f"127.0.0.1:{7000 + len(name) + k}"}
            for k, name in enumerate(("alpha", "gamma", "beta"))
        ],
        "chains": [
            {"name": name, **common, **CHAINS.get(name, {}), **changes.get(name, {})} for name in CHAINS | changes
        ],
        "intervals": None if intervals is False else write_grid(folder) | (intervals or {}),
        "day_ahead": day_ahead,
    }
    create_consortium(Consortium.model_validate(content), folder / "out", datetime.now(UTC), folder)
    return {name: Home(folder / "out" / name) for name in ("alpha", "beta", "gamma")}


def test_a_node_follows_only_the_hubs_directly_above_its_chains(tmp_path):
    homes = init(tmp_path)
    follows = {name: [chain.name for chain in home.settings.follows] for name, home in homes.items()}
    assert follows == {"alpha": ["lowland"], "beta": ["hub"], "gamma": ["lowland"]}
    known = {name: sorted(path.name for path in (home.path / "chains").iterdir()) for name, home in homes.items()}
    assert (known["beta"], known["gamma"]) == (["hub", "lowland"], ["lowland", "south"])
    assert [hub_of(homes["alpha"], region).name for region in ("north", "west")] == ["hub", "lowland"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (
            lambda groups: [groups[0]["members"].reverse(), groups[0].update(equivalent="")],
            "the groups differ from those of the genesis file",
        ),
        (lambda groups: groups[0].pop("members"), "unusable"),
        (lambda groups: groups[0].update(equivalent="ff"), "unusable"),
    ],
)
def test_a_node_refuses_other_groups_than_those_of_genesis(tmp_path, monkeypatch, change, problem):
    home = init(tmp_path)["gamma"]
    folder, genesis = home.chain_folder("lowland"), home.genesis("lowland")
    view = start(genesis, machine_of(genesis, MODULES, Ed25519Scheme())).view
    assert PublicFiles().read(folder, view)[1].groups == {"lowland": ["south", "west"], "hub": ["north", "lowland"]}
    content = json.loads((folder / GROUPS).read_text())
    change(content["groups"])
    (folder / GROUPS).write_text(json.dumps(content))
    with pytest.raises(ConfigurationError, match="differs from the file that the ledger binds"):
        PublicFiles().read(folder, view)
    # A ledger from before protocol version 7 binds no files.
    monkeypatch.setattr("coordinator.node.setup.interval_files.bound_digests", lambda view: {})
    with pytest.raises(ConfigurationError, match=problem):
        PublicFiles().read(folder, view)


CONTRACT = {
    "name": "far",
    "payer": "alpha",
    "payee": "beta",
    "payee_region": "south",
    "resources": ["load-2"],
    "begins": "2020-01-01T00:00:00+00:00",
    "ends": "2021-01-01T00:00:00+00:00",
    "formula": "1",
}


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"south": {"group": "lowlands"}}, "there is no group lowlands.*lowland"),
        ({"south": {"group": "north"}}, "there is no group north"),
        ({"hub": {"group": "lowland"}}, "only regions and groups can be in a group"),
        ({"lowland": {"group": "lowland"}}, "its groups form a circle"),
        ({"empty": {"role": "group"}}, "chain empty: the group has no member"),
        ({"intervals": False}, "a group needs a market"),
        ({"intervals": {"tie_meters": {}}}, "does not work with `tie_meters`"),
        ({"intervals": {"fallback": "held"}}, "does not work with `fallback: held`"),
        ({"intervals": {"security": "n-1"}}, "does not work with `security`"),
        ({"day_ahead": {}}, "`groups` does not work with `day_ahead`"),
        ({"intervals": {"contracts": [CONTRACT]}}, "regions north and south are in different groups"),
    ],
)
def test_init_refuses_what_a_tree_cannot_do(tmp_path, arguments, problem):
    with pytest.raises(ConfigurationError, match=problem):
        init(tmp_path, **arguments)
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"groups": 1}, "groups"),
        ({"groups": ["north", ["south", "wets"]]}, "there is no region wets"),
        ({"groups": ["north", ["south"]]}, "region west is listed 0 times"),
        ({"groups": ["north", [], "south", "west"]}, "[] is not a group"),
        ({"groups": 2, "market": {"fallback": "held"}}, "does not work with `fallback: held`"),
        (
            {"groups": 2, "faults": [{"kind": "islanded", "interval": 1, "region": "west"}]},
            "does not work with `faults[0]` (islanded)",
        ),
        (
            {"groups": [["north", "west"], "south"], "faults": [{"kind": "silent", "interval": 1, "region": "west"}]},
            "fewer than two members of the hub can begin interval 1",
        ),
    ],
)
def test_a_run_refuses_wrong_groups_in_one_line(tmp_path, changes, problem):
    ran = gridaccord(
        "run", scenario_file(tmp_path, intervals=2, west=True, **changes), "-o", tmp_path / "run", "--quiet"
    )
    assert ran.code
    assert problem in ran.err
    assert len(ran.err.splitlines()) == 1
    assert not (tmp_path / "run").exists()
