"""The day-ahead stage of one region in a consortium, where no region sees another's lines.

disclose  regions rehearse the day, and each states its units, stores, offers, and its part in the rows that they found
commit    each region in turn chooses when its units run. Then they rehearse the plans, and adjust them to new rows
price     the same program, with that commitment, gives the prices of the day and its look-ahead
offer     each resource offers its planned power at the planned price: in each interval, or in the day-ahead market

The rows include the tangents of each region's summed losses, from all rehearsals.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from coordinator.market.flowgate_program import LOSS_ROW
from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_plan, check_reserve
from coordinator.scheduling.disclosure import (
    Bounds,
    Decision,
    Disclosure,
    RegionDay,
    Turn,
    disclosure_of,
    own_plan,
)
from coordinator.scheduling.horizon import whole
from coordinator.scheduling.horizon_rehearsal import horizon_rehearsal
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.outcome import Planned as Planned
from coordinator.scheduling.outcome import checked_day, sharing_without_prices
from coordinator.scheduling.pricing.planned import (
    SitePrices,
    anchored_day,
    needs_prices,
    planned_prices,
    prices_of_assets,
)
from coordinator.scheduling.pricing.result import Priced, with_positions
from coordinator.scheduling.pricing.step import Grid, price_day
from coordinator.scheduling.programs.disclosed_rows import has_tangents
from coordinator.scheduling.programs.unit_rows import can_follow
from coordinator.scheduling.rehearsal import (
    KnownGrid,
    Rehearsal,
    Rehearsed,
    disclosed_pickups,
    extreme_rehearsal,
    rehearsal,
)
from coordinator.scheduling.rehearsal.coupling import Awards
from coordinator.scheduling.rehearsal.feeder_limits import FeederLimits
from coordinator.scheduling.sale import Sale
from coordinator.scheduling.turn import (
    OWN_CHECKS,
    dispatch_again,
    headed,
    next_turn,
    read_disclosures,
    required_reserve_w,
)
from coordinator.scheduling.turn import Say as Say
from coordinator.scheduling.turn import quiet as quiet
from coordinator.scheduling.turn.deciding import dispatch
from coordinator.scheduling.turn.reading import blaming
from topology.feeder_model import Feeder
from topology.grid import AFTER_OUTAGE

MOST_REHEARSALS = 6
_NOTABLE_RISE = 0.005
"""Regions decide again if new limits or losses raise the cost by this share."""
_SETTLED_CHANGE = 1e-5
"""The tangents suffice once a further one changes the cost by at most this share."""
_EXPLORING_DIVISOR = 8
"""Stores explore their feeders at this part of the cap and the floor. At the cap, they would outbid distant houses."""
type Steps[Result] = Generator[Rehearsal | bytes, Any, Result]
"""A region's rehearsals and messages, round by round."""


def region_stage(day: RegionDay, order: Sequence[str], rules: MarketRules, say: Say = quiet) -> Steps[Planned]:
    """Take one region through the stage. `order` names the regions that take part, in the order of their turns.

    The generator yields a `Rehearsal` and then receives a `Rehearsed` for each interval. Intervals of one network must
    have the same object as their `grid`. Or it yields bytes, which may be empty, and then receives the bytes of every
    region by name. All regions take the same kind of step at the same time.

    Raises MessageError, CommitmentError, InfeasibleError, SolverError.
    """
    region = _Region(checked_day(day, rules), order, rules, say)
    yield from region.disclose()
    planned = yield from region.commit()
    prices = region.price(planned.turn)
    planned = planned._replace(prices=prices_of_assets(day, prices))
    if day.reserves is None:
        return planned._replace(sharing=sharing_without_prices(region.disclosures, planned.turn.plans))
    return (yield from region.offer(planned, prices))


class _Region:
    """A region in the stage. `disclosures` has the last ones of all regions."""

    def __init__(self, day: RegionDay, order: Sequence[str], rules: MarketRules, say: Say) -> None:
        self._day = day
        self._order = order
        self._rules = rules
        self._say = say
        self._known = KnownGrid({*day.site_of.values()})
        self._first_rehearsal: Sequence[Rehearsed] = ()
        self._messages: Mapping[str, bytes] = {}
        self.disclosures: Sequence[Disclosure] = ()

    def disclose(self) -> Steps[None]:
        rehearsed = yield rehearsal(self._day, None)
        self._known.learn(rehearsed)
        self._first_rehearsal = rehearsed
        self._has_feeders = any(rehearsed[0].public.states_rows)
        if self._has_feeders:
            yield from _explore_feeders(self._day, rehearsed[0].grid.network.feeders, self._known.feeders, self._rules)
        yield from self._disclose_rows()

    def commit(self) -> Steps[Planned]:
        turn = yield from self._turns(None)
        for _ in range(MOST_REHEARSALS - 1):
            earlier = self.disclosures
            has_new_feeder_rows = yield from self._rehearse(turn)
            is_settled = not has_new_feeder_rows and _is_as_expected(earlier, self.disclosures)
            if is_settled and not self._known.has_losses:
                break
            before = turn
            turn = yield from self._adjusted(before, has_new_rows=has_new_feeder_rows or self._known.has_losses)
            change = (turn.cost_micro - before.cost_micro) / (abs(before.cost_micro) or 1)
            if is_settled := is_settled and abs(change) <= _SETTLED_CHANGE:
                break
            if turn.missing_w > before.missing_w or change > _NOTABLE_RISE:
                turn = yield from self._turns(turn)
        return Planned(own_plan(self._day, turn), turn, required_reserve_w(self.disclosures), is_settled)

    def price(self, turn: Turn) -> SitePrices:
        """Return the planned prices at the region's sites. The sale of a lone day finds the same by itself."""
        is_left_to_sale = self._day.reserves is not None and self._day.ahead is None and not self._day.foreseen
        if is_left_to_sale or not needs_prices(self.disclosures, turn):
            return {}
        decided = {decision.region: decision.on for decision in turn.decisions}
        program, _ = dispatch(self.disclosures, decided, self._rules)
        return planned_prices(program, [self._day], self._rules)

    def offer(self, planned: Planned, prices: SitePrices) -> Steps[Planned]:
        sale = Sale(self._order, self._rules, OWN_CHECKS)
        return (yield from sale.sell(anchored_day(self._day, prices), planned, self._known))

    def _disclosed(self, grid: Grid) -> Steps[list[Disclosure]]:
        pickups = disclosed_pickups(self._day, self._first_rehearsal, *grid)
        self._messages = yield replace(disclosure_of(self._day, *grid), pickups=pickups).encode()
        return read_disclosures(self._messages, self._day.region, self._rules)

    def _disclose_rows(self) -> Steps[None]:
        known = self._known
        grid = known.with_tangents(self._order) if known.has_losses else (known.networks, known.states)
        self.disclosures = yield from self._disclosed(grid)

    def _turns(self, turn: Turn | None) -> Steps[Turn]:
        """Let each region decide."""
        for place, region in enumerate(self._order):
            said = b""
            if region == self._day.region:
                step = f"area {region} decides which units run"
                self._say(step)
                later = self._order[place + 1 :]
                say = headed(f"{step}: ", self._say)
                said = next_turn(region, self.disclosures, turn, self._rules, later, self._day.effort, say).encode()
            turn = _checked_turn(region, (yield said)[region], self.disclosures, turn, [region])
        assert turn is not None
        return turn

    def _rehearse(self, turn: Turn) -> Steps[bool]:
        """Rehearse the plans, and disclose the rows that this finds. Return whether those of feeders have changed."""
        day = self._day
        known = self._known
        plan = own_plan(day, turn)
        is_before_v10 = any(region.is_before_v10 for region in self.disclosures)
        awards_w = (yield from self._awards_before_v10(turn)) if is_before_v10 else None
        if self._has_feeders and day.reserves is not None:
            # Positions may differ from the plan, and a tangent is true only near what has been rehearsed.
            grid = known.networks, known.states
            disclosures = (yield from self._disclosed(grid)) if known.has_losses else self.disclosures
            sold = yield from self._trial_sale(turn, disclosures, grid)
            request = rehearsal(day, with_positions(plan, sold.positions), awards_w or _awards_w(sold))
        elif known.has_losses and not is_before_v10:
            request = horizon_rehearsal(day, self.disclosures, turn, self._rules)
        else:
            request = rehearsal(day, plan, awards_w)
        known.learn((yield request))
        known.keep_to_day(day.assets.count)
        has_changed = self._has_feeders and known.feeders.receive(
            (yield known.feeders.message(day.horizon)), day.horizon
        )
        yield from self._disclose_rows()
        return has_changed

    def _awards_before_v10(self, turn: Turn) -> Steps[Mapping[str, Awards] | None]:
        """Return the awards of a trial sale. Its rounds take place only with losses, and if bids hold reserve."""
        if not (self._known.has_losses and any(region.has_unplanned_holders for region in self.disclosures)):
            return None
        grid = self._known.with_marginal_losses(self._order)
        return _awards_w((yield from self._trial_sale(turn, (yield from self._disclosed(grid)), grid)))

    def _trial_sale(self, turn: Turn, disclosures: Sequence[Disclosure], grid: Grid) -> Steps[Priced]:
        sold, _ = yield from price_day(
            self._day, self._order[0], disclosures, turn.plans, grid, self._rules, OWN_CHECKS
        )
        return sold

    def _adjusted(self, turn: Turn, *, has_new_rows: bool) -> Steps[Turn]:
        """Let the first region fit the plans to the last disclosures. The units keep their states."""
        leader = self._order[0]
        said = b""
        if self._day.region == leader:
            said = dispatch_again(
                leader, self._messages, turn.encode(), self._rules, has_new_steps=has_new_rows, effort=self._day.effort
            )
        return _checked_turn(leader, (yield said)[leader], self.disclosures, turn, ())


def _awards_w(sold: Priced) -> dict[str, Awards]:
    return {position.name: (position.up_w, position.down_w) for position in sold.positions}


def _explore_feeders(
    day: RegionDay, feeders: Sequence[Feeder], limits: FeederLimits, rules: MarketRules
) -> Steps[None]:
    """Find how far the stores in feeders can charge and discharge in each interval, and exchange the first news.

    Otherwise each plan would move the stores to the next intervals that have no rows yet.
    """
    inside = {bus for feeder in feeders for bus in feeder.bus_ids[1:]}
    stores = {store.name for store in day.assets.stores if day.site_of[store.name] in inside}
    if any((yield b"stores" if stores else b"").values()):
        for price in (rules.price_cap_micro_per_mwh, rules.price_floor_micro_per_mwh):
            for number, rehearsed in enumerate((yield extreme_rehearsal(day, stores, price // _EXPLORING_DIVISOR))):
                if rehearsed.voltages is not None:
                    limits.learn_extreme(number, rehearsed.voltages, rehearsed.loss_w)
    limits.receive((yield limits.message(day.horizon)), day.horizon)


def _checked_turn(
    region: str, data: bytes, disclosures: Sequence[Disclosure], before: Turn | None, deciding: Sequence[str]
) -> Turn:
    """Return a turn. Raises MessageError if it changes the decision of another region, or if a plan breaks a limit."""
    with blaming(region):
        turn = Turn.decode(data)
        assets, on = {one.region: one.assets for one in disclosures}, {one.region: one.on for one in turn.decisions}
        expected = {one.region: one.on for one in before.decisions} if before else {}
        expected |= {name: on.get(name, ()) for name in deciding}
        if [(one.region, one.on) for one in turn.decisions] != sorted(expected.items()):
            raise CommitmentError("it does not keep the decisions so far")
        known = (*before.decisions, *before.proposals) if before else ()
        for one in (*turn.decisions, *turn.proposals):
            if one not in known:
                _check_decision(one, disclosures)
        if len(turn.plans) != (len(assets) if len(on) == len(assets) else 0):
            raise CommitmentError("it must have a plan for each region once all have decided")
        for name, plan in zip(on, turn.plans, strict=False):
            check_plan(assets[name], plan)
            if tuple(unit.on for unit in plan.units) != tuple(one[: assets[name].count] for one in on[name]):
                raise CommitmentError(f"the plan of region {name} differs from its decision")
        if turn.plans:
            held_w = [[plan.reserve_w(number) for number in range(assets[region].count)] for plan in turn.plans]
            check_reserve([least_w - turn.missing_w for least_w in required_reserve_w(disclosures)], held_w)
    return turn


def _check_decision(decision: Decision, disclosures: Sequence[Disclosure]) -> None:
    assets = next((whole(one).assets for one in disclosures if one.region == decision.region), None)
    if assets is None or [*map(len, decision.on)] != [assets.count] * len(assets.units):
        raise CommitmentError(f"it does not decide about each unit of region {decision.region} in each interval")
    if not all(map(can_follow, assets.units, decision.on)):
        raise CommitmentError(f"a unit of region {decision.region} cannot run as it says")


def _is_as_expected(earlier: Sequence[Disclosure], later: Sequence[Disclosure]) -> bool:
    """Return whether no limit is new, and no row has moved. Tangents always move, so the cost judges them."""
    if _limits(earlier[0]) != _limits(later[0]):
        return False
    # The factors of a limit after a lost unit follow the responders that run.
    if any(region.pickups for region in later) and [*map(_site_factors, earlier)] != [*map(_site_factors, later)]:
        return False
    return has_tangents(later[0]) or _fixed_w(earlier) == _fixed_w(later)


def _fixed_w(disclosures: Sequence[Disclosure]) -> list[list[int]]:
    """Return the fixed power of all regions together, for each interval and row."""
    by_interval = zip(*(disclosure.periods for disclosure in disclosures), strict=True)
    return [np.sum([period.fixed_w for period in periods], axis=0).tolist() for periods in by_interval]


def _limits(disclosure: Disclosure) -> list[list[Bounds]]:
    return [[row for row in rows.rows if not row.name.startswith(LOSS_ROW)] for rows in disclosure.networks]


def _site_factors(disclosure: Disclosure) -> list[tuple[int, ...]]:
    """Return the factors of a region's sites in its limits after outages."""
    rows = (pair for network in disclosure.networks for pair in zip(network.rows, network.factors, strict=True))
    return [factors[: disclosure.site_count] for row, factors in rows if AFTER_OUTAGE in row.name]
