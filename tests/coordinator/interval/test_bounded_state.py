"""After the correction window, neither the state of a chain nor the billing of a node grows with the intervals."""

from __future__ import annotations

import re
from collections import Counter
from contextlib import closing

import pytest

from coordinator.interval.chain.sheets import settling
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import GenesisError
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.test_intervals import TIE_METERS, offer_all
from tests.coordinator.ledger.support import codes
from tests.coordinator.node.small_market import OPENS_S, cut_grid, small_hours, write_grid
from tests.gridaccord.retail.meter_imports.utility import Utility

WINDOW, PERIOD = 3, 4
"""The correction window, and the intervals after which offers and sessions repeat."""


def entries(chain) -> Counter[bytes]:
    return Counter(re.match(rb"[a-z_]+(/[a-z_]+)?", key)[0] for key, _ in chain.state.tree.items())


@pytest.mark.heavy
def test_the_states_of_hub_and_regions_stop_growing(tmp_path, monkeypatch):
    # No region declares here, so each sheet waits until its deadline. The test shortens it to the window.
    monkeypatch.setattr(settling, "PATIENCE_S", WINDOW * 3600)
    write_grid(tmp_path)
    _, hours = small_hours(tmp_path, 1, PERIOD)
    net = IntervalNet(
        cut_grid(tmp_path),
        [{name: bus for name, (bus, _) in region.items()} for region in hours[0][1]],
        OPENS_S,
        HUB_NUMBERS | {"session_intervals": PERIOD},
        tie_meters=TIE_METERS,
        tie_rows=lambda number, _: tuple(Metered(tie, 0) for tie, *ends in sorted(net.tie_ends()) if number in ends),
        parameters={"late_limit_s": str(WINDOW * 3600)},
    )
    counts = []
    for number in range(4 * PERIOD):
        interval, (_, offers, optimum) = Interval(OPENS_S + 3600 * number, 3600), hours[number % PERIOD]
        offer_all(net, (interval, offers, optimum))
        net.run(interval)
        del net.intervals[:-WINDOW]
        for region, own in zip(net.regions, offers, strict=True):
            bill = Bill(region.state.header.height, tuple(Metered(name, 0) for name in sorted(own)))
            request = region.statement(Topic(interval, Step.METERED, 0, 1), bill.encode())
            assert codes(region.grow([("v0", request)]).applied) == [""]
        counts.append(sum(map(entries, (net.hub, *net.regions)), Counter()))
    assert counts[-1][b"interval_region/schedule"] == 6 * (WINDOW + 2)
    assert {b"escrow_hub/record", b"escrow_region/record", b"interval_region/tied"} <= counts[-1].keys()
    for kind in counts[-1]:
        assert counts[-1][kind] <= max(earlier[kind] for earlier in counts[PERIOD:-PERIOD]), kind


@pytest.mark.slow
def test_billing_forgets_settled_intervals_even_with_held_readings(tmp_path, monkeypatch):
    with closing(Utility(tmp_path, monkeypatch, parameters={"late_limit_s": str(WINDOW * 900)})) as site:
        site.start_gateway(["load.withdrawn"])
        sizes = []
        for number in range(20):
            site.interval({"load.withdrawn": 1000 * number})
            site.billing._held.add(site.billing.recent[0])
            sizes.append(sum(len(one) for one in vars(site.billing).values() if isinstance(one, dict | set)))
    assert sizes[-1] <= max(sizes[:10])


def test_a_bill_waits_for_readings_for_at_most_two_gates(tmp_path):
    write_grid(tmp_path)
    _, ((_, offers, _),) = small_hours(tmp_path, 1, 1)
    buses = [{name: bus for name, (bus, _) in region.items()} for region in offers]
    with pytest.raises(GenesisError, match="gates_for_readings is '3'; write 1 or 2"):
        IntervalNet(cut_grid(tmp_path), buses, OPENS_S, HUB_NUMBERS, parameters={"gates_for_readings": "3"})
