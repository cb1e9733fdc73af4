"""A member with approvers agrees to new terms, in which a region joins."""

import json
from itertools import product

import pytest

from actors.cluster.machines.ports import free_ports
from tests.coordinator.node.setup.three_regions import (
    MEMBERS,
    Founding,
    own_grid,
    whole_grid,
    with_east,
    write_region,
)
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow
PEOPLE = ("cfo", "deputy")


@simulated()
def test_amend_goes_on_after_each_approval(tmp_path):
    beta = tmp_path / "beta"
    address, parties = (f"127.0.0.1:{port}" for port in free_ports(2))
    succeed("member", "keys", beta, "--address", address, "--parties", parties)
    founding = Founding(tmp_path)
    for name in PEOPLE:
        succeed("party", "new", tmp_path / name, "--name", name)
    approvers = {"people": [f"{name}/registration.json" for name in PEOPLE], "limits": {"EUR": "5000 EUR"}}
    write_region(tmp_path, "south", own_grid(founding.grid, "south"), approvers=approvers)
    founding.prepare_all()
    for name in MEMBERS:
        founding.fingerprint(name)
        launch(("-m", "gridaccord.cli", "serve", str(tmp_path / name)), tmp_path / f"{name}.log")
    succeed("status", beta, "--wait")
    for chain in ("hub", "south"):
        succeed("party", "card", beta, "--chain", chain, "-o", tmp_path / "card.yaml")
        for name in PEOPLE:
            key = ("--name", name, "--key", tmp_path / name / "keys/participant.key")
            succeed("party", "new", tmp_path / f"{name}-{chain}", tmp_path / "card.yaml", *key)

    grown = Founding(tmp_path, with_east(whole_grid()), opens="2030-01-02T00:00:00+00:00").prepare_all()
    assert [grown.amend(name).code for name in ("alpha", "gamma")] == [0, 0]
    approved = []
    while "needs_approval" in (ran := grown.amend("beta", "--json")).err + ran.out and len(approved) < 9:
        orders = gridaccord("status", beta, "--json").json["orders"]
        for name, order in product(PEOPLE, orders):
            succeed("contract", "accept", tmp_path / f"{name}-{order['chain']}", order["id"])
        approved.append("; ".join(order["text"] for order in orders))
    assert json.loads(ran.out)["agreed"]
    registrations, ties, terms = approved
    assert "registers the participant epsilon " in registrations
    assert "tie-east-south" in ties
    assert "regions [north; south; west; east]" in terms
