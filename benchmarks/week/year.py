"""Runs a market twice in intervals of a day: with the calendar of upkeep, and with nothing that needs upkeep.

In the first run, certificates and authorities would end two days before the market does. The second run has lasting
certificates, forecasts and credit.

Both runs skip the same quiet weeks, as if all computers were suspended. The power flows on, and is billed afterwards.
Each check yields its faults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

from actors.virtual_time.clock import Clock
from benchmarks.week.books import read_incomes_eur
from benchmarks.week.commands import edited
from benchmarks.week.consortium import simulated_consortium
from benchmarks.week.founding import TERMS, found, region_file, write_files
from benchmarks.week.market_upkeep import FORECAST_DAYS
from benchmarks.week.mishaps import GATE_CLOSURE_S, OPENS_S, Week
from benchmarks.week.noon_grid import NOON_S, NoonGrid
from benchmarks.week.operators import Operators
from benchmarks.week.retention import Retention
from benchmarks.week.upkeep import CALENDAR, Task, busy_days
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.market.offers import MICRO
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.setup import certificates
from examples.unattended.files import ORGANIZATIONS, REGIONS, iso_time, write_forecasts
from examples.unattended.physics import DAY_S, ENGINE, HOUR_S, RATED_W

_OPENS_S = OPENS_S + NOON_S
_LASTING_CREDIT = "10000000 EUR"
_SHORTEST_EPOCH = 10
_ROUNDING_W = 10
_CENT_EUR = 0.01
_USUAL_RETENTION_DAYS = 92
"""A shorter retention needs a shorter window for corrections."""


@dataclass(frozen=True, slots=True)
class Year:
    """The results of a run. Incomes leave out bank payments and payouts. An alert has its day and its observer."""

    days: int
    set_points_w: dict[tuple[int, str], float]
    incomes_eur: dict[str, float]
    alerts: list[tuple[int, str, Alert]]
    performed: list[str]


def _write_files(folder: Path, starts_s: range) -> None:
    """Write the files of a market without daily plans, because a day has only one interval."""
    write_files(Week(0, starts_s), folder)
    for region in REGIONS:
        with edited(folder / f"{region}.yaml") as settings:
            del settings["plan"]
            if ENGINE in settings["devices"]:
                settings["devices"][ENGINE]["offer"] = {"steps": [{"power_w": RATED_W[ENGINE], "price_per_mwh": 90}]}


def _found_for_upkeep(folder: Path, days: int) -> None:
    valid_days = days - 2
    write_forecasts(folder, range(_OPENS_S, _OPENS_S + FORECAST_DAYS * DAY_S, DAY_S))
    with edited(folder / TERMS) as terms:
        terms["certificate_days"] = valid_days
        for chain in terms["chains"]:
            # The skipped time has no blocks, so epochs of the usual length would never end.
            chain["epoch_length"] = max(_SHORTEST_EPOCH, days // 10)
    with patch.object(certificates, "AUTHORITY_DAYS", valid_days):
        found(folder, NEWEST_VERSION - 1)


def _found_to_last(folder: Path, days: int) -> None:
    write_forecasts(folder, range(_OPENS_S, _OPENS_S + (days + FORECAST_DAYS) * DAY_S, DAY_S))
    with edited(folder / TERMS) as terms:
        terms["certificate_days"] = certificates.AUTHORITY_DAYS
        hub, *regions = terms["chains"]
        hub["validators"] = ["exchange"]  # This saves CPU time.
        for chain in regions:
            chain["limits"]["EUR"] = _LASTING_CREDIT
    for region in REGIONS:
        with edited(region_file(folder, region)) as settings:
            for account in settings["accounts"]:
                account["credit_limit"] = _LASTING_CREDIT
    found(folder, NEWEST_VERSION)


def _begin_day(operators: Operators, start_s: int) -> None:
    if start_s > operators.today_s + DAY_S:
        operators.wake_at(start_s - HOUR_S)
    operators.today_s = start_s
    operators.skip_to(start_s - GATE_CLOSURE_S, within_s=GATE_CLOSURE_S - 1)
    operators.skip_to(start_s)


def _keep_up(operators: Operators, tasks: dict[str, Task]) -> None:
    """Finish yesterday's tasks, and perform today's."""
    operators.skip_to(operators.today_s + HOUR_S)
    while operators.tomorrow:
        operators.tomorrow.pop()()
    for name, task in tasks.items():
        operators.consortium.log.info("upkeep", task=name)
        task.perform(operators)
    operators.watch()


def run_year(days: int, folder: Path, *, has_upkeep: bool, retention: Retention | None = None) -> Year:
    """Run a market in a new folder. A `retention` is measured at twice its length, and at the end."""
    starts_s = range(_OPENS_S, _OPENS_S + days * DAY_S, DAY_S)
    clock = Clock(_OPENS_S - HOUR_S)
    grid = NoonGrid(clock.now_s())
    performed: list[str] = []
    _write_files(folder, starts_s)
    if retention and retention.days < _USUAL_RETENTION_DAYS:
        with edited(folder / TERMS) as terms:
            for chain in terms["chains"]:
                chain["parameters"] = {"late_limit_s": str((retention.days - 2) * DAY_S // 2)}
    with simulated_consortium(folder, grid, clock, seed=0) as (consortium, loop):
        (_found_for_upkeep if has_upkeep else _found_to_last)(folder, days)
        operators = Operators(consortium, loop, clock, grid)
        operators.today_s = _OPENS_S
        if retention:
            for organization in ORGANIZATIONS:
                retention.configure(consortium.home(organization))
        operators.run(consortium.start_all())
        operators.watch()
        with operators.at_terminals():
            for day in busy_days(days):
                _begin_day(operators, starts_s[day])
                tasks = {name: task for name, task in CALENDAR.items() if has_upkeep and day in task.days(days)}
                if tasks or operators.tomorrow:
                    _keep_up(operators, tasks)
                    performed += tasks
                if retention:
                    retention.remember(operators)
                    if day >= 2 * retention.days and not (retention.measured or tasks):
                        retention.measure(operators, day)
            _begin_day(operators, starts_s.stop)
            if retention:
                retention.measure(operators, days)
    incomes_eur = {
        f"{region}:{owner}": income_eur - operators.credited_micro[f"{region}:{owner}"] / MICRO
        for region in REGIONS
        for owner, income_eur in read_incomes_eur(folder, region).items()
    }
    alerts = [((start_s - _OPENS_S) // DAY_S, observer, alert) for start_s, observer, alert in operators.alerts]
    return Year(days, grid.changes_w, incomes_eur, alerts, performed)


def changed_set_points(kept_up: Year, untouched: Year) -> Iterator[str]:
    powers_w = dict.fromkeys(RATED_W, 0.0)
    expected_w = dict(powers_w)
    for time_s, device in sorted(kept_up.set_points_w.keys() | untouched.set_points_w.keys()):
        powers_w[device] = kept_up.set_points_w.get((time_s, device), powers_w[device])
        expected_w[device] = untouched.set_points_w.get((time_s, device), expected_w[device])
        if abs(powers_w[device] - expected_w[device]) > _ROUNDING_W:
            yield f"{device} at {iso_time(time_s)}: {powers_w[device]:,.0f} W, instead of {expected_w[device]:,.0f}"


def changed_incomes(kept_up: Year, untouched: Year) -> Iterator[str]:
    for owner, expected_eur in untouched.incomes_eur.items():
        if abs(kept_up.incomes_eur[owner] - expected_eur) >= _CENT_EUR:
            yield f"{owner}: {kept_up.incomes_eur[owner]:,.2f} EUR, instead of {expected_eur:,.2f}"


def unannounced_alerts(kept_up: Year, untouched: Year) -> Iterator[str]:
    """Tasks announce their alerts. A skipped stretch explains only alerts that the untouched market has too."""
    days = busy_days(untouched.days)
    after_skips = {later + shift for earlier, later in pairwise(days) if later > earlier + 1 for shift in (0, 1)}
    explained = set()
    for day, observer, alert in dict.fromkeys(untouched.alerts):
        if day in after_skips and alert.kind is Kind.METER:
            explained.add((day, observer, alert.kind, alert.subject))
        else:
            yield f"{observer} on day {day} without upkeep: {alert.text}"
    for day, observer, alert in dict.fromkeys(kept_up.alerts):
        is_announced = any(task.announces(alert.kind, day, kept_up.days) for task in CALENDAR.values())
        if not is_announced and (day, observer, alert.kind, alert.subject) not in explained:
            yield f"{observer} on day {day}: {alert.text}"


YEAR_CHECKS: dict[str, Callable[[Year, Year], Iterator[str]]] = {
    "upkeep changes no set point": changed_set_points,
    "upkeep changes no owner's money": changed_incomes,
    "only announced alerts appear": unannounced_alerts,
}
