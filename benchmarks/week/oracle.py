"""Judges a week by the energy that really flowed. It uses none of the code that makes bills.

No load is ever cut off, so there is no real scarcity. Each check yields its faults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import gridaccord as ga
from benchmarks.week.books import Books, Line, chain_folder, read_books
from benchmarks.week.incomes import Due, dues, second_income_eur
from benchmarks.week.mishaps import Mishap, Trouble, Week
from benchmarks.week.running import Observed, run_week
from coordinator.interval.chain.region.charges import Reason
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.services.alerts import Alert
from examples.unattended.files import REGIONS, iso_time
from examples.unattended.physics import BATTERY, ENGINE, HARBOUR, HOUR_S, HYDRO, SOLAR, SQUARE
from gridaccord.report.command import create_report

RESOURCES = {"upland": (HYDRO,), "town": (SQUARE, ENGINE), "coast": (HARBOUR, SOLAR, BATTERY)}
CHEAPEST_OFFER = 5
DEAREST_OFFER = 150
_SIZES_MW = {"upland": 4.0, "town": 3.5, "coast": 2.5}
_PENALTY_PER_MWH = 20
"""Half of the hydro plant's cost."""
_KILLS_GATEWAY = (Trouble.GATEWAY_KILLED, Trouble.COMPUTER_OFF, Trouble.DISK_LOST)
_WH_PER_MWH = 1e6
_ROUNDING_W = 10
_LATE_READING_WH = 1500
"""A gateway reads a meter up to two seconds after the end of an interval. At most this much flows meanwhile."""
_LATE_READINGS_EUR = 1.0
"""The money that such delays can move in a week."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """A week that has run in a folder, with the books of each region."""

    week: Week
    folder: Path
    observed: Observed
    books: dict[str, Books]

    @staticmethod
    def of(week: Week, folder: Path, version: int = NEWEST_VERSION) -> Outcome:
        """Run a week in an empty folder."""
        observed = run_week(week, folder, version)
        return Outcome(week, folder, observed, {region: read_books(folder, region) for region in REGIONS})

    @property
    def lines(self) -> list[Line]:
        return [line for books in self.books.values() for line in books.lines]

    @property
    def dues(self) -> dict[str, Due]:
        return dues(self.week.starts_s, self.books, self.true_wh)

    def true_wh(self, resource: str, from_s: int, until_s: int | None = None) -> float:
        """Return a resource's net injection, by default in one interval."""
        net_wh = self.observed.net_wh
        return net_wh[until_s or from_s + self.week.starts_s.step][resource] - net_wh[from_s][resource]


def unbilled_energy(outcome: Outcome) -> Iterator[str]:
    """Bills add up to the true energy. Only estimates may move energy to another interval."""
    starts_s = outcome.week.starts_s
    for resource in (name for names in RESOURCES.values() for name in names):
        lines = [line for line in outcome.lines if line.resource == resource]
        missing_wh = outcome.true_wh(resource, starts_s.start, starts_s.stop) - sum(line.energy_wh for line in lines)
        if abs(missing_wh) > _LATE_READING_WH:
            yield f"{resource}: the bills differ from the meter by {missing_wh:,.0f} Wh"
        for line in lines:
            true_wh = outcome.true_wh(resource, line.start_s)
            if not line.is_estimated and abs(line.energy_wh - true_wh) > _LATE_READING_WH:
                yield f"{resource} at {iso_time(line.start_s)}: billed {line.energy_wh:,} Wh for {true_wh:,.0f}"


def unfair_prices(outcome: Outcome) -> Iterator[str]:
    for line in outcome.lines:
        place = f"{line.resource} at {iso_time(line.start_s)}"
        if line.energy_wh and not CHEAPEST_OFFER / 2 <= line.price_per_mwh <= 2 * DEAREST_OFFER:
            yield f"{place}: the price is {line.price_per_mwh:,.2f}"
        if abs(line.paid_eur - line.energy_wh / _WH_PER_MWH * line.price_per_mwh) > 0.001:
            yield f"{place}: {line.paid_eur:,.2f} EUR are not its energy times its price"


def rest_eur(outcome: Outcome, region: str) -> float:
    """Return what the other regions have paid, less the region's rent and what its bills have passed on."""
    books = outcome.books[region]
    earned_eur = outcome.dues[region].rent_eur - _lost_uplift_eur(outcome, region)
    return books.neutral_eur + books.charged_eur(Reason.DEFICIT, Reason.UNOPENED_OFFER) - earned_eur


def _lost_uplift_eur(outcome: Outcome, region: str) -> float:
    """Return the shares of uplift that a region has lost with its disk. Its neutral account bears them."""
    if (Trouble.DISK_LOST, region) not in {(mishap.trouble, mishap.organization) for mishap in outcome.week.mishaps}:
        return 0.0
    reasons = (Reason.SIDE_PAYMENT, Reason.SHARE_OF_SIDE_PAYMENTS)
    return sum(books.charged_eur(*reasons) for books in outcome.books.values())


def named_eur(outcome: Outcome, region: str) -> float:
    """Return the money that a region lacks, according to the alerts that its node shows in the end."""
    return sum(alert.amount_micro or 0 for observer, alert in outcome.observed.last_alerts if observer == region) / 1e6


def missing_eur(outcome: Outcome) -> dict[str, float]:
    """Return the money that each region's owners lack to their income by meters and prices."""
    return {region: due.income_eur - outcome.books[region].income_eur for region, due in outcome.dues.items()}


def wrong_incomes(outcome: Outcome) -> Iterator[str]:
    """Each owner has its income by meters and prices, or its node's alerts name the difference."""
    for owner, lacking_eur in missing_eur(outcome).items():
        if not _is_none_or_named(outcome, owner, lacking_eur):
            yield f"{owner}: lacks {lacking_eur:,.2f} EUR, and alerts name {named_eur(outcome, owner):,.2f}"


def wrong_shares(outcome: Outcome) -> Iterator[str]:
    """A region's second owner has its own part of the region's income. The operator thus has the rest."""
    for region, books in outcome.books.items():
        for owner in sorted(books.incomes_eur.keys() - {region}):
            fair_eur = second_income_eur(owner, outcome.week.starts_s, books, outcome.true_wh)
            if abs(books.incomes_eur[owner] - fair_eur) > _LATE_READINGS_EUR:
                yield f"{owner} in {region}: has {books.incomes_eur[owner]:,.2f} EUR, instead of {fair_eur:,.2f}"


def _is_none_or_named(outcome: Outcome, region: str, lacking_eur: float) -> bool:
    return min(abs(lacking_eur), abs(lacking_eur - named_eur(outcome, region))) <= _LATE_READINGS_EUR


def misplaced_money(outcome: Outcome) -> Iterator[str]:
    """Owners get their bills, regions pay each other, and nothing is taken back or left on the way."""
    lost_eur = sum(books.income_eur + books.neutral_eur for books in outcome.books.values())
    if abs(lost_eur) > 0.01:
        yield f"all accounts together have changed by {lost_eur:,.2f} EUR"
    for region, books in outcome.books.items():
        billed_eur = sum(line.paid_eur for line in books.lines) + books.charged_eur(*Reason)
        if abs(books.income_eur - billed_eur) > 0.01:
            yield f"{region}: its bills say {billed_eur:,.2f} EUR, but its account {books.income_eur:,.2f}"
        if not _is_none_or_named(outcome, region, -rest_eur(outcome, region)):
            yield f"{region}: {rest_eur(outcome, region):,.2f} EUR are left after its bills"
        if books.charged_eur(Reason.DEFICIT) < -outcome.dues[region].deficit_eur - _LATE_READINGS_EUR:
            yield f"{region}: its owner was charged {books.charged_eur(Reason.DEFICIT):,.2f} EUR for deficits"


def unfair_charges(outcome: Outcome) -> Iterator[str]:
    """Only the bills of a region that was alone are adjusted.

    Only a killed gateway costs a penalty, in proportion to its resources.
    """
    week = outcome.week
    for start_s in week.starts_s:
        for region, books in outcome.books.items():
            place = f"{region} at {iso_time(start_s)}"
            adjustment_eur = books.charges_eur[Reason.ADJUSTMENT].get(start_s, 0.0)
            if adjustment_eur and start_s not in books.uncoupled_s:
                yield f"{place}: an adjustment of {adjustment_eur:,.2f} EUR, although it was coupled"
            size_mwh = _SIZES_MW[region] * week.starts_s.step / HOUR_S
            penalty_eur = -books.charges_eur[Reason.UNOPENED_OFFER].get(start_s, 0.0)
            if penalty_eur > _PENALTY_PER_MWH * size_mwh * _was_killed(week, region, start_s):
                yield f"{place}: a penalty of {penalty_eur:,.2f} EUR"


def _was_killed(week: Week, region: str, start_s: int) -> bool:
    return any(
        mishap.trouble in _KILLS_GATEWAY and mishap.from_s < start_s < mishap.until_s
        for mishap in week.mishaps
        if mishap.organization == region
    )


def _tells_of(mishap: Mishap, observer: str, alert: Alert) -> bool:
    at_home = {
        Trouble.GATEWAY_STOPPED: "gateway",
        Trouble.GATEWAY_KILLED: "gateway",
        Trouble.FORECAST_ENDED: "forecast",
        Trouble.ENGINE_FAILED: "unit",
        Trouble.RECOVERY_ABANDONED: "silent",
    }
    if mishap.trouble in at_home:
        return observer == mishap.organization and alert.kind == at_home[mishap.trouble]
    return observer != mishap.organization and alert.kind == "peer" and mishap.organization in alert.text


def wrong_alerts(outcome: Outcome) -> Iterator[str]:
    """Each mishap has its alert while it lasts. Before the first mishap, there is none.

    Low collateral is a mishap once the town has spent half of its limit.
    """
    week = outcome.week
    alerts = outcome.observed.alerts
    for mishap in week.mishaps:
        until_s = week.starts_s.stop if mishap.trouble is Trouble.RECOVERY_ABANDONED else mishap.until_s
        meanwhile = ((observer, alert) for time_s, observer, alert in alerts if mishap.from_s <= time_s < until_s)
        if not any(_tells_of(mishap, *shown) for shown in meanwhile):
            yield f"no alert for {mishap}"
    low_s = [time_s for time_s, _, alert in alerts if (alert.kind, alert.subject) == ("collateral_low", "town")]
    troubles_s = [mishap.from_s for mishap in week.mishaps]
    if week.town_limit_eur is not None:
        troubles_s += low_s
        if not low_s and -outcome.books["town"].income_eur >= week.town_limit_eur / 2:
            yield "no alert before the town's collateral runs out"
    for time_s, observer, alert in alerts:
        if all(time_s < trouble_s for trouble_s in troubles_s):
            yield f"{observer} at {iso_time(time_s)}: an alert without a mishap: {alert.text}"


def differences_from_study(outcome: Outcome) -> Iterator[str]:
    """Without mishaps, schedules, prices and incomes are those of the study."""
    starts_s = outcome.week.starts_s
    study = ga.Study(outcome.folder / "grid", day_ahead=True, intervals=len(starts_s)).simulate(coupled=True)
    for line in outcome.lines:
        number = starts_s.index(line.start_s)
        power_w = study.dispatch[line.resource.removeprefix("unit-")].iloc[number] * 1e6
        price = study.prices["harbour" if line.resource in RESOURCES["coast"] else "square"].iloc[number]
        if abs(line.scheduled_w - power_w) > _ROUNDING_W or abs(line.price_per_mwh - price) > 0.01:
            live = f"{line.scheduled_w:,} W at {line.price_per_mwh:.2f}"
            yield f"{line.resource} at {iso_time(line.start_s)}: {live}, instead of {power_w:,.0f} W at {price:.2f}"
    for region, books in outcome.books.items():
        income_eur = sum(study.payments[name.removeprefix("unit-")].sum() for name in RESOURCES[region])
        if abs(books.income_eur - income_eur) > _LATE_READINGS_EUR:
            yield f"{region}: {books.income_eur:,.2f} EUR, but {income_eur:,.2f} in the study"


def failures_of_report(outcome: Outcome) -> Iterator[str]:
    """Run `gridaccord report` on the ledgers of all regions together."""
    chains = outcome.folder / "audit" / "chains"
    chains.mkdir(parents=True)
    for chain in ("hub", *REGIONS):
        (chains / chain).symlink_to(chain_folder(outcome.folder.resolve(), chain))
    verification, _ = create_report(chains.parent, lambda _: None)
    yield from map(str, verification.failures)


CHECKS: dict[str, Callable[[Outcome], Iterator[str]]] = {
    "all metered energy is billed once": unbilled_energy,
    "prices lie between half the cheapest and twice the dearest offer": unfair_prices,
    "each owner has its income by meters and prices, or an alert": wrong_incomes,
    "the owners of a region have their own shares": wrong_shares,
    "the money reaches the other side": misplaced_money,
    "adjustments and penalties are fair": unfair_charges,
    "each mishap raises its alert": wrong_alerts,
    "a calm week equals the study": differences_from_study,
    "the report verifies": failures_of_report,
}
