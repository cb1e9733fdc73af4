"""The ledger module for the day-ahead stage on a region's chain.

Transactions
day_ahead_models   `Models`, from the owner or agent of the resources
day_ahead_plan     `DayPlan`, from the region's operator, before the gate of its first interval closes
day_ahead_release  `Release`, from the owner, the agent or the operator
day_ahead_instructions  `Instructions` for one day, from the operator
day_ahead_derates  `Derates` for one day, from the owner or agent of the units
day_ahead_feeder_day  `FeederDay`, from the operator of a bidding feeder

Events
plan_of_parent     in a feeder: a piece of the `DayPlan` that it has made of its parent's
instructions_of_parent  in a feeder: `Instructions` that it has taken from its parent
plan_rules         `PlanRules`
fitted_offer       `Offers` that replace those that did not follow the plan
planned_shares     `PlannedShares` of an interval, as its gate closes
released           `Released`
settled_positions  `Settled`
feeder_reserve     `StatedReserve`, as the region counts it
side_payments      `SidePayments`

An interval without a plan is cleared from its offers alone.
"""

from __future__ import annotations

from collections.abc import Mapping

from coordinator.extensions.day_ahead.books import DERATES, FEEDER_DAY, INSTRUCT, MODELS, NAME, PLAN, RELEASE
from coordinator.extensions.day_ahead.feeder_days import on_enclosure, on_feeder_day
from coordinator.extensions.day_ahead.feeder_reserve import on_demand, on_reserve_stated
from coordinator.extensions.day_ahead.fitting import fit_offers, guard_schedule
from coordinator.extensions.day_ahead.paying import on_billed
from coordinator.extensions.day_ahead.planning import on_instructions, on_plan, on_release
from coordinator.extensions.day_ahead.pooling import contribute_without_bills, on_delivered
from coordinator.extensions.day_ahead.registering import on_models
from coordinator.extensions.day_ahead.reserve import on_derates
from coordinator.extensions.day_ahead.settling import on_dispatch
from coordinator.interval.chain.region import BILLED_EVENT, DELIVERED_EVENT, DISPATCH_EVENT, INTERVAL_REGION
from coordinator.interval.chain.region.enclosures import ENCLOSURE_EVENT
from coordinator.interval.chain.region.feeder_shipments import RESERVE_STATED_EVENT
from coordinator.interval.chain.region.gross_demand import DEMAND_EVENT
from coordinator.interval.statements.signed import STATEMENT
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    if not any(context.view.items(INTERVAL_REGION.prefix)):
        raise GenesisError(f"{NAME}: the chain has no market intervals; add the section `intervals`")


def _end_block(context: Context) -> None:
    fit_offers(context)
    contribute_without_bills(context)


DAY_AHEAD = Module(
    name=NAME,
    handlers={
        MODELS: on_models,
        PLAN: on_plan,
        RELEASE: on_release,
        INSTRUCT: on_instructions,
        DERATES: on_derates,
        FEEDER_DAY: on_feeder_day,
    },
    since={FEEDER_DAY: Rule.JOINT_PLANS.since},
    guards={STATEMENT: guard_schedule},
    listeners={
        DISPATCH_EVENT: on_dispatch,
        BILLED_EVENT: on_billed,
        DELIVERED_EVENT: on_delivered,
        RESERVE_STATED_EVENT: on_reserve_stated,
        DEMAND_EVENT: on_demand,
        ENCLOSURE_EVENT: on_enclosure,
    },
    end_of_block=_end_block,
    genesis=_genesis,
)
"""The ledger module. It needs `interval_region`, and must come after `sealing` and `recovery`."""
