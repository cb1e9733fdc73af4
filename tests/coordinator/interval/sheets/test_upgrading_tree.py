"""The chains of a tree of groups take protocol version 10 at different times."""

from functools import partial

import pytest

from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.sheets.bench import Bench, Grid, hour
from tests.coordinator.interval.sheets.test_by_hand import ROW, check
from tests.coordinator.interval.suspension.test_changeover import upgrade
from tests.coordinator.interval.tree import support

pytestmark = pytest.mark.slow

OFFERS = {"base-a": (100, 40), "load-b": 5, "load-d": 20}


class OldBench(Bench):
    def _region_chain(self, **settings):
        return super()._region_chain(version=9, **settings)


@pytest.mark.heavy(keep=["top last"])
@pytest.mark.parametrize("is_top_first", [True, False], ids=["top first", "top last"])
def test_each_hub_goes_over_to_sheets_once_all_below_it_have(monkeypatch, is_top_first):
    monkeypatch.setattr(support, "IntervalChain", partial(IntervalChain, version=9))
    bench = OldBench(Grid.of(lines=ROW), tree=[["a", "b"], ["c", "d"]])
    near, far = bench.members[TOP]

    def go_over(hub, *names):
        assert bench.hub(hub).sheets_from_s is None
        upgrade(*(bench.chains[name] for name in names))
        for _ in range(2):
            bench.run(OFFERS)

    upgrade(*[bench.chains[TOP]] * is_top_first)
    unbilled = bench.trade(OFFERS)
    go_over(near, near, "a", "b")
    mixed = bench.hours
    within_group = bench.run(OFFERS, more={"base-a": 2, "load-b": -2})
    assert [bench.hub(name).has_sheet(hour(mixed)) for name in (near, far, TOP)] == [True, False, False]
    go_over(far, far, "c", "d")
    go_over(TOP, TOP)
    assert bench.hub().has_sheet(hour(bench.hours))

    across = bench.run(OFFERS, more={"base-a": 10, "load-d": -4})
    bench.bill(bench.hours - 1, {**across, "load-d": -30}, regions="d")
    bench.bill(mixed, {**within_group, "base-a": 28, "load-b": -8})
    bench.bill(0, unbilled)
    taken_mwh = {"load-b": 5 * bench.hours + 3, "load-d": 20 * bench.hours + 10}
    check(bench, {name: -40 * mwh for name, mwh in taken_mwh.items()} | {"base-a": 40 * sum(taken_mwh.values())})
