"""The day-ahead stage: the steps of one region, and all regions in one process.

Regions rehearse the day, disclose, and decide in turn. Then they rehearse again with the offers of their plans. If that
finds new limits or other losses, the plans are adjusted. Regions decide again only if adjusting is not enough.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import numpy as np

from coordinator.commitment.check import check_assets, check_plan, check_reserve
from coordinator.commitment.disclosure import Decision, Disclosure, RegionDay, Turn, disclose, own_plan
from coordinator.commitment.horizon import joined, lasting_unit, whole
from coordinator.commitment.model import LARGE_GAP, CommitmentError, Plan, is_large
from coordinator.commitment.pricing.borders import with_borders
from coordinator.commitment.pricing.last_resort import missed_intervals, with_last_resort
from coordinator.commitment.pricing.refinement import (
    Focus,
    PlanRefinement,
    Refinement,
    refine,
    refine_plans,
    with_focus,
)
from coordinator.commitment.pricing.result import LossFlow, Priced, with_positions
from coordinator.commitment.pricing.sharing import Sharing, planned_uplift_micro
from coordinator.commitment.pricing.sold_losses import loss_price_error_per_mwh, sold_losses
from coordinator.commitment.pricing.step import Grid, bids_of, price_day
from coordinator.commitment.programs.day_program import LIMIT_DOUBT, is_in_doubt
from coordinator.commitment.programs.feasibility import check_possible, is_possible
from coordinator.commitment.programs.unit_rows import can_follow
from coordinator.commitment.rehearsal import KnownGrid, Rehearsal, extreme_rehearsal, rehearsal, rehearse
from coordinator.commitment.rehearsal.feeder_limits import FeederLimits
from coordinator.commitment.reserves import check_reserves
from coordinator.commitment.turn import (
    OWN_CHECKS,
    Checks,
    dispatch_again,
    effort_for,
    headed,
    misses_gap,
    next_turn,
    read_disclosures,
    required_reserve_w,
    with_new_bound,
    without_loss_margins,
)
from coordinator.commitment.turn import Say as Say
from coordinator.commitment.turn import quiet as quiet
from coordinator.commitment.turn.reading import blaming
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.offers import MarketRules
from topology.dc import Feeder

MOST_REHEARSALS = 6
_MOST_TURNS = 8
"""Each turn builds the program of all regions, so the work of all turns grows with the square of their number."""
_ROUNDING_W = 2000
_NOTABLE_RISE = 0.005
"""Regions decide again if new limits or losses raise the cost by this share."""
_EXPLORING_DIVISOR = 8
"""Stores explore their feeders at this part of the cap and the floor. At the cap, they would outbid distant houses."""


class Planned(NamedTuple):
    """A region's checked plan, the last turn, and the reserve that all regions together require.

    The plan `is_settled` if its rehearsal found no new limit, and the losses that were expected. If the day is
    `priced`, the plan has the positions and the upward awards. They rest on steps with the focus `focus_w`.
    """

    plan: Plan
    turn: Turn
    reserve_w: tuple[int, ...]
    is_settled: bool
    priced: Priced | None = None
    focus_w: Focus | None = None
    sharing: Sharing | None = None
    for_market: Turn | None = None
    """With losses, the last turn with the cost and bound that hold for the market. `turn` judges the search."""
    loss_price_error_per_mwh: float = 0.0
    """How far the marginal losses in day-ahead prices miss those of the positions, on one of the region's lines."""

    @property
    def misses(self) -> bool:
        """Whether the plans miss demand, a limit or the reserve by more than rounding explains."""
        return self.turn.missing_w > _ROUNDING_W


def region_stage(
    day: RegionDay,
    order: Sequence[str],
    rules: MarketRules,
    say: Say = quiet,
    *,
    is_plain: bool = False,
    refines: bool = False,
    prices_losses: bool = True,
    finds_borders: bool = True,
    checks: Checks = OWN_CHECKS,
    grids: dict[str, Grid] | None = None,
) -> Generator[Rehearsal | Refinement | PlanRefinement | bytes, Any, Planned]:
    """Take one region through the stage. `order` names the regions that take part, in the order of their turns.

    The generator yields a `Rehearsal` and then receives a `Rehearsed` for each interval. Intervals of one network must
    have the same object as their `grid`. Or it yields bytes, which may be empty, and then receives the bytes of every
    region by name. All regions take the same kind of step at the same time.

    A stage that `is_plain` has no proposals and no bound, so that regions with an earlier release can take part.
    One that `refines` yields a `Refinement` before it finds prices, and then receives a `Focus`. In a day without
    prices, it yields a `PlanRefinement` before it rehearses a plan, and then receives a `Turn` and a `Focus`.
    Unless it `prices_losses`, losses stay a fixed demand and no round for shedding follows, as in earlier releases.
    These also lack the two last rounds, in which a stage `finds_borders`. `grids` receives the region's last rows.

    Raises MessageError, CommitmentError, InfeasibleError, SolverError.
    """
    check_assets(day.assets, rules)
    check_possible(day.assets)
    if day.reserves:
        check_reserves(day.reserves, {*day.site_of, *bids_of(day)}, day.assets.count, rules)
    day, known = _with_possible_ahead(day, rules), KnownGrid({*day.site_of.values()})
    rehearsed = yield rehearsal(day, None)
    known.learn(rehearsed)
    if has_feeders := any(rehearsed[0].public.states_rows):
        yield from _explore_feeders(day, rehearsed[0].grid.network.feeders, known.feeders, rules)
    messages = yield disclose(day, known.networks, known.states)
    disclosures = checks.run(read_disclosures, messages, day.region, rules)
    turn = yield from _turns(day, order, disclosures, None, rules, say, is_plain, checks)
    # Other losses need another bound. In one process, only the last one matters, unless it must keep a gap.
    defers_bound = checks.are_shared and day.effort.gap is None and checks.run(is_in_doubt, disclosures)
    follows_losses = rules.curves_losses and prices_losses and not is_plain and known.has_losses
    focus_w: Focus | None = None
    for _ in range(MOST_REHEARSALS - 1):
        if refines and day.reserves is None:
            turn, focus_w = yield PlanRefinement(day, (known.networks, known.states), turn)
        plan = own_plan(day, turn)
        awards_w = None
        if follows_losses and any(region.has_unplanned_holders for region in disclosures):
            # The plan does not say which bids hold reserve, but their awards change the flows, and so the losses.
            grid = known.with_marginal_losses(order, with_dispatch=True)
            with_losses = checks.run(read_disclosures, (yield disclose(day, *grid)), day.region, rules)
            sold, _ = yield from price_day(day, order[0], with_losses, turn.plans, grid, rules, checks)
            awards_w = {position.name: (position.up_w, position.down_w) for position in sold.positions}
        if has_feeders and day.reserves is not None:
            # Positions may differ from the plan, and a tangent is true only near what has been rehearsed.
            sold, _ = yield from price_day(
                day, order[0], disclosures, turn.plans, (known.networks, known.states), rules, checks
            )
            plan = with_positions(plan, sold.positions)
        known.learn((yield rehearsal(with_focus(day, focus_w, rules), plan, awards_w)))
        has_new_tangents = has_feeders and known.feeders.receive(
            (yield known.feeders.message(day.horizon)), day.horizon
        )
        messages = yield disclose(day, known.networks, known.states)
        earlier, disclosures = disclosures, checks.run(read_disclosures, messages, day.region, rules)
        if is_settled := not has_new_tangents and checks.run(_is_as_expected, earlier, disclosures):
            break
        before = replace(turn, bound_micro=None) if defers_bound else turn
        leader = order[0]
        said = b""
        if day.region == leader:
            said = dispatch_again(
                leader, messages, before.encode(), rules, has_new_steps=has_new_tangents, effort=day.effort
            )
        heard = yield said
        turn = checks.run(_checked_turn, leader, heard[leader], disclosures, before, ())
        is_dearer = turn.cost_micro - before.cost_micro > _NOTABLE_RISE * abs(before.cost_micro)
        effort = checks.run(effort_for, disclosures, day.effort)
        # Regions in a consortium may ask for different gaps, and must still take the same steps.
        has_lost_gap = checks.are_shared and misses_gap(turn, effort) and not misses_gap(before, effort)
        if turn.missing_w > before.missing_w or is_dearer or has_lost_gap:
            turn = yield from _turns(day, order, disclosures, turn, rules, say, is_plain, checks)
    has_loss_margins = not is_plain and checks.run(is_in_doubt, disclosures)

    def turn_for_market(day: RegionDay, turn: Turn) -> Generator[bytes, Any, Turn]:
        """Other units would have other losses. Tangents lie below the true losses, so a bound with them holds."""
        of_market = disclosures
        if follows_losses:
            messages = yield disclose(day, *known.with_marginal_losses(order))
            of_market = checks.run(read_disclosures, messages, day.region, rules)
        return checks.run(without_loss_margins, turn, of_market, rules, day.effort)

    for_market = None
    if has_loss_margins and not refines:
        for_market = yield from turn_for_market(day, turn)
    if defers_bound and turn.bound_micro is None:
        is_small = checks.run(effort_for, disclosures, day.effort).gap is not None
        if for_market and not is_small and not misses_gap(for_market, day.effort._replace(gap=LARGE_GAP)):
            turn = for_market  # This proves the gap already, and the relaxation of a large day is dear.
        else:
            turn = checks.run(with_new_bound, turn, earlier if is_settled else disclosures, rules, day.effort)
    planned = Planned(own_plan(day, turn), turn, checks.run(required_reserve_w, disclosures), is_settled)
    if grids is not None:
        grids[day.region] = known.networks, known.states
    leader = order[0]
    has_loss_rows = day.reserves is not None and prices_losses and known.has_losses
    grid = known.networks, known.states
    if has_loss_rows:
        grid = known.with_marginal_losses(order, with_dispatch=follows_losses)
    if refines:
        if day.reserves is not None:
            focus_w = yield Refinement(day, grid, turn.plans[sorted(order).index(day.region)])
        day, planned = with_focus(day, focus_w, rules), planned._replace(focus_w=focus_w)
        messages = yield disclose(day, known.networks, known.states)
        disclosures = checks.run(read_disclosures, messages, day.region, rules)
        said = b""
        if day.region == leader:
            said = dispatch_again(leader, messages, turn.encode(), rules, has_new_steps=True, effort=day.effort)
        heard = yield said
        # The focus fits how the earlier plans end the day, so they stay.
        again = checks.run(Turn.decode, heard[leader])
        turn = replace(turn, cost_micro=again.cost_micro, bound_micro=again.bound_micro)
        if has_loss_margins:
            for_market = yield from turn_for_market(day, turn)
    planned = planned._replace(for_market=for_market)
    if day.reserves is None:
        return planned._replace(turn=turn, sharing=checks.run(_sharing_without_prices, disclosures, turn.plans))
    if has_loss_rows:
        disclosures = checks.run(read_disclosures, (yield disclose(day, *grid)), day.region, rules)
    priced, uplift_micro = yield from price_day(day, leader, disclosures, turn.plans, grid, rules, checks)
    if prices_losses and (missed := tuple(missed_intervals(priced.terms))):
        registered = priced.book.bids
        numbers = missed if day.may_shed else ()
        day = with_last_resort(day, numbers, rules)
        disclosures = checks.run(read_disclosures, (yield disclose(day, *grid)), day.region, rules)
        priced, uplift_micro = yield from price_day(day, leader, disclosures, turn.plans, grid, rules, checks)
        priced = replace(priced, book=replace(priced.book, bids=registered, last_resort_in=numbers))
    if has_loss_rows:
        flows = (LossFlow(*key, tuple(flow_w)) for key, flow_w in known.loss_flows_w().items())
        priced = replace(priced, loss_flows=tuple(flows))
    if finds_borders and len(order) > 1:
        priced = yield from with_borders(priced, known, leader, checks, may_store=day.may_store_borders)
    turn = replace(turn, missing_w=max(turn.missing_w, priced.terms.missing_reserve_w))
    losses = sold_losses(priced, known.latest) if has_loss_rows else None
    if losses and follows_losses:
        planned = planned._replace(loss_price_error_per_mwh=loss_price_error_per_mwh(priced, losses, known.latest))
    sharing = Sharing(priced.terms.regions, uplift_micro, day.reserve_sites, losses)
    plan = with_positions(planned.plan, priced.positions)
    return planned._replace(plan=plan, turn=turn, priced=priced, sharing=sharing)


def _sharing_without_prices(disclosures: Sequence[Disclosure], plans: Sequence[Plan]) -> Sharing:
    prices = [price for region in disclosures for period in region.periods for _, _, price in period.steps]
    outputs = (output for region in disclosures for unit in region.assets.units for output in unit.outputs if output)
    lowest_price = min([0, *prices, *(price for output in outputs for _, price in output.steps)])
    pairs = zip(disclosures, plans, strict=True)
    uplift_micro = sum(sum(planned_uplift_micro(region.assets, plan, None, lowest_price)) for region, plan in pairs)
    return Sharing(tuple(sorted(region.region for region in disclosures)), uplift_micro, lowest_price=lowest_price)


def _explore_feeders(
    day: RegionDay, feeders: Sequence[Feeder], limits: FeederLimits, rules: MarketRules
) -> Generator[Rehearsal | bytes, Any, None]:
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


def _with_possible_ahead(day: RegionDay, rules: MarketRules) -> RegionDay:
    """Return the day with a look-ahead that each unit can follow. If one cannot, its next day deals with that."""
    if day.ahead is None:
        return day
    check_assets(day.ahead.assets, rules)
    both = joined(day.assets, day.ahead.assets)
    units = zip(day.assets.units, day.ahead.assets.units, both.units, strict=True)
    kept = [own if is_possible(one, both.count, both.duration_s) else lasting_unit(unit) for unit, own, one in units]
    replaced = {unit.name for unit, own in zip(kept, day.ahead.assets.units, strict=True) if unit is not own}
    curved = {name: offers for name, offers in day.ahead.curved.items() if name not in replaced}
    return replace(day, ahead=replace(day.ahead, assets=replace(day.ahead.assets, units=tuple(kept)), curved=curved))


def _turns(
    day: RegionDay,
    order: Sequence[str],
    disclosures: Sequence[Disclosure],
    turn: Turn | None,
    rules: MarketRules,
    say: Say,
    is_plain: bool,
    checks: Checks,
) -> Generator[bytes, Mapping[str, bytes], Turn]:
    """Let each region decide. In one process, a single search serves a large day, or many regions."""
    is_joint = checks.are_shared and (len(order) > _MOST_TURNS or is_large(region.assets for region in disclosures))
    for place, region in enumerate(order[:1] if is_joint else order):
        deciding = order if is_joint else [region]
        said = b""
        if region == day.region:
            step = "all areas decide which units run" if is_joint else f"area {region} decides which units run"
            say(step)
            later = () if is_plain else order[place + 1 :]
            taken = next_turn(
                deciding,
                disclosures,
                turn,
                rules,
                later,
                day.effort,
                headed(f"{step}: ", say),
                trusts_bound=checks.are_shared,
            )
            said = (replace(taken, bound_micro=None) if is_plain else taken).encode()
        turn = checks.run(_checked_turn, region, (yield said)[region], disclosures, turn, deciding)
    assert turn is not None
    return turn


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
    """Return whether no limit is new, and whether the margins of the plan cover the change of the losses."""
    networks = earlier[0].networks
    if [one.rows for one in networks] != [one.rows for one in later[0].networks]:
        return False
    for number, period in enumerate(earlier[0].periods):
        old, new = (np.sum([one.periods[number].fixed_w for one in all_], axis=0) for all_ in (earlier, later))
        is_balance = np.arange(len(old)) < networks[period.network].balances
        doubt_w = sum(one.periods[number].doubt_w for one in earlier)
        if (abs(new - old) > doubt_w * np.where(is_balance, 1, LIMIT_DOUBT)).any():
            return False
    return True


@dataclass(frozen=True)
class Stage:
    """The outcome of each region, and the size of all disclosures and turns.

    A stage that has run in this process knows the `grids` of the regions, and its `rules`.
    """

    planned: Mapping[str, Planned]
    bytes_sent: int
    grids: Mapping[str, Grid] = field(default_factory=dict, compare=False)
    rules: MarketRules = field(default_factory=MarketRules)


def plan_day(
    days: Sequence[RegionDay], sessions: Sequence[CouplingSession], rules: MarketRules, say: Say = quiet
) -> Stage:
    """Take all regions through the stage in this process.

    `sessions` has the coupling of the network of each interval, in the day and in its look-ahead.
    """
    names, refines = [day.region for day in days], any(day.curved for day in days)
    checks = Checks(are_shared=True)
    grids: dict[str, Grid] = {}
    regions = [region_stage(day, names, rules, say, refines=refines, checks=checks, grids=grids) for day in days]
    replies: Sequence[Any] = [None] * len(days)
    planned, bytes_sent, rehearsals = {}, 0, 0
    while True:
        said: list[Any] = []
        checks.begin_round()
        for name, region, reply in zip(names, regions, replies, strict=True):
            try:
                said.append(region.send(reply))
            except StopIteration as end:
                planned[name] = end.value
        if planned:
            return Stage(planned, bytes_sent, grids, rules)
        if isinstance(said[0], Rehearsal):
            if said[0].is_extreme:
                say("finding the limits of stores in feeders")
            else:
                rehearsals += 1
                say(f"rehearsal {rehearsals} of at most {MOST_REHEARSALS}")
            replies = rehearse(sessions, said)
        elif isinstance(said[0], Refinement):
            say("refining the steps of quadratic costs")
            replies = refine(said, rules)
        elif isinstance(said[0], PlanRefinement):
            say("refining the steps of quadratic costs")
            replies = refine_plans(said, [session.cut.network for session in sessions], rules)
        else:
            replies = [dict(zip(names, said, strict=True))] * len(days)
            bytes_sent += sum(map(len, said))
