"""The codes of the diagnostics that only a run on chains has."""

from __future__ import annotations

from gridaccord_base.diagnostics import MARKET, Code, Kind

# The scenario.

CONTRACT_OUTSIDE_RUN = Code(
    "contract-outside-run",
    Kind.SUSPECT_INPUT,
    "a contract applies to no interval of the run",
    "correct its `begins` and `ends`, or remove it",
    ("payments",),
)
SHORT_BASELINE = Code(
    "short-baseline",
    Kind.SUSPECT_INPUT,
    "a demand response event has too few earlier days for its baseline, and pays no premium",
    "begin the event later, or lower its `baseline_days`",
    ("payments",),
)
PLAN_IGNORES_GRID_CHANGE = Code(
    "plan-ignores-grid-change",
    Kind.EVENT,
    "a change alters the grid of a planned day, and before protocol version 10 no gateway plans again",
    "run `plan --again` before the day, or signal version 10",
    is_note=True,
)
TIMEOUT_BELOW_DELAY = Code(
    "timeout-below-delay",
    Kind.SUSPECT_INPUT,
    "validators expect a shorter delay than the network has",
    "raise `delay_ms` of `pace` and `hub_pace` to `cluster.delay_ms`",
    ("timings",),
)
FAULT_BEYOND_TIMEOUT = Code(
    "fault-beyond-timeout",
    Kind.EVENT,
    "a fault `delay` makes links slower than validators expect, so the measured times include their timeouts",
    "raise `delay_ms` of `pace` and `hub_pace`, unless you study the timeouts",
)
LINK_WITHOUT_DELAY = Code(
    "link-without-delay",
    Kind.SUSPECT_INPUT,
    "`cluster.delay_ms` lacks a pair of places whose nodes talk to each other, so their messages take no time",
    "give that pair a delay, or 0",
    ("timings",),
)
ORGANIZATION_WITHOUT_SEAT = Code(
    "organization-without-seat",
    Kind.UNUSED_INPUT,
    "the committees need fewer organizations than the scenario has, so the others run no node",
    "remove those that are no party of a contract, or raise `committee`",
)
REGION_CAN_STOP_HUB = Code(
    "region-can-stop-hub",
    Kind.EVENT,
    "one region holds a third of a hub's seats, because no neutral organization is left",
    "give more `organizations`, or leave out that key",
)
UNUSED_NETWORK_SETTING = Code(
    "unused-network-setting",
    Kind.UNUSED_INPUT,
    "a delay, a place or a fault concerns no message between organizations",
    "add organizations, or remove the setting",
)
FEEDER_OFFERS_DISCLOSED = Code(
    "feeder-offers-disclosed",
    Kind.EVENT,
    "the hub sees the constraints and offers of feeders, because this run cannot send them as curves",
    "remove the setting that the message names",
)

# The course of a run.

VALIDATORS_ABSENT = Code(
    "validators-absent",
    Kind.EVENT,
    "the node of an organization did not answer when the intervals began",
    "read the log of that node",
)
LEDGERS_OUT_OF_REACH = Code(
    "ledgers-out-of-reach",
    Kind.EVENT,
    "the ledgers of an organization are still on a machine that does not answer",
    "--resume collects them once that machine is back",
)
FEEDER_LEFT_OUT = Code(
    "feeder-left-out",
    Kind.INEXACT_RESULT,
    "a parent cleared without a feeder that was late or lost, although no fault of the scenario demands this",
    "for a late feeder, raise `market.step_s`; --resume collects the ledger of a lost one",
    MARKET,
)
DEMAND_LOST = Code(
    "demand-lost",
    Kind.EVENT,
    "after a deviation or a suspension, no unit had room to balance the grid, so loads got less than their schedules",
    "read the real energy in the table `bills`; the other figures follow the schedules",
)
BILLS_NOT_FINAL = Code(
    "bills-not-final",
    Kind.INEXACT_RESULT,
    "the run ended before a region had billed its last interval",
    "see the logs of the nodes and the table `faults`; --resume waits for the bills again",
    ("payments",),
)

# The ledgers.

VALIDATOR_CONVICTED = Code(
    "validator-convicted",
    Kind.EVENT,
    "a chain has recorded proof that a validator signed contradicting votes",
    "unless a fault `byzantine` is the cause, replace the validator's key or dismiss its organization",
)
CONTRACT_ENDED_EARLY = Code(
    "contract-ended-early",
    Kind.SUSPECT_INPUT,
    "a contract pays nothing any more, because its formula failed or one of its buses had no price",
    "correct the contract, and run again",
    ("payments",),
)
CONTRACT_IN_ARREARS = Code(
    "contract-in-arrears",
    Kind.EVENT,
    "payments of a contract are still owed, because a party's account and collateral are used up",
    "check the amounts of the contract",
)
POSITION_OUTSIDE_CONTRACT = Code(
    "position-outside-contract",
    Kind.INEXACT_RESULT,
    "before protocol version 6, a contract leaves the gain or loss of a day-ahead position with its owner",
    "settle this amount apart",
    ("payments",),
)
COMMUNITY_REMAINDER = Code(
    "community-remainder",
    Kind.EVENT,
    "the payments of a community do not cancel, because the prices at its members' buses differ",
    "form a community on each side of the congestion, or settle the remainder apart",
)
REPORT_OF_KEPT_DAYS = Code(
    "report-of-kept-days",
    Kind.EVENT,
    "a node has `retain_days` or joined from a snapshot, so its report has only the kept days, and no flows",
    "for earlier days, restore an older backup",
)

# Runs of earlier releases.

CASE_WITHOUT_HASH = Code(
    "case-without-hash",
    Kind.EVENT,
    "the AC check cannot tell whether the case has changed since a run of the first release",
    "run the scenario again with this release",
    is_note=True,
)
INPUT_NOT_JUDGED = Code(
    "input-not-judged",
    Kind.EVENT,
    "`report --strict` judges only the results of a node's folder, or of a run without stored diagnostics",
    "run the scenario with this release",
    is_note=True,
)
