"""Reads plans, released resources and side payments from a region's blocks. The state forgets them after a day."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from coordinator.extensions.day_ahead.books import (
    DERATES,
    FEEDER_DAY,
    FEEDER_RESERVE_EVENT,
    INSTRUCT,
    MODELS,
    PAID_EVENT,
    PARENT_INSTRUCTIONS_EVENT,
    PARENT_PLAN_EVENT,
    PLAN,
    RELEASED_EVENT,
    RULES_EVENT,
    SETTLED_EVENT,
    DayPlan,
    Derates,
    Instruction,
    Instructions,
    Models,
    PlanRules,
    Released,
    Settled,
    SettledLine,
    SidePayment,
    SidePayments,
)
from coordinator.extensions.day_ahead.joint_plans import divided
from coordinator.interval.chain.region import GRID_CHANGE
from coordinator.interval.chain.region.enclosures import ENCLOSURE_EVENT, Enclosed
from coordinator.interval.statements.pools import StatedReserve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import Transaction
from coordinator.scheduling.model import Store, Unit
from coordinator.scheduling.splice import during
from topology.grid import feeder_resource


@dataclass
class PlannedDay:
    """A plan that no later one has replaced, and what became of it."""

    planned: DayPlan
    registered: dict[str, Unit | Store]
    """The models that owners had registered for this day when the plan was set."""
    released: dict[str, Interval] = field(default_factory=dict)
    """The first interval in which a resource did not follow the plan."""
    lines: list[SidePayment] | None = None
    """The side payments, or None if they are not made yet."""
    offered: dict[str, Models] = field(default_factory=dict)
    """All that each resource had registered, with its bid and its offer of reserve."""
    rules: PlanRules = field(default_factory=PlanRules)
    instructions: list[Instruction] = field(default_factory=list)
    grid_changes: int = 0
    """The number of changes of the grid that had been announced when the plan was set."""
    derates_w: dict[tuple[int, str], int] = field(default_factory=dict)
    """The available power that owners have declared, by the start of the interval and the unit."""

    def end_at(self, end_s: int) -> None:
        """Shorten a day whose rest has got a new plan. The owners' models become as short."""
        self.planned = self.planned.until(end_s)
        models = [model for name in self.planned.names if (model := self.registered.get(name))]
        units = tuple(model for model in models if isinstance(model, Unit))
        stores = tuple(model for model in models if isinstance(model, Store))
        assets = self.planned.assets
        first = during(replace(assets, units=units, stores=stores), range(assets.count))
        self.registered = {unit.name: unit for unit in first.units}
        self.registered |= {store.name: store for store in first.stores}

    def binds(self, name: str, interval: Interval) -> bool:
        """Return whether a resource had to follow the plan in an interval."""
        return name not in self.released or interval < self.released[name]


@dataclass
class DayAheadHistory:
    """The planned days of a region, in order."""

    days: dict[Interval, PlannedDay] = field(default_factory=dict)
    _models: dict[str, Models] = field(default_factory=dict)
    settled: dict[Interval, list[SettledLine]] = field(default_factory=dict)
    """The payments of each interval whose positions were paid."""
    of_feeders: dict[Interval, dict[str, StatedReserve]] = field(default_factory=dict)
    """The sums for reserve of each feeder with positions of its own."""
    _grid_changes: int = 0
    _by_letter: set[str] = field(default_factory=set)
    """The resources of the feeders that have registered in a letter."""
    incomplete_until_s: int = 0
    """If the blocks begin after a plan, the end of the last interval that is known to rest on that plan."""

    def add(self, transaction: Transaction, receipt: Receipt) -> None:
        """Add the next transaction that was carried out."""
        if transaction.kind == MODELS:
            self._models |= Models.decode(transaction.content).singles()
        elif transaction.kind == GRID_CHANGE:
            self._grid_changes += 1
        elif transaction.kind == PLAN:
            own, _ = divided(DayPlan.decode(transaction.content))
            self._add_plan(own)
        elif transaction.kind == INSTRUCT:
            self._add_instructions(Instructions.decode(transaction.content).instructions)
        elif transaction.kind == DERATES:
            derates = Derates.decode(transaction.content).derates
            if planned := self._day_at(derates[0].start_s):
                planned.derates_w |= {(derate.start_s, derate.resource): derate.available_w for derate in derates}
        of_parent = b""
        for event in receipt.events:
            if event.kind == PARENT_PLAN_EVENT:
                of_parent += event.payload
            elif event.kind == PARENT_INSTRUCTIONS_EVENT:
                self._add_instructions(Instructions.decode(event.payload).instructions)
            elif event.kind == ENCLOSURE_EVENT and (enclosed := Enclosed.decode(event.payload)).kind == FEEDER_DAY:
                self._by_letter.add(feeder_resource(enclosed.feeder))
            elif event.kind == RULES_EVENT:
                if of_parent:
                    self._add_plan(DayPlan.decode(of_parent))
                    of_parent = b""
                self.days[max(self.days)].rules = PlanRules.decode(event.payload)
            elif event.kind == RELEASED_EVENT:
                released = Released.decode(event.payload)
                if self._has_plan(released.day):
                    self.days[released.day].released[released.resource] = released.first
            elif event.kind == PAID_EVENT:
                paid = SidePayments.decode(event.payload)
                if self._has_plan(paid.day):
                    self.days[paid.day].lines = [*(self.days[paid.day].lines or ()), *paid.lines]
            elif event.kind == FEEDER_RESERVE_EVENT:
                stated = StatedReserve.decode(event.payload)
                self.of_feeders.setdefault(stated.interval, {})[stated.resource] = stated
            elif event.kind == SETTLED_EVENT:
                settled = Settled.decode(event.payload)
                if self._has_plan(settled.interval):
                    self.settled.setdefault(settled.interval, []).extend(settled.lines)

    def _add_instructions(self, instructions: tuple[Instruction, ...]) -> None:
        if instructions and (planned := self._day_at(instructions[0].start_s)):
            planned.instructions += instructions

    def _day_at(self, start_s: int) -> PlannedDay | None:
        day = max((day for day in self.days if day.start_s <= start_s), default=None)
        return None if day is None else self.days[day]

    def _has_plan(self, interval: Interval) -> bool:
        """Return whether the plan of an interval or day is known. If not, note that the history is incomplete."""
        if self._day_at(interval.start_s) is None:
            self.incomplete_until_s = max(self.incomplete_until_s, interval.end_s)
            return False
        return True

    def _add_plan(self, planned: DayPlan) -> None:
        start_s = planned.day.start_s
        running = self._day_at(start_s)
        self.days = {day: one for day, one in self.days.items() if day.start_s < start_s}
        offered = {name: one for name, one in self._models.items() if one.day == planned.day}
        # A feeder of a consortium registers in a letter, against which the chain has checked its bid.
        offered = {name: one for name, one in planned.models.singles().items() if name in self._by_letter} | offered
        if running and running.planned.is_replaced_by(planned, running.released):
            offered = planned.models.singles()
            if self.days.pop(running.planned.day, None):
                running.end_at(start_s)
                self.days[running.planned.day] = running
        registered: dict[str, Unit | Store] = {unit.name: unit for one in offered.values() for unit in one.assets.units}
        registered |= {store.name: store for one in offered.values() for store in one.assets.stores}
        self.days[planned.day] = PlannedDay(planned, registered, offered=offered, grid_changes=self._grid_changes)
