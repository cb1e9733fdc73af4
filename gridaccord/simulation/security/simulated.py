"""Gives the dispatches of a market in memory to the security check."""

from __future__ import annotations

from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.incidents.log import IncidentLog, Kind
from gridaccord.simulation.incidents.nameplates import note_nameplates_after_outages
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.security.check import CheckedInterval, FinalDispatch, SecurityCheck
from gridaccord.simulation.security.responders import ResponderRanges
from gridaccord.simulation.security.verdict import SecurityLog
from gridaccord.simulation.setting import Setting


def note_missing_pickup(log: IncidentLog, timed: MarketInterval, checked: CheckedInterval) -> None:
    """Note the power that nobody would replace after secured outages. Studies and runs share this."""
    missing_mw = {row.outage: row.excess_mw for row in checked.violations if row.secured and not row.branch}
    cause = "the responders lack room, so prices include its penalty, or the outage leaves no responder"
    log.add(Kind.MISSING_PICKUP, timed, missing_mw, {cause: []})


class SimulatedSecurity:
    """Checks the intervals of a market that has `security`."""

    def __init__(self, setting: Setting, log: IncidentLog, *, for_ac: bool = False) -> None:
        """The `log` gets missing power and exceeded nameplates after secured outages, which the market cannot show."""
        ranges = ResponderRanges.of(setting)
        self._check = SecurityCheck(ranges.roster, ranges, for_ac=for_ac)
        self._roster = ranges.roster
        self._site = setting.site
        self._log = log
        self.findings = SecurityLog()

    @staticmethod
    def of(setting: Setting, log: IncidentLog, *, for_ac: bool) -> SimulatedSecurity | None:
        return SimulatedSecurity(setting, log, for_ac=for_ac) if setting.market.case.grid.security else None

    def checked(self, timed: MarketInterval, outcome: ClearedOutcome) -> CheckedInterval:
        cleared = outcome.cleared
        powers_w = cleared.power_w, cleared.flow_w, cleared.link_w
        dispatch = FinalDispatch(cleared.solved_network, self._site, outcome.book, *powers_w, cleared.limits)
        checked = self._check.checked(timed, dispatch)
        self.findings.add(checked.coverage, ((timed.shown_start, violation) for violation in checked.violations))
        note_missing_pickup(self._log, timed, checked)
        note_nameplates_after_outages(self._log, self._roster, timed, checked.secured_loadings())
        return checked
