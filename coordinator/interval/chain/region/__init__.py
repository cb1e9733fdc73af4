"""The ledger modules on a region's chain: offers, gate closure, schedules, and bills.

books        the entries, for anyone to read
feeder_books  the entries about bidding feeders, and about the region's own parent
feeder_accounts  the accounts that a feeder and its parent keep for each other
sites        stores the carriers at the buses and converters
taps         where tap changers stand when an interval begins
gates        which intervals are open
demand       which resources count as demand for shared charges
connections  resources with their owners, agents and limits
suppliers    who gets the bills of a resource in place of its owner
offers       checks and stores offers
meters       who may register which meter
ceilings     the most energy that a resource's meters can count
charges      payments besides the bills of resources, and their shares
recalls      the payments that a parent takes back from a removed feeder
sheet_books  the region's own line on each of the hub's sheets
strays       books lost and unclaimed payments in the suspense account
pools        ships the sums of shared charges, and books the hub's transfers
loss_surplus  returns the surplus of marginal loss prices to consumers
forecasts    the power that the meter of a resource without an offer lets the market expect
silence      the resources that have stopped making offers, and the standing offers
stuck        the registers that bills have found stuck
suspension   the terms of suspensions, and the sum that other regions still owe
billed_energy  adds up the bills by carrier
sheet        declares bills and readings to the hub, and books its results
deviation_before_v10  the net electric energy beyond the schedule, and its worth
sums_before_v10  the sums for energy between regions, in the intervals without a sheet
changeover   moves intervals to their sheets if the region learns of these too late
resuming     brings these sums back in step with the hub after a recovery
feeder_uplift  lets all demand share the uplift of the units in a feeder
parent_bills  books what a feeder's parent has paid or charged it
gross_demand  lets shared costs follow corrected bills, and the demand that a feeder states
routing      passes payments on to the next chain
feeder_terms  admits a feeder to the region
enclosures   the messages of the day-ahead stage in a letter
feeder_shipments  takes the shipments in a letter
letters      curves and instructions between a feeder and its parent
scheduling   positions and dispatch instructions
bills        applies bills and pays them
statements   what the region's validators have signed
module       lists all transactions and events; genesis and changes of rules
sealing      offers that stay secret until the gate is closed
recovery     charges owners for a deficit in a region's neutral account
"""

from coordinator.interval.chain.region.bills import release_owed
from coordinator.interval.chain.region.books import (
    BILLED_EVENT,
    BILLING_PREFIXES,
    CONNECTION,
    DELIVERED_EVENT,
    DISPATCH_EVENT,
    GRID_CHANGE,
    GRID_EVENT,
    MANDATE,
    NAME,
    NEW_OWNER_EVENT,
    NEW_RULES_EVENT,
    OFFERS,
    OUTAGE,
    RESOURCE,
    RESOURCES_PREFIX,
    TARGET,
    Billed,
    OwnOffer,
    Paid,
    RegionIntervals,
)
from coordinator.interval.chain.region.charges import pay
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.meters import check_meter_name
from coordinator.interval.chain.region.module import INTERVAL_REGION

__all__ = [
    "BILLED_EVENT",
    "BILLING_PREFIXES",
    "CONNECTION",
    "DELIVERED_EVENT",
    "DISPATCH_EVENT",
    "GRID_CHANGE",
    "GRID_EVENT",
    "INTERVAL_REGION",
    "MANDATE",
    "NAME",
    "NEW_OWNER_EVENT",
    "NEW_RULES_EVENT",
    "OFFERS",
    "OUTAGE",
    "RESOURCE",
    "RESOURCES_PREFIX",
    "TARGET",
    "Billed",
    "OwnOffer",
    "Paid",
    "RegionIntervals",
    "are_offers_final",
    "check_meter_name",
    "pay",
    "release_owed",
]
