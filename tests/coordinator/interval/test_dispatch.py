"""Tests of schedules for single resources: shed demand is counted once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.validator.dispatch import offered, scheduled
from coordinator.market.central import solve_central
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.clearing import Problem
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.offers import Step as OfferStep
from topology.dc_builder import build_dc_network
from topology.grid import Branch, Bus, Converter, Grid, Output

RULES = MarketRules()
CURVES = {
    "battery": Curve(-3 * MICRO, (OfferStep(3 * MICRO, 20 * MICRO), OfferStep(2 * MICRO, 30 * MICRO))),
    "flexible": Curve(-4 * MICRO, (OfferStep(1 * MICRO, 60 * MICRO),)),
    "load": Curve(-6 * MICRO, ()),
    "must-run": Curve(1 * MICRO, ()),
    "unit": Curve(0, (OfferStep(20 * MICRO, 40 * MICRO),)),
}


PAIR = Grid("pair", 100.0, (Bus("1"), Bus("2")), (Branch("line", "1", "2", 0.0, 0.1),))


def schedule(unit_w: int) -> dict[str, int]:
    """Return the power of each resource at one bus, if a unit at the other end of a line can deliver `unit_w`."""
    network = build_dc_network(PAIR)
    curves = {**CURVES, "unit": Curve(0, (OfferStep(unit_w, 40 * MICRO),))}
    resources = {name: Resource("2" if name == "unit" else "1", "alice") for name in curves}
    offers = offered(curves, resources, network, RULES)
    problem = Problem(network, offers.table.steps, RULES)
    rows = scheduled(offers, rounded_clearing(problem, solve_central(problem)))
    for row in rows:
        assert curves[row.resource].lowest_w <= row.power_w <= curves[row.resource].highest_w
    return {row.resource: row.power_w for row in rows}


@pytest.mark.parametrize(
    ("unit_mw", "flexible_mw", "load_mw"), [(10, -4, -6), (6.5, -3.5, -6), (2, -3 / 9 * 5, -6 / 9 * 5)]
)
def test_priced_demand_is_reduced_first_and_fixed_demand_is_shed_pro_rata(
    unit_mw: float, flexible_mw: float, load_mw: float
) -> None:
    """In the last case 5 MW (2 from the unit, 1 must run, 2 from the battery) serve 9 MW of fixed demand pro rata."""
    power_w = schedule(round(unit_mw * MICRO))
    assert power_w["battery"] == 2 * MICRO
    assert power_w["flexible"] == pytest.approx(flexible_mw * MICRO, abs=64)
    assert power_w["load"] == pytest.approx(load_mw * MICRO, abs=64)
    assert power_w["must-run"] == 1 * MICRO


def test_a_resource_at_an_unknown_bus_does_not_stop_the_market() -> None:
    curves = {"load": Curve(-6 * MICRO, ()), "lost": Curve(-2 * MICRO, ())}
    resources = {"load": Resource("1", "alice"), "lost": Resource("nowhere", "bob")}
    offers = offered(curves, resources, build_dc_network(PAIR), RULES)
    assert offers.fixed_w.tolist() == [-6 * MICRO, 0]


def test_no_offer_can_run_a_converter_in_reverse() -> None:
    """A boiler in reverse would turn 0.9 MW of heat into 1 MW of gas."""
    grid = replace(
        PAIR,
        buses=(*PAIR.buses, Bus("gas", carrier="gas"), Bus("heat", carrier="heat")),
        converters=(Converter("boiler", "gas", (Output("heat", 0.9),)),),
    )
    curves = {"boiler": Curve(-2 * MICRO, ()), "burner": Curve(0, (OfferStep(3 * MICRO, 0),))}
    resources = {name: Resource("boiler", "alice") for name in curves}
    offers = offered(curves, resources, build_dc_network(grid), RULES)
    assert offers.fixed_w.tolist() == [0, 0]
    assert offers.table.steps.withdrawal_w.tolist() == [0] * 5
    assert offers.table.steps.width_w.tolist() == [3 * MICRO]
