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
        "devices": "run-on-another-machine",
        "founding": "make-keys agree-on-terms prepare-your-part name-your-approvers start-your-node make-a-mirror"
        " connect-your-devices run-it-for-real",
        "members": "keep-signing-keys-in-a-token give-the-gateway-a-key-that-cannot-pay use-your-companys-authority"
        " encrypt-backups",
        "money": "require-two-people-for-large-payments",
        "operate": "run-as-a-service keep-a-mirror",
    },
    "describes, and has no steps": {
        "devices": "name-the-meters pass-on-export-and-import-limits know-what-happens-after-a-failure",
        "founding": "know-what-one-validator-risks practise-without-the-clock",
        "members": "protect-the-keys",
        "money": "what-one-key-can-still-do what-needs-approval",
        "operate": "what-waits-for-the-mirror recover-a-node keep-the-calendar-of-upkeep",
    },
    "is done by the node itself": {"operate": "forget-old-blocks"},
    "is the market's business, and changes its results": {
        "devices": "import-a-file send-prices-with-openadr send-readings-from-your-own-program",
        "founding": "read-your-bill let-a-community-join take-part-without-a-node",
        "members": "let-a-region-join",
        "money": "pay prove-an-account agree-on-a-contract sell-and-claim-certificates-of-origin",
        "trade": "trade-an-hour verify-a-bill plan-a-day prepare-the-forecast plan-by-the-clock"
        " start-stop-or-hold-a-unit when-a-plan-fails",
    },
    "follows a disaster that has stopped a chain, or its large payments": {
        "money": "thaw-a-frozen-region settle-stray-money replace-an-approvers-lost-key",
        "operate": "recover-a-chain recover-a-region-with-one-validator promote-the-mirror",
    },
}
"""The sections of the operator's guides that have no row in the calendar, by reason and guide."""
ROWS = rows("guides/operate", "Task")
TASKS = [re.match(r"\[(.*?)\]", row[0])[1] for row in ROWS]


def test_the_operators_have_the_calendar_of_the_manual():
    assert sorted(TASKS) == sorted(CALENDAR)


@pytest.mark.parametrize("guide", sorted({guide for guides in NO_UPKEEP.values() for guide in guides}))
def test_each_section_of_a_guide_has_a_row_or_a_reason(guide):
    headings = re.findall(r"^##+ (.*)", prose(DOCS / "guides" / f"{guide}.md"), re.MULTILINE)
    sections = {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
    links = " ".join(cell for row in ROWS for cell in row).replace("(#", "(operate.md#")
    in_calendar = set(re.findall(rf"\({guide}\.md#([\w-]+)\)", links))
    judged = {anchor for guides in NO_UPKEEP.values() for anchor in guides.get(guide, "").split()}
    assert sections - in_calendar == judged, "link the section from a row of the calendar, or add it to NO_UPKEEP"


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
