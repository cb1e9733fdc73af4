"""Verification finds errors and names their place: each check gets a record that it must refuse."""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.extensions.contracts.chain import CONTRACTS, RegionContracts
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.schedules import Curve, Metered
from coordinator.ledger.machine.view import View
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, Step
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval, Purpose
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.run_grid import open_run
from gridaccord.results.settlement_rows import credits
from gridaccord.verification.market import MarketChecks, cost_exact, regret_eur_per_h
from gridaccord.verification.money import MoneyChecks
from gridaccord.verification.verdict import Check, Failure
from gridaccord.verification.verification import verify_record
from tests.coordinator.interval.suspension.valley import Valley
from tests.coordinator.interval.test_rule_changes import change as change_rules
from tests.gridaccord.results.own_regions import check_region_alone, home_with
from tests.gridaccord.results.run_folders import LOAD, TIE_METERS, RunMaker
from tests.support.run_records import read_run, verify

Tamper = Callable[[RegionHistory, EndedInterval], None]


@pytest.fixture(scope="module")
def record(small_run: Path) -> RunRecord:
    return read_run(small_run)


def tampered(record: RunRecord, change: Tamper) -> RunRecord:
    """Return the record with a change in region 1 in the first hour, and outcomes that follow from it."""
    first = record.hub.ended[0]
    regions = [
        replace(
            region,
            offers={interval: dict(curves) for interval, curves in region.offers.items()},
            schedules=dict(region.schedules),
            bills=list(region.bills),
        )
        for region in record.regions
    ]
    change(regions[0], first)
    return with_outcomes(replace(record, regions=tuple(regions)))


def with_outcomes(record: RunRecord) -> RunRecord:
    found = {ended.interval: record.study.outcome(ended, record.regions) for ended in record.hub.ended}
    return replace(record, outcomes={interval: outcome for interval, outcome in found.items() if outcome is not None})


def change_row(region: RegionHistory, ended: EndedInterval, resource: str, **values: Any) -> None:
    found = region.schedules[ended.interval]
    rows = tuple(replace(row, **values) if row.resource == resource else row for row in found.schedule.rows)
    region.schedules[ended.interval] = replace(found, schedule=replace(found.schedule, rows=rows))


def failures(record: RunRecord) -> dict[str, list[Failure]]:
    """Return the failures of the market and money checks by name."""
    market, money = MarketChecks(record), MoneyChecks(record)
    market.run()
    money.run()
    return {check.name: check.failures for check in (*market.checks, *money.checks) if check.failures}


@pytest.mark.heavy
def test_a_run_passes_every_check_and_no_check_is_empty(small_run: Path) -> None:
    found = verify(small_run)
    assert found.passed, [str(failure) for failure in found.failures]
    empty = {check.name for check in found.checks if not check.checked}
    assert empty == {"complete", "metered_exchange"}, "the run is unfinished, and its tie readings are on sheets"
    assert found.check("sheets").checked
    assert found.check("optimum").worst < 1e-6
    assert found.check("bills").worst == 0
    assert found.check("optimum").checked == 3
    assert found.check("schedule_cost").checked == 4, "a region with its own market is checked separately"
    assert [proof.agreeing for proof in found.chains] == [("alpha", "beta")] * 4


@pytest.mark.heavy
def test_a_region_with_an_assumed_exchange_is_checked_with_it(tmp_path: Path) -> None:
    maker = RunMaker.of(3, fallback="held")
    maker.couple(0)
    maker.couple(1, without=1)
    maker.couple(2)
    record = read_run(maker.write(tmp_path / "run"))
    assert [ended.excluded for ended in record.hub.ended] == [(), (1,), ()]
    assert Purpose.REPAYMENT in {netting.purpose for netting in record.hub.nettings.values()}
    delivered = record.outcomes[record.hub.ended[1].interval].alone[1]
    assert abs(int(delivered.sum())) > 10**7
    assert failures(record) == {}


@pytest.mark.slow
def test_a_region_that_cleared_its_own_market_for_no_reason(record: RunRecord) -> None:
    events = [{**event, "silent": []} for event in record.events]
    (failure,) = failures(replace(record, events=events))["coupled"]
    assert (failure.region, failure.interval) == ("2", record.hub.ended[1].interval)
    assert "no fault of the scenario explains that" in failure.problem


@pytest.mark.slow
def test_a_region_may_still_be_excluded_after_a_silent_interval(record: RunRecord) -> None:
    opened = [event for event in record.events if event["kind"] == "interval_opened"]
    silences = [["2"], [], []]
    events = [{**event, "silent": silent} for event, silent in zip(opened, silences, strict=True)]
    assert "coupled" not in failures(replace(record, events=events))


@pytest.mark.slow
def test_a_schedule_that_ignores_a_cheaper_offer(record: RunRecord) -> None:
    def cheaper(region: RegionHistory, ended: EndedInterval) -> None:
        name, curve = next((n, c) for n, c in region.offers[ended.interval].items() if len(c.steps) > 2)
        steps = tuple(Step(step.width_w, 1) for step in curve.steps)
        region.offers[ended.interval][name] = replace(curve, steps=steps)

    found = failures(tampered(record, cheaper))
    assert {"optimum", "schedule_cost", "acceptance"} <= set(found)
    assert found["acceptance"][0].region == "1"
    assert found["acceptance"][0].element.startswith("unit-")
    assert "2020-01-27T07:00:00+00:00" in str(found["optimum"][0])


@pytest.mark.slow
def test_a_schedule_that_does_not_balance(record: RunRecord) -> None:
    def more(region: RegionHistory, ended: EndedInterval) -> None:
        row = next(row for row in region.schedules[ended.interval].schedule.rows if row.resource == LOAD)
        change_row(region, ended, LOAD, power_w=row.power_w + 1_000_000)

    found = failures(tampered(record, more))
    assert "off by 1000000 W" in found["balance"][0].problem


@pytest.mark.slow
def test_a_wrong_price(record: RunRecord) -> None:
    def higher(region: RegionHistory, ended: EndedInterval) -> None:
        row = next(row for row in region.schedules[ended.interval].schedule.rows if row.resource == LOAD)
        change_row(region, ended, LOAD, price=row.price + (MICRO << PRICE_BITS))

    found = failures(tampered(record, higher))
    for name in ("prices", "bills"):
        assert [(failure.region, failure.element) for failure in found[name]] == [("1", LOAD)]


@pytest.mark.slow
def test_a_line_that_exceeds_its_limit(record: RunRecord) -> None:
    network = record.study.grid.network
    outcome = record.outcomes[record.hub.ended[0].interval]
    busy = int(abs(outcome.flow_w).argmax())
    lowered = network.flow_max_w.copy(), network.flow_min_w.copy()
    lowered[0][busy], lowered[1][busy] = 1_000_000, -1_000_000
    grid = replace(record.study.grid, network=replace(network, flow_min_w=lowered[1], flow_max_w=lowered[0]))
    found = failures(with_outcomes(replace(record, study=type(record.study)(grid))))
    assert network.branch_labels[busy] in {failure.element for failure in found["limits"]}
    assert "optimum" in found


@pytest.mark.slow
def test_a_shadow_price_of_a_limit_that_is_not_reached(record: RunRecord) -> None:
    interval = record.hub.ended[0].interval
    outcome = record.outcomes[interval]
    shadow = outcome.shadow_price.copy()
    idle = int(abs(outcome.flow_w).argmin())
    shadow[idle] = 1.0
    found = failures(replace(record, outcomes={**record.outcomes, interval: replace(outcome, shadow_price=shadow)}))
    assert [failure.element for failure in found["shadow_prices"]] == [record.study.grid.network.branch_labels[idle]]


@pytest.mark.slow
def test_a_bill_with_wrong_energy(record: RunRecord) -> None:
    def other(region: RegionHistory, ended: EndedInterval) -> None:
        place, bill = next((n, bill) for n, bill in enumerate(region.bills) if bill.version == 2)
        region.bills[place] = replace(bill, rows=tuple(replace(row, energy_wh=row.energy_wh - 1) for row in bill.rows))

    found = failures(tampered(record, other))
    assert [failure.element for failure in found["metered_energy"]] == [LOAD]
    assert [failure.element for failure in found["bills"]] == [LOAD]
    assert found["bills_paid"][0].element == "bill, version 2"


@pytest.mark.slow
def test_a_bill_that_moved_a_micro_unit_too_much(record: RunRecord) -> None:
    def more(region: RegionHistory, ended: EndedInterval) -> None:
        region.bills[0] = replace(region.bills[0], paid_micro=region.bills[0].paid_micro + 1)

    found = failures(tampered(record, more))
    assert [failure.region for failure in found["bills_paid"]] == ["1"]
    assert "off by 1 micro-units" in found["neutral_accounts"][0].problem


@pytest.mark.slow
def test_a_contract_that_paid_a_micro_unit_too_much(record: RunRecord) -> None:
    def more(region: RegionHistory, ended: EndedInterval) -> None:
        ((contract, amount),) = RegionContracts.of(region.view).paid(ended.interval).items()
        key = CONTRACTS.prefix + b"paid/" + ended.interval.encode() + contract
        region.view = View(region.view.tree.set(key, (amount + 1).to_bytes(8, "big", signed=True)))

    (failure,) = failures(tampered(record, more))["contracts"]
    assert (failure.element, "off by 1 micro-units" in failure.problem) == ("tariff", True)


@pytest.mark.slow
@pytest.mark.parametrize(("miss", "unbalanced"), [(1, []), (1000, ["transfers of an agreement"])])
def test_a_transfer_that_was_not_agreed(record: RunRecord, miss: int, unbalanced: list[str]) -> None:
    ended = record.hub.ended[0]
    assert ended.agreement is not None
    agreed = ended.agreement.agreed
    wrong = (replace(agreed.regions[0], amount=agreed.regions[0].amount + miss), *agreed.regions[1:])
    agreement = replace(ended.agreement, agreed=replace(agreed, regions=wrong))
    hub = replace(record.hub, ended=[replace(ended, agreement=agreement), *record.hub.ended[1:]])
    checks = MoneyChecks(replace(record, hub=hub))
    checks.run()
    assert [failure.region for failure in checks.transfers.failures] == ["1", "1"], "the agreement, and its leg"
    assert [failure.element for failure in checks.zero_sum.failures] == unbalanced


@pytest.mark.slow
def test_metered_exchange_without_a_sheet_that_does_not_follow_from_meters(tmp_path: Path) -> None:
    def tie_rows(number: int, _: object) -> tuple[Metered, ...]:
        return (Metered("tie-town", 450_000 if valley.names[number] == "town" else -450_000),)

    valley = Valley(tmp_path, version=9, tie_meters=TIE_METERS, tie_rows=tie_rows)
    valley.trade(0)
    valley.wait()
    record = valley.record()
    (exchange,) = record.hub.exchanges
    exchanges = [replace(exchange, amounts=(exchange.amounts[0] + 1, *exchange.amounts[1:]))]
    checks = MoneyChecks(replace(record, hub=replace(record.hub, exchanges=exchanges)))
    checks.run()
    assert [failure.region for failure in checks.exchange.failures] == [valley.names[0]]
    assert [failure.element for failure in checks.zero_sum.failures] == ["metered exchange"]
    assert [failure.region for failure in checks.transfers.failures] == [valley.names[0]], "its leg differs"


@pytest.mark.slow
def test_legs_that_do_not_sum_to_zero(record: RunRecord) -> None:
    sid, netting = next(iter(record.hub.nettings.items()))
    legs = (replace(netting.legs[0], amount=netting.legs[0].amount + 1), *netting.legs[1:])
    hub = replace(record.hub, nettings={**record.hub.nettings, sid: replace(netting, legs=legs)})
    checks = MoneyChecks(replace(record, hub=hub))
    checks.run()
    assert [failure.element for failure in checks.zero_sum.failures] == [f"payments of settlement {sid}"]


@pytest.mark.heavy
def test_a_changed_ledger_and_a_different_one(small_run: Path, tmp_path: Path) -> None:
    run = tmp_path / "run"
    shutil.copytree(small_run, run)
    record = read_run(run)
    for organization, chain in (("alpha", "3"), ("beta", "2")):
        with sqlite3.connect(run / "consortium" / organization / "chains" / chain / "ledger.sqlite") as ledger:
            height = ledger.execute("SELECT max(height) FROM blocks").fetchone()[0]
            ledger.execute("UPDATE blocks SET digest = zeroblob(32) WHERE height = ?", (height,))
        ledger.close()
    found = verify_record(record)
    assert [failure.element for failure in found.check("audits").failures] == ["3"]
    assert {failure.element for failure in found.check("tips").failures} == {"2 of beta", "3 of beta"}
    assert [proof.chain for proof in found.chains if proof.finding] == ["3"]
    assert not found.passed


def test_the_organization_with_all_chains_is_read(small_run: Path, tmp_path: Path) -> None:
    run = tmp_path / "run"
    shutil.copytree(small_run, run)
    (run / "consortium" / "alpha" / "chains" / "2" / "ledger.sqlite").unlink()
    assert open_run(run).organization == "beta"


def test_nan_does_not_pass() -> None:
    check = Check("some", 1.0, "W")
    check.add_deviation(float("nan"), None, "", "something")
    assert [failure.element for failure in check.failures] == ["something"]


widths = st.integers(1, 10**9)


@st.composite
def curves(draw: st.DrawFn) -> tuple[Curve, int]:
    """Return a curve and an injection within it."""
    prices = sorted(draw(st.lists(st.integers(-(10**9), 10**9), max_size=4)))
    curve = Curve(draw(st.integers(-(10**9), 10**9)), tuple(Step(draw(widths), price) for price in prices))
    return curve, draw(st.integers(curve.lowest_w, curve.highest_w))


@pytest.mark.slow
@given(curves(), st.integers(-(10**9), 10**9))
def test_regret_equals_the_gain_of_the_best_injection(drawn: tuple[Curve, int], price_micro: int) -> None:
    curve, power_w = drawn
    corners = {curve.lowest_w, curve.highest_w, curve.fixed_w}
    at = curve.fixed_w
    for step in curve.steps:
        at += step.width_w
        corners.add(min(at, curve.highest_w))
    gains = {corner: price_micro * corner - cost_exact(curve, corner) for corner in corners}
    missed = max(gains.values()) - (price_micro * power_w - cost_exact(curve, power_w))
    assert missed >= 0
    assert regret_eur_per_h(curve, power_w, price_micro / MICRO) == pytest.approx(missed / MICRO**2, abs=1e-6, rel=1e-9)


@pytest.mark.slow
def test_without_events_an_excluded_region_does_not_count_as_verified(record: RunRecord) -> None:
    checks = MarketChecks(replace(record, events=[]))
    checks.run()
    assert checks.coupled.checked == 0


@pytest.mark.heavy
def test_money_is_verified_although_rules_and_owners_have_changed(tmp_path: Path) -> None:
    maker = RunMaker.of(1)
    hub, region, interval = maker.net.hub, maker.net.regions[0], maker.day[0][0]
    assert change_rules(region, "interval_rules", imbalance_spread=5 * MICRO << PRICE_BITS) == ""
    of_carol = {"bus": "102", "owner": "carol", "agent": "alice"}
    assert change_rules(region, "resource", name="load-102", resource=of_carol) == ""
    maker.couple(0)
    assert change_rules(region, "interval_rules", imbalance_spread=9 * MICRO << PRICE_BITS, operator="bob") == ""
    assert change_rules(hub, "coupling_rules", step_s=1, round_limit=1) == ""
    assert change_rules(hub, "region", name=region.name, limits={"EUR": 10**15}) == ""
    maker.read_late(0)
    assert change_rules(region, "resource", name="load-102", resource={"bus": "102", "owner": "bob"}) == ""
    changed = read_run(maker.write(tmp_path))
    checks = MoneyChecks(changed)
    checks.run()
    assert not [failure for check in checks.checks for failure in check.failures]
    assert RegionIntervals.of(region.state.view).owed("carol") < 0, "the former owner keeps its debt"
    positions = RegionIntervals.of(region.state.view).positions(interval)
    assert credits(changed.regions[0], interval) == {name: one.credited for name, one in positions.items()}


@pytest.mark.heavy
def test_a_region_finds_its_flows_without_the_others(record, tmp_path):
    check_region_alone(record, "3", tmp_path)


@pytest.mark.slow
def test_a_region_without_the_others_notices_a_forged_schedule(small_run, tmp_path):
    record = read_run(home_with(small_run, "1", tmp_path))
    (region,) = record.regions
    first = record.hub.ended[0]
    assert failures(record) == {}
    for row in region.schedules[first.interval].schedule.rows:
        change_row(
            region, first, row.resource, price=2 * row.price, power_w=row.power_w - 10**9 * (row.resource == LOAD)
        )
    assert {"balance", "limits", "prices", "acceptance", "bills"} <= set(failures(record))
