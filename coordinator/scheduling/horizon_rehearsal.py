"""The rehearsal that tells a consortium the losses of its plan: in the day and its look-ahead, with all reserve held.

A turn has only the powers of the day. So each region solves the day's program itself, and reads its own part.
Without the look-ahead, a plan would store energy for other losses than those of the next day. Without the awards,
holders would sell their reserve in the rehearsal, and the sale would take its marginal losses at other flows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import Disclosure, RegionDay, Turn, disclosed_order, site_aliases
from coordinator.scheduling.horizon import joined_days
from coordinator.scheduling.model import ALL_USED, MILLION, Plan, Unit, UnitPlan
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.rehearsal import Rehearsal, rehearsal
from coordinator.scheduling.rounding import unit_plan
from coordinator.scheduling.turn.deciding import dispatch

_HELD_SHARE = 15 / 16
"""A rehearsal holds this share of a reserve without a price, which may get one at the new losses.

Such an award can fill the marginal unit. If it were held whole, the next offer would set the prices that weight losses.
"""


def horizon_rehearsal(day: RegionDay, disclosures: Sequence[Disclosure], turn: Turn, rules: MarketRules) -> Rehearsal:
    """Return a region's offers under the optimum of a turn's commitment. Raises InfeasibleError, SolverError."""
    decided = {decision.region: decision.on for decision in turn.decisions}
    program, solved = dispatch(disclosures, decided, rules)
    region = [disclosure.region for disclosure in disclosures].index(day.region)
    names = disclosed_order(day)
    numbers = range(day.horizon)

    def watts(terms: Terms) -> int:
        return round(sum(solved.values.item(column) * factor for column, factor in terms) * MILLION)

    priced = program.intervals_with_reserve_price()

    def held_w(awards: Iterable[Terms]) -> list[int]:
        shares = (1 if number in priced else _HELD_SHARE for number in numbers)
        return [round(max(watts(award), 0) * share) for award, share in zip(awards, shares, strict=True)]

    def of_unit(unit: Unit) -> UnitPlan:
        place = names.index(unit.name)
        columns = program.units[region][place]
        plan = unit_plan(unit, decided[day.region][place], [watts(power) / MILLION for power in columns.power])
        up_w = held_w([(column, 1)] for column in columns.reserve)
        return replace(plan, reserve_w=tuple(map(min, plan.reserve_w, up_w)))

    def of_store(name: str) -> tuple[int, ...]:
        place = names.index(name) - len(day.assets.units)
        return tuple(watts(program.stores[region].power(number, place)) for number in numbers)

    horizon = joined_days(day, day.ahead) if day.ahead else day
    stores = [(of_store(store.name), ALL_USED) for store in horizon.assets.stores]
    holders = [*names, *(holder for _, holder in site_aliases(day))]
    awards_w = {
        holders[place]: (held_w(up for up, _ in awards), held_w(down for _, down in awards))
        for place, awards in program.awards[region].items()
    }
    return rehearsal(horizon, Plan.of(map(of_unit, horizon.assets.units), stores), awards_w)
