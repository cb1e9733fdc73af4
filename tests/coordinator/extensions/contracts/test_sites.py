"""Certificates of origin count only for their own carrier, also at converters and across regions."""

from __future__ import annotations

import pytest

from coordinator.extensions.contracts.origin import Certificates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.sites import sites_section
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from gridaccord.member.openadr.prices import price_per_mwh
from gridaccord.verification.contract_rules import settled_intervals
from tests.coordinator.extensions.contracts.economy_support import Region, history_of
from tests.coordinator.extensions.contracts.test_connections import connect
from tests.coordinator.extensions.contracts.test_origin import FIRST, books, claim, transfer
from tests.coordinator.ledger.support import MILLION
from topology.dc_builder import build_dc_network
from topology.grid import Bus, Converter, Grid, Output

HEAT = Bus("1", carrier="heat")


def billed(buses: tuple[Bus, ...], converters: tuple[Converter, ...] = ()) -> Region:
    """Return a region with Bob's load at the site 1, and Alice's unit at the site 2. Both meters show 8 MWh."""
    region = Region(sites=sites_section(build_dc_network(Grid("A", 100.0, buses, (), converters=converters))))
    region.clear(FIRST)
    region.bill(FIRST, 8 * MILLION, 8 * MILLION)
    return region


@pytest.mark.parametrize(("carrier", "code"), [("heat", ""), ("electricity", "other_carrier")])
def test_heat_is_covered_by_renewable_heat_only(carrier: str, code: str) -> None:
    region = billed((HEAT, Bus("2", carrier=carrier)))
    assert transfer(region, "alice", "bob", MILLION) == ""
    assert claim(region, "bob", MILLION) == code


def test_a_converter_earns_no_certificates_and_claims_those_of_its_input_up_to_the_import() -> None:
    """A boiler turns 8 MWh of imported gas into 6 MWh of heat, and the region imports 2 MWh of heat."""
    region = billed((HEAT, Bus("g", carrier="gas")), (Converter("2", "g", (Output("1", 0.75),)),))
    assert books(region).held("alice") == {}
    claims = [
        ("bob", "load", "heat", 3, 0),
        ("bob", "load", "gas", 1, 0),
        ("bob", "load", "heat", 2, 2),
        ("bob", "load", "heat", 1, 2),
        ("alice", "unit", "heat", 1, 0),
        ("alice", "unit", "gas", 8, 8),
    ]
    for number, (party, meter, carrier, claimed_mwh, covered_mwh) in enumerate(claims):
        shipment = Shipment(Cargo.CLAIM, "B", party, claimed_mwh * MILLION, FIRST, "far", meter, carrier=carrier)
        batch = Batch(number, 0, (shipment,))
        assert region.state(batch.topic, batch.encode()) == ""
        assert Certificates.of(region.chain.state.view).used_wh(FIRST, meter) == covered_mwh * MILLION


def test_the_mean_price_is_that_of_electricity() -> None:
    region = Region(sites=sites_section(build_dc_network(Grid("A", 100.0, (HEAT, Bus("2")), ()))))
    region.clear(FIRST, 40 * MILLION, congestion=25 * MILLION)
    prices = region.contracts.prices(FIRST)
    assert prices is not None
    assert prices.mean == settled_intervals(history_of(region.chain))[FIRST].mean_price == 40 * MILLION
    intervals = RegionIntervals.of(region.chain.state.view)
    assert [price_per_mwh(intervals, FIRST, bus) for bus in ("", HEAT.id)] == [40, 65]


def test_a_resource_cannot_move_to_change_an_earlier_import() -> None:
    region = billed((HEAT, Bus("2")))
    batch = Batch(0, 0, (Shipment(Cargo.CLAIM, "B", "bob", MILLION, FIRST, "far", "load", carrier="heat"),))
    assert region.state(batch.topic, batch.encode()) == ""
    assert connect(region, "load", Resource("2", "bob", "load"), ("bob", "carol")) == ["other_bus"]
    region.bill(FIRST, 7 * MILLION, 8 * MILLION, version=2)
    totals = Certificates.of(region.chain.state.view).totals(FIRST)
    assert (totals.imported_wh, totals.import_wh) == (MILLION, 8 * MILLION)
