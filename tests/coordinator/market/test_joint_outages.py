"""Branches that fail together, and outages of units and links. The references remove them from the grid itself."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from coordinator.interval.validator.changed_grid import changed_grid
from coordinator.market.certificate import verify
from coordinator.market.clearing import limits_of
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.offers import MICRO
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageFactors
from gridaccord.cli.consortium.grid_file import ChangeFile
from gridaccord.studies.clearing.saved import check_saved_point
from gridaccord.verification.transfer_rules import transfers_micro
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.test_full_lines import flat_net, offer
from tests.coordinator.market.test_kinds_of_limits import with_sums
from tests.coordinator.market.test_never_refused import alone, direct, flat, reference
from tests.coordinator.market.test_outages_and_losses import operated
from tests.support.coupling import MW, couple, generator, open_session, small_market
from tests.support.families import check_batch
from tests.support.random_grids import Recipe, make_market
from topology.ac.feeders import market_network
from topology.errors import GridError
from topology.grid import Case, ControllableLink, NamedOutage, Resource
from topology.islanding import splitting_outages
from topology.plausibility import outage_warnings
from topology.region_files import decode_interconnection, decode_region, encode_interconnection, encode_region
from topology.terminals import with_terminals
from topology.units import UNLIMITED_W


def with_outages(market, security, *named, groups=None):
    """Return the market with these outages. Its grid gets units and loads, which show where power is."""
    grid, groups = market.grid, groups or {}
    grid = replace(
        grid,
        buses=tuple(replace(bus, demand_mw=market.demand_w.get(bus.id, 0) / MW) for bus in grid.buses),
        branches=tuple(replace(one, outage_group=groups.get(one.id, "")) for one in grid.branches),
        resources=tuple(Resource(one.id, one.bus, 0, sum(w for w, _ in one.steps) / MW) for one in market.offers),
        named_outages=named,
    )
    return operated(replace(market, grid=grid), security, emergency=1.1)


def reference_cost(market, outages):
    """State each line's flow without these branches as a sum of today's flows, and solve with all such limits."""
    network, sums = market.network, []
    ids, incidence = network.branch_ids, network.incidence.toarray()
    for failing in outages:
        weighted = (network.susceptance_w_per_rad * ~np.isin(ids, failing))[:, None] * incidence
        after = weighted @ np.linalg.pinv(incidence.T @ weighted) @ incidence.T
        for line in np.flatnonzero((network.security.flow_max_w < UNLIMITED_W) & ~np.isin(ids, failing)):
            limits_w = network.security.flow_min_w[line], network.security.flow_max_w[line]
            sums.append((dict(zip(ids, after[line], strict=True)), *limits_w))
    return reference(with_sums(market, *sums))[::2]


def check_named_outages(seed):
    random = Random(seed)
    market = make_market(Recipe(seed, buses=12, extra_lines=22, regions=3, rated_share=0.5, links=seed % 2))
    cut, named = market.cut(), []
    for own in (cut.interconnection.tie_ids, *(region.network.branch_ids for region in cut.regions)):
        named += [NamedOutage(f"o{len(named)}", (*random.sample(own, random.randint(2, 3)),))] if len(own) > 3 else []
    market = with_outages(market, (*(one.id for one in named), "L0"), *named)
    left_out = splitting_outages(market.network)
    cost, watts = reference_cost(
        market, [one.branches for one in (*named, NamedOutage("L0", ("L0",))) if one.id not in left_out]
    )
    found = [way(market) for way in (flat, alone, direct)]
    assert [one[0] for one in found] == pytest.approx([cost] * 3, abs=3 * watts), seed
    session = open_session(market)
    public = couple(session, market).outcome.public
    money = settle(session.public, public, 3600)
    assert abs(money.rounding) < MICRO
    assert transfers_micro(session.public, public, (), 3600)[0] == {one.region: one.total for one in money.transfers}
    return public.outages.shadow_price[public.outages.is_joint].any()


@pytest.mark.heavy
def test_named_outages_give_the_optimum_of_the_grids_without_their_branches():
    assert check_named_outages(0)


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(1, 13, 2))
def test_many_named_outages(first):
    check_batch(check_named_outages, range(1, 13), first=first, count=2, binding_share=6 / 12)


def transformers(regions):
    """Two transformers with three windings feed 90 and 40 MW. The buses 3 and 4 are their star points."""
    lines = [(bus, star, reactance) for star in (3, 4) for bus, reactance in enumerate((0.025, 0.075, 0.175))]
    limits_mw = dict(enumerate((200, 100, 50, 200, 100, 30)))
    offers = [generator("cheap", 0, (400 * MW, 10)), generator("dear", 2, (400 * MW, 50))]
    market = small_market(lines, regions, offers, {1: 90 * MW, 2: 40 * MW}, limits_mw=limits_mw)
    return with_outages(market, "n-1", groups={f"L{k}": f"T{1 + k // 3}" for k in range(6)})


@pytest.mark.slow
@pytest.mark.parametrize("regions", ["AAAAA", "ABCAA", "AABAA", "ABBAB"])
def test_a_transformer_with_three_windings_fails_as_a_whole(regions):
    """Without T1, the third winding of T2 may carry 33 of the 40 MW."""
    market = transformers(regions)
    cost, clearing = flat(market)
    assert [cost, alone(market)[0], direct(market)[0]] == pytest.approx([(123 * 10 + 7 * 50) * MICRO] * 3)
    assert [one.name for one in limits_of(market.network, clearing)] == ["branch L5 after the outage of T1"]


def test_the_certificate_refuses_a_false_or_missing_joint_limit():
    market = transformers("AAAAA")
    clearing = flat(market)[1]
    false = replace(clearing.outages, more_factor=clearing.outages.more_factor + (1 << 30))
    ignoring = flat(replace(market, network=replace(market.network, joint_outages=())))[1]
    for changed, problem in ((replace(clearing, outages=false), "price|factor"), (ignoring, "emergency rating")):
        with pytest.raises(CertificateError, match=problem):
            verify(market.problem(), changed)


def test_the_hub_checks_the_factors_of_tie_lines_that_fail_together(monkeypatch):
    honest = RegionAgent.vote

    def false(self, message):
        vote = pb.Vote.FromString(honest(self, message))
        for limit in vote.intervals[0].outage_limits:
            limit.more_factor[0] += 1 << 30
        return vote.SerializeToString()

    monkeypatch.setattr(RegionAgent, "vote", false)
    with pytest.raises(ProtocolError, match="its factors do not follow"):
        flat(transformers("ABCAA"))


@pytest.mark.heavy(keep=["AABAA"])
@pytest.mark.parametrize("regions", ["ABCAA", "AABAA"])
def test_chains_and_their_files_keep_joint_outages(regions):
    market = transformers(regions)
    cut, net = market.cut(), flat_net(market)
    public, own = decode_interconnection(encode_interconnection(cut.interconnection), ""), cut.regions[0]
    assert (
        public.joint_outages + decode_region(encode_region(own), "").network.joint_outages == cut.network.joint_outages
    )
    net.run(offer(net, market, 0))
    assert net.agreements()[0].objective_micro_per_h == (123 * 10 + 7 * 50) * MICRO


def test_a_new_branch_can_fail_beside_transformers_that_fail_as_a_whole():
    cut = transformers("AAAAA").cut()
    region, public = decode_region(encode_region(cut.regions[0]), ""), cut.interconnection
    ends = dict(zip(("from_bus", "to_bus"), region.network.bus_ids, strict=False))
    given = ChangeFile(
        name="x", branches=[{"id": "new", "resistance_pu": 0, "reactance_pu": 0.1, "rating_a_mw": 9, **ends}]
    )
    assert given.branch_changes(changed_grid(region, public, ()), public)[0].model.can_fail


def triangle(*named):
    """Three units stand at the corners of a triangle with a spur. Bus 2 takes 150 MW."""
    offers = [generator(name, bus, (mw * MW, 10)) for bus, (name, mw) in enumerate([("a", 300), ("b", 100), ("c", 90)])]
    lines = [(0, 1, 0.1), (1, 2, 0.1), (0, 2, 0.1), (2, 3, 0.1)]
    market = small_market(lines, "AABB", offers, {2: 150 * MW, 3: 1}, limits_mw={2: 50})
    return with_outages(market, tuple(one.id for one in named), *named)


def test_an_outage_across_regions_is_refused_by_name():
    with pytest.raises(GridError, match="outage storm: its branches must lie in one region, or all be tie-lines"):
        triangle(NamedOutage("storm", ("L0", "L1"))).cut()


def test_other_units_replace_a_lost_unit_or_link_in_proportion_to_their_room():
    named = [
        NamedOutage("c", units=("c",)),
        NamedOutage("all", units=(*"abc",)),
        NamedOutage("spur", ("L1", "L2", "L3")),
    ]
    named += [NamedOutage("cable", links=("H",)), NamedOutage("both", ("L0",), ("H",))]
    grid = replace(
        triangle(*named[:3]).grid, links=(ControllableLink("H", "0", "2", 0, 99, saved_mw=30),), named_outages=(*named,)
    )
    grid = replace(grid, security=tuple(one.id for one in named))
    # Only a running unit picks up, so b makes 100 W.
    saved_mw = {"a": 89.9999, "b": 0.0001, "c": 60}
    grid = replace(grid, resources=tuple(replace(unit, saved_mw=saved_mw[unit.id]) for unit in grid.resources))
    grid = with_terminals(grid)
    saved = check_saved_point(Case(grid))
    # Without c, a and b add 60 MW by their room of 210 and 100. Two thirds of a's power and one third of b's take L2.
    expected = [("both", 89.9999), ("c", 40 + 60 * (2 * 210 + 100) / (3 * 310)), ("cable", 60)]
    assert [(row.outage, row.branch, row.flow_mw, row.limit_mw) for row in saved.overloads] == [
        (name, "L2", pytest.approx(mw), pytest.approx(55)) for name, mw in expected
    ]
    assert saved.left_out == []
    missing_mw = {row["outage"]: row["excess_mw"] for row in saved.security["violations"] if not row["branch"]}
    assert missing_mw["all"] == pytest.approx(150)
    warnings = " ".join(outage_warnings(grid, market_network(grid)))
    assert "split the grid" not in warnings, "the pick-up secures a named outage"


@pytest.mark.parametrize(("lacks_offers", "limits"), [(False, 6 - 3), (True, 0)])
def test_all_outages_of_an_overloaded_line_wait_for_missing_offers(lacks_offers, limits):
    """Each of six parallel lines overloads the seventh. The three worst are limits already, but stay broken."""
    market = small_market([(0, 1, 0.1)] * 7, "AA", [generator("a", 0, (MW, 10))], {1: MW}, limits_mw={0: 100})
    factors = OutageFactors.of(with_outages(market, "n-1").network)
    flow_w = np.full(7, 100.0 * MW)
    known = factors.screened(flow_w, NO_OUTAGE_LIMITS, 1).limits
    assert len(factors.screened(flow_w, known, 1, lacks_offers=lacks_offers).limits) == limits
