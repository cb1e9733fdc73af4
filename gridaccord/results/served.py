"""The power of each resource in the figures: its schedule, and the shed demand that its meters show to be served."""

from __future__ import annotations

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import sheddable_w
from gridaccord.results.region_history import RegionHistory

_METER_ERROR_SHARE = 0.01


def served_w(region: RegionHistory, interval: Interval) -> dict[str, int]:
    """Return the injection of each resource with a schedule.

    A schedule sheds demand if offers are missing. But a real load draws on, unless an operator disconnects it.
    """
    power_w = {row.resource: row.power_w for row in region.schedules[interval].schedule.rows}
    offers = region.offers.get(interval, {})
    firm_w = {name: sheddable_w(curve.fixed_w, curve.steps) for name, curve in offers.items() if name in power_w}
    shed = {name for name, demand_w in firm_w.items() if demand_w > max(0, -power_w[name])}
    latest = {row.resource: row for bill in region.bills_of(interval) for row in bill.rows} if shed else {}
    for name in shed & latest.keys():
        if latest[name].estimated_wh:
            continue
        drawn_w = -latest[name].energy_wh * WATT_SECONDS_PER_WH // interval.duration_s
        error_w = _METER_ERROR_SHARE * firm_w[name] + WATT_SECONDS_PER_WH / interval.duration_s
        if drawn_w > max(0, -power_w[name]) + error_w:
            power_w[name] = -firm_w[name] if drawn_w > firm_w[name] - error_w else -drawn_w
    return power_w
