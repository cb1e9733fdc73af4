"""The awarded reserve of a simulation in real time. It keeps reserve free, and notes the derates of holders."""

from __future__ import annotations

from collections.abc import Mapping

from actors.fleet.bidders import as_curve, as_output
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.pricing.availability import Derate
from coordinator.scheduling.pricing.awards import Award, awards_in, with_free_reserve
from gridaccord.planning.schedules.planning import PlannedDay


class HeldReserve:
    """The awards of the present day, and the `derates` of all days. `number` counts the intervals of real time."""

    def __init__(self, rules: MarketRules) -> None:
        self._rules = rules
        self._awards: dict[int, dict[str, Award]] = {}
        self.derates: list[Derate] = []

    def begin_day(self, day: PlannedDay, numbers: range) -> None:
        parts = len(numbers) // len(day.intervals)
        by_period = [
            {name: award for priced in day.priced.values() for name, award in awards_in(priced, period).items()}
            for period in range(len(day.intervals))
        ]
        self._awards = {number: by_period[place // parts] for place, number in enumerate(numbers)}

    def awards(self, number: int) -> Mapping[str, Award]:
        return self._awards.get(number, {})

    def fitted(self, name: str, number: int, curve: Curve) -> Curve:
        """Return the offer that the market clears for a resource."""
        award = self.awards(number).get(name)
        return curve if award is None else as_curve(with_free_reserve(as_output(curve), award, self._rules))

    def fitted_offer(self, number: int, offer: Offer) -> Offer:
        if offer.id not in self.awards(number):
            return offer
        return self.fitted(offer.id, number, Curve.of(offer)).offer(offer.id, offer.bus)
