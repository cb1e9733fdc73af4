"""The export and import limits of connections in a simulation, computed as the validators of a run compute them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from actors.fleet.plan import BATTERY, LOAD
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.connections.limits import Award, check_limitable, connection_limits
from coordinator.interval.connections.ratings import unit_ratings_w
from coordinator.interval.statements.connection_limits import ConnectionLimit
from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from coordinator.market.limits import Limits
from coordinator.market.voltages import Voltages
from gridaccord.simulation import codes
from gridaccord.simulation.book import Book
from gridaccord.simulation.setting import Setting
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.units import W_PER_MW


class Connections:
    """Does nothing without the key `connection_limits`. `totals` has the scheduled energy that the limits cut off."""

    def __init__(self, setting: Setting) -> None:
        """Raises GridError."""
        given, market = setting.scenario.connection_limits, setting.market
        self._rules = given.rules if given else None
        if given:
            check_limitable(market.network_of(market.case.grid))
        self._resources = _resources(setting) if given else {}
        self._shown = dict(zip(setting.tables.names, setting.resources, strict=True))
        self._below_floor: Counter[str] = Counter()
        self.totals = {"beyond_limits_mwh": 0.0} if given else {}

    def limits(
        self, network: DcNetwork, book: Book, power_w: FloatArray, hours: float, rows: Sequence[Limits] = ()
    ) -> list[ConnectionLimit]:
        """Return the limits for the dispatch of an interval, with the names that users know. `rows` are its own."""
        if self._rules is None:
            return []
        powers_w = np.rint([power_w, np.maximum(book.fixed_w + book.offered_w, 0)]).astype(np.int64).tolist()
        set_var = next((stated.set_points_var for stated in rows if isinstance(stated, Voltages)), {})
        awards = dict(zip(self._shown, map(Award, *powers_w, map(set_var.get, self._shown)), strict=True))
        found, shown = connection_limits(network.feeders, self._rules, self._resources, awards), []
        for row in found.rows if found else ():
            beyond_w = row.beyond_w(sum(awards[name].power_w for name in row.resources))
            self.totals["beyond_limits_mwh"] += beyond_w * hours / W_PER_MW
            shown.append(replace(row, resources=tuple(self._shown[name] for name in row.named_resources)))
        self._below_floor.update(row.name for row in shown if row.is_below_floor)
        return shown

    @property
    def warnings(self) -> list[Diagnostic]:
        """One warning if a floor has not been safe."""
        names = [name for name, _ in self._below_floor.most_common()]
        problem = "[connection has|connections have] a limit below the floor, because the floor is not safe"
        return [codes.CONNECTION_BELOW_FLOOR.counted(problem, names)] if names else []


def _resources(setting: Setting) -> dict[str, Resource]:
    """Return the resources as a run registers them. Only households have owners of their own."""
    case, tables, found = setting.market.case, setting.tables, {}
    homes = (name for group in setting.scenario.households for name in group.places)
    owners = {prefix + name: name for name in homes for prefix in (LOAD, BATTERY)}
    ratings_w = unit_ratings_w(case)
    real_id = setting.market.network_of(case.grid).real_id
    for name, site, identity in zip(tables.names, tables.sites, setting.identities, strict=True):
        size_w = ratings_w.get(name, RESOURCE_MAX_W)
        found[name] = Resource(real_id[site], owners.get(name, ""), identity.kind, -size_w, size_w)
    return found
