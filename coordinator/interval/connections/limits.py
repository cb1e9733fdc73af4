"""Gives each connection in a feeder its limits. The room goes to the floors, then to the schedule, then to all alike.

Validators and simulations in memory call the same function. A connection is all resources of one owner at one bus.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.interval.chain.region_records import Resource
from coordinator.interval.connections.sharing import Claim
from coordinator.interval.connections.worst_use import InverterUse, Uses, safe_limits_w
from coordinator.interval.statements.connection_limits import LIMIT_MAX_W, ConnectionLimit, LimitRules, ScheduledLimits
from topology.ac.feeder_flow import FeederFlow
from topology.dc import DcNetwork
from topology.errors import GridError
from topology.feeder_model import Feeder, Inverter
from topology.grid import LOAD_SITE, real_bus

_LOAD = "load-"


class Award(NamedTuple):
    """A resource's scheduled injection, the highest one that it has offered, and any reactive set point."""

    power_w: int
    offered_w: int
    reactive_var: int | None = None


def check_limitable(network: DcNetwork) -> None:
    """Raise GridError unless a whole network has feeders, and their connections can get limits."""
    if not network.feeders:
        remedy = "set `voltage: true`, and let a unit hold the voltage at the head of each feeder"
        raise GridError(network.name, "connection_limits", "the grid has no feeder", remedy)
    others = {network.bus_ids[place] for place in (*network.link_from, *network.link_to, *network.conversions.bus)}
    for bus in (bus for feeder in network.feeders for bus in feeder.bus_ids[1:] if bus in others):
        problem = f"a link or converter ends at bus {bus}, inside a feeder, and no limit would bound it"
        raise GridError(network.name, "connection_limits", problem, "model it as a unit, or leave this key out")


def connection_limits(
    feeders: Sequence[Feeder], rules: LimitRules, resources: Mapping[str, Resource], awards: Mapping[str, Award]
) -> ScheduledLimits | None:
    """Return the limits for a schedule, or None if no resource is in these feeders."""
    at_bus: dict[str, dict[str, list[str]]] = {}
    for name in sorted(resources):
        at_bus.setdefault(real_bus(resources[name].bus), {}).setdefault(resources[name].owner, []).append(name)
    rows: list[ConnectionLimit] = []
    for feeder in feeders:
        connections = sorted(names for bus in feeder.bus_ids[1:] for names in at_bus.get(bus, {}).values())
        if connections:
            rows += _of_feeder(feeder, rules, connections, resources, awards)
    return ScheduledLimits(rules, tuple(sorted(rows, key=lambda row: row.resources))) if rows else None


def _sums_w(names: Sequence[str], resources: Mapping[str, Resource], awards: Mapping[str, Award]) -> list[int]:
    """Return a connection's schedule, the demand in it, its offered injection, and its most export and import."""
    own = [(name, resources[name], *awards.get(name, (0, 0))[:2]) for name in names]
    return [
        sum(power_w for _, _, power_w, _ in own),
        sum(max(-power_w, 0) for name, _, power_w, _ in own if name.startswith(_LOAD)),
        sum(offered_w for *_, offered_w in own),
        sum(max(power_w, 0 if one.kind == "load" else one.highest_w) for _, one, power_w, _ in own),
        sum(max(-power_w, -one.lowest_w) for _, one, power_w, _ in own),
    ]


def _inverter_use(inverter: Inverter, award: Award | None) -> InverterUse:
    if award is None:
        return InverterUse(None, 0)
    default_var = inverter.range_var(award.power_w)[1]
    return InverterUse(award.power_w, default_var if award.reactive_var is None else award.reactive_var)


def _of_feeder(
    feeder: Feeder,
    rules: LimitRules,
    connections: Sequence[Sequence[str]],
    resources: Mapping[str, Resource],
    awards: Mapping[str, Award],
) -> list[ConnectionLimit]:
    """Each connection has three uses: its export, its import, and the demand that its own generators can cover."""
    sums_w = np.array([_sums_w(names, resources, awards) for names in connections], dtype=np.float64)
    net_w, demand_w, offered_w, *size_w = sums_w.clip(-LIMIT_MAX_W, LIMIT_MAX_W).T
    scheduled_w = np.maximum([net_w, -net_w], 0)
    floor_w = np.minimum([[rules.export_floor_w], [rules.import_floor_w]], size_w)
    covered_w, zeros, ones = np.minimum(demand_w, offered_w), np.zeros_like(net_w), np.ones_like(net_w)
    base_w, covered_base_w = np.array([demand_w - covered_w, covered_w]) * rules.base_load_per_mille // 1000
    position = {bus: place for place, bus in enumerate(feeder.bus_ids)}
    # A load site has the model of its loads. For the other resources, it is as good as its bus.
    position |= {real_bus(bus): place for bus, place in position.items() if bus.endswith(LOAD_SITE)}
    has_load = [any(name.startswith(_LOAD) for name in names) for names in connections]
    uses = Uses(
        bus=np.tile([position[resources[names[0]].bus] for names in connections], 3),
        injects=np.concatenate([ones, -ones, zeros]),
        demands=np.concatenate([zeros, has_load, ones]),
        least_w=np.concatenate([zeros, base_w, covered_base_w]),
        first_w=np.concatenate([zeros, zeros, covered_w]),
        inverters=[_inverter_use(inverter, awards.get(inverter.resource)) for inverter in feeder.inverters],
    )
    # An export begins by cancelling the base load.
    floors, schedule, sizes = (
        np.concatenate([export_w + base_w * (export_w > 0), import_w, zeros])
        for export_w, import_w in (floor_w, scheduled_w, size_w)
    )
    alike = np.ones_like(floors)
    claims = Claim(floors, alike), Claim(schedule, np.maximum(schedule, 1)), Claim(sizes, alike)
    export_w, import_w, _ = safe_limits_w(FeederFlow(feeder), uses, claims, np.maximum(floors, schedule)).reshape(3, -1)
    limit_w = np.array([np.maximum(export_w - base_w, 0), import_w]).astype(np.int64)
    found = zip(connections, *limit_w.tolist(), np.asarray((limit_w < floor_w).any(axis=0)).tolist(), strict=True)
    return [ConnectionLimit(tuple(names), *limits) for names, *limits in found]
