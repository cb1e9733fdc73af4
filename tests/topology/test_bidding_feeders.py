"""Which regions can bid in their parents, and the networks that this leaves."""

from dataclasses import replace

import pytest

from topology.bidding_feeders import BiddingFeeder, bidding_feeders, feeder_parts, upper_network
from topology.dc_builder import build_dc_network
from topology.errors import GridError
from topology.grid import Branch, Bus, ControllableLink, Grid, Interface, NamedOutage, Ratings

AREAS = {"a": "hub", "b": "hub", "c": "hub", "m": "f1", "n": "f1", "s": "street", "x": "f2"}
LINES = ("ab", "bc", "ca", "am", "na", "mn", "ns", "xb")
REGIONS = list(AREAS.values())


def network(lines=LINES, **changes):
    buses = tuple(Bus(bus, 1, area=area) for bus, area in AREAS.items())
    branches = tuple(Branch(ends, *ends, 0, 0.1, ratings=Ratings(10)) for ends in lines)
    return build_dc_network(replace(Grid("grid", 100, buses, branches, ()), **changes))


def test_streets_come_before_their_feeders_and_each_branch_has_one_owner():
    whole = network()
    feeders = bidding_feeders(whole, REGIONS, ["f*", "street"])
    assert feeders == tuple(
        BiddingFeeder(*row) for row in (("street", "f1", "n"), ("f2", "hub", "b"), ("f1", "hub", "a"))
    )
    expected = [(("n", "s"), ("ns",)), (("b", "x"), ("xb",)), (("a", "m", "n"), ("am", "na", "mn"))]
    assert [
        (part.network.bus_ids, part.network.branch_ids) for part in feeder_parts(whole, REGIONS, feeders)
    ] == expected
    assert upper_network(whole, REGIONS, feeders).branch_ids == ("ab", "bc", "ca")


@pytest.mark.parametrize(
    ("whole", "names", "text"),
    [
        (network(), ["stret"], "no region matches stret; did you mean street?"),
        (network(), ["*"], "none is left for the hub"),
        (network(), ["f1"], "region f1: .* a of region hub, s of region street; also name the regions"),
        (network((*LINES, "xc")), ["f2"], "region f2: it must hang on one bus"),
        (network(LINES[:-1]), ["f2"], "no tie-line joins it"),
        (
            network(links=(ControllableLink("cable", "c", "x", -1, 1),)),
            ["f2"],
            "shifter cable ends in it",
        ),
        (network(interfaces=(Interface("cut", (("xb", 1), ("ab", 1)), None, 5),)), ["f2"], "interface cut lies partly"),
        (
            network(security="n-1", named_outages=(NamedOutage("tower", ("ab", "mn")),)),
            ["f1", "street"],
            "outage tower lies partly",
        ),
    ],
)
def test_a_region_that_more_than_its_power_ties_to_others_is_refused(whole, names, text):
    with pytest.raises(GridError, match=f"grid: bid_in_parent: .*{text}"):
        bidding_feeders(whole, REGIONS, names)


def test_switching_may_cut_off_a_feeder_but_not_join_it_to_a_second_bus():
    feeders = bidding_feeders(network(), REGIONS, ["f2"])
    assert feeder_parts(network(LINES[:-1]), REGIONS, feeders)[0].network.branch_ids == ()
    with pytest.raises(GridError, match=r"region f2: branch xc .* joins it to a second bus"):
        feeder_parts(network((*LINES, "xc")), REGIONS, feeders)


def test_an_outage_elsewhere_holds_a_feeder_to_its_emergency_limit():
    whole = network(security="n-1")
    whole = replace(whole, security=replace(whole.security, flow_max_w=whole.flow_max_w // 2))
    (feeder,) = bidding_feeders(whole, REGIONS, ["f2"])
    assert feeder_parts(whole, REGIONS, [feeder])[0].network.flow_max_w.tolist() == [5_000_000]
