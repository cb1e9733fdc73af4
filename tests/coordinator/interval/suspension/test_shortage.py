"""Tests of real scarcity while all computers run."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.market.offers import MICRO
from gridaccord.report.incidents import _notices
from gridaccord.results.scheduled_tables import ScheduledTables
from tests.coordinator.interval.suspension.valley import LINE_KW, Valley, hour, sells, takes
from tests.coordinator.node.services.test_alerts import alerts

pytestmark = pytest.mark.slow


def shortages(valley: Valley, region: str) -> list[str]:
    return [text for text in alerts(valley.folder, valley.chain(region)) if "sheds" in text]


def test_the_neighbour_exports_and_only_the_short_region_alerts(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.offers["square"] = takes(LINE_KW + 300)
    valley.trade(0, engine=sells(500, 200))
    valley.trade(1, engine=takes(0))
    assert not valley.books("town").is_suspended(hour(1))
    assert (valley.schedule(1, "hydro"), valley.schedule(1, "square")) == ((LINE_KW, 50), (-LINE_KW, 10_000))
    (alert,) = shortages(valley, "town")
    assert "sheds 300.0 kW" in alert
    assert "collateral" not in alert
    assert shortages(valley, "upland") == []
    valley.trade(2, engine=sells(500, 200))
    assert shortages(valley, "town") == []


@pytest.mark.heavy
def test_the_report_counts_demand_as_shed_only_as_far_as_its_meter_agrees(tmp_path: Path) -> None:
    """The engine's gateway is off, so the schedule sheds 300 kW. The line carries them all the same."""
    valley = Valley(tmp_path)
    valley.offers["square"] = takes(LINE_KW + 300)
    valley.trade(0, engine=sells(500, 200))
    valley.trade(1)
    assert valley.schedule(1, "square")[0] == -LINE_KW
    for drawn_kwh, shed_mwh in ((2000, 0.3), (2200, 0.1), (2300, 0)):
        valley.bill(1, is_estimated=True, hydro=drawn_kwh, square=-drawn_kwh)
        valley.folder = tmp_path / str(drawn_kwh)
        record = valley.record()
        scheduled = ScheduledTables(record.folder.path, record.study.grid.network, {}, record.regions, [hour(1)])
        figures = scheduled.figures(scheduled.tables)
        totals = [figures[name].sum() for name in ("shed_mwh", "shed_cost", "flexed_mwh", "gross_demand_mwh")]
        assert totals == pytest.approx([shed_mwh, 10_000 * shed_mwh, 0, 2.3])
        assert any(notice.kind == "shed" for notice in _notices(record, {}, None, {})) == bool(shed_mwh)


@pytest.mark.heavy
def test_free_collateral_keeps_a_short_importer_coupled(tmp_path: Path) -> None:
    valley = Valley(tmp_path, collateral=100 * MICRO)
    valley.trade(0, square=takes(LINE_KW + 300))
    assert valley.schedule(0, "hydro")[0] == LINE_KW
    assert valley.failures() == []


def test_a_short_importer_without_collateral_is_told_and_pays_the_plant(tmp_path: Path) -> None:
    valley = Valley(tmp_path, collateral=100 * MICRO, limit=1000 * MICRO)
    valley.trade(0, square=takes(LINE_KW + 300))
    (alert,) = shortages(valley, "town")
    assert "free collateral must cover" in alert
    valley.bill(0, hydro=50, square=-50)
    assert valley.paid_eur(0, "square") == -500
    # Nobody was coupled, so the town pays what the plant was paid. Its consumers get back the rest.
    assert (valley.paid_eur(0, "hydro"), valley.adjustment_eur("upland"), valley.adjustment_eur("town")) == (5, 0, 495)
