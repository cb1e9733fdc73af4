"""Describes a small market of hourly intervals that needs a plan, and writes it as the tables of a case."""

from dataclasses import dataclass

import pandas as pd

BASE_MVA = 100
HEAT_BUS = "heat"
FEEDER = "lane"
FEEDER_BUSES = ("near", "far")


@dataclass(frozen=True)
class Line:
    from_bus: str
    to_bus: str
    reactance_pu: float
    resistance_pu: float
    rating_mw: float
    shift_range_deg: float = 0
    """The market may shift the phase by this angle in each direction."""


@dataclass(frozen=True)
class Link:
    """A link without losses, which carries up to `max_mw` in each direction."""

    from_bus: str
    to_bus: str
    max_mw: float


@dataclass(frozen=True)
class Unit:
    """A unit with a `start_cost` is off at first, and has a minimum above 0. Any other unit is always on."""

    name: str
    bus: str
    max_mw: float
    cost_per_mwh: float
    min_mw: float = 0
    start_cost: float | None = None
    min_up_h: int | None = None
    ramp_mw_per_h: float | None = None
    quadratic_cost: float = 0
    mark_up_per_mwh: float = 0
    holds_reserve: bool = False
    pickup_share: float | None = None

    @property
    def has_starts(self):
        return self.start_cost is not None


@dataclass(frozen=True)
class Store:
    """The store is empty at first, and holds no reserve."""

    bus: str
    max_mwh: float
    power_mw: float
    charge_efficiency: float
    mark_up_per_mwh: float = 0
    id: str = "battery"

    @property
    def name(self):
        return f"storage-{self.id}"


@dataclass(frozen=True)
class HeatPump:
    bus: str
    max_mw: float
    cop: float

    name = "pump"


@dataclass(frozen=True)
class Market:
    first_hour: int
    demand_mw: dict[str, list[float]]
    lines: list[Line]
    units: list[Unit]
    store: Store | None = None
    heat_pump: HeatPump | None = None
    reserve_mw: float = 0
    has_losses: bool = False
    is_secured: bool = False
    has_two_regions: bool = False
    """True if the first bus is a region of its own."""
    is_coupled: bool = False
    """True if a study couples the regions in each interval, as a run does."""
    feeder_store: Store | None = None
    """With this store, `FEEDER_BUSES` are a radial region that bids in its parent."""
    is_zonal: bool = False
    """True if each region is a zone, and only the ratings of the lines between zones limit the trade."""
    has_three_regions: bool = False
    link: Link | None = None
    secures_infeeds: bool = False
    """True if each electric unit and store, and the link can fail."""
    awards: list[dict[str, float]] | None = None
    """The shares of each hour, if no unit states one. Without these, the units may replace a loss in any way."""

    @property
    def failing_units(self):
        return [unit for unit in self.units if self.secures_infeeds and unit.bus != HEAT_BUS]

    @property
    def failing_resources(self):
        return [
            *self.failing_units,
            *(store for store in self.stores if self.secures_infeeds and store.bus != HEAT_BUS),
        ]

    @property
    def has_stated_shares(self):
        return any(unit.pickup_share is not None for unit in self.units)

    def shares_in(self, hour):
        """Return the shares in the pick-up of lost power by unit, or None if there is no rule."""
        if self.has_stated_shares:
            return {unit.name: unit.pickup_share or 0 for unit in self.units}
        return self.awards and self.awards[hour]

    @property
    def stores(self):
        return [store for store in (self.store, self.feeder_store) if store]

    @property
    def hours(self):
        return range(len(self.demand_mw[self.buses[0]]))

    @property
    def buses(self):
        return list(self.demand_mw)

    @property
    def resources(self):
        return [resource for resource in (*self.units, *self.stores, self.heat_pump) if resource]

    @property
    def mark_ups_per_mwh(self):
        bidders = [*self.units, *self.stores]
        return {bidder.name: bidder.mark_up_per_mwh for bidder in bidders if bidder.mark_up_per_mwh}


def tables_of(market):
    """Return the case of a market as data frames."""
    first_time = pd.Timestamp(2030, 1, 1, market.first_hour, tz="UTC")
    times = pd.date_range(first_time, periods=len(market.hours), freq="h")
    demands = {f"demand:{bus}": demand_mw for bus, demand_mw in market.demand_mw.items()}
    tables = {
        "system": {"key": ["base_mva", "convention"], "value": [BASE_MVA, "matpower"]},
        "buses": [_bus_row(market, bus) for bus in market.buses],
        "branches": [_branch_row(line) for line in market.lines],
        "units": [
            {"id": unit.name, "bus": unit.bus, "min_mw": unit.min_mw, "max_mw": unit.max_mw} for unit in market.units
        ],
        "cost_polynomials": [
            {"unit": unit.name, "c0": 0, "c1": unit.cost_per_mwh, "c2": unit.quadratic_cost} for unit in market.units
        ],
        "series": {"time": [time.isoformat() for time in times], **demands},
        "stores": [_store_row(store) for store in market.stores],
        "converters": [_converter_row(market.heat_pump)] if market.heat_pump else [],
        "commitment/units": [_rules_row(unit) for unit in market.units if unit.has_starts or unit.ramp_mw_per_h],
        "commitment/starts": [{"unit": unit.name, "cost": unit.start_cost} for unit in market.units if unit.has_starts],
    }
    if market.has_stated_shares:
        tables["units"] = [
            row | {"pickup_share": unit.pickup_share} for row, unit in zip(tables["units"], market.units, strict=True)
        ]
    if link := market.link:
        ends = {"from_bus": link.from_bus, "to_bus": link.to_bus}
        tables["links"] = [{"id": "hvdc", **ends, "min_mw": -link.max_mw, "max_mw": link.max_mw}]
    if market.reserve_mw:
        offers = [{"id": unit.name, "up_mw": None} for unit in market.units if unit.holds_reserve]
        offers += [{"id": store.id, "up_mw": 0} for store in market.stores]
        tables["commitment/reserves"] = [{"id": "all", "required_mw": market.reserve_mw}]
        tables["commitment/reserve_offers"] = offers
    return {name: pd.DataFrame(rows) for name, rows in tables.items() if rows}


def region_of(market, bus):
    if bus in FEEDER_BUSES:
        return FEEDER
    if market.has_three_regions:
        heated_from = market.heat_pump.bus if market.heat_pump else None
        return {"a": "west", "b": "north", "c": "east"}[heated_from if bus == HEAT_BUS else bus]
    return "west" if market.has_two_regions and bus == market.buses[0] else "east"


def _bus_row(market, bus):
    return {
        "id": bus,
        "area": region_of(market, bus),
        "carrier": "heat" if bus == HEAT_BUS else "electricity",
    }


def _branch_row(line):
    return {
        "id": f"{line.from_bus}-{line.to_bus}",
        "from_bus": line.from_bus,
        "to_bus": line.to_bus,
        "reactance_pu": line.reactance_pu,
        "resistance_pu": line.resistance_pu,
        "rating_a_mw": line.rating_mw,
        "shift_min_deg": -line.shift_range_deg or None,
        "shift_max_deg": line.shift_range_deg or None,
    }


def _store_row(store):
    return {
        "id": store.id,
        "bus": store.bus,
        "max_mwh": store.max_mwh,
        "charge_mw": store.power_mw,
        "discharge_mw": store.power_mw,
        "charge_efficiency": store.charge_efficiency,
    }


def _converter_row(pump):
    return {"id": pump.name, "from_bus": pump.bus, "max_mw": pump.max_mw, "to_bus": HEAT_BUS, "efficiency": pump.cop}


def _rules_row(unit):
    return {
        "id": unit.name,
        "min_up_h": unit.min_up_h,
        "on_before": not unit.has_starts,
        "ramp_up_mw_per_h": unit.ramp_mw_per_h,
        "ramp_down_mw_per_h": unit.ramp_mw_per_h,
    }
