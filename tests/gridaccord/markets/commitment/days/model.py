"""A market of several days in plain numbers. Each array has a value for each interval."""

from dataclasses import dataclass, field

import numpy as np
import pandas as pd

FIRST = pd.Timestamp("2030-03-04T00:00Z")


@dataclass(frozen=True)
class Line:
    from_bus: str
    to_bus: str
    reactance_pu: float
    rating_mw: float


@dataclass(frozen=True)
class Unit:
    """`available_mw` is the forecast. It is 0 during an announced outage. Minimum times count intervals."""

    name: str
    bus: str
    max_mw: float
    cost_per_mwh: float
    available_mw: np.ndarray
    min_mw: float = 0
    ramp_mw: float = np.inf
    min_up: int = 1
    min_down: int = 1
    start_cost: float = 0
    on_before: bool = True

    @property
    def switching_mw(self):
        """The highest output in the interval of a start, and in the last one before a stop."""
        return min(max(self.ramp_mw, self.min_mw), self.max_mw)

    def starts(self, power_mw):
        return np.diff((np.asarray(power_mw) > 0).astype(int), prepend=int(self.on_before)) > 0


@dataclass(frozen=True)
class Store:
    """`kind` is the prefix of its resource, and `storage` for a store of the case. `keys` are those of a scenario."""

    name: str
    kind: str
    bus: str
    max_mwh: float
    initial_mwh: float
    charge_mw: np.ndarray | float
    discharge_mw: np.ndarray | float
    charge_efficiency: float = 1
    discharge_efficiency: float = 1
    kept_share: float = 1
    inflow_mw: np.ndarray | float = 0
    used_mwh: np.ndarray | float = 0
    min_mwh: np.ndarray | float = 0
    keys: dict = field(default_factory=dict)

    @property
    def resource(self):
        return f"{self.kind}-{self.name}"


@dataclass(frozen=True)
class Surprises:
    """What no forecast has. `outages` and `withheld` give a range of intervals for a unit."""

    outages: dict = field(default_factory=dict)
    withheld: dict = field(default_factory=dict)
    actual_mw: dict = field(default_factory=dict)
    drawn_errors: dict = field(default_factory=dict)


@dataclass(frozen=True)
class Days:
    """`mode` is `plain`, `commitment` or `day_ahead`. `size_mw` is about the mean demand of all buses."""

    seed: int
    mode: str
    size_mw: float
    step_h: int
    count: int
    areas: dict
    demand_mw: dict
    lines: tuple
    units: tuple
    stores: tuple
    surprises: Surprises = field(default_factory=Surprises)

    @property
    def times(self):
        return pd.date_range(FIRST, periods=self.count, freq=f"{self.step_h}h")

    @property
    def forecast_mw(self):
        demand = {f"demand:{bus}": power_mw for bus, power_mw in self.demand_mw.items()}
        return demand | {f"available:{unit.name}": unit.available_mw for unit in self.units if unit.name == "wind"}

    @property
    def foreseen(self):
        """The number of intervals before the first surprise."""
        surprises = self.surprises
        events = [span.start for span in (*surprises.outages.values(), *surprises.withheld.values())]
        errors = [np.flatnonzero(power_mw != self.forecast_mw[name]) for name, power_mw in surprises.actual_mw.items()]
        return 0 if surprises.drawn_errors else int(np.concatenate([[self.count], events, *errors]).min())

    @property
    def is_exact(self):
        return self.foreseen == self.count

    @property
    def ptdf(self):
        """For each bus, the flow on each line if it sends 1 MW to all buses in equal parts."""
        ends = [[(bus == line.from_bus) - (bus == line.to_bus) for bus in self.areas] for line in self.lines]
        incidence = np.reshape(ends, (len(self.lines), len(self.areas)))
        weighted = incidence / np.reshape([line.reactance_pu for line in self.lines], (-1, 1))
        return dict(zip(self.areas, (weighted @ np.linalg.pinv(incidence.T @ weighted, 1e-9)).T, strict=True))

    def during(self, span):
        return np.isin(np.arange(self.count), span)
