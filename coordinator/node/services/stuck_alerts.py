"""The alert about registers that stand still while the grid lacks their energy."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.metering.standstills import Standstill
from coordinator.interval.statements.schedules import credit
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MICRO
from coordinator.node.cross_chain.differences import shown_time
from coordinator.node.services.alerts import Alert, Kind
from gridaccord_base.text import some_of


def stuck_alerts(chain: str, view: View, lasting: Sequence[Standstill], now: datetime.datetime) -> Iterator[Alert]:
    """Yield one alert for a region's stuck registers. It waits an interval, as other regions may show a real stop."""
    firsts = ((standstill, min(standstill.still)) for standstill in lasting)
    confirmed = [standstill for standstill, first in firsts if first.end_s + first.duration_s <= now.timestamp()]
    if not confirmed:
        return
    books = RegionIntervals.of(view)
    energy_wh = 0
    worth_micro = 0
    for standstill in confirmed:
        for interval, stuck in standstill.still.items():
            if position := books.position(interval, standstill.resource):
                energy_wh += abs(stuck.scheduled_wh)
                worth_micro += credit(0, position.price, abs(stuck.scheduled_wh), interval.duration_s, 0)
    meters = some_of(sorted(standstill.device for standstill in confirmed))
    since = shown_time(min(min(standstill.still) for standstill in confirmed).start_s)
    problem = (
        f"the register of {meters} has stood still since {since}, but the other meters show that its energy flows;"
        f" chain {chain} has estimated {energy_wh / 1000:,.1f} kWh for {worth_micro / MICRO:,.2f}"
        f" {books.parameters.asset} by the schedule"
    )
    remedy = "repair the meter, or record its exchange; confirm a right value with `gridaccord readings correct`"
    yield Alert(Kind.METER, f"{problem}: {remedy}", f"{chain}/stuck")
