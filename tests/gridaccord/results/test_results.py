"""The tables of a run follow from its ledgers, have units, and add up."""

from __future__ import annotations

import json
import shutil
from collections import defaultdict
from dataclasses import fields
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given

from gridaccord.audit.errors import RunError
from gridaccord.results.overview import production_totals
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.results.tables import PROOFS, TABLES
from gridaccord.results.whole_grid import join
from gridaccord.scenario.cases import run_intervals
from gridaccord.studies.clearing.study import Settings, Study
from gridaccord.verification.verification import write_verification
from tests.coordinator.interval.test_intervals import DAY, offer_all, rts_day
from tests.gridaccord.results.run_folders import ENERGY_WH, LOAD, RunMaker
from tests.support.carriers import carrier_market
from tests.support.random_grids import Recipe, make_market, recipes
from tests.support.run_records import collect, verify
from topology.case_files import read_case
from topology.dc import Conversions, DcNetwork


@pytest.fixture(scope="module")
def run(small_run: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a run with its tables."""
    copy = tmp_path_factory.mktemp("results") / "run"
    shutil.copytree(small_run, copy)
    collect(copy)
    write_verification(copy, verify(copy))
    return copy


@pytest.fixture(scope="module")
def tables(run: Path) -> dict[str, pa.Table]:
    return read_tables(run / FOLDER)


def rows(table: pa.Table) -> list[dict[str, object]]:
    found: list[dict[str, object]] = table.to_pylist()
    return found


def sums(table: pa.Table, by: str, value: str) -> dict[object, float]:
    totals: dict[object, float] = defaultdict(float)
    for row in table.to_pylist():
        totals[row[by]] += row[value]
    return dict(totals)


def test_every_column_says_its_unit_and_meaning(tables: dict[str, pa.Table]) -> None:
    for table in (*TABLES, *PROOFS):
        schema = tables[table.name].schema
        assert schema.names == [column.name for column in table.columns]
        for column, field in zip(table.columns, schema, strict=True):
            assert field.metadata == {b"unit": column.unit.encode(), b"description": column.meaning.encode()}
            assert column.meaning


@pytest.mark.slow
def test_each_interval_has_a_row_about_its_agreement(tables: dict[str, pa.Table], optima: list[float]) -> None:
    intervals = rows(tables["intervals"])
    assert [row["coupled"] for row in intervals] == [True] * 3
    assert [row["excluded"] for row in intervals] == [[], ["2"], []]
    for number in (0, 2):
        assert intervals[number]["objective_eur_per_h"] == pytest.approx(optima[number] / 1e6, rel=1e-6)
    assert intervals[1]["attempts"] == 1, "a silent region needs no second attempt"
    assert sums(tables["rounds"], "interval", "size_bytes") == {
        row["interval"]: row["message_bytes"] for row in intervals
    }
    assert all(row["scheduled_at"] is not None and row["billed_at"] is not None for row in intervals)
    assert [row["coupling_s"] for row in intervals] == [2.0, None, None]


def test_production_cost_follows_from_schedules_even_if_a_region_cleared_its_own_market(
    run: Path, tables: dict[str, pa.Table]
) -> None:
    steps: dict[object, list[tuple[float, float]]] = defaultdict(list)
    for row in tables["offers"].to_pylist():
        if row["step"]:
            steps[row["interval"], row["resource"]].append((row["price_eur_per_mwh"], row["power_mw"]))
    costs: dict[object, float] = defaultdict(float)
    for row in tables["dispatch"].to_pylist():
        fixed_mw = row["highest_mw"] - sum(width for _, width in steps[row["interval"], row["resource"]])
        left = row["power_mw"] - fixed_mw if row["kind"] != "load" else 0.0
        for price, width in sorted(steps[row["interval"], row["resource"]]):
            costs[row["interval"]] += price * min(max(left, 0.0), width)
            left -= width
    intervals = rows(tables["intervals"])
    assert {row["interval"]: row["production_cost_eur_per_h"] for row in intervals} == pytest.approx(dict(costs))
    assert [row["stored_value_eur_per_h"] for row in intervals] == [0.0] * 3, "there are no batteries"
    assert production_totals(run)["production_cost_eur"] == pytest.approx(sum(costs.values()))


def test_prices_split_into_energy_and_congestion(tables: dict[str, pa.Table]) -> None:
    prices = rows(tables["prices"])
    assert len(prices) == 3 * 73
    for row in prices:
        parts = [row[f"{part}_eur_per_mwh"] for part in ("energy", "congestion", "loss")]
        assert sum(parts) == pytest.approx(row["lmp_eur_per_mwh"], abs=1e-9)  # type: ignore[arg-type]
    uncompensated = [row for row in rows(tables["dispatch"]) if not (row["alone"] and row["power_mw"])]
    scheduled = {(row["interval"], row["bus"]): row["lmp_eur_per_mwh"] for row in uncompensated}
    by_bus = {(row["interval"], row["bus"]): row["lmp_eur_per_mwh"] for row in prices}
    assert scheduled.items() <= by_bus.items()


@pytest.mark.slow
def test_an_area_has_the_same_price_as_in_couple(tables: dict[str, pa.Table]) -> None:
    case = read_case(DAY)
    coupled = Study(case, Settings(relax_minimum=True)).couple(run_intervals(case, "", 1)[0])
    first = [row for row in rows(tables["regions"]) if row["interval"] == rows(tables["intervals"])[0]["interval"]]
    for name in ("lmp_weighted", "lmp_min", "lmp_max"):
        found = {row["region"]: row[f"{name}_eur_per_mwh"] for row in first}
        assert found == pytest.approx({region["name"]: region[name] for region in coupled.regions}, abs=1e-6)


@pytest.mark.slow
def test_kinds_of_units_are_those_of_the_case(tables: dict[str, pa.Table]) -> None:
    kinds = {f"unit-{unit.id}": unit.kind for unit in read_case(DAY).grid.resources}
    for table in ("dispatch", "offers", "bills"):
        found = {str(row["resource"]): row["kind"] for row in rows(tables[table])}
        assert found == {name: kinds.get(name, "load") for name in found}


def test_schedules_balance_and_stay_within_offers(tables: dict[str, pa.Table]) -> None:
    dispatch = tables["dispatch"]
    assert all(abs(total) < 1e-3 for total in sums(dispatch, "interval", "power_mw").values())
    assert all(row["lowest_mw"] <= row["power_mw"] <= row["highest_mw"] for row in dispatch.to_pylist())
    alone = {(row["interval"], row["region"]) for row in dispatch.to_pylist() if row["alone"]}
    second = rows(tables["intervals"])[1]["interval"]
    assert alone == {(second, "2")}
    offered = {(row["interval"], row["resource"]) for row in rows(tables["offers"])}
    assert {(row["interval"], row["resource"]) for row in rows(dispatch)} == offered


def test_flows_leave_each_region_as_its_net_position(tables: dict[str, pa.Table]) -> None:
    exported: dict[object, float] = defaultdict(float)
    for row in tables["tie_lines"].to_pylist():
        exported[row["interval"], row["from_region"]] += row["flow_mw"]
        exported[row["interval"], row["to_region"]] -= row["flow_mw"]
    made: dict[object, float] = defaultdict(float)
    for row in tables["dispatch"].to_pylist():
        made[row["interval"], row["region"]] += row["power_mw"]
    assert exported == pytest.approx(made, abs=1e-3)
    ties = {(row["interval"], row["branch"]): row["flow_mw"] for row in rows(tables["tie_lines"])}
    flows = {(r["interval"], r["branch"]): r["flow_mw"] for r in rows(tables["flows"]) if r["region"] is None}
    assert ties == flows
    assert len(tables["flows"]) == 3 * 120


def test_amounts_between_regions_sum_to_zero_and_equal_the_nettings(tables: dict[str, pa.Table]) -> None:
    settlements = tables["settlements"].to_pandas()
    between = settlements.query("counterparty == 'interconnection'")
    legs = settlements.dropna(subset="settlement")
    assert {*legs["outcome"]} == {"commit"}
    assert not between.groupby(["interval", "version"])["amount_micro"].sum().any()

    def sums(some: Any, *keys: str) -> dict[object, int]:
        return {key: amount for key, amount in some.groupby([*keys])["amount_micro"].sum().items() if amount}

    transfers = sums(between.query("version == 0"), "interval", "party")
    assert sums(legs.query("reason == 'netting_leg'"), "interval", "party") == transfers
    paid_or_owed = settlements.query("counterparty == 'netting' and party == region")
    assert sums(paid_or_owed, "party") == sums(between.query("party == region"), "party")
    assert {"energy", "deviation", "netting_leg", "shipments_leg"} <= {*settlements["reason"]}
    assert "tie meters" in {*between["cause"]}
    rents = [row["rent_micro"] for row in tables["tie_lines"].to_pylist()]
    assert all(isinstance(rent, int) and rent >= 0 for rent in rents)


def test_bills_have_versions_and_pay_the_difference(tables: dict[str, pa.Table]) -> None:
    bills = rows(tables["bills"])
    corrected = [row for row in bills if row["version"] == 2]
    assert [(row["resource"], row["metered_mwh"]) for row in corrected] == [(LOAD, -ENERGY_WH / 1e6)]
    first = next(row for row in bills if row["resource"] == LOAD and row["version"] == 1)
    assert first["substituted"]
    assert not corrected[0]["substituted"]
    assert corrected[0]["paid_micro"] == corrected[0]["credit_micro"] - first["credit_micro"]  # type: ignore[operator]
    owners = [row["amount_micro"] for row in rows(tables["settlements"]) if row["reason"] == "bills"]
    assert sum(owners) == sum(row["paid_micro"] for row in bills)  # type: ignore[arg-type,misc]


def test_blocks_have_the_names_of_their_signers(tables: dict[str, pa.Table]) -> None:
    blocks = rows(tables["blocks"])
    heights = {row["chain"]: row["height"] for row in rows(tables["chains"])}
    assert {row["chain"]: row["height"] for row in blocks} == heights
    assert all(row["signers"] == ["v0", "v1", "v2"] for row in blocks)
    assert len(blocks) == sum(heights.values())  # type: ignore[arg-type]


def test_faults_come_from_the_events(tables: dict[str, pa.Table]) -> None:
    _, second, third = (row["interval"] for row in rows(tables["intervals"]))
    columns = ("kind", "fault", "interval", "target", "detail")
    backwards = '{{"reason": "register of {} Wh runs backwards", "region": "1"}}'
    assert [tuple(row[name] for name in columns) for row in rows(tables["faults"])] == [
        ("fault", "silent", second, "2", None),
        ("recovered", "silent", third, "2", None),
        ("refused_readings", None, None, "m-7", backwards.format(5)),
        ("refused_readings", None, None, "m-8", backwards.format(77)),
    ]


@pytest.mark.heavy
def test_the_manifest_keeps_what_it_had_and_counts_rows(small_run: Path, tmp_path: Path) -> None:
    run = tmp_path / "run"
    shutil.copytree(small_run, run)
    (run / "manifest.json").write_text('{"seed": 7, "state": "running"}', encoding="utf-8")
    counts = collect(run)
    manifest = json.loads((run / "manifest.json").read_text(encoding="utf-8"))
    assert (manifest["seed"], manifest["state"], manifest["tables"]) == (7, "running", counts)
    assert counts["intervals"] == 3


@pytest.mark.heavy
def test_an_interrupted_run_has_tables_as_well(tmp_path: Path) -> None:
    maker = RunMaker.of(1)
    offer_all(maker.net, maker.day[0])
    maker.net.target = maker.day[0][0]
    for _ in range(7):
        maker.net.step()
    run = maker.write(tmp_path / "run")
    (run / "events.jsonl").write_text('{"at": "2030-01-01T00:00:00+00:00", "kind": "run_started"}\n{"at": "20')
    counts = collect(run)
    assert counts["intervals"] == counts["prices"] == 0
    assert counts["offers"] > 0
    assert counts["rounds"] > 0
    assert verify(run).passed


def test_a_folder_without_a_run_is_refused(tmp_path: Path) -> None:
    with pytest.raises(RunError, match="give the folder of a run"):
        collect(tmp_path)


@pytest.mark.slow
def test_a_line_that_is_no_event_is_named(small_run: Path, tmp_path: Path) -> None:
    run = tmp_path / "run"
    shutil.copytree(small_run, run)
    with (run / "events.jsonl").open("a", encoding="utf-8") as stream:
        stream.write("not an event\n")
    with pytest.raises(RunError, match=r"events\.jsonl, line 9"):
        collect(run)


def test_the_grid_put_together_again_is_the_one_that_was_cut() -> None:
    cut, _ = rts_day(1)
    assert_same(join(cut.interconnection, cut.regions).network, cut.network)


@pytest.mark.heavy
@given(recipes())
def test_random_grids_are_put_together_again(recipe: Recipe) -> None:
    cut = make_market(recipe).cut()
    assert_same(join(cut.interconnection, cut.regions).network, cut.network)


def test_converters_are_put_together_again() -> None:
    for seed in range(10):
        cut = carrier_market(seed).cut()
        assert_same(join(cut.interconnection, cut.regions).network, cut.network)


def assert_same(joined: DcNetwork, network: DcNetwork) -> None:
    """Compare everything except the name of the network, and the prefix in the labels of tie-lines."""
    special = ("name", "branch_labels", "conversions", "shares")
    assert joined.shares == network.shares
    for name in (field.name for field in fields(DcNetwork) if field.name not in special):
        assert np.array_equal(getattr(joined, name), getattr(network, name)), name
    for name in (field.name for field in fields(Conversions)):
        assert list(getattr(joined.conversions, name)) == list(getattr(network.conversions, name)), name
    labels = [label.removeprefix("tie-line ") for label in joined.branch_labels]
    assert labels == list(network.branch_labels)
