"""The security check of a study or a run as data frames, from which its verdict follows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import pandas as pd

from gridaccord.simulation.security.verdict import Coverage, SecurityLog, Violation, ac_failures

_TYPES = {"secured": bool, "flow_mw": float, "limit_mw": float, "excess_mw": float}


@dataclass(frozen=True, eq=False, repr=False)
class SecurityResult:
    """The check of a dispatch against all outages. The frames have the columns of a run's tables `security_*`."""

    intervals: pd.DataFrame
    """The number of outages that were checked in each interval."""
    violations: pd.DataFrame
    """A row for each interval, outage and overloaded branch, and for each outage after which power is missing."""
    failed_in_ac: Sequence[str] = ()
    """The outages after which the AC check finds a broken limit, or no solution."""
    intact_fails_in_ac: bool = False
    solved_in_ac: int | None = None

    def __repr__(self) -> str:
        return f"SecurityResult(verdict={self.verdict!r}, findings={self.findings!r})"

    @cached_property
    def summary(self) -> dict[str, Any]:
        """The object that commands print as `security` with `--json`."""
        log = SecurityLog()
        violations = ((start, Violation(*cells)) for start, *cells in self.violations.itertuples())
        log.add(Coverage(*map(int, self.intervals.max().fillna(0))), violations)
        return log.summary(self.failed_in_ac, self.intact_fails_in_ac, self.solved_in_ac)

    @property
    def verdict(self) -> str:
        """`secure`, `NOT secure`, or `secure in part` if only outages that the market leaves out do harm.

        It is `secure where checked` in place of `secure` if some branches have no limit after an outage.
        """
        return str(self.summary["verdict"])

    @property
    def is_secure(self) -> bool:
        """True if the verdict is `secure`."""
        return bool(self.summary["is_secure"])

    @property
    def findings(self) -> list[str]:
        """The reasons for the verdict, as commands print them."""
        return list(self.summary["findings"])


def security_result(
    index: pd.Index, checked: Sequence[tuple[Coverage, Sequence[Violation]]], ac_summary: Mapping[str, Any] | None
) -> SecurityResult:
    """Return the frames of the intervals that start at the `index`."""
    starts = index.repeat([len(violations) for _, violations in checked])
    rows = [violation for _, violations in checked for violation in violations]
    types = dict.fromkeys(Violation._fields, str) | _TYPES
    intervals = pd.DataFrame([coverage for coverage, _ in checked], index)
    return SecurityResult(intervals, pd.DataFrame(rows, starts, list(types)).astype(types), *ac_failures(ac_summary))
