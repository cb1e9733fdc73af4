"""Real nodes and gateways run unattended on a simulated clock, and the oracle notices unfair bills."""

from dataclasses import replace

import pytest

from benchmarks.week import oracle
from benchmarks.week.mishaps import GATE_CLOSURE_S, Mishap, Trouble, bad_week, calm_week
from benchmarks.week.oracle import CHECKS, Outcome
from coordinator.interval.chain.region.charges import Reason
from tests.support.shortcuts import shortcuts

pytestmark = pytest.mark.slow

FAILURE = (Trouble.ENGINE_FAILED, "town", 19, 23)


def faults(outcome, *checks):
    return [fault for check in checks for fault in check(outcome)]


def days_with(days, *troubles):
    """Return intervals of six hours. Each trouble has an organization, and its hours from the first gate."""
    week = calm_week(0, days, 6)
    gate_s = week.starts_s.start - GATE_CLOSURE_S
    mishaps = (Mishap(*kind, gate_s + 3600 * from_h, gate_s + 3600 * until_h) for *kind, from_h, until_h in troubles)
    return replace(week, mishaps=tuple(mishaps), hub_validators=("exchange",))


@pytest.fixture(scope="module", autouse=True)
def _without_syncs():
    with shortcuts():
        yield


@pytest.fixture(scope="module")
def calm(tmp_path_factory):
    return Outcome.of(calm_week(0, 1, 2), tmp_path_factory.mktemp("calm"))


def test_unattended_calm_days_equal_the_study(calm):
    assert not faults(calm, *CHECKS.values())
    assert {line.resource for line in calm.lines if line.scheduled_w} == {line.resource for line in calm.lines}


def test_unattended_days_with_every_mishap_have_fair_bills(tmp_path):
    outcome = Outcome.of(bad_week(1, 2, 3), tmp_path)
    assert not faults(outcome, *(check for check in CHECKS.values() if check is not oracle.differences_from_study))
    assert all(books.uncoupled_s for books in outcome.books.values())


def test_unattended_books_fail_the_oracle_once_they_are_changed(calm):
    town = calm.books["town"]
    upland = calm.books["upland"]

    def changed(**books):
        return replace(calm, books=calm.books | books)

    assert faults(changed(town=replace(town, lines=town.lines + town.lines[:1])), oracle.unbilled_energy)
    assert faults(changed(town=replace(town, income_eur=town.income_eur - 2)), oracle.differences_from_study)
    unpaid = changed(town=replace(town, neutral_eur=20), upland=replace(upland, neutral_eur=-20))
    assert "upland: -20.00 EUR are left" in " ".join(oracle.misplaced_money(unpaid))
    charges_eur = upland.charges_eur | {Reason.DEFICIT: {0: -20}}
    taken_back = replace(upland, charges_eur=charges_eur, income_eur=upland.income_eur - 20, neutral_eur=20)
    assert "charged -20.00 EUR for deficits" in " ".join(oracle.misplaced_money(changed(upland=taken_back)))
    for reason in (Reason.ADJUSTMENT, Reason.UNOPENED_OFFER):
        charged = replace(upland, charges_eur=upland.charges_eur | {reason: {calm.week.starts_s[1]: -20}})
        assert faults(changed(upland=charged), oracle.unfair_charges)
    assert len(faults(replace(calm, week=bad_week(1, 2, 3)), oracle.wrong_alerts)) == len(Trouble) + 1


def test_protocol_version_3_bills_a_stopped_neighbour_as_scarcity(tmp_path):
    outcome = Outcome.of(days_with(1, (Trouble.NODE_STOPPED, "upland", 17, 19)), tmp_path, version=3)
    assert "the price is 10,000.00" in " ".join(oracle.unfair_prices(outcome))


@pytest.mark.parametrize(
    "week",
    [
        pytest.param(days_with(1, FAILURE), id="a neighbour covers a failure"),
        pytest.param(days_with(2, FAILURE, (Trouble.NODE_STOPPED, "upland", 22, 27)), id="and its node is off"),
        pytest.param(days_with(2, (Trouble.PARTITION, "town", 23, 25)), id="a region misses the plan"),
    ],
)
def test_no_pay_is_taken_back(week, tmp_path):
    outcome = Outcome.of(week, tmp_path)
    assert not faults(outcome, oracle.misplaced_money, oracle.unfair_charges, oracle.failures_of_report)
    assert outcome.books["upland"].charged_eur(Reason.DEFICIT) == pytest.approx(0, abs=0.01)
