"""The codes of diagnostics about daily plans, and the servers beside a node."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

FORECAST_ENDS_WITH_DAY = Code(
    "forecast-ends-with-day",
    Kind.INEXACT_RESULT,
    "the forecast ends with the planned day, so stores keep nothing for later",
    "let the forecast reach a day further",
    MARKET,
)
FORECAST_LACKS_REGIONS = Code(
    "forecast-lacks-regions",
    Kind.INEXACT_RESULT,
    "the forecast lacks other regions, so stores and the look-ahead expect no later trade with these regions",
    "add the buses, lines, units and demand of these regions",
    MARKET,
)
STORE_LEVEL_DIFFERS = Code(
    "store-level-differs",
    Kind.SUSPECT_INPUT,
    "a store's initial level in the forecast differs from its level at the end of the day before",
    "check `initial_mwh`, or leave it out to continue from the day before",
    MARKET,
)
STATE_FROM_CHAIN = Code(
    "state-from-chain",
    Kind.EVENT,
    "a unit or store begins the day as the chain has it, not as the forecast says",
    "check that the chain's state is the real one",
)
UNIT_PLANNED_WITH_OUTAGE = Code(
    "unit-planned-with-outage",
    Kind.EVENT,
    "a unit has failed, and the plan expects the outage to last",
    "once the unit is back, plan the day again with --again",
)
TEMPORARY_BUS = Code(
    "temporary-bus",
    Kind.EVENT,
    "a bus without resources comes or goes during a plan, so it gets no day-ahead price",
    "let changes of buses begin and end with a day",
)
GRID_CHANGE_SKIPPED = Code(
    "grid-change-skipped",
    Kind.EVENT,
    "the validators skip an announced change that does not fit the grid",
    "replace or withdraw the change with `gridaccord grid`",
)
RESOURCE_NOT_PLANNED = Code(
    "resource-not-planned",
    Kind.EVENT,
    "a resource takes no part in the plan, and trades in real time only",
    "remove the cause, let its owner register it, and plan again with --again",
)
FEEDER_NOT_FORECAST = Code(
    "feeder-not-forecast",
    Kind.SUSPECT_INPUT,
    "the forecast of a plan lacks a feeder that bids in the region",
    "add a bus whose area is the feeder's name, with a line to its head; for a feeder that is gone, use `without`",
    MARKET,
)
POSITIONS_NOT_PAID = Code(
    "positions-not-paid",
    Kind.EVENT,
    "regions are absent from a plan, so real time settles the whole day",
    "plan the day again together with all regions",
)
PLAN_WITHOUT_RESERVE = Code(
    "plan-without-reserve",
    Kind.EVENT,
    "the regions that took part in a plan cannot hold its reserve",
    "plan the day again together with the regions that hold the reserve",
)
REGISTERED_AFTER_PLAN = Code(
    "registered-after-plan",
    Kind.EVENT,
    "an owner has registered again for a day that has its plan",
    "ask the operator to run `plan --again`",
)
PLAN_SET_BEFORE = Code(
    "plan-set-before",
    Kind.EVENT,
    "another organization or another release has made the day's plan, so its diagnostics are unknown here",
    "ask the region's operator, or replace the plan with --again",
    is_note=True,
)
DAY_NOT_PLANNED = Code(
    "day-not-planned",
    Kind.EVENT,
    "a gateway could not plan the rest of a day, and went on with the next",
    "let each forecast cover the present day too",
)
FORECAST_NOT_READY = Code(
    "forecast-not-ready",
    Kind.EVENT,
    "the forecast for a gateway's next plan cannot be read, or does not cover the day",
    "provide the forecast before the plan is due",
)
STRATEGY_PROFIT_INCOMPLETE = Code(
    "strategy-profit-incomplete",
    Kind.EVENT,
    "a gateway tells its strategy a profit without starts, uplift and shared charges, and offers a minimum at cost",
    "read the whole profit from `gridaccord bills`",
    is_note=True,
)
OUTDATED_CERTIFICATE = Code(
    "outdated-certificate",
    Kind.EVENT,
    "strict TLS clients reject a certificate of an earlier release",
    "renew the certificate with `gridaccord tls`",
)
