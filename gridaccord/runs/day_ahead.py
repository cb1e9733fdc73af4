"""The day-ahead plans of a run. They are made once, and kept in the run's folder."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from operator import add

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.day_ahead.books import PLAN, DayPlan
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.ledger.formats.sizes import LARGE
from coordinator.ledger.storage.files import replace_file
from coordinator.node.network.day_ahead_calls import DayAheadRefused, check_carried
from coordinator.scheduling.disclosure import Turn
from coordinator.scheduling.pricing.sharing import planned_uplift_micro
from coordinator.scheduling.stage import Planned, Say, quiet
from coordinator.scheduling.whole_day import Stage
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.new_plans import days_with_outages
from gridaccord.planning.schedules.planning import PlannedDay, plans_for_chains
from gridaccord.planning.schedules.tie_losses import sold_losses_by_owner
from gridaccord.runs.feeder_results import results_on_chains
from gridaccord.runs.real_time import stored_real_time
from gridaccord.runs.run_folder import RunFolder
from gridaccord_base.errors import ConfigurationError
from topology.bidding_feeders import BiddingFeeder

_FILE = "plans.bin"
PLANNED_DAILY = "planned_daily"
"""In the manifest: true if the run plans each day while the day before trades."""


@dataclass(frozen=True, slots=True)
class _Day(Record):
    ADDED = 1
    plans: tuple[tuple[str, DayPlan], ...]
    turn: Turn
    reserve_w: tuple[Int64, ...]
    is_settled: bool
    prices: tuple[tuple[str, tuple[Int64, ...]], ...] = ()
    """The planned prices, by site."""


@dataclass(frozen=True, slots=True)
class _Days(Record):
    MAGIC = b"gridaccord plans 1"
    days: tuple[_Day, ...]


def make_plans(market: ScenarioMarket, say: Say = quiet) -> list[PlannedDay]:
    """Take all regions through the day-ahead stage in this process. Raises CommitmentError, SolverError."""
    return list(days_with_outages(market, say))


def feeders_with_plans(market: ScenarioMarket) -> frozenset[str]:
    """Return the bidding feeders whose chains take a plan. Any other feeder has no unit in the plans."""
    unplanned = {market.region_of_site[site] for site in market.case.commitment.unplanned_sites}
    return market.joined_feeders - unplanned


def plans_on_chains(day: PlannedDay, market: ScenarioMarket) -> dict[str, DayPlan]:
    """Return the plan for each chain that takes one.

    A feeder is on no hub, so its parent's plan names it, with the uplift that it may state.
    A region of the hub states the reserve that its feeders require.
    """
    plans = plans_for_chains(day)
    if not (feeders := plans.keys() & market.joined_feeders):
        return plans
    if day.priced:
        plans = _sold_on_chains(plans, day, market)
    for name in feeders - feeders_with_plans(market):
        parent = market.of_hub.top_feeder_of[name].parent
        reserve_w = tuple(map(add, plans[parent].reserve_w, plans.pop(name).reserve_w))
        plans[parent] = replace(plans[parent], reserve_w=reserve_w)
    of_hub = tuple(sorted(plans.keys() - feeders))
    below = _feeders_micro(plans, market.bidding_feeders)
    for name, plan in plans.items():
        if plan.sharing:
            regions = of_hub if name in of_hub else (name,)
            sharing = replace(plan.sharing, regions=regions, feeders_micro=tuple(below[name].items()))
            plans[name] = replace(plan, sharing=sharing)
    return plans


def _sold_on_chains(plans: Mapping[str, DayPlan], day: PlannedDay, market: ScenarioMarket) -> dict[str, DayPlan]:
    """Return the plans of a day with prices in which feeders have been regions."""
    network = market.network_of(market.case.grid)
    joined = [feeder for feeder in market.bidding_feeders if feeder.name in plans]
    results = results_on_chains(day.priced, joined, market.cut_of(market.of_hub.network(network)).interconnection)
    losses = sold_losses_by_owner(day, network, market.region_of_site, joined)
    return {
        name: replace(
            plan, priced=results[name], sharing=plan.sharing and replace(plan.sharing, losses=losses.get(name))
        )
        for name, plan in plans.items()
    }


def _feeders_micro(plans: Mapping[str, DayPlan], feeders: Sequence[BiddingFeeder]) -> dict[str, dict[str, int]]:
    """Return each region's feeders that have units in or below them, with their planned uplift. Children come first."""
    below: dict[str, dict[str, int]] = {name: {} for name in plans}
    for feeder in feeders:
        plan = plans.get(feeder.name)
        if plan and plan.sharing and (plan.assets.units or below[feeder.name]):
            own_micro = planned_uplift_micro(plan.assets, plan.plan, plan.priced, plan.sharing.lowest_price)
            below[feeder.parent][feeder.name] = sum(own_micro) + sum(below[feeder.name].values())
    return below


def check_sizes(days: Sequence[PlannedDay]) -> None:
    """Raise DayAheadRefused if a new chain could not carry one of these plans."""
    for day in days:
        for region, plan in plans_for_chains(day).items():
            if len(plan.names) > LARGE.planned_assets:
                problem = f"its plan has {len(plan.names):,} units and stores, and may have {LARGE.planned_assets:,}"
                raise DayAheadRefused(f"chain {region}: {problem}; divide the grid into more regions")
            check_carried(region, PLAN, plan.encode())


def store_plans(folder: RunFolder, planned: Sequence[PlannedDay]) -> None:
    """Write the plans, so that the run keeps them if it is resumed."""
    common = (next(iter(day.stage.planned.values())) for day in planned)
    stored = (
        _Day(
            tuple(plans_for_chains(day).items()),
            one.turn,
            one.reserve_w,
            one.is_settled,
            tuple(day.stage.prices.items()),
        )
        for day, one in zip(planned, common, strict=True)
    )
    replace_file(folder.path / _FILE, _Days(tuple(stored)).encode())


def stored_plans(folder: RunFolder, market: ScenarioMarket, *, may_lack_days: bool = False) -> list[PlannedDay]:
    """Return the plans that a run has made. Raises ConfigurationError if a day that has begun has none."""
    path, found, market = folder.path / _FILE, [], market.ahead or market
    needed = folder.progress().next_interval if may_lack_days else len(market.intervals)
    try:
        days = _Days.decode(path.read_bytes()).days
        begun = sum(numbers.start < needed for numbers in market.days)
        stored = list(zip(market.days[: max(begun, len(days))], days, strict=True))
    except OSError, DecodeError, ValueError:
        raise ConfigurationError(f"{path}: the file is missing or damaged; restore it") from None
    for numbers, day in stored:
        given = market.region_days(numbers.start, len(numbers))
        inputs = {}
        for region, own in day.plans:
            honest = {
                name: cost for name, cost in given[region].curved.items() if name not in market.parameters.running
            }
            inputs[region] = replace(given[region], assets=own.assets, curved=honest)
        planned = {
            region: Planned(own.plan, day.turn, day.reserve_w, day.is_settled, own.priced, sharing=own.sharing)
            for region, own in day.plans
        }
        stage = Stage(planned, 0, dict(day.prices), market.parameters.rules, market.case.grid.losses)
        made = PlannedDay(market.intervals[numbers.start : numbers.stop], inputs, stage)
        found.append(made.at_true_costs(given) if market.parameters.running else made)
    return found


def as_planned(folder: RunFolder, market: ScenarioMarket) -> ScenarioMarket:
    """Return the market of a stored run whose devices follow its plans. Raises ConfigurationError.

    The devices of a run that plans daily get their plans only on the way.
    """
    if folder.manifest().get(PLANNED_DAILY):
        return market
    if market.ahead:
        return stored_real_time(folder).applied_to(market)
    return market.with_plans(stored_plans(folder, market))
