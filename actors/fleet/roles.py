"""The role of each resource in the market, and its user's own name for it.

The name of a resource, such as `unit-coal`, only identifies it. Results and warnings ask its `Identity` for the rest.
A market has the identities of its resources. `registered_identities` has those of the resources on chains.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType

from actors.fleet.plan import PlannedStore
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.pools import KINDS_THAT_GIVE_BACK, KINDS_WITHOUT_DEMAND
from coordinator.market.offers import LOAD
from topology.grid import LINK_LOSSES, Grid

HOUSEHOLD = "household"
"""The resource kind for households that have their own accounts. These resources inject nothing but solar energy."""
KINDS_OF_STORES = (*KINDS_THAT_GIVE_BACK, "vehicle", "heat pump", "electrolyser", "water pump")


class Role(StrEnum):
    PRODUCER = "producer"
    """A unit that can inject. It may also withdraw, as a neighbouring market does."""
    ELASTIC_DEMAND = "elastic demand"
    """A unit that can only withdraw. Its cost curve is its willingness to pay."""
    LOAD = "load"
    """The demand at a bus, or a household."""
    STORE = "store"
    CONVERTER = "converter"
    LINK_LOSSES = "link losses"
    """The converter that models the losses of a link. It belongs to the grid's operator."""

    @property
    def is_consumer(self) -> bool:
        return self in (Role.LOAD, Role.ELASTIC_DEMAND)

    @property
    def is_converter(self) -> bool:
        """True if the resource stands between buses, so that its power is what it draws."""
        return self in (Role.CONVERTER, Role.LINK_LOSSES)

    @property
    def is_unit(self) -> bool:
        """True if a case lists the resource among its units, with a cost."""
        return self not in (Role.LOAD, Role.STORE)


@dataclass(frozen=True, slots=True)
class Identity:
    """`own_name` is the id of a unit, the name of a store or household, or the bus of a load. It need not be unique.

    `kind` groups resources in reports, such as `wind` or `heat pump`. A store that `gives_back` withdraws only to
    inject later, so its charging is no demand. One that `burns_fuel` has a production cost.
    """

    role: Role
    own_name: str
    kind: str
    gives_back: bool = False
    burns_fuel: bool = False
    has_withdrawal_cost: bool = False
    """See `topology.grid.Resource`."""
    keeps_saved: bool = False

    @property
    def is_demand(self) -> bool:
        """True if the resource's withdrawals share uplift, reserve and the surplus of losses."""
        return not self.gives_back if self.role is Role.STORE else self.kind not in KINDS_WITHOUT_DEMAND

    @staticmethod
    def of_store(store: PlannedStore, own_name: str, kind: str) -> Identity:
        injects = any(limits.discharge_w for limits in store.limits)
        is_drawn_from = any(limits.used_wh > 0 for limits in store.limits)
        return Identity(Role.STORE, own_name, kind, injects and not is_drawn_from, store.fuel_micro_per_mwh is not None)


def shown_names(identities: Mapping[str, Identity]) -> dict[str, str]:
    """Return the name of each resource on a page: its user's own, with its kind if that name is ambiguous."""
    counts = Counter(identity.own_name for identity in identities.values())
    shown = {}
    for name, identity in identities.items():
        is_clear = counts[identity.own_name] == 1 and identity.kind != "load"
        shown[name] = identity.own_name if is_clear else f"{identity.own_name} ({identity.kind or identity.role})"
    return shown


def unit_identities(grid: Grid) -> dict[str, Identity]:
    """Return the identity of each unit of a grid, by the name of its resource."""
    identities = {}
    for unit in grid.resources:
        role = _role_of_unit(unit.kind, unit.bus in grid.bus_position, unit.min_mw, unit.max_mw)
        identities[grid.resource_names[unit.id]] = Identity(
            role, unit.id, unit.kind, has_withdrawal_cost=unit.has_withdrawal_cost, keeps_saved=unit.keeps_saved
        )
    return identities


def registered_identities(
    resources: Mapping[str, Resource],
    buses: Container[str],
    stores: Iterable[PlannedStore] = (),
    known: Mapping[str, Identity] = MappingProxyType({}),
) -> dict[str, Identity]:
    """Return the identity of each resource that chains have registered.

    `stores` are those in the folder of a run, and `known` has the identities of its market. A consortium has neither.
    """
    planned = {store.name: store for store in stores}
    return {
        name: known.get(name) or _registered(name, resource, resource.bus in buses, planned.get(name))
        for name, resource in resources.items()
    }


def _registered(name: str, resource: Resource, is_at_bus: bool, store: PlannedStore | None) -> Identity:
    if store:
        return Identity.of_store(store, name, resource.kind)
    # The protocol itself tells loads by their names, and a unit may have any kind.
    if name.startswith(LOAD):
        return Identity(Role.LOAD, name, resource.kind)
    if is_at_bus and resource.kind in KINDS_OF_STORES:
        return Identity(Role.STORE, name, resource.kind, gives_back=resource.kind in KINDS_THAT_GIVE_BACK)
    role = _role_of_unit(resource.kind, is_at_bus, resource.lowest_w, resource.highest_w)
    return Identity(role, name, resource.kind)


def _role_of_unit(kind: str, is_at_bus: bool, lowest: float, highest: float) -> Role:
    if not is_at_bus:
        return Role.LINK_LOSSES if kind == LINK_LOSSES else Role.CONVERTER
    return Role.ELASTIC_DEMAND if lowest < 0 and highest <= 0 else Role.PRODUCER
