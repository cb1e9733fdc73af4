"""Drafts the file of a member's gateway from its grid, for `prepare` and `init`.

The draft has each resource with its registers, limits and offer. A mark stands for all that the grid cannot know.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import yaml

from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.market.costs import offer_from_cost
from coordinator.market.errors import OfferError
from coordinator.market.offers import MICRO
from gridaccord.member.gateway.settings import FILL_IN
from topology.grid import Case, CostRow, Resource, StoreRow, load_name
from topology.units import watts

_Device = dict[str, Any]
_BOTH_WAYS = ("injected", "withdrawn")
_HEADING = f"""\
# Replace each {FILL_IN} and its label by the connection of that device, such as
#   sunspec: {{address: "10.0.0.5:502"}}
#   mqtt: {{broker: {{address: "10.0.0.4:1883"}}, topic: town/register}}
#   csv: {{file: town.csv, column: total, unit: kWh}}
# The offers have the grid's constant demand, and each unit's full power at its costs.
# Give a load a `forecast`, and sun and wind a file `available`. Paths are relative to this file.
"""


def draft_gateway(case: Case, region: str, section: Mapping[str, Any], member: str, *, has_tie_meters: bool) -> str:
    """Return the text of the file for a node's folder, or an empty text if the member has nothing to connect.

    `section` is the market's section in the region's genesis document.
    """
    own = [one["name"] for one in section["resources"] if member in (one["owner"], one.get("agent"))]
    known = _devices_of(case)
    devices = {name: known.get(name) or {"meters": _meters(name, *_BOTH_WAYS), "offer": FILL_IN} for name in own}
    for tie in section["ties"] if has_tie_meters else ():
        if tie["owner"] == member:
            devices[tie["name"]] = {"meters": _meters(tie["name"], *_BOTH_WAYS)}
    for feeder in section["resources"] if member == section.get("operator") else ():
        if feeder["kind"] == FEEDER_KIND:
            devices[feeder["name"]] = {"meters": _meters(feeder["name"], *_BOTH_WAYS)}
    if not devices:
        return ""
    content = {"home": ".", "chain": region, "devices": devices}
    return _HEADING + yaml.safe_dump(content, default_flow_style=None, sort_keys=False, width=200)


def _devices_of(case: Case) -> dict[str, _Device]:
    """Return the settings of all loads, units and stores of a case, by the names of their resources."""
    devices = {}
    demands_mw = {bus.id: bus.demand_mw + bus.shunt_mw for bus in case.grid.buses}
    for bus in case.load_buses:
        devices[load_name(bus)] = _load(load_name(bus), demands_mw[bus])
    costs = {cost.resource: cost for cost in case.costs}
    for unit in case.grid.resources:
        name = case.grid.resource_names[unit.id]
        offer = _offer(unit, costs.get(unit.id)) if case.has_costs else FILL_IN
        devices[name] = _controlled(name, unit.min_mw, unit.max_mw) | {"offer": offer}
    for store in case.stores:
        devices[store.resource] = _store(store)
    return devices


def _meters(name: str, *registers: str) -> dict[str, Any]:
    return {register: {FILL_IN: f"{name}.{register}"} for register in registers}


def _load(name: str, demand_mw: float) -> _Device:
    offer = {"fixed_w": -watts(demand_mw)} if demand_mw else {"forecast": FILL_IN}
    return {"meters": _meters(name, "injected" if demand_mw < 0 else "withdrawn"), "offer": offer}


def _controlled(name: str, min_mw: float, max_mw: float) -> _Device:
    registers = _BOTH_WAYS if min_mw < 0 else ("injected",)
    limits_w = {"lowest_w": min(watts(min_mw), 0), "highest_w": max(watts(max_mw), 0), "safe_w": 0}
    return {"meters": _meters(name, *registers), "control": {FILL_IN: f"{name}.control", **limits_w}}


def _offer(unit: Resource, cost: CostRow | None) -> dict[str, Any] | str:
    """Return an offer that lets the market switch the unit off, or the mark if its costs make no offer."""
    with suppress(OfferError):
        offer = offer_from_cost(unit, cost, relax_minimum=True)
        steps = [{"power_w": width_w, "price_per_mwh": price / MICRO} for width_w, price in offer.steps]
        return {"steps": steps} if steps and not offer.fixed_w else {"fixed_w": offer.fixed_w, "steps": steps}
    return FILL_IN


def _store(store: StoreRow) -> _Device:
    settings = {
        "capacity_wh": watts(store.max_mwh),
        "min_wh": watts(store.min_mwh),
        "charge_w": watts(store.charge_mw),
        "discharge_w": watts(store.discharge_mw),
        "charge_efficiency": float(store.charge_efficiency),
        "discharge_efficiency": float(store.discharge_efficiency),
    }
    level = {FILL_IN: f"{store.resource}.level"}
    return _controlled(store.resource, -store.charge_mw, store.discharge_mw) | {"store": settings, "level": level}
