"""Reads plans, released resources and side payments from a region's blocks. The state forgets them after a day."""

from __future__ import annotations

from dataclasses import dataclass, field

from coordinator.commitment.model import Store, Unit
from coordinator.day_ahead.books import (
    MODELS,
    PAID_EVENT,
    PLAN,
    RELEASED_EVENT,
    DayPlan,
    Models,
    Released,
    SidePayment,
    SidePayments,
    names_of,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import Transaction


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

    def binds(self, name: str, interval: Interval) -> bool:
        """Return whether a resource had to follow the plan in an interval."""
        return name not in self.released or interval < self.released[name]


@dataclass
class DayAheadHistory:
    """The planned days of a region, in order."""

    days: dict[Interval, PlannedDay] = field(default_factory=dict)
    _models: dict[str, tuple[Interval, Unit | Store]] = field(default_factory=dict)

    def add(self, transaction: Transaction, receipt: Receipt) -> None:
        """Add the next transaction that was carried out."""
        if transaction.kind == MODELS:
            self._add_models(Models.decode(transaction.content))
        elif transaction.kind == PLAN:
            self._add_plan(DayPlan.decode(transaction.content))
        for event in receipt.events:
            if event.kind == RELEASED_EVENT:
                released = Released.decode(event.payload)
                self.days[released.day].released[released.resource] = released.first
            elif event.kind == PAID_EVENT:
                paid = SidePayments.decode(event.payload)
                self.days[paid.day].lines = [*(self.days[paid.day].lines or ()), *paid.lines]

    def _add_models(self, models: Models) -> None:
        given: list[Unit | Store] = [*models.assets.units, *models.assets.stores]
        self._models |= {name: (models.day, one) for name, one in zip(names_of(models.assets), given, strict=True)}

    def _add_plan(self, planned: DayPlan) -> None:
        self.days = {day: one for day, one in self.days.items() if day.start_s < planned.day.start_s}
        registered = {name: model for name, (day, model) in self._models.items() if day == planned.day}
        self.days[planned.day] = PlannedDay(planned, registered)
