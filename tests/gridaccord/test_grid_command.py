"""`gridaccord grid` checks a change before it announces it. The guide's test announces changes to running nodes."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.validator.changed_grid import changed_grid, lines_of
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord.cli.consortium.grid_file import ChangeFile
from tests.gridaccord.support import JANUARY, ROOT, Ran, gridaccord
from tests.support.diagnostics import raised
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Ratings
from topology.regions import cut_network, regions_by_area
from topology.varying import varied_grid

NEW_LINE = "resistance_pu: 0, reactance_pu: 0.1, rating_a_mw: 9"


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the folder of alpha, which operates the coast, as if its node had started once."""
    folder, names = tmp_path_factory.mktemp("grid"), ("alpha", "beta", "gamma", "delta")
    chain = {"assets": [{"name": "EUR", "issuer": "alpha"}]}
    region = chain | {"role": "region", "limits": {"EUR": 10**12}}
    settings = {
        "name": "market",
        "organizations": [{"name": name, "address": f"127.0.0.1:{7001 + place}"} for place, name in enumerate(names)],
        "chains": [chain | {"name": "hub", "role": "hub"}, region | {"name": "coast"}, region | {"name": "valley"}],
        "intervals": {
            "grid": str(ROOT / "examples/five_buses/grid"),
            "opens": "2030-01-01T00:00:00Z",
            "owners": {"coast": "alpha", "valley": "beta"},
        },
    }
    (folder / "market.yaml").write_text(yaml.safe_dump(settings))
    assert gridaccord("init", folder / "market.yaml", "-o", folder / "homes").code == 0
    home = Home(folder / "homes/alpha")
    for name in ("hub", "coast", "valley"):
        genesis = home.genesis(name)
        machine = machine_of(genesis, MODULES, Ed25519Scheme())
        Store.create(home.chain_folder(name) / "ledger.sqlite", genesis, machine).close()
    return home.path


def check(home: Path, text: str, *options: str) -> Ran:
    file = home.parent / "change.yaml"
    file.write_text(f"name: work\n{text}\n")
    return gridaccord("grid", "change", home, file, "--check", *options)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "nothing changes"),
        ("branches: [{id: 6, in_service: false}]", "the region has no branch 6; use 1, 2, 3"),
        ("branches: [{id: 1}]", "branch 1 has no change"),
        ("branches: [{id: 1, inservice: false}]", "did you mean in_service"),
        ("branches: [{id: 1, rating_a_mw: -5}]", "rating_a_mw"),
        ("branches: [{id: 1, rating_a_mw: 5}, {id: 1, in_service: false}]", "branch 1 is listed twice"),
        ("branches: [{id: 4, in_service: false}]", "tie-line 4: only its ratings can change.*tie_outage"),
        ("branches: [{id: 1, reactance_pu: 0.1}]", "also needs resistance_pu"),
        ("branches: [{id: 1, resistance_pu: 0.1, reactance_pu: 0.1}]", "add `convention: matpower`"),
        (f"branches: [{{id: 1, from_bus: mill, to_bus: lake, {NEW_LINE}}}]", "branch 1 exists already"),
        (f"branches: [{{id: 6, from_bus: mill, to_bus: lake, {NEW_LINE}}}]", "region valley has a branch 6 too"),
        (f"branches: [{{id: 9, from_bus: mill, to_bus: town, {NEW_LINE}}}]", "the region has no bus town"),
        (f"branches: [{{id: 9, from_bus: mill, to_bus: mill, {NEW_LINE}}}]", "two buses of one carrier"),
        ("reactive: [{bus: mill, mvar_per_mw: 0.3}]", "the region has no feeder with the bus mill"),
        ("heads: [{bus: mill, voltage_pu: 1.02}]", "the region has no feeder with the head mill"),
        ("taps: [{branch: 1, position: 1}]", "the region has no tap changer on the branch 1"),
        ("buses: [mill]", "bus mill: this name is taken"),
        ("links: [{id: dc, min_mw: 0, max_mw: 1}]", "the region has no link dc"),
        ("buses: [x]\nfrom: 2030-01-01T00:30:00Z", "from: no interval starts.*2030-01-01T01:00:00Z"),
        ("buses: [x]\nfrom: 2029-01-01T00:00:00Z", "gate is closed; give 2030-01-01T00:00:00Z or later"),
        ("buses: [x]\nfrom: 2030-01-01T05:00:00", "from"),
        ("buses: [x]\nuntil: 2030-01-01T00:00:00Z", "over before it begins"),
    ],
)
def test_a_wrong_change_gets_one_line(consortium: Path, text: str, message: str) -> None:
    ran = check(consortium, text)
    assert (ran.code, ran.out, ran.err.count("\n")) == (1, "", 1)
    assert re.search(f"change.yaml: .*{message}", ran.err), ran.err


def test_only_the_operator_may_change_or_withdraw(consortium: Path) -> None:
    assert "beta operates the grid of valley" in check(consortium, "buses: [x]", "--chain", "valley").err
    assert "there is no change work; leave out --replace" in check(consortium, "buses: [x]", "--replace").err
    assert "region coast has no change work" in gridaccord("grid", "withdraw", consortium, "work").err
    assert gridaccord("grid", "show", consortium, "--json").json["changes"] == []


def test_an_outage_that_cuts_a_bus_off_is_accepted_with_a_warning(consortium: Path) -> None:
    outages = "branches: [{id: 1, in_service: false}, {id: 2, in_service: false}]"
    ran = check(consortium, f"from: 2030-01-01T03:00:00+01:00\n{outages}")
    assert (ran.code, ran.out.splitlines()[0]) == (0, "work: from 2030-01-01T02:00:00Z")
    assert "warning: from 2030-01-01T02:00:00Z, no line leads to harbour" in raised("change-makes-island", ran.err)


def test_a_new_rating_of_a_tie_line_also_depends_on_the_other_end(consortium: Path) -> None:
    assert raised("tie-rating-of-both-ends", check(consortium, "branches: [{id: 4, rating_a_mw: 500}]").err)


@pytest.mark.slow
@pytest.mark.parametrize("convention", ["pglib", "matpower"])
def test_a_file_gives_the_network_that_init_builds_from_the_changed_case(convention: str) -> None:
    grid = read_case(JANUARY).with_convention(convention).operated_with("n-1", True).grid
    first = cut_network(build_dc_network(grid), regions_by_area(grid))
    line = {"from_bus": "101", "to_bus": "new", "resistance_pu": 0.02, "reactance_pu": 0.07, "tap": 1.1, "shift_deg": 3}
    branches = [{"id": "1", "rating_a_mw": 350}, {"id": "a", **line, "rating_a_mw": 80, "rating_c_mw": 90}]
    given = ChangeFile(name="x", buses=("new",), branches=branches, convention=convention)
    region, public = first.regions[0], first.interconnection
    change = GridChange("x", 0, 1, given.buses, given.branch_changes(changed_grid(region, public, ()), public))

    grid = varied_grid(grid, {("rating", "1"): 350})
    added = Branch("a", **line, ratings=Ratings(80, None, 90))
    grid = replace(grid, buses=(*grid.buses, Bus("new", area="1")), branches=(*grid.branches, added))
    wanted = cut_network(build_dc_network(grid), regions_by_area(grid)).regions[0]
    assert lines_of(changed_grid(region, public, [change]).grid.network) == lines_of(wanted.network)
