"""Chains with outages and losses: validators agree, restart and pay, and the verification finds what is wrong."""

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.secure_dispatch import excess_after_outages_mw, outage_factors
from coordinator.interval.statements.schedules import Schedule, Scheduled, ScheduledLosses
from coordinator.market.outages import NO_OUTAGE_LIMITS
from gridaccord.report.figures import figures
from gridaccord.results.table_files import FOLDER, read_tables
from gridaccord.verification.market import MarketChecks
from gridaccord.verification.money import MoneyChecks
from tests.coordinator.interval.test_intervals import DAY, offer_all
from tests.coordinator.interval.test_restarts import restart
from tests.coordinator.ledger.support import VALIDATORS
from tests.gridaccord.results.own_regions import check_region_alone
from tests.gridaccord.results.run_folders import RunMaker
from tests.gridaccord.support import gridaccord
from tests.support.run_records import read_run
from topology.case_files import read_case

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Three hours. A tie-line is out in the second, and a region is silent in the third."""
    made = RunMaker.of(3, secure=True)
    made.couple(0)
    assert made.net.switch(1, "tie-24", made.day[1][0].start_s, out=True) == ""
    for _ in range(6):
        made.net.step()
    made.couple(1)
    made.couple(2, without=2)
    return made.write(tmp_path_factory.mktemp("secure"))


@pytest.fixture(scope="module")
def tables(run):
    ran = gridaccord("report", run, "--quiet")
    assert ran.code == 0, ran.err
    assert "nobody buys a part of the losses" in ran.out
    assert "also after a secured outage; but an area that cleared its own market" in ran.out
    return read_tables(run / FOLDER)


@pytest.fixture(scope="module")
def record(run):
    return read_run(run)


@pytest.mark.heavy
def test_the_tables_show_a_secure_hour_that_produces_its_losses(tables, record):
    flows, dispatch = (tables[name].to_pandas() for name in ("flows", "dispatch"))
    flow_mw = flows[flows.interval == flows.interval.min()].flow_mw.to_numpy()
    network = record.study.grid.network
    assert excess_after_outages_mw(network, flow_mw, *outage_factors(network)).max() == pytest.approx(0, abs=1e-4)
    resistance_pu = np.array([branch.resistance_pu for branch in read_case(DAY).grid.branches])
    produced_mw = dispatch[dispatch.interval == flows.interval.min()].power_mw.sum()
    assert produced_mw == pytest.approx(resistance_pu @ flow_mw**2 / 100, 0.02)
    assert tables["regions"].to_pandas().loss_mw[:3].sum() == pytest.approx(produced_mw, abs=1e-5)


@pytest.mark.heavy
def test_prices_have_three_parts_and_consumers_get_the_surplus(tables):
    prices, regions = tables["prices"].to_pandas(), tables["regions"].to_pandas()
    parts = prices.energy_eur_per_mwh + prices.congestion_eur_per_mwh + prices.loss_eur_per_mwh
    assert parts.to_numpy() == pytest.approx(prices.lmp_eur_per_mwh.to_numpy())
    assert prices.loss_eur_per_mwh.abs().max() > 0.5
    cost_of_losses = (regions.loss_mw * regions.lmp_weighted_eur_per_mwh)[:6].sum()
    assert regions.loss_refund_eur[:6].sum() == pytest.approx(cost_of_losses, 0.5)


@pytest.mark.heavy
def test_the_report_shows_what_each_outage_costs(tables):
    found = figures(tables)
    assert found["outages"][0]["cost_micro"] > 10**6
    hours = {row["interval"]: row["duration_s"] / 3600 for row in tables["intervals"].to_pylist()}
    with_outages_h = sum(hours[start] for start in set(tables["outages"]["interval"].to_pylist()))
    assert found["totals"]["congested_hours"] >= with_outages_h > 0
    total_eur = sum(cost or 0 for cost in tables["outages"]["outage_cost_eur"].to_pylist())
    assert sum(one["cost_micro"] for one in found["outages"]) / 1e6 == pytest.approx(total_eur)
    assert [one["region"] for one in found["losses"]] == ["1", "2", "3"]


def failed(record, checks=MarketChecks):
    found = checks(record)
    found.run()
    return {check.name for check in found.checks if check.failures}


def with_network(record, **changes):
    grid = record.study.grid
    return replace(record, study=type(record.study)(replace(grid, network=replace(grid.network, **changes))))


@pytest.mark.heavy
def test_the_verification_finds_an_insecure_dispatch_and_false_factors(record):
    security = record.study.grid.network.security
    tighter = replace(security, flow_min_w=security.flow_min_w + 10**6, flow_max_w=security.flow_max_w - 10**6)
    assert "outages" in failed(with_network(record, security=tighter))
    interval, outcome = next(iter(record.outcomes.items()))
    false = replace(outcome, outages=replace(outcome.outages, factor=outcome.outages.factor + 2**30))
    assert "outages" in failed(replace(record, outcomes={interval: false}))
    assert not failed(replace(record, outcomes={interval: replace(outcome, outages=NO_OUTAGE_LIMITS)}))


@pytest.mark.heavy
def test_the_verification_finds_missing_losses_and_a_withheld_surplus(record):
    interval, outcome = next(iter(record.outcomes.items()))
    ends = outcome.losses.ends._replace(resistance=outcome.losses.ends.resistance * 11 // 10)
    assert "losses" in failed(
        replace(record, outcomes={interval: replace(outcome, losses=replace(outcome.losses, ends=ends))})
    )
    regions = (replace(record.regions[0], loss_refunds_micro={}), *record.regions[1:])
    assert failed(replace(record, regions=regions), MoneyChecks) == {"bills_paid"}


@pytest.mark.heavy
def test_validators_that_restart_between_two_passes_reach_the_same_result(record):
    made = RunMaker.of(1, secure=True)
    offer_all(made.net, made.day[0])
    made.net.target = made.day[0][0]
    while sum(topic.round == 3 for topic, _ in made.net.hub_messages()) == 0:
        made.net.step()
    restart(made.net, *VALIDATORS)
    made.net.run(made.day[0][0])
    (agreed,) = made.net.agreements()
    assert agreed.objective_micro_per_h == pytest.approx(
        record.hub.ended[0].agreement.agreed.objective_micro_per_h, 1e-6
    )


@pytest.mark.parametrize("unoffered", [(), (Scheduled("b", 0, 7),)])
@pytest.mark.parametrize("losses", [None, ScheduledLosses(-5, (1, 2), (3, 4), (5,), (6,), (7,), (8,))])
def test_a_schedule_keeps_both_appendices(unoffered, losses):
    schedule = Schedule(1, (Scheduled("a", 2, 3),), unoffered, losses)
    assert Schedule.decode(schedule.encode()) == schedule


@pytest.mark.heavy
def test_each_region_finds_its_flows_without_the_others(record, tmp_path):
    for region in record.regions:
        check_region_alone(record, region.name, tmp_path / region.name)
