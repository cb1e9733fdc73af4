"""A silent region keeps its exchange and its losses. Each run is small enough to compute by hand."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import pytest
import yaml

import gridaccord as ga

pytestmark = [pytest.mark.slow, pytest.mark.real_time, pytest.mark.filterwarnings("ignore")]
ONE_BUS_EACH = {"a": "A", "b": "B", "c": "C"}


def table(head: str, rows: Iterable[Iterable[object]]) -> str:
    return "\n".join([head, *(",".join(map(str, row)) for row in rows)]) + "\n"


def hourly(demands_mw: Mapping[str, Sequence[float]]) -> str:
    rows = enumerate(zip(*demands_mw.values(), strict=True))
    head = ",".join(["time", *(f"demand:{bus}" for bus in demands_mw)])
    return table(head, ((f"2031-02-03T{8 + hour:02}:00:00Z", *row) for hour, row in rows))


def run(
    folder: Path,
    lines_mw: Mapping[str, float],
    units: Mapping[str, tuple[str, float, float]],
    demands_mw: Mapping[str, Sequence[float]],
    silent: Mapping[str, object],
    *,
    areas: Mapping[str, str] = ONE_BUS_EACH,
    actual_mw: Mapping[str, Sequence[float]] | None = None,
    **keys: object,
):
    """Return a verified run. A line has the name of its two buses, and a unit is (bus, MW, cost per MWh)."""
    files = {
        "system": "key,value\nbase_mva,100\n",
        "buses": table("id,area", areas.items()),
        "series": hourly(demands_mw),
        "branches": table(
            "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw",
            ((ends, *ends, 0.02, 0.1, rating_mw) for ends, rating_mw in lines_mw.items()),
        ),
        "units": table("id,bus,min_mw,max_mw", ((name, bus, 0, mw) for name, (bus, mw, _) in units.items())),
        "cost_polynomials": table("unit,c0,c1", ((name, 0, cost) for name, (*_, cost) in units.items())),
    }
    if actual_mw:
        files["actual"] = hourly(actual_mw)
    (folder / "grid").mkdir()
    for name, text in files.items():
        (folder / "grid" / f"{name}.csv").write_text(text)
    scenario = {
        "name": "silence",
        "case": "grid",
        "organizations": 1,
        "cluster": {"network": "simulated"},
        "devices": {"meters": 20, "flexible_share": 0},
        "faults": [{"kind": "silent", "interval": 1, **silent}],
    }
    (folder / "scenario.yaml").write_text(yaml.safe_dump(scenario | keys))
    result = ga.run(folder / "scenario.yaml", folder / "run")
    assert result.verified
    return result


def billed(result, column: str, resource: str | None = None) -> list[float]:
    """Return a column of the bills for each interval, of one resource or of all."""
    bills = result.tables["bills"].to_pandas()
    return bills[(bills.resource == resource) | (resource is None)].groupby("interval")[column].sum().tolist()


@pytest.mark.heavy
def test_the_plant_goes_on_supplying_a_silent_importer(tmp_path):
    result = run(
        tmp_path, {"ab": 200, "bc": 200}, {"coal": ("a", 100, 30)}, {"b": [10] * 3, "c": [50] * 3}, {"region": "C"}
    )
    assert billed(result, "scheduled_mwh", "unit-coal") == pytest.approx([60] * 3)
    assert billed(result, "credit_eur", "load-c") == pytest.approx([-1500] * 3)
    assert result.totals["total_cost_eur"] == pytest.approx(5400)


@pytest.mark.heavy(keep=["50-6000"])
@pytest.mark.parametrize(("line_mw", "paid_eur"), [(5, 600_000), (50, 6000)])
def test_silence_suspends_a_shortage_only_if_the_silent_lines_could_cover_it(tmp_path, line_mw, paid_eur):
    """A and B lack 40 MW. A suspension has the first price of 100, because all earlier prices were of scarcity."""
    units = {"coal": ("a", 60, 30), "diesel": ("c", 2, 90)}
    demands_mw = {"a": [10] * 2, "b": [90] * 2, "c": [2] * 2}
    result = run(tmp_path, {"ab": 200, "bc": line_mw}, units, demands_mw, {"region": "C"})
    assert billed(result, "credit_eur", "unit-coal") == pytest.approx([600_000, paid_eur])
    assert any("too little capacity" in str(one) for one in result.diagnostics if one.code == "shed-demand")


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("areas", "lines_mw", "lost_mwh"),
    [
        (ONE_BUS_EACH, {"ab": 900, "bc": 900}, 4.17),
        (ONE_BUS_EACH | {"d": "B"}, {"ab": 900, "bd": 900, "dc": 900}, 6.38),
    ],
)
def test_a_silent_region_buys_the_losses_of_its_tie_lines_and_of_transit(tmp_path, areas, lines_mw, lost_mwh):
    """About 100 MW cross B, and each line loses 2 % of them."""
    units = {"coal": ("a", 400, 30), "own": ("b", 1, 10)}
    silent = {"region": "B", "intervals": 2}
    result = run(tmp_path, lines_mw, units, {"b": [1] * 3, "c": [100] * 3}, silent, areas=areas, losses=True)
    assert billed(result, "scheduled_mwh") == pytest.approx([lost_mwh] * 3, abs=0.01)
    assert "unbought-losses" not in {one.code for one in result.diagnostics}


@pytest.mark.heavy
@pytest.mark.parametrize("has_losses", [False, True])
def test_a_silent_region_keeps_its_day_ahead_schedule_from_the_first_interval_on(tmp_path, has_losses):
    """C has two buses in a ring. Its own plant is dear, so it imports all that it needs."""
    result = run(
        tmp_path,
        {"ab": 200, "bc": 200, "cd": 200, "da": 200},
        {"coal": ("a", 100, 30), "oil": ("c", 100, 200)},
        {"b": [10] * 3, "c": [20, 50, 70]},
        {"region": "C", "interval": 0, "intervals": 2},
        areas=ONE_BUS_EACH | {"d": "C"},
        day_ahead=True,
        losses=has_losses,
    )
    assert billed(result, "scheduled_mwh", "unit-oil") == pytest.approx([0] * 3, abs=0.01)
    assert billed(result, "scheduled_mwh", "unit-coal") == pytest.approx([30, 60, 80], rel=0.02 * has_losses + 1e-6)
    assert "unbought-losses" not in {one.code for one in result.diagnostics}


@pytest.mark.heavy
def test_day_ahead_sales_outlast_the_silence_of_a_buyer(tmp_path):
    """The plant has sold 60 MWh at 30. B then takes 50 MW more, so gas sets a price of 80 for the plant's other 40."""
    result = run(
        tmp_path,
        {"ab": 200, "bc": 200},
        {"coal": ("a", 100, 30), "gas": ("a", 100, 80)},
        {"b": [10] * 2, "c": [50] * 2},
        {"region": "C"},
        actual_mw={"b": [60] * 2},
        day_ahead=True,
    )
    assert billed(result, "credit_eur", "unit-coal") == pytest.approx([100 * 80] * 2)
    positions = result.tables["positions"].to_pandas()
    coal = positions[positions.resource == "unit-coal"]
    assert (coal.day_ahead_eur + coal.bought_back_eur).tolist() == pytest.approx([60 * (30 - 80)] * 2)


@pytest.mark.heavy
def test_groups_exchange_nothing_with_a_silent_region_by_default(tmp_path):
    units = {"coal": ("a", 100, 30), "oil": ("c", 100, 200)}
    demands_mw = {"b": [10] * 2, "c": [50] * 2}
    lines_mw = {"ab": 200, "bc": 200, "ad": 200}
    areas = ONE_BUS_EACH | {"d": "D"}
    result = run(tmp_path, lines_mw, units, demands_mw, {"region": "C"}, areas=areas, groups=[["A", "B"], "C", "D"])
    assert billed(result, "scheduled_mwh", "unit-oil") == pytest.approx([0, 50])


@pytest.mark.heavy
@pytest.mark.parametrize("later_mw", [45, 55])
def test_a_silent_exporter_keeps_its_export_although_its_buyers_cannot_follow(tmp_path, later_mw):
    """B and C have no plant, so they can neither take more nor less than their demand."""
    demands_mw = {"b": [10] * 3, "c": [50, later_mw, later_mw]}
    silent = {"region": "A", "intervals": 2}
    result = run(tmp_path, {"ab": 200, "bc": 200}, {"coal": ("a", 100, 30)}, demands_mw, silent)
    assert billed(result, "scheduled_mwh", "unit-coal") == pytest.approx([60] * 3)
    assert billed(result, "credit_eur", "load-c") == pytest.approx([-1500, -30 * later_mw, -30 * later_mw])


@pytest.mark.heavy
def test_a_run_resumes_only_with_its_own_fallback(tmp_path):
    run(tmp_path, {"ab": 200, "bc": 200}, {"coal": ("a", 100, 30)}, {"c": [50, 50]}, {"region": "C"})
    file = tmp_path / "scenario.yaml"
    assert ga.run(file, tmp_path / "run", resume=True).verified
    file.write_text(file.read_text() + "market: {fallback: zero_exchange}\n")
    with pytest.raises(ga.GridAccordError, match="other values of market"):
        ga.run(file, tmp_path / "run", resume=True)


def test_a_silent_region_without_resources_still_carries_the_transit(tmp_path):
    units = {"hydro": ("a", 200, 10), "gas": ("c", 200, 50)}
    result = run(tmp_path, {"ab": 500, "bc": 500}, units, {"c": [100, 90, 80]}, {"region": "B"})
    dispatch = result.tables["dispatch"].to_pandas()
    assert dispatch[dispatch.resource == "unit-hydro"].power_mw.tolist() == pytest.approx([100, 90, 80])
