"""The terms of a contract as text, for its parties."""

from __future__ import annotations

from datetime import UTC, datetime

from coordinator.extensions.contracts.terms import PPM, Terms
from coordinator.market.offers import MICRO
from coordinator.settings.contract_file import runs_as_typed
from gridaccord_base.text import printable

_OPTIONAL_TERMS = ("from_bus", "bus", "payer_region", "payee_region", "currency")


def described_for_party(terms: Terms) -> str:
    """Describe a contract as its author typed it, but only if that is what the chain runs."""
    mismatch = ""
    if terms.pays and runs_as_typed(terms):
        values = ", ".join(f"{name} {text}" for name, text in terms.quantities)
        checked = "checked: these terms give exactly the formula that the chain runs"
        return _in_full(terms, f"pays: {terms.pays}", values, f"zone: {terms.zone}", checked)
    if terms.pays:
        mismatch = (
            "CAUTION: the chain runs the terms above. The typed terms differ, or their zone has changed its rules"
        )
    offsets = " or ".join(dict.fromkeys(f"UTC{offset.offset_s / 3600:+g}" for offset in terms.offsets))
    unchecked = "the units are not checked: money counts in millionths, energy in Wh, and prices are per MWh"
    return _in_full(terms, terms.formula, _integers(terms), f"local time: {offsets or 'UTC'}", unchecked, mismatch)


def _integers(terms: Terms) -> str:
    return ", ".join(f"{name} {value}" for name, value in terms.values)


def _in_full(terms: Terms, formula: str, values: str, *remarks: str) -> str:
    """Describe a contract in full, so that nobody overlooks terms such as the collateral or the notice period."""
    meter, *others = terms.resources
    period = " to ".join(datetime.fromtimestamp(at_s, UTC).isoformat() for at_s in (terms.from_s, terms.until_s))
    sides = ((terms.payer, terms.payer_collateral), (terms.payee, terms.payee_collateral))
    lines = (
        f"{terms.name}: {terms.payer} pays {terms.payee}",
        formula,
        values,
        f"{period}, meter {meter}",
        f"covers {terms.covers_ppm * 100 / PPM:g} % of the meter" if terms.covers_ppm else "",
        f"uses the energy of {', '.join(others)} as well" if others else "",
        _baseline(terms),
        *(f"{key}: {getattr(terms, key)}" for key in _OPTIONAL_TERMS if getattr(terms, key)),
        *(f"{name} deposits {amount / MICRO:,.2f}" for name, amount in sides if amount),
        f"notice: {terms.notice_s / 86_400:g} days",
        *remarks,
    )
    return "\n  ".join(printable(line) for line in lines if line)


def _baseline(terms: Terms) -> str:
    noticed = datetime.fromtimestamp(terms.noticed_s, UTC).isoformat()
    return f"baseline: mean of the last {terms.baseline_days} days before {noticed}" if terms.baseline_days else ""
