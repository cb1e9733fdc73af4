"""Operators perform each row of the calendar of upkeep, and the market does not notice."""

import re
from dataclasses import replace

import pytest

from benchmarks.week.upkeep import CALENDAR, FEWEST_DAYS
from benchmarks.week.year import YEAR_CHECKS, changed_incomes, changed_set_points, run_year, unannounced_alerts
from coordinator.node.services.alerts import Alert, Kind
from tests.docs.pages import DOCS
from tests.docs.test_reference import rows
from tests.docs.test_site import prose
from tests.support.shortcuts import shortcuts

NO_UPKEEP = {
    "is done once, before the market runs": {
        "consortium": "create-it",
        "founding": "make-keys agree-on-terms prepare-your-part name-your-approvers start-your-node make-a-mirror"
        " connect-your-devices run-it-for-real",
        "gateway": "run-on-another-machine",
        "market-interval": "set-up-the-market",
        "meters": "let-a-gateway-sign-a-batch-once",
        "mirror": "make-the-mirror",
        "operate": "run-as-a-service",
    },
    "describes, and has no steps": {
        "consortium": "know-which-changes-are-refused",
        "founding": "know-what-one-validator-risks",
        "gateway": "read-meters-over-mqtt pass-on-export-and-import-limits know-what-happens-after-a-failure",
        "meters": "name-the-meters",
        "mirror": "what-waits-for-the-mirror check-that-it-could-take-over",
    },
    "is the market's business, and changes its results": {
        "founding": "read-your-bill",
        "market-interval": "offer close-the-gate read-and-verify-the-bills",
        "meters": "import-a-file send-readings-from-your-own-program",
        "new-terms": "let-a-region-join",
        "pay": "pay prove-an-account-or-a-payment pay-between-regions",
    },
    "follows a disaster that has stopped a chain": {
        "mirror": "go-on-without-the-mirror promote-the-mirror if-the-old-machine-returns",
        "operate": "recover",
        "pay": "thaw-a-frozen-region settle-stray-money",
        "recover": "go-on-from-the-backups answer-the-commands-messages recover-a-region-with-one-validator"
        " recover-a-hub-that-has-lost-its-blocks finish-what-you-have-begun",
    },
    "serves the common authority of `init`": {"operate": "extend-the-certificate-authority"},
    "needs an earlier release, as in tests/releases": {
        "upgrade": "consortia runs-sweeps-and-invoices corrected-results migrate-a-consortium-of-format-2 programs",
    },
}
"""The sections of the operator's guides that have no row in the calendar, by reason and guide."""
ROWS = rows("guides/upkeep", "Task")
TASKS = [re.match(r"\[(.*?)\]", row[0])[1] for row in ROWS]


def test_the_operators_have_the_calendar_of_the_manual():
    assert sorted(TASKS) == sorted(CALENDAR)


@pytest.mark.parametrize("guide", sorted({guide for guides in NO_UPKEEP.values() for guide in guides}))
def test_each_section_of_a_guide_has_a_row_or_a_reason(guide):
    headings = re.findall(r"^##+ (.*)", prose(DOCS / "guides" / f"{guide}.md"), re.MULTILINE)
    sections = {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
    in_calendar = {anchor for row in ROWS for anchor in re.findall(rf"\({guide}\.md#([\w-]+)\)", " ".join(row))}
    judged = {anchor for guides in NO_UPKEEP.values() for anchor in guides.get(guide, "").split()}
    assert sections - in_calendar == judged, "link the section from a row of upkeep.md, or add it to NO_UPKEEP"


@pytest.fixture(scope="module")
def years(tmp_path_factory):
    with shortcuts():
        return [run_year(FEWEST_DAYS, tmp_path_factory.mktemp("year"), has_upkeep=has) for has in (True, False)]


@pytest.mark.heavy
def test_the_whole_calendar_changes_nothing_in_the_market(years):
    kept_up, untouched = years
    assert (set(kept_up.performed), untouched.performed) == (set(TASKS), [])
    assert [fault for check in YEAR_CHECKS.values() for fault in check(kept_up, untouched)] == []
    # The town takes 1.26 MW +- 10 % at 40 or 60 EUR/MWh.
    assert 1.13 * 40 < -kept_up.incomes_eur["town:town"] / (24 * FEWEST_DAYS) < 1.39 * 60
    assert {Kind.CERTIFICATE_URGENT, Kind.AUTHORITY_URGENT, Kind.READINGS} <= {
        alert.kind for *_, alert in kept_up.alerts
    }


@pytest.mark.heavy
def test_the_checks_notice_a_safe_state_two_cents_and_a_reminder_that_stays(years):
    kept_up, untouched = years
    disturbed = replace(
        kept_up,
        set_points_w=kept_up.set_points_w | {(max(kept_up.set_points_w)[0] + 1, "unit-hydro"): 0},
        incomes_eur=kept_up.incomes_eur | {"coast:exchange": kept_up.incomes_eur["coast:exchange"] + 0.02},
        alerts=[(FEWEST_DAYS - 1, "town", Alert(Kind.CERTIFICATE, "the certificate expires"))],
    )
    for check in (changed_set_points, changed_incomes, unannounced_alerts):
        assert len(list(check(disturbed, untouched))) == 1
