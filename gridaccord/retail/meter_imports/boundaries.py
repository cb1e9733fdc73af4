"""Tells whether values that are left out beyond a period cast doubt on the registers at its boundaries."""

from __future__ import annotations

from coordinator.extensions.retail.courses import UNKNOWN
from coordinator.extensions.retail.records import FOREVER_S, Month
from coordinator.ledger.errors import Flaw
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.meter_imports.importing import LeftOut
from gridaccord.retail.meter_imports.own_meters import time_text


def affects_boundary(values: LeftOut, ledger: Ledger, month: Month) -> bool:
    """Return whether values contradict the period's opening or closing register, or would have taken its place."""
    course = ledger.course(values.register, month.from_s, FOREVER_S)
    if values.last <= time_text(month.from_s):
        opening = course[course["at_s"] <= month.from_s][-1:]
        return any(mark["after_wh"] != UNKNOWN and time_text(int(mark["at_s"])) <= values.last for mark in opening)
    earlier = course[course["at_s"] < month.until_s]
    if not len(earlier) or earlier["after_wh"][-1] == UNKNOWN:
        return False
    later_s = course["at_s"][len(earlier) :].tolist()
    # Either side of a fall may be wrong, so the closing register needs a later one that confirms it.
    confirming_s = later_s[1:] if values.code == Flaw.BACKWARDS else later_s
    return not confirming_s or values.first <= time_text(confirming_s[0])
