"""Gives the schedules of a run to the security check. An insecure run can have followed all rules, and is verified."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from actors.fleet.roles import registered_identities
from coordinator.interval.statements.schedules import Curve
from gridaccord.results.collect import RunRecord, complete_manifest
from gridaccord.results.collect.with_feeders import with_feeders
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.production import known_stores, sites_of, trusted_market
from gridaccord.results.table_files import FOLDER, write_rows
from gridaccord.results.tables import SECURITY_TABLES, Row
from gridaccord.results.whole_grid import with_terminals_last
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord.simulation.incidents.facts import Roster
from gridaccord.simulation.security.check import CheckedInterval, FinalDispatch, SecurityCheck
from gridaccord.simulation.security.responders import ResponderRanges
from topology.lost_infeed import with_opened

_NO_OFFER = Curve(0, ())


class RunSecurity:
    """Checks the intervals that have an outcome on the whole grid."""

    def __init__(self, record: RunRecord, *, for_ac: bool) -> None:
        market = trusted_market(record.folder.path)
        stores = known_stores(record.folder.path, record.regions)
        resources = {name: resource for region in record.regions for name, resource in region.resources.items()}
        buses = {*record.study.grid.network.bus_ids}
        identities = registered_identities(resources, buses, stores, market.identities if market else {})
        roster = Roster(identities, record.study.rules, stores, market.case if market else None)
        days = (day for region in record.regions for day in region.day_ahead.days.values())
        planned = {unit.name for day in days for unit in day.planned.assets.units}
        self._record = record
        self._names = roster.names
        self._of_case = {timed.start_s: timed for timed in market.intervals} if market else {}
        self._check = SecurityCheck(roster, ResponderRanges(roster, planned) if market else None, for_ac=for_ac)

    @staticmethod
    def of(record: RunRecord, *, for_ac: bool = False) -> RunSecurity | None:
        """Return None if the market ignores outages, or if the folder lacks the whole grid."""
        return RunSecurity(record, for_ac=for_ac) if record.outcomes and record.study.grid.network.security else None

    def checked(self, ended: EndedInterval) -> CheckedInterval:
        interval = ended.interval
        then = self._record.at(ended)
        whole = then.study.grid
        opened = whole.branches_of(ended.ties_out)
        curves = {name: curve for region in then.regions for name, curve in region.offers.get(interval, {}).items()}
        rows = (row for region in then.regions for row in region.schedules[interval].schedule.rows)
        power_w = {row.resource: row.power_w for row in rows}
        sites = sites_of(then.regions)
        outcome = self._record.outcomes[interval]
        network = with_opened(whole.network, opened)
        network, place_of_site, branches = with_terminals_last(network.with_shares(outcome.shares))
        dispatch = FinalDispatch(
            network=network,
            site=place_of_site[[then.study.site(sites[name]) for name in self._names]],
            offers=Book.of_curves([curves.get(name, _NO_OFFER) for name in self._names]),
            power_w=np.array([power_w.get(name, 0) for name in self._names], dtype=np.float64),
            flow_w=np.delete(outcome.flow_w, opened)[branches],
            link_w=np.array(ended.agreement.outcome.link_w if ended.agreement else (), dtype=np.float64),
        )
        timed = self._of_case.get(interval.start_s) or MarketInterval("", interval.start_s, interval.duration_s)
        return self._check.checked(timed, dispatch)


def write_security_check(record: RunRecord) -> dict[str, int]:
    """Write the tables of the security check, if the run has one. Return the number of rows of each."""
    record = with_feeders(record)
    if (security := RunSecurity.of(record)) is None:
        return {}
    counts = write_rows(record.folder.path / FOLDER, SECURITY_TABLES, _named_rows(record, security))
    return complete_manifest(record.folder.path, counts)


def _named_rows(record: RunRecord, security: RunSecurity) -> Iterator[tuple[str, Row]]:
    for ended in record.hub.ended:
        if ended.interval in record.outcomes:
            start_ms = ended.interval.start_s * 1000
            checked = security.checked(ended)
            yield "security_intervals", (start_ms, *checked.coverage)
            yield from (("security_violations", (start_ms, *violation)) for violation in checked.violations)
