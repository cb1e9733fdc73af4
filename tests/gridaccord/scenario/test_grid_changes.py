"""The changes that a run announces lead to the very networks that `couple` builds from the same series."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from coordinator.interval.validator.changed_grid import lines_of
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.own_grid import without_secret
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.offers import MarketRules
from gridaccord.runs.grid_changes import grid_changes
from gridaccord.scenario.cases import MarketInterval
from tests.gridaccord.support import JANUARY
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.grid import ControllableLink
from topology.regions import cut_network, regions_by_area
from topology.varying import varied_grid


@pytest.mark.heavy(keep=["1"])
@pytest.mark.parametrize("seed", range(4))
def test_announced_changes_give_the_network_of_the_series(seed: int) -> None:
    """Emergency ratings, resistances, phase shifts and the limits of ties and links must all arrive."""
    grid, random = read_case(JANUARY).with_convention("matpower").operated_with("n-1", True).grid, Random(seed)
    links = ControllableLink("between", "113", "316", -100, 100), ControllableLink("inside", "101", "120", -50, 50)
    grid, areas = replace(grid, links=links), regions_by_area(grid)
    first, region_of = cut_network(build_dc_network(grid), areas), grid.region_of_site(areas)
    inner = [one.id for one in grid.branches if one.id not in first.interconnection.tie_ids]
    values = {("branch_in_service", name): 0.0 for name in ("52", *random.sample(inner, 25))}
    values |= {("rating", name): random.uniform(0, 900) for name in (*inner[::3], *first.interconnection.tie_ids)}
    values |= {(key, name): random.uniform(0.01, 0.3) for key in ("reactance", "shift") for name in inner[seed::7]}
    values |= {("link_max", one.id): random.uniform(0, 300) for one in grid.links}
    announced = dict(grid_changes(grid, region_of, [MarketInterval("noon", changes=values)], ()))

    equivalents = [RegionAgent(one, MarketRules(), b"").boundary_equivalent() for one in first.regions]
    public = PublicNetwork(first.interconnection, equivalents)
    versions = [without_secret(one, public, "EUR").version((announced[one.name],)) for one in first.regions]
    wanted = cut_network(build_dc_network(varied_grid(grid, values)), areas)
    assert [lines_of(one.known.grid.network) for one in versions] == [lines_of(one.network) for one in wanted.regions]
    found = changed_public(public, tuple(enumerate(one.summary for one in versions))).network.interconnection
    assert sorted(found.boundary_ids) == sorted(wanted.interconnection.boundary_ids)
    assert len(found.boundary_ids) > len(first.interconnection.boundary_ids), "some outages make islands"
    for limits in (lambda one: one.tie_flow_min_w, lambda one: one.tie_security.flow_max_w, lambda one: one.link_max_w):
        assert limits(found).tolist() == limits(wanted.interconnection).tolist()
