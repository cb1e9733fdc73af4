"""Strategies: classes that researchers write to decide what units offer.

A strategy is a class with a method `offer`. In each interval, this method gets a `Unit` and returns steps of power in
MW, each with its price in money per MWh. The following strategy adds a mark-up to the cost of its unit, and raises the
mark-up until the unit sells nothing:

    # bidding.py, beside the scenario
    class MarkUp:
        def __init__(self, step=5):
            self.step = step
            self.mark_up = 0

        def offer(self, unit):
            return [(power_mw, price + self.mark_up) for power_mw, price in unit.cost]

        def operate(self, result):  # optional: called after each interval
            self.mark_up += self.step if result.power_mw > 0 else -self.step

The scenario names the class, the units, and the arguments of `__init__`:

    strategies:
      - units: [steam, diesel]
        class: bidding:MarkUp
        parameters: {step: 2}

A store can have a strategy too. `unit.cost` then holds the offer that the store would make without a strategy.

Each unit has its own instance of the class, which can keep anything in its attributes. For random choices, use
`unit.random`: the offers are then the same whether the run uses one process or Ray. When an interrupted run is resumed,
it creates new instances and repeats all earlier calls of `offer` and `operate`. Repeating the calls restores each
instance's attributes.
"""

from __future__ import annotations

import inspect
import sys
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass
from datetime import datetime
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Any, Literal, Protocol

from actors.fleet.errors import FleetError
from actors.fleet.plan import FleetPlan, PlannedStrategy
from topology.errors import suggestion

Steps = Sequence[tuple[float, float]]
"""Steps of an offer: power in MW, and price in money per MWh. The power is positive to sell and negative to buy."""
PACKED = "packed_object"
"""The name of a generated module that holds the copy of a program's class or object."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a unit in one interval."""

    start: datetime
    """Start of the interval, in UTC."""
    price: float
    """LMP at the unit's bus in money per MWh, or the price of a study's pricing rule. It is 0 without a schedule."""
    power_mw: float
    """Dispatch: the power that the unit injected. Negative power is withdrawal."""
    profit: float
    """Revenue of the interval in both stages, less the true cost of the unit. Starts and side payments do not count."""


@dataclass(frozen=True, slots=True)
class Unit:
    """The information that a strategy gets about its unit before each interval."""

    name: str
    start: datetime
    """Start of the interval, in UTC."""
    hours: float
    """Length of the interval."""
    cost: Steps
    """The available power as offer steps, each at its true cost. Units without a strategy offer these steps."""
    fixed_mw: float
    """Power that the unit injects at any price, in addition to its offer. Negative power is withdrawal."""
    past: Sequence[Result]
    """The results of all earlier intervals."""
    random: Random
    """Random numbers that depend only on the scenario's seed and the unit."""
    stage: Literal["day_ahead", "real_time"] = "real_time"
    """With the key `day_ahead`, a unit first offers for each interval of the next day. `cost` is then a forecast."""
    forecast_mw: float | None = None
    """With `day_ahead`: the most power that the forecast gives the unit, including `fixed_mw`."""
    position_mw: float = 0.0
    """In real time: the power that the unit has sold a day ahead. It buys back what it does not deliver."""
    day_ahead_price: float | None = None
    """In real time: the price at which the unit has sold its position."""

    @property
    def available_mw(self) -> float:
        """The maximum total power that an offer may sell."""
        return sum(max(0.0, power_mw) for power_mw, _ in self.cost)


class Strategy(Protocol):
    """The methods of a strategy. A class needs no base class, and may omit `operate`. A subclass may omit both."""

    def offer(self, unit: Unit) -> Steps:
        """Return the steps to offer in the next interval, in any order. To withhold power, leave it out."""
        return unit.cost

    def operate(self, result: Result) -> None:
        """Receive the result of an interval."""
        return None


@dataclass(frozen=True, slots=True)
class LiveStrategy(PlannedStrategy):
    """A strategy whose object exists already, in this process."""

    made: Any = None


class UserObject:
    """Wraps a user's object. Its exceptions become FleetErrors that show the file, line, unit and interval.

    If the strategy's module is a file beside the scenario, each unit loads its own copy. Units then share no global
    variables, even if they run in the same process.
    """

    def __init__(self, given: PlannedStrategy, method: str) -> None:
        """Raises FleetError if there is no such class with this method, or if the object cannot be made."""
        self._given = given
        if isinstance(given, LiveStrategy):
            self.made, self._file = given.made, _file_of(given.made, method)
            return
        self._file = _file(given)
        with self.errors_named():
            module = _module(given, self._file)
        kind: Any = getattr(module, given.class_name, None)
        if not hasattr(kind, method):
            known = [name for name, value in vars(module).items() if hasattr(value, method)]
            problem = f"there is no class {given.class_name} with a method `{method}`"
            raise FleetError(f"strategy {self._file}: {problem}{suggestion(given.class_name, known)}")
        is_packed = given.module == PACKED
        self._file = _file_of(kind, method) if is_packed else self._file
        with self.errors_named():
            self.made = kind if is_packed and not isinstance(kind, type) else kind(**deepcopy(given.parameters))

    @contextmanager
    def errors_named(self, start: datetime | None = None) -> Iterator[None]:
        """Turn each error of the user's code into a FleetError."""
        try:
            yield
        except Exception as error:
            frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename == self._file]
            line = error.lineno if isinstance(error, SyntaxError) else frames[-1].lineno if frames else None
            place = Path(self._file).name if line is None else f"{Path(self._file).name}:{line}"
            when = "" if start is None else f", interval {start.isoformat()}"
            problem = " ".join(f"{type(error).__name__}: {error}".split())
            raise FleetError(f"strategy {place} (unit {self._given.unit}{when}): {problem}") from None


class UserStrategy(UserObject):
    """An object of a user's class that makes offers."""

    def __init__(self, given: PlannedStrategy) -> None:
        super().__init__(given, "offer")
        self._strategy: Strategy = self.made

    def offer(self, unit: Unit) -> Steps:
        """Return the steps of the next offer, as numbers. Raises FleetError."""
        with self.errors_named(unit.start):
            return [(float(power_mw), float(price)) for power_mw, price in self._strategy.offer(unit)]

    def operate(self, result: Result) -> None:
        """Pass on the result of an interval, if the class defines `operate`. Raises FleetError."""
        if hasattr(self._strategy, "operate"):
            with self.errors_named(result.start):
                self._strategy.operate(result)


def check_strategies(plan: FleetPlan) -> None:
    """Instantiate each strategy, so that errors appear before a run starts. Raises FleetError."""
    for resource in plan.entries:
        if resource.strategy is not None:
            UserStrategy(resource.strategy)


def _file(given: PlannedStrategy) -> str:
    """Return the module's file name as it appears in tracebacks. Raises FleetError if there is no such module."""
    if given.code is not None:
        return f"{given.module}.py"
    try:
        found = find_spec(given.module)
    except ImportError:
        found = None
    if found is None or found.origin is None:
        remedy = f"put {given.module}.py beside the scenario, or install the module"
        raise FleetError(f"strategy {given.module}:{given.class_name}: there is no module {given.module}; {remedy}")
    return found.origin


def _file_of(owner: object, method: str) -> str:
    """Return the file that defines the user's code of a class or object, as it appears in tracebacks."""
    methods = (inspect.unwrap(getattr(owner, name, len)) for name in (method, "operate"))
    files = (one.__code__.co_filename for one in methods if hasattr(one, "__code__"))
    return next((file for file in files if file != __file__), __file__)


def _module(given: PlannedStrategy, file: str) -> ModuleType:
    if given.code is None:
        return import_module(given.module)
    module = ModuleType(f"{given.module}:{given.unit}")
    # Register the module, because `@dataclass` looks it up in `sys.modules`.
    sys.modules[module.__name__] = module
    exec(compile(given.code, file, "exec"), vars(module))
    return module
