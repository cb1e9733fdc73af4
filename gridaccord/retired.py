"""Small helpers that earlier releases had, and that only programs still use. `gridaccord_base.moved` leads here."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import compress

import pyarrow as pa

from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region.loss_surplus import refund_loss_surplus
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import OfferBook
from coordinator.market.outages import OutageFactors
from gridaccord.billing.readings.importing import first_interval
from gridaccord.billing.readings.own_meters import OwnMeters
from gridaccord.scenario.market_model import ScenarioMarket
from topology.dc import DcNetwork

STORE_TOTALS = ("missing_mwh", "spilled_mwh")
BINDING_TABLES = ("outages", "limits")


def congested_intervals(tables: Mapping[str, pa.Table]) -> set[datetime]:
    """Return the intervals in which a limit of the grid binds: of a line, an outage, an interface or a voltage."""
    full_lines = tables["flows"].filter(tables["flows"]["binding"])
    binding = [full_lines, *(tables[name] for name in BINDING_TABLES if name in tables)]
    return {start for table in binding for start in table["interval"].unique().to_pylist()}


def books(market: ScenarioMarket) -> Iterator[OfferBook]:
    return map(market.book, range(len(market.intervals)))


def market_interval_s(own: OwnMeters) -> int:
    return first_interval(own).duration_s


def take_loss_refunds(books: RegionIntervals, interval: Interval, positions: Iterable[Position]) -> dict[str, int]:
    withdrawn_wh = Counter[str]()
    for position in positions:
        withdrawn_wh[position.owner] += max(0, -position.metered_wh)
    return refund_loss_surplus(books, interval, withdrawn_wh)


def outages_left_out(factors: OutageFactors, network: DcNetwork) -> list[str]:
    """Return the outages of the network that would split it, or whose power nobody picks up."""
    assert network.security is not None, "only a secure network has outages"
    counted = {joint.name for joint in factors.joints}
    joints = (joint.name for joint in network.joint_outages if joint.name not in counted)
    return [*compress(network.branch_ids, network.security.can_fail & ~factors.security.can_fail), *joints]
