"""Random markets of several days have all properties, by every way in."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.commitment.days.drawing import kind_of, random_days
from tests.gridaccord.markets.commitment.days.properties import ALL, OF_ONE_RESULT, SAME_PRICE, SLACK_MW, violations
from tests.gridaccord.markets.commitment.days.studies import simulated, study_of
from tests.gridaccord.support import gridaccord
from topology.csv_folder import write_csv_folder

OPTION = {"plain": "--bidding-stores", "commitment": "--commitment", "day_ahead": "--day-ahead"}


def seeds(slow, quick=(), mark=pytest.mark.slow):
    marks = dict.fromkeys(slow, mark) | dict.fromkeys(quick, ())
    cases = [pytest.param(seed, marks=mark, id=f"{kind_of(seed)}-{seed}") for seed, mark in marks.items()]
    return pytest.mark.parametrize("seed", cases)


def checked_result(days, *, coupled):
    """Return the result of a study that has all properties. A coupled one decides ties as the other ways do."""
    result = simulated(days, coupled=coupled)
    if lines := violations(days, result, OF_ONE_RESULT if coupled else ALL):
        pytest.fail("\n".join(lines), pytrace=False)
    return result


def assert_same(frame, wanted, tolerance):
    for name, values in wanted.items():
        assert frame[name].tolist() == pytest.approx(values.tolist(), abs=tolerance), f"{name} differs from the study"


def same_money(days, wanted):
    return pytest.approx(wanted, rel=1e-4, abs=SAME_PRICE * days.size_mw * days.count * days.step_h)


@pytest.mark.sample(1, keep=(8, 9, 12, 17, 21, 37, 47, 49, 81, 147, 266, 267))
@seeds(range(300), quick=(0,), mark=pytest.mark.heavy(keep=["plain-12", "plain-30", "commitment-49"]))
def test_a_study_has_all_properties(seed):
    checked_result(random_days(seed), coupled=False)


@pytest.mark.heavy
@pytest.mark.sample(1)
@seeds(seed for seed in range(18) if kind_of(seed) != "withholding")
def test_couple_agrees(seed, tmp_path):
    days = random_days(seed, has_scenario=False)
    write_csv_folder(study_of(days).case, tmp_path / "case")
    options = (OPTION[days.mode], "--seed", seed, "--output", tmp_path / "out", "--json", "--quiet")
    (totals,) = gridaccord("couple", tmp_path / "case", *options).json["scenarios"]
    wanted = checked_result(days, coupled=True)
    prices = pd.read_csv(tmp_path / "out/prices.csv").pivot(index="time", columns="bus", values="lmp")
    dispatch = pd.read_csv(tmp_path / "out/dispatch.csv").pivot(index="time", columns="unit", values="dispatched_mw")
    assert_same(prices, wanted.prices, SAME_PRICE)
    assert_same(dispatch, wanted.dispatch[[unit.name for unit in days.units]], SLACK_MW)
    assert totals["production_cost"] == same_money(days, wanted.totals["production_cost"])
    assert sum(totals["shed_mwh"].values()) == pytest.approx(wanted.totals["shed_mwh"], abs=SLACK_MW * days.step_h)
    if days.mode == "day_ahead":
        payments = pd.read_csv(tmp_path / "out/positions.csv", index_col="resource").filter(like="payment").sum(axis=1)
        assert payments.groupby("resource").sum().to_dict() == same_money(days, wanted.payments.sum().to_dict())


@pytest.mark.heavy
@pytest.mark.sample(1, keep=[19])
@seeds(range(18, 36))
def test_a_sweep_agrees(seed):
    days = random_days(seed)
    (combination,) = ga.make_sweep("days", study_of(days), {"pricing": ["nodal"]}, [seed]).combinations
    row = run_combination(combination, combination.scenario.read_case())
    assert "error" not in row, row["error"]
    wanted = checked_result(days, coupled=True)
    money = wanted.totals[["production_cost", "net_cost", "consumer_payments", "store_profits"]].to_dict()
    money |= {f"profit_unit-{unit.name}": wanted.profits[unit.name].sum() for unit in days.units}
    assert {name: row[name] for name in money} == same_money(days, money)
    for name in ("shed_mwh", "missing_mwh"):
        assert row[name] == pytest.approx(wanted.totals[name], abs=SLACK_MW * days.step_h), name


@pytest.mark.heavy
@pytest.mark.sample(1)
@seeds([0, 9, 49])
def test_a_run_agrees(seed, tmp_path):
    days = random_days(seed)
    run = study_of(days, organizations=1, devices={"meters": 30}).run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    wanted = checked_result(days, coupled=True)
    assert_same(run.prices, wanted.prices, SAME_PRICE)
    assert_same(run.dispatch, wanted.dispatch, SLACK_MW)
    assert run.totals["production_cost_eur"] == same_money(days, wanted.totals["production_cost"])
    money = {f"unit-{unit.name}": wanted.payments[unit.name].sum() for unit in days.units}
    assert {name: received(run.tables, name) for name in money} == same_money(days, money)


def received(tables, resource):
    columns = {"bills": "paid_micro", "positions": "amount_micro", "side_payments": "amount_micro"}
    rows = ((row, column) for name, column in columns.items() if name in tables for row in tables[name].to_pylist())
    return sum(row[column] for row, column in rows if row["resource"] == resource) / 1e6
