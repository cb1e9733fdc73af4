"""Stores the diagnostics of each period in its folder, for the supplier, for later runs, and for `send`.

The files concern all customers, so no page, e-mail or web route may have them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from coordinator.extensions.retail.records import Month
from coordinator.ledger.storage.files import replace_file
from gridaccord.retail import codes
from gridaccord.retail.invoices.ledger import SUPPLIER, InvoiceError, Ledger
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord_base.diagnostics import Code, Diagnostic, records, restored
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format
from gridaccord_base.verdicts import Strictness

DIAGNOSTICS = "diagnostics"
_FORMAT = Format("invoice-diagnostics")
_CHANGES = (codes.PAYMENT_CORRECTED, codes.READINGS_TAKEN_BACK, codes.METER_FILES_REMOVED)
"""Only the run that records such a change can see it."""


class Review(NamedTuple):
    """The diagnostics of one run for some `customers`, or else for all, and the entries of its `accept`."""

    customers: Sequence[str]
    diagnostics: Sequence[Diagnostic]
    accept: Collection[str]

    @property
    def accepted(self) -> list[Diagnostic]:
        return list(filter(Strictness(accept=self.accept).accepts, self.diagnostics))


class Findings:
    """One stored file: the runs that stand behind a period's invoices, and a later try that has failed."""

    def __init__(self, file: Path) -> None:
        """Raises GridAccordError."""
        self._file = file
        stored = _FORMAT.read_json(file) if file.exists() else {"runs": [], "failed_try": []}
        self.terms: str | None = stored.get("terms")
        """The `terms_digest` of the last run that took the terms as new, not as a correction. 0.7.0 stored none."""
        try:
            self._reviews = [
                Review(run["customers"], list(map(restored, run["diagnostics"])), run["accept"])
                for run in stored["runs"]
            ]
            self._failed_try = list(map(restored, stored["failed_try"]))
        except KeyError, TypeError, ValueError:
            raise InvoiceError(f"{file}: is damaged; restore it, or delete it and invoice its period again") from None

    @staticmethod
    def of(folder: Path, period: str) -> Findings:
        return Findings(folder / DIAGNOSTICS / f"{period}.json")

    def reviews_of(self, customers: Collection[str]) -> tuple[list[Review], set[str]]:
        """Return the latest runs that have covered some customers, and the customers that none has covered."""
        uncovered = set(customers)
        reviews = []
        for review in reversed(self._reviews):
            if covered := uncovered.intersection(review.customers or customers):
                reviews.append(review)
                uncovered -= covered
        return reviews, uncovered

    def latest(self, *wanted: Code) -> list[Diagnostic]:
        """Return the last run's diagnostics with these codes."""
        return _with_codes(self._reviews[-1].diagnostics if self._reviews else (), wanted)

    def changes(self) -> list[Diagnostic]:
        """Return the changes that earlier runs and tries for this period have recorded."""
        return [*self.latest(*_CHANGES), *_with_codes(self._failed_try, _CHANGES)]

    def add(self, review: Review) -> None:
        """Store a run in the place of those whose customers it covers."""
        others = (old for old in self._reviews if not old.customers or {*old.customers} - {*review.customers})
        self._reviews = [*others, review] if review.customers else [review]
        self._failed_try = []
        self._save()

    def set_terms(self, digest: str) -> None:
        self.terms = digest
        self._save()

    def add_failed_try(self, diagnostics: Sequence[Diagnostic]) -> None:
        if diagnostics or self._failed_try:
            self._failed_try = list(diagnostics)
            self._save()

    def forget(self, subjects: set[str]) -> None:
        """Remove the diagnostics that are only about these subjects."""

        def others(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
            return [entry for entry in diagnostics if not entry.subjects or not subjects.issuperset(entry.subjects)]

        self._reviews = [review._replace(diagnostics=others(review.diagnostics)) for review in self._reviews]
        self._failed_try = others(self._failed_try)
        self._save()

    def _save(self) -> None:
        runs = [
            {"customers": customers, "accept": list(accept), "diagnostics": records(dict.fromkeys(diagnostics))}
            for customers, diagnostics, accept in self._reviews
        ]
        content = _FORMAT.stamped({"runs": runs, "failed_try": records(dict.fromkeys(self._failed_try))})
        self._file.parent.mkdir(0o700, exist_ok=True)
        replace_file(self._file, json_text(content | {"terms": self.terms}, indent=1).encode())


def terms_digest(folder: Path, tariffs: TariffFile, period: Month) -> str:
    """Return a hash of today's prices, sender and hourly shares for a period."""
    digest = hashlib.sha256(tariffs.price_list(period).encode())
    for name, community in tariffs.communities.items():
        digest.update(tariffs.community(name, SUPPLIER, period).encode())
        if community.shares and (folder / community.shares).is_file():
            digest.update((folder / community.shares).read_bytes())
    return digest.hexdigest()


def are_terms_for_later(folder: Path, ledger: Ledger, tariffs: TariffFile, period: Month) -> bool:
    """Return whether `invoice` has seen today's terms, and kept those of this period or begun a later one with them."""
    for other in map(tariffs.month, ledger.books.periods(ledger.supplier)):
        if other.from_s >= period.from_s:
            findings = Findings.of(folder, other.name)
            is_assumed = findings.terms is None and (other != period or findings.latest(codes.PRICES_KEPT))
            if is_assumed or findings.terms == terms_digest(folder, tariffs, other):
                return True
    return False


def _with_codes(diagnostics: Iterable[Diagnostic], wanted: Sequence[Code]) -> list[Diagnostic]:
    names = {code.name for code in wanted}
    return [diagnostic for diagnostic in diagnostics if diagnostic.code in names]
