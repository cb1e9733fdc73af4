"""Members prepare new terms for a consortium whose chains have begun. No node runs, so nothing is signalled."""

import shutil
from datetime import UTC, datetime

import pytest

from coordinator.escrow.chain.registration import registration_of
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.terms import check_terms
from coordinator.node.setup.founding import folders
from coordinator.node.setup.founding.amendment import Amendment
from coordinator.node.setup.founding.exchange import read_parts
from coordinator.node.setup.founding.outlines import read_outlines
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.interval_files import read_terms
from gridaccord.audit.run_ledgers import node_views
from tests.coordinator.node.setup.test_founding import refusal
from tests.coordinator.node.setup.three_regions import (
    ALL_SEATS,
    MEMBERS,
    NEWCOMER,
    Founding,
    leaks,
    own_grid,
    start_ledgers,
    terms,
    whole_grid,
    with_east,
    without,
    write_region,
    write_yaml,
)
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

LATER = {"opens": "2030-01-02T00:00:00+00:00"}
REGIONS = tuple(ALL_SEATS)


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    founding = Founding(tmp_path_factory.mktemp("running")).prepare_all()
    for name in MEMBERS:
        founding.fingerprint(name)
        start_ledgers(founding.folder / name)
    return Founding(founding.folder, with_east(whole_grid()), **LATER).prepare_all()


@pytest.fixture
def grown(prepared, tmp_path):
    shutil.copytree(prepared.folder, tmp_path, dirs_exist_ok=True)
    return Founding(tmp_path, with_east(whole_grid()), **LATER)


def write_files(files, name):
    amendment = Amendment(*read_parts(files.folder / name, files.parts))
    folders.add_terms(files.folder / name, amendment, name, amendment.charter.members, datetime.now(UTC))
    folders.amend_settings(files.folder / name, amendment, name)
    return amendment


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and "sqlite" not in path.name}


@pytest.mark.slow
def test_all_members_derive_the_same_terms_and_get_only_their_own_regions(grown):
    (agreed,) = {write_files(grown, name).terms for name in grown.members}
    assert (agreed.regions, agreed.departed, len(agreed.ties)) == (REGIONS, (), 5)
    homes = {name: Home(grown.folder / name) for name in grown.members}
    hub = node_views(homes["alpha"].path)["hub"]
    check_terms(HubIntervals.of(hub), agreed)
    for name, home in homes.items():
        assert read_terms(home.chain_folder("hub"), hub, agreed.files).topology_id == agreed.topology
        assert read_identity(homes[NEWCOMER].credentials().certificate, home.credentials().authority).name == NEWCOMER
        assert len(home.settings.peers) == len(MEMBERS)
        for region, seats in ALL_SEATS.items():
            assert bool(leaks(home.path.rglob("*"), [region], grown.secrets())) == (name in seats)
    assert not leaks(grown.parts, REGIONS, grown.secrets())
    east = homes[NEWCOMER].genesis("east")
    assert east == homes["delta"].genesis("east")
    outline = read_outlines(homes["alpha"].chain_folder("hub"))[-1]
    assert outline.registration(east.chain_id) == registration_of(east, homes["alpha"].genesis("hub").chain_id)
    assert [[one.name for one in homes[name].settings.chains] for name in (NEWCOMER, "delta")] == [
        ["east"],
        ["hub", "west", "east"],
    ]


def test_a_dry_run_shows_the_terms_and_changes_nothing(grown):
    before = contents(grown.folder)
    ran = grown.amend("alpha", "--dry-run")
    assert (ran.code, ran.err) == (0, "")
    assert {"region east joins", "tie-east-south joins east and south, with 30 MW"} < {*ran.out.splitlines()}
    assert grown.amend(NEWCOMER, "--dry-run", "--json").json["fingerprint"] in ran.out
    assert contents(grown.folder) == before


@pytest.mark.slow
@pytest.mark.parametrize("name", ["delta", NEWCOMER])
def test_a_kill_after_any_file_can_be_repeated(grown, monkeypatch, name):
    install = folders.install_replacement

    def install_and_die(path):
        install(path)
        raise InterruptedError

    amendment = Amendment(*read_parts(grown.folder / name, grown.parts))
    monkeypatch.setattr(folders, "install_replacement", install_and_die)
    kills = 0
    while True:
        try:
            folders.add_terms(grown.folder / name, amendment, name, amendment.charter.members, datetime.now(UTC))
            break
        except InterruptedError:
            kills += 1
    assert kills > 5
    assert all((grown.folder / name / path).read_bytes() == data for path, data in amendment.files(name).items())


@pytest.mark.heavy(keep=["market1"])
@pytest.mark.parametrize("market", [{}, {"losses": True}, {"security": "n-1"}])
def test_a_region_that_leaves_keeps_its_number(grown, market):
    shrunk = Founding(grown.folder, without(whole_grid(), "south"), **LATER, **market).prepare_all()
    agreed = write_files(shrunk, "gamma").terms
    assert (agreed.regions, agreed.members) == (("north", "south", "west"), ("north", "west"))
    check_terms(HubIntervals.of(node_views(shrunk.folder / "gamma")["hub"]), agreed)


@pytest.mark.slow
def test_a_part_that_its_member_has_replaced_is_refused(grown):
    stale = shutil.copy(grown.parts[0], grown.folder / "stale")
    write_region(grown.folder, "north", own_grid(grown.grid, "north"), accounts=[])
    assert grown.prepare("alpha").code == 0
    assert "stale: alpha has a newer part" in refusal(
        gridaccord("amend", grown.folder / "alpha", stale, *grown.parts[1:])
    )


def with_seat_for_newcomer(content):
    del content["chains"][1]["validators"]


def with_day_ahead(content):
    content["day_ahead"] = {}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("market", "change", "line"),
    [
        ({"duration_s": 900}, None, "intervals.duration_s: new terms cannot change this; write 3600"),
        ({"opens": "2030-01-02T00:10:00+00:00"}, None, "intervals.opens: this is 600 s after the start of an interval"),
        ({"violation_price": 2000}, None, "intervals.violation_price: new terms cannot change this; remove it"),
        ({}, with_seat_for_newcomer, "chain north: the terms give beta a seat that it lacks"),
        ({}, with_day_ahead, "day_ahead: new terms cannot add or remove this section"),
    ],
)
def test_terms_that_the_chains_cannot_take_are_refused_before_a_part_is_sent(grown, market, change, line):
    content = terms(REGIONS, **market)
    if change:
        change(content)
    write_yaml(grown.terms, content)
    assert line in refusal(grown.prepare("alpha"))


def test_a_stranger_cannot_take_the_name_of_a_member(grown):
    shutil.rmtree(grown.folder / "beta")
    assert gridaccord("member", "keys", grown.folder / "beta", "--address", "127.0.0.1:1").code == 0
    assert "knows beta-validator with another key" in refusal(grown.prepare("alpha"))


@pytest.mark.slow
def test_only_terms_that_state_another_fallback_are_warned_that_it_stays(tmp_path):
    founding = Founding(tmp_path, fallback="zero_exchange").prepare_all()
    for name in MEMBERS:
        founding.fingerprint(name)
        start_ledgers(tmp_path / name)
    for stated in ({}, {"fallback": "held"}):
        amended = Founding(tmp_path, **LATER, **stated).prepare_all().amend("alpha", "--dry-run")
        assert (amended.code, "do not change its fallback" in amended.err) == (0, bool(stated))


@pytest.mark.slow
def test_new_terms_change_no_balance_and_say_what_they_leave_unused(grown):
    grid = own_grid(grown.grid, "north")
    rich = [{"owner": "alpha", "asset": "EUR", "balance": 10**15}]
    write_region(grown.folder, "north", grid, accounts=rich, resources=[{"name": "battery", "bus": "north-in"}])
    assert grown.prepare("alpha").code == 0
    warnings = grown.amend("alpha", "--dry-run").err
    assert "chain north: new terms do not change its accounts" in raised("setting-not-amended", warnings)
    assert "1 resource still needs `gridaccord contract connect` (battery)" in warnings
    assert raised("resource-not-connected", warnings)
    genesis = Home(grown.folder / "alpha").genesis("north")
    write_files(grown, "alpha")
    assert Home(grown.folder / "alpha").genesis("north") == genesis


@pytest.mark.slow
def test_a_grid_without_the_bus_of_a_resource_is_refused(grown):
    write_region(grown.folder, "north", own_grid(grown.grid, "north"))
    for file in (grown.folder / "north").iterdir():
        file.write_text(file.read_text().replace("bus-of-north", "elsewhere"))
    assert grown.prepare("alpha").code == 0
    assert "its new grid lacks the bus bus-of-north of resource unit-plant-of-north" in refusal(grown.amend("alpha"))


@pytest.mark.slow
def test_a_chain_that_has_begun_is_not_replaced(grown):
    write_files(grown, NEWCOMER)
    start_ledgers(grown.folder / NEWCOMER)
    write_region(grown.folder, "east", own_grid(grown.grid, "east"), accounts=[])
    assert grown.prepare(NEWCOMER).code == 0
    assert "genesis.json: the chain has run, and these parts would change this file" in refusal(grown.amend(NEWCOMER))


@pytest.mark.slow
def test_each_command_names_the_other_if_the_parts_are_for_that(grown, tmp_path_factory):
    assert "use `gridaccord amend`" in refusal(grown.assemble(NEWCOMER))
    founding = Founding(tmp_path_factory.mktemp("new")).prepare_all()
    assert "found a consortium with `gridaccord assemble`" in refusal(founding.amend("alpha"))


@pytest.mark.slow
def test_a_region_keeps_its_secret_also_if_another_member_prepares_it(grown):
    for path in ("founding/north.secret", "chains/north/region.secret"):
        (grown.folder / "alpha" / path).rename(grown.folder / "kept")
    assert "founding/north.secret: region north must keep its secret" in refusal(grown.prepare("alpha"))
    (grown.folder / "kept").rename(grown.folder / "alpha/chains/north/region.secret")
    (grown.folder / "alpha/founding/north.secret").write_bytes(bytes(32))
    assert grown.prepare("alpha").code == 0
    assert "region.secret: the chain has run" in refusal(grown.amend("alpha"))


@pytest.mark.slow
def test_terms_that_begin_in_the_past_and_leave_out_a_validator_say_so(grown):
    content = terms(REGIONS, opens="2029-12-31T00:00:00+00:00")
    content["chains"][0]["validators"].remove("delta")
    write_yaml(grown.terms, content)
    diagnostics = grown.prepare_all().amend("alpha", "--dry-run", "--json").json["diagnostics"]
    assert raised("validator-not-in-terms", diagnostics).subjects == ("delta-validator",)
    assert raised("terms-begin-late", diagnostics)


@pytest.mark.slow
def test_new_terms_keep_a_negative_resistance(grown):
    grown.grid["branches"][0]["resistance_pu"] = -0.001
    Founding(grown.folder, grown.grid, losses=True, **LATER).prepare_all()
    _, private = read_parts(grown.folder / "alpha", grown.parts)
    assert private["north"].market.grid.network.resistance.min() < 0
