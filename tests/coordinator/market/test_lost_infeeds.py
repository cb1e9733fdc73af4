"""Regions secure lost units, links and plants. The reference removes them from the grid, and solves one program."""

from dataclasses import replace
from random import Random

import networkx as nx
import numpy as np
import pytest
from scipy.optimize import linprog

from coordinator.market.central import solve_central
from coordinator.market.certificate import verify
from coordinator.market.clearing import limits_of
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.offers import MICRO, MarketRules, Offer, Step
from coordinator.market.pickup import shares_of
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_never_refused import CheckedHub
from tests.support.coupling import MW, couple
from tests.support.random_grids import Market
from topology.ac.feeders import market_network
from topology.grid import Branch, Bus, ControllableLink, Grid, NamedOutage, Ratings, Resource, terminal_site
from topology.pickup import running_responders, whole_shares
from topology.region_files import decode_interconnection, decode_region, encode_interconnection, encode_region
from topology.terminals import with_terminals

RULES = MarketRules()
LOST_LOAD, OVERLOAD = 10_000, 100_000


def market_on(grid, prices):
    secured = with_terminals(grid)
    offers = tuple(
        Offer(unit.id, unit.bus, 0, (Step(round(unit.max_mw * MW), round(prices[unit.id] * MICRO)),))
        for unit in secured.resources
    )
    demand_w = {bus.id: round(bus.demand_mw * MW) for bus in grid.buses if bus.demand_mw}
    return Market(
        None, secured, market_network(secured), tuple(bus.area for bus in secured.buses), offers, demand_w, RULES
    )


def coupled(session, market, shares, number=0):
    """Couple an interval with these shares, and check the certificate of the whole grid."""
    ranges_w = {offer.bus: (0, offer.steps[0].width_w) for offer in market.offers}
    by_terminal = {terminal_site(f"unit-{unit}"): share for unit, share in whole_shares(shares).items()}
    session.use_responders(running_responders(by_terminal, ranges_w, {}))
    found = couple(session, market, number)
    found = replace(found, problem=replace(found.problem, network=session.network_of(found.outcome)))
    verify(found.problem, found.clearing)
    return found


def checked_session(market):
    session = CouplingSession(market.cut(), RULES)
    session.hub = CheckedHub(session.public, RULES)
    return session


def drawn_grid(seed):
    """Three regions in a mesh. Two plants hang on spurs, and links lead across the mesh and to an isle."""
    random = Random(seed)
    area = {f"b{bus}": "ABC"[bus // 4] for bus in range(12)} | {"p1": "A", "p2": "B", "isle": "C"}
    ends = [(f"b{bus}", f"b{(bus + 1) % 12}") for bus in range(12)]
    ends += [tuple(f"b{bus}" for bus in random.sample(range(12), 2)) for _ in range(5)]
    ends += [("p1", "b1"), ("b5", "p2"), ("p2", "b6")]
    ratings = (Ratings(mw, None, 1.1 * mw) for mw in iter(lambda: random.randint(110, 300), None))
    branches = (
        Branch(f"l{at}", *pair, 0, random.uniform(0.05, 0.3), ratings=next(ratings)) for at, pair in enumerate(ends)
    )
    places = ["p1", "p1", "p2", "isle", "isle", *(f"b{random.randrange(12)}" for _ in range(9))]
    places[-2:] = "b8", "b11"
    return Grid(
        "drawn",
        100.0,
        tuple(Bus(bus, random.randint(10, 40 if bus[0] == "p" else 70), area=area[bus]) for bus in area),
        tuple(branches),
        tuple(Resource(f"u{at}", bus, 0, random.randint(80, 300)) for at, bus in enumerate(places)),
        (
            ControllableLink("across", "b2", "b9", -80, 80),
            ControllableLink("sea", "isle", random.choice(["b3", "b10"]), -60, 90),
        ),
        security=("n-1", "units", "links") if seed % 2 else ("units", "links", "tower", "both", "unit-and-line"),
        named_outages=(
            NamedOutage("tower", ("l18", "l19")),
            NamedOutage("both", units=("u12", "u13")),
            NamedOutage("unit-and-line", ("l9",), units=("u13",)),
        ),
    )


def radial_grid(seed):
    """Further regions hang on the mesh: D on a spur of C, E on a tie-line of D, and F on two tie-lines.

    One half of region G hangs on the mesh, and its other half on E.
    """
    grid = drawn_grid(seed)
    random = Random(-seed)
    area = {"spur": "C", "d1": "D", "d2": "D", "d3": "D", "e1": "E", "f1": "F", "f2": "F", "g1": "G", "g2": "G"}
    ends = ["b9 spur", "d1 spur", "d1 d2", "d2 d3", "d3 d1", "d2 e1", "f1 b0", "b6 f2", "f1 f2", "b7 g1", "g2 e1"]
    ratings = (Ratings(mw, None, 1.1 * mw) for mw in iter(lambda: random.randint(60, 200), None))
    lines = (Branch(pair, *pair.split(), 0, random.uniform(0.05, 0.3), ratings=next(ratings)) for pair in ends)
    named = (
        NamedOutage("corridor", ("f1 b0", "b6 f2")),
        NamedOutage("storm", units=("u12", "ud2", "uf1")),
        NamedOutage("unit-and-tie", ("f1 b0",), units=("u13",)),
        NamedOutage("radial-and-link", ("d2 e1",), units=("ue1",), links=("across",)),
        NamedOutage("busbar", ("d1 d2", "d2 d3")),
    )
    return replace(
        grid,
        buses=(*grid.buses, *(Bus(bus, random.randint(5, 40), area=area[bus]) for bus in area)),
        branches=(*grid.branches, *lines),
        resources=(*grid.resources, *(Resource(f"u{bus}", bus, 0, random.randint(80, 200)) for bus in [*area][1:])),
        security=("n-1", "units", "links"),
        named_outages=(*grid.named_outages, *named),
    )


def outages_of(grid):
    lines = [NamedOutage(line.id, (line.id,)) for line in grid.branches if "n-1" in grid.security]
    units = [NamedOutage(unit.id, units=(unit.id,)) for unit in grid.resources]
    return [*lines, *units, *(NamedOutage(link.id, links=(link.id,)) for link in grid.links), *grid.named_outages]


def reference_cost(grid, prices, shares, room_price):
    """Return the least cost per hour. The columns are the units, the links and the shed demand, and then a constant."""
    place = {bus.id: at for at, bus in enumerate(grid.buses)}
    units, links, buses = len(grid.resources), len(grid.links), len(place)
    demand = np.array([bus.demand_mw for bus in grid.buses])
    size = np.array([unit.max_mw for unit in grid.resources])
    feeds = np.zeros((buses, units + links + buses + 1))
    for column, unit in enumerate(grid.resources):
        feeds[place[unit.bus], column] = 1
    for column, link in enumerate(grid.links, units):
        feeds[[place[link.from_bus], place[link.to_bus]], column] = -1, 1
    feeds[:, units + links :] = np.c_[np.eye(buses), -demand]
    rows, balances = [], []
    for outage in [NamedOutage(""), *outages_of(grid)]:
        lines = [line for line in grid.branches if line.id not in outage.branches]
        graph = nx.Graph([(line.from_bus, line.to_bus) for line in lines])
        graph.add_nodes_from(place)
        islands = [nx.node_connected_component(graph, bus) for bus in ("b0", "isle")]
        failed = [unit.id in outage.units for unit in grid.resources] + [one.id in outage.links for one in grid.links]
        after = feeds * ~np.pad(failed, (0, buses + 1)) * np.isin([*place], [*islands[0], *islands[1]])[:, None]
        is_known = np.zeros(buses, dtype=bool)
        for island in islands:
            is_inside = np.isin([*place], [*island])
            lost = -after[is_inside].sum(axis=0)
            weight = np.array([shares.get(unit.id, 0) * (unit.bus in island) for unit in grid.resources]) * ~np.array(
                failed[:units]
            )
            is_touched = (after != feeds)[is_inside].any() or len(island) not in (1, buses - 1)
            if not outage.id:
                balances.append(lost)
            elif is_touched and outage.id != "across":
                if not weight.any():
                    continue
                parts = np.outer(weight / weight.sum(), lost)
                after = after + feeds[:, :units] @ parts
                # A surplus needs no room.
                own = np.eye(units, len(lost)) + parts
                rows += [(own[at], -1e6, size[at], room_price) for at in np.flatnonzero(weight)]
            is_known |= is_inside
        incidence = np.array([np.eye(buses)[place[one.from_bus]] - np.eye(buses)[place[one.to_bus]] for one in lines])
        weighted = incidence / np.array([line.reactance_pu for line in lines])[:, None]
        flows = weighted @ np.linalg.pinv(incidence.T @ weighted) @ after
        for line, flow in zip(lines, flows, strict=True):
            limit = line.ratings.short_term_mw if outage.id else line.ratings.normal_mw
            rows += [(flow, -limit, limit, OVERLOAD)] * bool(is_known[place[line.from_bus]])
    matrix, low, high, penalty = map(np.array, zip(*rows, strict=True))
    slack = -np.eye(len(rows))
    solved = linprog(
        [*(prices[unit.id] for unit in grid.resources), *[0] * links, *[LOST_LOAD] * buses, 0, *penalty],
        np.block([[matrix, slack], [-matrix, slack]]),
        np.append(high, -low),
        np.pad(balances, ((0, 0), (0, len(rows)))),
        np.zeros(len(balances)),
        [
            *((0, most) for most in size),
            *((link.min_mw, link.max_mw) for link in grid.links),
            *((0, most) for most in demand),
            (1, 1),
            *[(0, None)] * len(rows),
        ],
    )
    return solved.fun


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(1, keep=[0, 1])
@pytest.mark.parametrize("seed", range(100))
def test_a_session_with_new_shares_in_each_interval_equals_one_program(seed):
    check_equals_one_program(drawn_grid(seed), seed)


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.sample(2, keep=[0])
@pytest.mark.parametrize("seed", range(40))
def test_outages_that_cut_off_regions_or_span_them_equal_one_program(seed):
    """The prices are drawn anew for each interval. So a first round lacks offers, and breaks dozens of kept limits."""
    check_equals_one_program(radial_grid(seed), seed)


def check_equals_one_program(grid, seed):
    random = Random(seed)
    session = None
    for number in range(3):
        prices = {unit.id: round(random.uniform(5, 90), 2) for unit in grid.resources}
        shares = {unit.id: random.randint(1, 4) for unit in grid.resources if random.random() < 0.7}
        market = market_on(grid, prices)
        session = session or checked_session(market)
        found = coupled(session, market, shares, number)
        room_price = OVERLOAD * found.outcome.public.room_weight / 2**40
        cost = pytest.approx(reference_cost(grid, prices, shares, room_price), rel=1e-6, abs=1)
        assert found.objective / MICRO == cost
        assert solve_central(found.problem).objective_micro_per_h / MICRO == cost
        assert abs(settle(session.public, found.outcome.public, 3600).rounding) < MICRO


def city(*units):
    """One line feeds a city with 500 MW. It may carry 300 MW, and 360 MW after an outage."""
    buses = Bus("north", area="hills"), Bus("south", 500, area="coast")
    line = Branch("line", "north", "south", 0, 0.1, ratings=Ratings(300, None, 360))
    resources = tuple(Resource(name, bus, 0, max_mw) for name, bus, max_mw, _ in units)
    grid = Grid("city", 100.0, buses, (line,), resources, security=("units",))
    return grid, {name: price for name, _, _, price in units}


CITY = ("hydro", "north", 900, 10), ("coal", "south", 200, 20), ("gas", "south", 400, 60)
SHARES = {"hydro": 3, "gas": 1}


def city_with_failing_coal():
    grid, prices = city(*CITY)
    return market_on(replace(grid, security=("unit-coal",)), prices)


def test_a_limit_keeps_its_flowgates_and_gets_the_factor_of_the_next_shares():
    """The line carries hydro + part * coal <= 360. With the part 3/4, hydro makes 210 MW, and with 1/2 it makes 260."""
    market = city_with_failing_coal()
    session = checked_session(market)
    assert coupled(session, market, SHARES).objective / MICRO == pytest.approx(2100 + 4000 + 90 * 60)
    second = coupled(session, market, {"hydro": 1, "gas": 1}, 1)
    assert second.objective / MICRO == pytest.approx(2600 + 4000 + 40 * 60)
    assert second.outcome.new_flowgates == 0
    assert coupled(session, market, {"hydro": 1, "gas": 1}, 2).outcome.rounds == 1


def test_a_responder_with_ample_room_stays_private():
    market = city_with_failing_coal()
    gates = coupled(checked_session(market), market, SHARES).outcome.public.flowgates
    assert {gate.branch for gate in gates} == {"line", "unit-coal:terminal"}


def test_no_demand_is_shed_for_room_although_many_outages_lack_it():
    """Eleven units of 46 MW serve 500 MW. Each responder lacks room after ten outages, at 2,500 for each."""
    market = market_on(*city(*((f"u{at}", "south", 46, 10 + at) for at in range(11))))
    found = coupled(checked_session(market), market, {f"u{at}": 1 for at in range(11)})
    is_offer = found.problem.steps.price_micro_per_mwh < LOST_LOAD * MICRO
    assert found.clearing.accepted_w[is_offer].sum() == 500 * MW
    assert {limit.kind for limit in limits_of(found.problem.network, found.clearing)} == {"room"}


def test_results_show_room_without_its_weight():
    """Gas can replace only 200 MW, so coal and gas together make 200, and oil serves the rest at 60 more than coal."""
    grid, prices = city(("coal", "south", 400, 20), ("gas", "south", 200, 30), ("oil", "south", 500, 80))
    market = market_on(replace(grid, security=("unit-coal",)), prices)
    found = coupled(checked_session(market), market, {"gas": 1})
    (limit,) = limits_of(found.problem.network, found.clearing)
    assert limit.name == "room of unit gas after the outage of unit-coal"
    assert limit[2:6] == pytest.approx((200 * MW, 200 * MW, 60, 0), abs=1e-3, rel=1e-6)
    assert dict(limit.terms) == pytest.approx({"unit-gas:terminal": 1, "unit-coal:terminal": 1})


def test_the_certificate_refuses_a_clearing_for_other_shares():
    market = city_with_failing_coal()
    found = coupled(checked_session(market), market, SHARES)
    hydro, gas = sorted(found.problem.network.shares.responders, reverse=True)
    other = found.problem.network.with_shares(shares_of([hydro, gas._replace(share=hydro.share)], RULES))
    with pytest.raises(CertificateError, match=r"its factor is 0\.5"):
        verify(replace(found.problem, network=other), found.clearing)


def test_the_hub_refuses_shares_that_differ_from_the_commitment(monkeypatch):
    honest = RegionAgent.submit

    def false(self):
        submission = pb.Submission.FromString(honest(self))
        shares = submission.intervals[0].shares
        shares.flow_fine[:] = [flow // 2 for flow in shares.flow_fine]
        return submission.SerializeToString()

    monkeypatch.setattr(RegionAgent, "submit", false)
    market = city_with_failing_coal()
    with pytest.raises(ProtocolError, match="the flow of its shares on branch/line differs from its commitment"):
        coupled(checked_session(market), market, SHARES)


def test_the_hub_checks_the_factors_of_a_link_between_regions(monkeypatch):
    honest = RegionAgent.vote

    def false(self, message):
        vote = pb.Vote.FromString(honest(self, message))
        for limit in vote.intervals[0].outage_limits:
            limit.factor += 1 << 30
        return vote.SerializeToString()

    grid, prices = city(*CITY)
    link = ControllableLink("hvdc", "north", "south", -400, 400)
    market = market_on(replace(grid, links=(link,), security=("links",)), prices)
    assert coupled(checked_session(market), market, {}).objective / MICRO == pytest.approx(3600 + 140 * 20)
    monkeypatch.setattr(RegionAgent, "vote", false)
    with pytest.raises(ProtocolError, match="its factors do not follow"):
        coupled(checked_session(market), market, {})


def test_the_hub_checks_the_factors_of_a_radial_tie_line(monkeypatch):
    """Gas must replace the import, so both together make its 400 MW, and coal makes the other 100 MW."""
    honest = RegionAgent.vote

    def false(self, message):
        vote = pb.Vote.FromString(honest(self, message))
        for limit in vote.intervals[0].outage_limits:
            limit.lost_infeed.centre_flow += 1 << 30
        return vote.SerializeToString()

    grid, prices = city(*CITY[:1], ("coal", "south", 200, 70), *CITY[2:])
    market = market_on(replace(grid, security=("line",)), prices)
    found = coupled(checked_session(market), market, SHARES)
    assert found.objective / MICRO == pytest.approx(300 * 10 + 100 * 60 + 100 * 70)
    monkeypatch.setattr(RegionAgent, "vote", false)
    with pytest.raises(ProtocolError, match="its factors do not follow"):
        coupled(checked_session(market), market, SHARES)


def test_a_region_states_its_outages_as_if_only_the_others_picked_up():
    """Without the share of gas, the line would get all of coal's 200 MW."""
    market = city_with_failing_coal()
    session = checked_session(market)
    coupled(session, market, SHARES)
    coast = session.regions[1]
    rows = coast._rows
    flow_w = np.append(coast.clearing.flow_w(market.cut().regions[1].network), 210 * MW)
    last = coast._screen.last_outages(rows, flow_w, np.zeros(len(rows.gates), dtype=np.int64))
    assert (last.line, last.fall_w, last.rise_w) == (["line"], [0], [pytest.approx(200 * MW, abs=2)])
    assert 200 * MW <= last.call_w[0] <= 220 * MW


@pytest.mark.parametrize(
    ("added", "refusal"),
    [
        ({"last_outages": {"line": ["line"], "call_w": [1, 1]}}, "its last outages need two calls, and two powers"),
        ({"outage_limits": [{"line_owner": -1, "line": "line", "kept_w": MW}]}, "this interval has none to keep"),
    ],
)
def test_the_hub_refuses_incomplete_outages_and_a_margin_without_an_exclusion(monkeypatch, added, refusal):
    honest = RegionAgent.vote

    def false(self, message):
        vote = pb.Vote.FromString(honest(self, message))
        vote.intervals[0].MergeFrom(pb.IntervalVote(**added))
        return vote.SerializeToString()

    monkeypatch.setattr(RegionAgent, "vote", false)
    market = city_with_failing_coal()
    with pytest.raises(ProtocolError, match=refusal):
        coupled(checked_session(market), market, SHARES)


def test_the_files_of_regions_keep_terminals_and_the_parts_that_outages_cut_off():
    grid = drawn_grid(1)
    cut = market_on(grid, dict.fromkeys((unit.id for unit in grid.resources), 1)).cut()
    public = decode_interconnection(encode_interconnection(cut.interconnection), "")
    assert [joint.name for joint in public.shared_outages] == ["link-across"] + ["link-sea"] * (
        grid.links[1].to_bus == "b3"
    )
    assert public.shared_terminals == cut.interconnection.shared_terminals
    first = decode_region(encode_region(cut.regions[0]), "").network
    assert (first.terminals, first.joint_outages) == (
        cut.regions[0].network.terminals,
        cut.regions[0].network.joint_outages,
    )
    assert {joint.name: joint.cut_off for joint in first.joint_outages}["l17"] == ("p1",)
