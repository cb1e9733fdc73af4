"""The rules of each protocol version, and the combinations of options that are refused."""

from __future__ import annotations

from itertools import groupby

from coordinator.ledger.machine.versions import Rule
from docs.generators.text import table
from gridaccord_base.combinations import REFUSALS

BEFORE = {
    Rule.METER_EVENTS: "Gaps stay estimated. In intervals from then, only an event in the log changes a measured bill.",
    Rule.METER_CEILINGS: "Genesis has no ratings of units. State them with `contract connect --injects-mw`, first for "
    "units with a contract for difference.",
    Rule.BILLS_WITHOUT_OFFERS: "No offer means no bill.",
    Rule.CLEARING_WITHOUT_HUB: "It waits until the hub ends the interval, or the next gate closes.",
    Rule.SYMMETRIC_LOGIC: "A failure on the left side always counts.",
    Rule.EXACT_CLEARING: "Limits shift 256 times as far, and overloads of up to 64 W are ignored. A market whose lines "
    "are full to within about 100 W can be refused. Feeders send rows and offers.",
    Rule.WITHDRAWAL_BILLED_ALONE: "It is billed for its share of the schedule.",
    Rule.FLOWS_IN_BILLS: "A formula sees only net energy. Contracts that began then keep this.",
    Rule.SHARES_FOLLOW_CORRECTIONS: "There are no such lines, and corrections change no shares.",
    Rule.PLANS_LOOK_AHEAD: "Stores end each day as they began it.",
    Rule.UPLIFT_FOR_FOLLOWING: "It covers a unit's own losses too, and nothing in a region without consumers. The "
    "operator records no starts, stops or holds.",
    Rule.PLANNED_STORES_BID: "It gets its planned power.",
    Rule.DAY_AHEAD_LOSSES: "Losses are a fixed demand, which the neutral accounts pay for.",
    Rule.DAY_AHEAD_SHEDDING: "Fixed power keeps its whole position.",
    Rule.PLANS_ON_CHANGED_GRIDS: "Plans have the grid of genesis.",
    Rule.PLANS_EXPECT_TRADE: "Only a region that plans by itself gets stand-ins. Its neutral account carries their "
    "positions.",
    Rule.SUSPENSION: "The next interval with a price also bills the missed time.",
    Rule.AMENDMENTS: "Invoices take nothing back.",
    Rule.BANK_PAYMENTS: "No period of a bank statement can begin then.",
    Rule.TARIFF_COMPONENTS: "Invoices cover a month. Tariffs have unnamed prices, flat or by weekday and time, and no "
    "registers of rates.",
    Rule.LARGE_REGIONS: "A transaction has 1 MiB, a block 4 MiB, a participant's allowance 16 MiB, and a plan 1,000 "
    "units and stores.",
    Rule.CHARGES_BY_CARRIER: "The withdrawals of all carriers count alike, and those of converters do not count.",
    Rule.DELIVERABLE_RESERVE: "Each award is paid in full.",
    Rule.RENT_BY_LINE: "A region gets its positions at day-ahead prices, and the deviation of its net export at the "
    "mean LMP of its borders. All regions share the remaining rent equally. A day keeps the rule of its plan.",
    Rule.READINGS_AT_ANY_TIME: "It begins at a multiple of its length in UTC. A market with other intervals gets no "
    "readings, and its bills are estimated.",
    Rule.REPLAY: "Its nodes alert with the amount, and apply it once the chain has this version.",
}
"""The behaviour of a chain without the rule, where the rule does not imply it."""


def protocol() -> str:
    """Return a row for each rule."""
    rows = ([str(rule.since), rule.meaning, BEFORE.get(rule, "")] for rule in Rule)
    return table(["Version", "Rule", "Before"], rows)


def combinations() -> str:
    """Return the refusals. Neighbours that differ only in their option share a row."""
    groups = groupby(REFUSALS, key=lambda row: (f"{row.verb} {'; '.join(row.others)}", row.reason, row.remedy))
    rows = (["; ".join(row.option for row in alike), *cells] for cells, alike in groups)
    return table(["Option", "Limit", "Reason", "What to do"], rows)
