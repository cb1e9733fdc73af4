"""The calendar of docs/guides/operate.md, with the days on which the simulated operators perform each row."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from benchmarks.week import market_upkeep, node_upkeep
from benchmarks.week.operators import Operators
from coordinator.node.services.alerts import Kind

YEAR_DAYS = 400
FEWEST_DAYS = 8
"""With fewer days, two nodes would lose their records within one epoch."""
_MONTHLY = range(30, YEAR_DAYS, 30)
_QUARTERLY = range(0, YEAR_DAYS, 120)
_DAYS_TO_RELEASE = 2
"""An exchange is recorded a day late, and the gateway delivers the held reading with that of the next day."""


@dataclass(frozen=True, slots=True)
class Task:
    """The `reminders` are alerts that ask for the task, and end with it. The task itself raises its `alerts`."""

    perform: Callable[[Operators], None]
    days_of_year: Sequence[int]
    reminders: tuple[Kind, ...] = ()
    alerts: tuple[Kind, ...] = ()

    def days(self, total_days: int) -> set[int]:
        """Return the task's days in a year that is shortened. The last day stays free, to show the effects."""
        return {day * (total_days - 1) // (YEAR_DAYS - 1) for day in self.days_of_year}

    def announces(self, kind: Kind, day: int, total_days: int) -> bool:
        first_day = min(self.days(total_days))
        if day <= first_day:
            return kind in self.reminders
        return kind in self.alerts and day <= first_day + _DAYS_TO_RELEASE


CALENDAR = {
    "Watch the node": Task(node_upkeep.read_status, _QUARTERLY),
    "Back up": Task(node_upkeep.back_up, _QUARTERLY),
    "Renew the forecasts": Task(market_upkeep.renew_forecasts, _MONTHLY),
    "Settle at the bank": Task(market_upkeep.settle_at_bank, _MONTHLY),
    "State a register's rollover": Task(market_upkeep.state_rollover, [0]),
    "Upgrade": Task(node_upkeep.upgrade, [0]),
    "Replace a lost guard": Task(node_upkeep.replace_guard, [30]),
    "Audit a backup": Task(node_upkeep.audit_backup, [60]),
    "Correct the clock": Task(node_upkeep.correct_clock, [60]),
    "Exchange a meter": Task(market_upkeep.exchange_meter, [60], alerts=(Kind.READINGS,)),
    "Announce work on the grid": Task(market_upkeep.announce_grid_work, [90]),
    "Restart a gateway": Task(market_upkeep.restart_gateway, [90]),
    "Restore a ledger": Task(node_upkeep.restore_ledger, [120]),
    "Change a rule": Task(market_upkeep.change_rules, [120]),
    "Raise a limit": Task(market_upkeep.raise_limit, [120]),
    "Replace the meters' keys": Task(market_upkeep.replace_meter_keys, [150]),
    "Rotate the member's key": Task(node_upkeep.rotate_member_key, [180]),
    "Rotate the validator's key": Task(node_upkeep.rotate_validator_key, [180]),
    "Revoke a certificate": Task(node_upkeep.revoke_certificate, [210]),
    "Correct a reading": Task(market_upkeep.correct_reading, [240]),
    "Move a node": Task(node_upkeep.move_node, [240]),
    "Extend the authority": Task(node_upkeep.extend_authorities, [270], (Kind.AUTHORITY, Kind.AUTHORITY_URGENT)),
    "Renew the certificates": Task(node_upkeep.renew_certificates, [270], (Kind.CERTIFICATE, Kind.CERTIFICATE_URGENT)),
    "Replace a lost disk": Task(node_upkeep.replace_disk, [270]),
    "Pay out the surplus": Task(market_upkeep.pay_out_surplus, [300]),
    "Agree on new terms": Task(market_upkeep.agree_on_new_terms, [300]),
    "Connect a resource": Task(market_upkeep.connect_resource, [300]),
    "Add a member": Task(node_upkeep.add_member, [330]),
    "Remove a member": Task(node_upkeep.remove_member, [360]),
    "Replace lost keys": Task(node_upkeep.replace_lost_keys, [360]),
}
"""The tasks by the names of their rows. Tasks of the same day follow in this order."""


def busy_days(total_days: int) -> list[int]:
    """Return the days with tasks, the days that show their effects, and the last day."""
    days = {total_days - 1}
    for task in CALENDAR.values():
        later_days = _DAYS_TO_RELEASE if task.alerts else 1
        days.update(day + later for day in task.days(total_days) for later in range(later_days + 1))
    return sorted(days)
