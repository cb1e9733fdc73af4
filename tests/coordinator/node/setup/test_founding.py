"""Members prepare their own parts, and each builds the same consortium from the public files."""

import base64
import copy
import json
import shutil
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from coordinator.escrow.chain.registration import registration_of
from coordinator.ledger.storage.keys import load_key
from coordinator.market.coupling.public import PublicNetwork
from coordinator.node.setup.founding import exchange, folders
from coordinator.node.setup.founding.documents import Documents
from coordinator.node.setup.founding.outlines import read_outlines
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.interval_genesis import equivalent_of
from gridaccord.results.whole_grid import join, numbered_together
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.node.setup.three_regions import (
    MEMBERS,
    OWNERS,
    SEATS,
    Founding,
    books,
    leaks,
    own_grid,
    terms,
    whole_grid,
    write_grid,
    write_region,
    write_yaml,
)
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from tests.topology.imports.test_feeder_data import with_fixed_battery
from topology.pickup import LARGEST_SHARE
from topology.region_files import encode_region, read_interconnection, read_region


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    return Founding(tmp_path_factory.mktemp("prepared")).prepare_all()


@pytest.fixture
def founding(prepared, tmp_path):
    shutil.copytree(prepared.folder, tmp_path, dirs_exist_ok=True)
    return Founding(tmp_path)


@pytest.fixture(scope="module")
def assembled(prepared, tmp_path_factory):
    folder = tmp_path_factory.mktemp("assembled")
    shutil.copytree(prepared.folder, folder, dirs_exist_ok=True)
    founding = Founding(folder)
    orders = [founding.parts[turn:] + founding.parts[:turn] for turn in range(len(MEMBERS))]
    assert len({founding.fingerprint(name, *parts) for name, parts in zip(MEMBERS, orders, strict=True)}) == 1
    return founding


def refusal(ran):
    assert ran.code == 1
    (line,) = ran.err.splitlines()
    return line


def init(folder, grid, **market):
    """Create the same consortium from one file."""
    write_grid(folder / "whole", grid)
    content = terms(grid="whole", **market)
    content["organizations"] = [{"name": name, "address": "127.0.0.1:1"} for name in MEMBERS]
    content["chains"][1:] = [chain | books(chain["name"]) for chain in content["chains"][1:]]
    del content["members"]
    ran = gridaccord("init", write_yaml(folder / "one.yaml", content), "-o", folder / "one")
    assert ran.code == 0, ran.err
    return folder / "one"


def test_all_members_have_the_same_hub_and_can_register_every_region(assembled):
    homes = {name: Home(assembled.folder / name) for name in MEMBERS}
    (hub,) = {home.genesis("hub") for home in homes.values()}
    assert homes["gamma"].genesis("west") == homes["delta"].genesis("west")
    outlines = read_outlines(homes["alpha"].chain_folder("hub"))
    assert [(one.region, one.chain_id) for one in outlines] == [("south", ""), ("west", "")]
    for outline in outlines:
        genesis = homes[OWNERS[outline.region]].genesis(outline.region)
        assert outline.registration(genesis.chain_id) == registration_of(genesis, hub.chain_id)


def test_a_report_can_join_the_grids_of_separate_parts(assembled):
    grids = [read_region(assembled.folder / owner / f"chains/{one}/grid.json") for one, owner in OWNERS.items()]
    public = interconnection(assembled.folder)
    network = join(public, numbered_together(grids, len(public.tie_ids))).network
    ends = zip(network.branch_ids, network.from_bus, network.to_bus, strict=True)
    found = {(name, network.bus_ids[near], network.bus_ids[far]) for name, near, far in ends}
    assert found == {(one["id"], one["from_bus"], one["to_bus"]) for one in whole_grid()["branches"]}


def test_nobody_gets_the_private_data_of_a_region_without_a_seat(assembled):
    secrets = assembled.secrets()
    assert not leaks(assembled.parts, OWNERS, secrets)
    for name in MEMBERS:
        files = [*(assembled.folder / name).rglob("*")]
        for region, seats in SEATS.items():
            assert len({word for _, word in leaks(files, [region], secrets)}) == (3 if name in seats else 0)


@pytest.mark.slow
def test_init_gives_nobody_the_private_data_of_a_region_without_a_seat(tmp_path):
    extra = [{"name": "battery-of-north", "bus": "bus-of-north"}]
    folder = init(tmp_path, whole_grid(), resources=extra, security=["inline-of-north"])
    secrets = {one: (folder / owner / f"chains/{one}/region.secret").read_bytes() for one, owner in OWNERS.items()}
    for name in MEMBERS:
        for region, seats in SEATS.items():
            assert bool(leaks((folder / name).rglob("*"), [region], secrets)) == (name in seats)


def test_the_box_of_one_validator_does_not_open_for_another_member(founding):
    sealed = exchange._read_part(founding.folder / "gamma.part").regions["west"]
    assert sorted(sealed.keys) == ["delta", "gamma"]
    with pytest.raises(ConfigurationError, match="cannot open"):
        exchange._opened(founding.folder / "alpha", "delta", "west", sealed)


def with_lossy_link(grid):
    grid["links"][1]["efficiency"] = 0.97


def with_double_circuit(grid):
    tie = next(one for one in grid["branches"] if one["id"] == "north-south")
    tie["outage_group"] = "tower"
    grid["branches"].insert(grid["branches"].index(tie) + 1, tie | {"id": "north-south-2"})


def with_strong_lines(grid):
    for branch in grid["branches"][:2]:
        branch |= {"resistance_pu": 0, "reactance_pu": 1e-4}


@pytest.mark.heavy(keep=["with_lossy_link-market1"])
@pytest.mark.parametrize(
    ("change", "market"),
    [
        (None, {}),
        (with_lossy_link, {"losses": True}),
        (with_double_circuit, {"security": "n-1", "emergency_factor": 1.2, "violation_price": 2000}),
    ],
)
def test_the_parts_give_the_model_of_the_joined_grid(founding, change, market):
    grid = whole_grid()
    if change:
        change(grid)
    founding = Founding(founding.folder, grid, **market).prepare_all()
    joined = init(founding.folder, grid, **market)
    for region, owner in OWNERS.items():
        documents = Documents(*exchange.read_parts(founding.folder / owner, founding.parts))
        own, public = documents.own_markets[region], documents.market
        assert public.equivalents[own.grid.index] == equivalent_of(own.grid, own.secret, public.settings)
        expected = read_region(joined / owner / f"chains/{region}/grid.json")
        assert described(own.grid, public.interconnection) == described(expected, interconnection(joined))
        resources = Home(joined / owner).genesis(region).content["modules"]["interval_region"]["resources"]
        assert own.resources == resources
    assert by_name(public.interconnection) == by_name(interconnection(joined))


def founding_with_lost_units(folder, security_of, shares=(0.5, 0.25, 0.25)):
    grid = whole_grid()
    for unit, share in zip(grid["units"], shares, strict=True):
        unit["pickup_share"] = share
    founding = Founding(folder, grid, security="n-1")
    for region, security in security_of.items():
        write_region(folder, region, own_grid(grid, region), security=security)
    return founding


def test_separate_parts_secure_units_and_links_as_the_joined_grid_does(founding):
    security = ["n-1", "units", "links"]
    founding = founding_with_lost_units(founding.folder, dict.fromkeys(OWNERS, security)).prepare_all()
    joined = init(founding.folder, founding.grid, security=security)
    for region, owner in OWNERS.items():
        documents = Documents(*exchange.read_parts(founding.folder / owner, founding.parts))
        own = documents.own_markets[region].grid.network
        expected = read_region(joined / owner / f"chains/{region}/grid.json").network
        assert {*own.terminals} == {*expected.terminals}
        assert {*own.joint_outages} == {*expected.joint_outages}
    public = documents.market.interconnection
    assert {outage.name for outage in public.shared_outages} == {"link-cable", "link-strait"}
    assert {*public.shared_terminals} == {*interconnection(joined).shared_terminals}


@pytest.mark.parametrize("demand_mw", [1, 900])
def test_separate_parts_find_the_outages_that_split_the_joined_grid(founding, demand_mw):
    """Without one tie-line, the regions form a row. The side with more demand stays in operation."""
    security = ["n-1", "units"]
    grid = whole_grid()
    grid["branches"] = [line for line in grid["branches"] if line["id"] != "west-north"]
    grid["interfaces"] = []
    grid["buses"][0]["demand_mw"] = demand_mw
    for unit in grid["units"]:
        unit["pickup_share"] = 0.25
    founding = Founding(founding.folder, grid, security="n-1")
    for region in OWNERS:
        write_region(founding.folder, region, own_grid(grid, region), security=security)
    founding.prepare_all()
    joined = init(founding.folder, grid, security=security)
    for region, owner in OWNERS.items():
        documents = Documents(*exchange.read_parts(founding.folder / owner, founding.parts))
        expected = read_region(joined / owner / f"chains/{region}/grid.json").network
        public = PublicNetwork(documents.market.interconnection, documents.market.equivalents)
        assert {*public.with_splits(documents.own_markets[region].grid).joint_outages} == {*expected.joint_outages}
    shared = public.shared_outages
    assert {*shared} == {*interconnection(joined).shared_outages}
    cut_off = {outage.name: outage.cut_off for outage in shared}
    assert cut_off["north-south"] == ("north-out" if demand_mw == 1 else "south-in",)


def test_a_region_whose_units_cannot_fail_still_picks_up_for_others(founding):
    founding = founding_with_lost_units(founding.folder, {"north": ["n-1", "units"]}).prepare_all()
    documents = Documents(*exchange.read_parts(founding.folder / "beta", founding.parts))
    (terminal,) = documents.own_markets["south"].grid.network.terminals
    assert (terminal.element, terminal.can_fail, terminal.share) == ("plant-of-south", False, LARGEST_SHARE // 4)


def test_both_ends_must_secure_the_outage_of_a_link(founding):
    founding = founding_with_lost_units(founding.folder, {"north": ["n-1", "links"]}).prepare_all()
    assert "link strait: region north secures its outage, but" in refusal(founding.assemble("alpha"))


def test_a_region_alone_cannot_scale_its_shares(founding):
    founding = founding_with_lost_units(founding.folder, {"north": ["n-1", "units"]}, shares=(200, 100, 100))
    assert "each pickup_share must be a part of 1" in refusal(founding.prepare("alpha"))


def interconnection(folder):
    return read_interconnection(folder / "alpha/chains/hub/interconnection.json")


def described(grid, public):
    """Return a region's grid without the numbers that depend on the order of the files."""
    content = json.loads(
        encode_region(replace(grid, link_ends=(), network=replace(grid.network, sums=(), secures_groups=False)))
    )
    ends = {(public.link_ids[end.link], end.bus, end.sign) for end in grid.link_ends}
    return {key: value for key, value in content.items() if not key.endswith("_positions")}, ends


def by_name(public):
    security = [] if public.tie_security is None else vars(public.tie_security).values()
    resistance = [] if public.tie_resistance is None else [public.tie_resistance]
    ties = (
        public.tie_from,
        public.tie_to,
        public.tie_susceptance_w_per_rad,
        public.tie_flow_min_w,
        public.tie_flow_max_w,
    )
    links = public.link_from_region, public.link_to_region, public.link_min_w, public.link_max_w
    return (
        public.boundary_ids,
        {*zip(public.tie_ids, *ties, *security, *resistance, strict=True)},
        {*zip(public.link_ids, *links, strict=True)},
        {(one.name, one.max_w, frozenset(zip(one.branches, one.weights, strict=True))) for one in public.sums},
        public.joint_outages,
    )


@pytest.mark.slow
def test_a_strong_line_keeps_its_value_although_its_loop_closes_in_other_regions(founding):
    grid = whole_grid()
    with_strong_lines(grid)
    write_region(founding.folder, "north", own_grid(grid, "north"))
    assert founding.prepare("alpha").code == 0
    founding.fingerprint("alpha")
    network = read_region(founding.folder / "alpha/chains/north/grid.json").network
    assert (network.susceptance_w_per_rad.tolist(), network.angle_scales) == ([10**12] * 2, ())


@pytest.mark.slow
def test_neighbours_may_use_other_ids_and_another_base_power(founding):
    grid = own_grid(whole_grid(), "south")
    for branch in grid["branches"]:
        branch |= {key: branch[key] * 7 for key in ("resistance_pu", "reactance_pu")}
    grid = json.loads(json.dumps(grid).replace('"north-south"', '"17"').replace('"cable"', '"1"'))
    write_region(founding.folder, "south", grid)
    write_grid(founding.folder / "south", grid, base_mva=700)
    founding.prepare("beta")
    assert "south has 17 between the same buses, and `rename_branches`" in refusal(founding.assemble("alpha"))
    write_region(founding.folder, "south", grid, rename_branches={17: "north-south"}, rename_links={1: "cable"})
    write_grid(founding.folder / "south", grid, base_mva=700)
    founding.prepare("beta")
    assert founding.fingerprint("beta") == founding.fingerprint("alpha")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "name", "change", "line"),
    [
        (
            "branches",
            "north-south",
            {"rating_a_mw": 50},
            "tie-line north-south: the lower limit is -45 MW in region north, but -50 MW in region south",
        ),
        (
            "branches",
            "north-south",
            {"reactance_pu": 0.21},
            "tie-line north-south: susceptance is 500 MW/rad in region north, but 476.190476",
        ),
        (
            "branches",
            "north-south",
            {"to_bus": "south-out"},
            "tie-line north-south: to bus is south-in in region north",
        ),
        ("branches", "north-south", {"in_service": False}, "north-south: region north has it, but region south does"),
        ("branches", "north-south", {"from_bus": "south-in", "to_bus": "north-out"}, "swap its ends in one"),
        ("links", "cable", {"max_mw": 6}, "link cable: max is 6 MW in region south, but 5 MW in region west"),
        ("interfaces", "into-south", {"max_mw": 1}, "interface into-south: regions north and south give it different"),
    ],
)
def test_neighbours_who_differ_get_one_line(founding, table, name, change, line):
    grid = own_grid(whole_grid(), "south")
    next(row for row in grid[table] if row["id"] == name).update(change)
    write_region(founding.folder, "south", grid)
    assert founding.prepare("beta").code == 0
    assert line in refusal(founding.assemble("delta"))
    assert not (founding.folder / "delta/chains").exists()


@pytest.mark.slow
def test_prepare_refuses_the_outage_of_a_unit_that_nobody_replaces(tmp_path):
    north = own_grid(whole_grid(), "north")
    rows = {"contingencies": [{"id": "block", "kind": "unit", "element": north["units"][0]["id"]}]}
    founding = Founding(tmp_path, security="n-1")
    write_region(tmp_path, "north", north | rows)
    assert "the outage block takes; give these units a `pickup_share`" in refusal(founding.prepare(OWNERS["north"]))


@pytest.mark.slow
def test_init_secures_units_of_two_regions_that_fail_together(founding):
    grid = founding_with_lost_units(founding.folder, {}).grid
    rows = {"contingencies": [{"id": "block", "kind": "unit", "element": unit["id"]} for unit in grid["units"][:2]]}
    public = interconnection(init(founding.folder, grid | rows, security="n-1"))
    assert [outage.name for outage in public.shared_outages] == ["block"]
    assert {terminal.bus for terminal in public.shared_terminals} == {"bus-of-north", "bus-of-south"}


def test_an_inner_line_cannot_have_the_id_of_a_foreign_tie_line(founding):
    write_region(
        founding.folder, "north", own_grid(whole_grid(), "north"), rename_branches={"inline-of-north": "south-west"}
    )
    founding.prepare("alpha")
    assert "uses the id of its branch south-west" in refusal(founding.assemble("alpha"))


@pytest.mark.slow
def test_a_missing_a_stale_and_a_changed_part_are_named(founding):
    alpha, beta, gamma, delta = founding.parts
    assert "the part of gamma is missing" in refusal(founding.assemble("alpha", beta, delta))
    stale = shutil.copy(beta, founding.folder / "stale.part")
    before = founding.fingerprint("alpha")
    write_region(founding.folder, "south", own_grid(whole_grid(), "south"), parameters={"late_limit_s": "60"})
    founding.prepare("beta")
    assert "stale.part: beta has a newer part" in refusal(founding.assemble("beta", alpha, stale, gamma, delta))
    assert founding.fingerprint("alpha") == founding.fingerprint("beta") != before
    beta.write_text(beta.read_text().replace("45000000", "46000000"))
    assert "beta.part: was changed after beta signed it" in refusal(founding.assemble("alpha"))
    beta.write_text(beta.read_text()[:-99])
    assert "beta.part: is not a part, or is damaged" in refusal(founding.assemble("alpha"))


def test_other_terms_are_named(founding):
    write_yaml(founding.terms, terms(duration_s=900))
    founding.prepare("delta")
    assert "the terms of delta differ from yours in intervals.duration_s" in refusal(founding.assemble("alpha"))


def resigned(founding, name, change):
    """Let a member change its own part, and sign it again."""
    path = founding.folder / f"{name}.part"
    content = json.loads(path.read_text())
    stamp = content.pop("format")
    del content["signature"]
    change(content)
    signature = load_key(founding.folder / name / "keys/validator.key").sign(
        exchange._DOMAIN + exchange.canonical(content)
    )
    path.write_text(json.dumps(content | {"format": stamp, "signature": signature.hex()}))


def test_a_member_cannot_claim_another_name_or_region(founding):
    alphas = json.loads((founding.folder / "alpha.part").read_text())
    resigned(founding, "delta", lambda part: part["member"].update(authority=alphas["member"]["authority"]))
    assert "the authority of delta is damaged, or claims other names" in refusal(founding.assemble("beta"))
    resigned(founding, "delta", lambda part: part.update(regions=alphas["regions"]))
    assert "has other regions than the terms give delta" in refusal(founding.assemble("beta"))
    resigned(founding, "delta", lambda part: part["member"].update(name="alpha"))
    assert "the terms give alpha other keys" in refusal(founding.assemble("beta"))


def test_a_private_part_that_does_not_open_is_named(founding):
    resigned(
        founding, "gamma", lambda part: part["regions"]["west"].update(private=base64.b64encode(bytes(99)).decode())
    )
    assert "region west: delta cannot open its private part" in refusal(founding.assemble("delta"))


@pytest.mark.slow
def test_parts_may_be_saved_in_another_way(founding):
    before = founding.fingerprint("alpha")
    for path, encoding in zip(founding.parts, ("utf-8-sig", "utf-16", "utf-8", "utf-8"), strict=True):
        path.write_text(json.dumps(json.loads(path.read_text()), indent=4, sort_keys=True), encoding, newline="\r\n")
    assert founding.fingerprint("beta") == before


@pytest.mark.slow
def test_both_commands_can_be_repeated(founding, monkeypatch):
    sent = (founding.folder / "alpha.part").read_bytes()
    with monkeypatch.context() as patch:
        patch.setattr(folders, "write_settings", lambda *_: (_ for _ in ()).throw(OSError("killed")))
        assert founding.assemble("alpha").code == 1
    fingerprint = founding.fingerprint("alpha")
    home = founding.folder / "alpha"
    assert founding.prepare("alpha").code == 0
    assert (founding.folder / "alpha.part").read_bytes() == sent
    (home / "chains/north/ledger.sqlite").touch()
    before = {path: path.read_bytes() for path in home.rglob("*") if path.is_file()}
    assert founding.fingerprint("alpha") == fingerprint
    write_region(founding.folder, "south", own_grid(whole_grid(), "south"), parameters={"late_limit_s": "60"})
    founding.prepare("beta")
    assert "this node has already run" in refusal(founding.assemble("alpha"))
    assert {path: path.read_bytes() for path in home.rglob("*") if path.is_file()} == before


@pytest.mark.slow
def test_a_folder_of_init_prepares_with_its_keys_and_secret_and_gains_authorities(tmp_path):
    founding = Founding(init(tmp_path, whole_grid()))
    secrets = founding.secrets()
    earlier = Home(founding.folder / "beta").credentials().certificate
    charter, private = exchange.read_parts(founding.prepare_all().folder / "alpha", founding.parts)
    assert private["north"].market.secret == secrets["north"]
    folders.trust_members(founding.folder / "alpha", charter, "alpha", datetime.now(UTC))
    trusted = Home(founding.folder / "alpha").credentials().authority
    assert trusted.count(b"BEGIN") == 1 + len(MEMBERS)
    assert read_identity(earlier, trusted).name == "beta"


@pytest.mark.slow
def test_a_consortium_without_a_market_needs_no_region_files(founding):
    content = terms()
    del content["intervals"]
    write_yaml(founding.terms, content)
    for name, part in zip(MEMBERS, founding.parts, strict=True):
        assert gridaccord("prepare", founding.folder / name, founding.terms, "-o", part).code == 0
    assert founding.fingerprint("gamma") == founding.fingerprint("delta")
    assert Home(founding.folder / "gamma").genesis("west") == Home(founding.folder / "delta").genesis("west")


@pytest.mark.parametrize(
    ("market", "keys", "line"),
    [
        ({"grid": "whole"}, {}, "intervals.grid: is private to a region"),
        ({"owners": {"north": "alpha"}}, {}, "intervals.owners: region south has no owner"),
        ({"security": ["a"]}, {}, "intervals.security: write n-1 here"),
        ({}, {"security": ["a"]}, "north.yaml: security: the terms decide"),
        ({"security": "n-1", "monitored": ["a"]}, {}, "intervals.monitored: is private to a region"),
        ({"value_of_lost_load": 5000}, {}, "chains accept offers of up to 9,000"),
        ({}, {"monitored": ["a"]}, "monitored: the terms secure no outages"),
        ({}, {"region": "south"}, "beta prepares region south, not alpha"),
        ({}, {"region": "nort"}, "did you mean north?"),
        ({}, {"grid": None}, "north.yaml: grid: is missing"),
        ({}, {"rename_branches": {"x": "y"}}, "rename_branches: the grid has no x"),
        ({}, {"resources": [{"name": "x", "bus": "south-in"}]}, "resource x: its bus south-in is in another region"),
        ({}, {"accounts": [{"owner": "alfa", "asset": "EUR"}]}, "'alfa' is neither a validator nor a participant"),
        ({}, {"resources": [{"name": "x", "bus": "north-in", "owner": "alfa"}]}, "alfa"),
    ],
)
def test_a_slip_is_refused_before_the_part_is_sent(founding, market, keys, line):
    write_yaml(founding.terms, terms(**market))
    write_yaml(founding.folder / "north.yaml", {"region": "north", "grid": "north", **copy.deepcopy(keys)})
    assert line in refusal(founding.prepare("alpha"))


@pytest.mark.slow
def test_a_region_may_use_the_whole_grid_and_is_told_what_is_left_out(founding):
    write_region(founding.folder, "north", whole_grid())
    assert "4 units or loads are outside this region, so they are left out" in founding.prepare("alpha").err
    assert founding.fingerprint("alpha") == founding.fingerprint("beta")


def test_a_member_is_told_that_chains_use_no_shift_range_and_no_nameplate(founding):
    """The shifter's loop closes only in other regions."""
    grid = whole_grid()
    grid["branches"][0] |= {"shift_min_deg": -10, "shift_max_deg": 10, "rating_a_mw": "", "nameplate_mva": 50}
    write_region(founding.folder, "north", own_grid(grid, "north"))
    refused = founding.prepare("alpha")
    assert (refused.code, "no right result" in refused.err) == (1, True)
    accepted = founding.prepare("alpha", "--accept", refused.err.rpartition("`accept`: ")[2])
    assert accepted.code == 0
    warnings = accepted.err
    assert raised("phase-shifter-fixed", warnings)
    assert raised("nameplate-rating-ignored", warnings)
    assert "alpha will keep each meter's readings" in raised("retention-not-chosen", warnings)


@pytest.mark.slow
def test_a_strict_member_signs_no_part_with_a_doubt(founding):
    store = {"id": "pond", "bus": "north-in", "max_mwh": 9, "charge_mw": 1, "discharge_mw": 1}
    write_region(founding.folder, "north", own_grid(whole_grid(), "north") | {"stores": [store]}, accounts=[])
    kept = founding.folder / "alpha" / exchange.OWN_PART
    before = kept.read_bytes()
    refused = founding.prepare("alpha", "--strict")
    assert raised("unlisted-store", refused.err)
    assert (refused.code, kept.read_bytes(), founding.parts[0].read_bytes()) == (1, before, before)
    assert founding.prepare("alpha", "--strict", "--accept", "unlisted-store:storage-pond").code == 0
    assert kept.read_bytes() != before
    assert raised("too-few-validators", founding.assemble("alpha").json["diagnostics"]).subjects == ("north",)


def test_a_strict_init_creates_nothing_and_the_file_has_no_such_key(tmp_path):
    assets = [{"name": "EUR", "issuer": "alpha"}]
    region = {"name": "1", "role": "region", "limits": {"EUR": 1}, "assets": assets}
    content = {
        "name": "village",
        "organizations": [{"name": "alpha", "address": "127.0.0.1:1"}],
        "chains": [{"name": "hub", "role": "hub", "assets": assets}, region],
        "intervals": {"grid": str(with_fixed_battery(tmp_path)), "opens": "2030-01-01T00:00Z", "voltage": True},
    }
    output = ("-o", tmp_path / "new/homes")
    refused = gridaccord("init", write_yaml(tmp_path / "one.yaml", content), *output, "--strict")
    assert "storage_0" in raised("unsplit-load", refused.err)
    assert (refused.code, (tmp_path / "new").exists()) == (1, False)
    by_default = gridaccord("init", tmp_path / "one.yaml", *output)
    assert "`split_loads: true`" in by_default.err.partition("no right result")[2]
    assert (by_default.code, (tmp_path / "new").exists()) == (1, False)
    with_key = write_yaml(tmp_path / "one.yaml", content | {"strict": True})
    assert "one.yaml: strict" in refusal(gridaccord("init", with_key, *output))
