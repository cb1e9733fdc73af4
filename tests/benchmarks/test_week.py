"""Real nodes and gateways run unattended on a simulated clock, and the oracle notices unfair bills."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from benchmarks.week import oracle
from benchmarks.week.mishaps import GATE_CLOSURE_S, Mishap, Trouble, bad_week, calm_week, deviating_week
from benchmarks.week.oracle import CHECKS, Outcome
from coordinator.interval.chain.region.charges import Reason
from tests.support.shortcuts import shortcuts

pytestmark = pytest.mark.slow

FAILURE = (Trouble.ENGINE_FAILED, "town", 19, 23)
WITHOUT_STUDY = [check for check in CHECKS.values() if check is not oracle.differences_from_study]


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
    """The tiny run of the benchmark has a calm day whose hub has four validators."""
    return Outcome.of(replace(calm_week(0, 1, 4), hub_validators=("exchange",)), tmp_path_factory.mktemp("calm"))


@pytest.fixture(scope="module")
def bad(tmp_path_factory):
    """The town loses an adjustment with its disk, and the hub later takes it back."""
    return Outcome.of(bad_week(7, 1, 2), tmp_path_factory.mktemp("bad"))


@pytest.mark.heavy
def test_unattended_calm_days_equal_the_study(calm):
    assert not faults(calm, *CHECKS.values())
    assert {line.resource for line in calm.lines if line.scheduled_w} == {line.resource for line in calm.lines}


@pytest.mark.heavy
def test_the_ends_of_the_full_line_share_its_rent(calm):
    prices = {(line.resource, line.start_s): line.price_per_mwh for line in calm.lines}
    spreads = [prices["load-square", start_s] - prices["load-harbour", start_s] for start_s in calm.week.starts_s]
    assert spreads[3] > 1, "the line of 0.6 MW is full from 12:00 to 16:00"
    half_eur = sum(spreads) * 0.6 * 4 / 2
    assert [books.neutral_eur for books in calm.books.values()] == pytest.approx([0, half_eur, half_eur], abs=0.1)


@pytest.mark.heavy
def test_money_at_the_wrong_owner_of_one_region_fails(bad):
    coast = bad.books["coast"]
    incomes_eur = {"coast": coast.incomes_eur["coast"] + 2, "exchange": coast.incomes_eur["exchange"] - 2}
    (fault,) = oracle.wrong_shares(replace(bad, books=bad.books | {"coast": replace(coast, incomes_eur=incomes_eur)}))
    assert fault.startswith("exchange in coast")


@pytest.mark.heavy
def test_deviations_are_paid_without_an_alert(tmp_path):
    outcome = Outcome.of(replace(deviating_week(0, 1, 6), hub_validators=("exchange",)), tmp_path)
    assert not faults(outcome, *WITHOUT_STUDY)
    assert not outcome.observed.alerts
    assert max(abs(line.energy_wh - 6 * line.scheduled_w) for line in outcome.books["upland"].lines) > 100_000


@pytest.mark.heavy
def test_unattended_days_with_every_mishap_have_fair_bills(bad):
    assert not faults(bad, *WITHOUT_STUDY)
    assert all(books.uncoupled_s for books in bad.books.values())


@pytest.mark.heavy
@pytest.mark.parametrize("reason", [Reason.ADJUSTMENT, Reason.RESERVE, Reason.POSITIONS, Reason.DEFICIT])
def test_money_at_the_wrong_owner_passes_only_if_alerts_name_its_amount(bad, reason):
    """The books are consistent, and their total is right."""
    start_s = bad.week.starts_s[-1]
    books = dict(bad.books)
    for owner, moved_eur in (("upland", -20), ("town", 20)):
        own = books[owner]
        charged_eur = own.charges_eur[reason] | {start_s: own.charges_eur[reason].get(start_s, 0) + moved_eur}
        charges_eur = own.charges_eur | {reason: charged_eur}
        books[owner] = replace(own, charges_eur=charges_eur, incomes_eur={owner: own.income_eur + moved_eur})

    def wronged(**named_eur):
        alerts = [(region, SimpleNamespace(amount_micro=eur * 1_000_000)) for region, eur in named_eur.items()]
        outcome = replace(bad, books=books, observed=replace(bad.observed, last_alerts=alerts))
        return [fault.split(":")[0] for fault in oracle.wrong_incomes(outcome)]

    assert wronged() == ["upland", "town"]
    assert wronged(upland=15, town=20) == ["upland", "town"]
    assert wronged(upland=20, coast=-20) == ["town"]
    assert wronged(upland=20, town=-20) == []


@pytest.mark.heavy
def test_unattended_books_fail_the_oracle_once_they_are_changed(calm):
    town = calm.books["town"]
    upland = calm.books["upland"]

    def changed(**books):
        return replace(calm, books=calm.books | books)

    assert faults(changed(town=replace(town, lines=town.lines + town.lines[:1])), oracle.unbilled_energy)
    assert faults(changed(town=replace(town, incomes_eur={"town": town.income_eur - 2})), oracle.differences_from_study)
    scarce = [replace(line, price_per_mwh=10_000) for line in town.lines]
    assert "the price is 10,000.00" in " ".join(oracle.unfair_prices(changed(town=replace(town, lines=scarce))))
    unpaid = changed(town=replace(town, neutral_eur=20), upland=replace(upland, neutral_eur=-20))
    assert "upland: -20.00 EUR are left" in " ".join(oracle.misplaced_money(unpaid))
    charges_eur = upland.charges_eur | {Reason.DEFICIT: {0: -20}}
    taken_back = replace(
        upland, charges_eur=charges_eur, incomes_eur={"upland": upland.income_eur - 20}, neutral_eur=20
    )
    assert "charged -20.00 EUR for deficits" in " ".join(oracle.misplaced_money(changed(upland=taken_back)))
    for reason in (Reason.ADJUSTMENT, Reason.UNOPENED_OFFER):
        charged = replace(upland, charges_eur=upland.charges_eur | {reason: {calm.week.starts_s[1]: -20}})
        assert faults(changed(upland=charged), oracle.unfair_charges)
    for limit_eur, lacking_alerts in ((100, len(Trouble) + 1), (10**6, len(Trouble))):
        week = replace(bad_week(1, 2, 3), town_limit_eur=limit_eur)
        assert len(faults(replace(calm, week=week), oracle.wrong_alerts)) == lacking_alerts


@pytest.mark.heavy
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
    assert not faults(outcome, oracle.wrong_incomes, oracle.misplaced_money, oracle.unfair_charges)
    assert not faults(outcome, oracle.failures_of_report)
    # A deviation has the price at the border, without a cap. So the region that covers it is left with no deficit.
    assert outcome.books["upland"].charged_eur(Reason.DEFICIT) == pytest.approx(0, abs=0.01)
