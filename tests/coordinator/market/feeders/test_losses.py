"""With `voltage` and `losses`, the market buys the AC losses of feeders."""

from dataclasses import replace

import pytest

from coordinator.market.certificate import verify
from coordinator.market.errors import CertificateError
from tests.coordinator.market.test_never_refused import alone, flat
from tests.coordinator.market.test_voltages import prices
from tests.coordinator.market.tree.test_feeders import with_voltages
from tests.support.feeders import case33bw, feeder_market
from topology.grid import Branch, Bus, BusData, Grid, Ratings, ReactiveData, Resource, UnitData

in_every_way = pytest.mark.parametrize("clear", [alone, flat, with_voltages])


def substation(supply_mw, demand_mw, resistance_pu=0.01):
    """Return a transformer between two regions. Its core loses 2 kW."""
    data = ReactiveData({"low": BusData(0.0)}, {"supply": UnitData()}, conductance_pu={"transformer": 0.002})
    buses = Bus("high", 0, area="town"), Bus("low", demand_mw, area="lane")
    branches = (Branch("transformer", "high", "low", resistance_pu, 0.04),)
    units = (Resource("supply", "high", 0, supply_mw),)
    return feeder_market(Grid("substation", 1.0, buses, branches, units, voltage=data, losses=True))


@pytest.mark.slow
@in_every_way
def test_the_feeder_of_baran_and_wu_buys_its_published_losses(clear):
    grid = replace(case33bw(), losses=True)
    grid.voltage.buses.update({bus: data._replace(min_voltage_pu=0.9) for bus, data in grid.voltage.buses.items()})
    clearing = clear(feeder_market(grid))[1]
    assert clearing.loss_w.sum() == pytest.approx(202_677, rel=0.005)
    assert prices(clearing)[17] == pytest.approx(114.72, abs=1.5), "as in pandapower"


@pytest.mark.parametrize(("demand_mw", "resistance_pu", "loss_w"), [(0, 0.01, 2000), (0.1, 0.01, 2100), (0.1, 0, 2000)])
def test_a_core_loses_power_at_any_load(demand_mw, resistance_pu, loss_w):
    assert flat(substation(1, demand_mw, resistance_pu))[1].loss_w.sum() == pytest.approx(loss_w, abs=5)


@pytest.mark.slow
@in_every_way
def test_a_dark_feeder_loses_nothing_and_has_the_price_of_lost_load(clear):
    clearing = clear(substation(0, 0.1))[1]
    assert clearing.loss_w.sum() == clearing.losses.violation_w.sum() == 0
    assert prices(clearing) == pytest.approx(10_000)


def test_the_certificate_refuses_the_losses_of_the_earlier_rule():
    market = substation(1, 0.1)
    (feeder,) = market.network.feeders
    earlier = replace(market, network=replace(market.network, feeders=(replace(feeder, has_ac_losses=False),)))
    clearing = alone(earlier)[1]
    with pytest.raises(CertificateError, match="feeders are not those"):
        verify(market.problem(), clearing)
    disguised = replace(clearing.voltages, feeders=(clearing.voltages.feeders[0]._replace(feeder=feeder),))
    with pytest.raises(CertificateError, match="produces 100 W, but its lines lose 2100 W"):
        verify(market.problem(), replace(clearing, others=(disguised,)))


@pytest.mark.slow
def test_a_low_voltage_ring_between_two_regions_clears_although_its_rows_are_rounded():
    """Each way carries a current of 0.02 pu through 2 pu of resistance. The load gets about 0.04 * 0.96 MW."""
    buses = Bus("station", area="town"), Bus("near", area="lane"), Bus("far", 0.045, area="lane")
    ring = (
        Branch("1", "station", "near", 1, 0.1),
        Branch("2", "near", "far", 1, 0.1),
        Branch("back", "far", "station", 2, 0.2, ratings=Ratings(0.02)),
    )
    data = ReactiveData({"far": BusData(0.0)}, {"supply": UnitData()})
    units = (Resource("supply", "station", 0, 1),)
    market = feeder_market(Grid("ring", 1.0, buses, ring, units, voltage=data, losses=True))
    assert flat(market)[1].accepted_w.tolist() == pytest.approx([40_000, 45_000 - 38_400], abs=64)
