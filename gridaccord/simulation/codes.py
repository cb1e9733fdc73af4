"""The codes of the diagnostics about a simulation, and about the incidents of any market."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

SHED_DEMAND = Code(
    "shed-demand",
    Kind.EVENT,
    "some demand is not served",
    "remove the cause that the message names, or add supply at these buses",
)
LINK_LIMIT_GUESSED = Code(
    "link-limit-guessed",
    Kind.SUSPECT_INPUT,
    "demand is shed behind a DC line of PSS/E or CGMES, whose limit is guessed from its set point",
    "run `gridaccord convert`, and give the true limit in links.csv; with a saved dispatch, also give costs",
    (*MARKET, "flows"),
)
EMPTY_OFFER = Code(
    "empty-offer",
    Kind.EVENT,
    "a strategy returns no step for a planned unit, which withholds even its minimum power",
    "return `gridaccord.Withheld()` if you mean that, or `[(0, 0)]` to offer only the minimum, at cost",
)
STORE_SHORTFALL = Code(
    "store-shortfall",
    Kind.EVENT,
    "the owner of a store lacks energy, such as a car that leaves short",
    "remove the cause that the message names, or lower the store's needs",
)
BELOW_MINIMUM_POWER = Code(
    "below-minimum-power",
    Kind.EVENT,
    "units run below their minimum or must-take power",
    "lower these minimums, or add demand or storage",
)
RAMP_EXCEEDED = Code(
    "ramp-exceeded",
    Kind.EVENT,
    "planned units change their power faster than their ramps allow",
    "remove the cause that the message names, or add flexible units",
)
MINIMUM_TIME_CUT = Code(
    "minimum-time-cut",
    Kind.EVENT,
    "planned units start or stop before their minimum time has passed",
    "remove the cause that the message names, or add flexible units",
)
LOW_VOLTAGE = Code(
    "low-voltage",
    Kind.EVENT,
    "a bus of a feeder has no stated minimum voltage, and falls below 0.95 pu",
    "state the minimum, so that the market sheds demand to keep it",
)
OVERLOAD = Code(
    "overload",
    Kind.EVENT,
    "a flow exceeds its limit",
    "raise the limit, or add offers that can relieve it",
)
MISSING_PICKUP = Code(
    "missing-pickup",
    Kind.EVENT,
    "the running units cannot replace all power that a secured outage takes away",
    "let more units run, or give more of them a pickup_share",
)
FEEDER_RESERVE = Code(
    "feeder-reserve",
    Kind.INEXACT_RESULT,
    "the voltages of a feeder did not settle, so it keeps a reserve to its limits",
    "widen the band of the tap changer, or flatten the Q(U) curve",
    MARKET,
)
PRICE_AT_CAP = Code(
    "price-at-cap",
    Kind.EVENT,
    "prices reach the cap",
    "remove the cause that the message names, or add supply at these buses",
)
PRICE_AT_FLOOR = Code(
    "price-at-floor",
    Kind.EVENT,
    "prices reach the floor",
    "remove the cause that the message names, or add demand at these buses",
)
UNDELIVERED_RESERVE = Code(
    "undelivered-reserve",
    Kind.EVENT,
    "holders cannot deliver the reserve that they have sold",
    "check the outages and the real-time offers of these holders",
)
HIGH_UPLIFT = Code(
    "high-uplift",
    Kind.EVENT,
    "the consumers of a region pay more uplift than their energy costs",
    "check the start costs and minimums of these units",
)
STORE_UPLIFT = Code(
    "store-uplift",
    Kind.INEXACT_RESULT,
    "before protocol version 6, stores pay a share of the uplift, which their plans do not expect",
    "for their gain by trading alone, add this amount to their profit",
    ("dispatch", "payments"),
)
INEXACT_LOSS_PRICE = Code(
    "inexact-loss-price",
    Kind.INEXACT_RESULT,
    "the loss part of prices does not fit the flows",
    "allow for an error of this amount in the refund of losses",
    ("prices", "payments"),
)
LOCAL_LOSS_OPTIMUM = Code(
    "local-loss-optimum",
    Kind.EVENT,
    "negative prices allow several optima with losses; the result is one of them, and may also be the cheapest",
    "compare with a study without `losses`",
)
LOSS_SURPLUS_IN_RENT = Code(
    "loss-surplus-in-rent",
    Kind.INEXACT_RESULT,
    "before protocol version 6, `congestion_rent` includes a surplus from losses that is not refunded",
    "for the rent of congestion alone, subtract this amount",
    ("payments",),
)
LOSS_DEFICIT_IN_RENT = Code(
    "loss-deficit-in-rent",
    Kind.INEXACT_RESULT,
    "before protocol version 6, `congestion_rent` covers a deficit from losses",
    "for the rent of congestion alone, add this amount",
    ("payments",),
)
UNBOUGHT_FEEDER_LOSSES = Code(
    "unbought-feeder-losses",
    Kind.INEXACT_RESULT,
    "before protocol version 6, feeders lose much more energy than the market buys",
    "take the losses from the AC check",
    MARKET,
)
UNBOUGHT_LOSSES = Code(
    "unbought-losses",
    Kind.INEXACT_RESULT,
    "a region clears its own market, and the flows lose more than its `fallback` lets it buy",
    "add this energy to the region's losses, and its value to the costs",
    ("costs", "dispatch", "payments"),
)
PRICE_OF_UNPLANNED_CHARGING = Code(
    "price-of-unplanned-charging",
    Kind.EVENT,
    "a vehicle with `plans_ahead: false` cannot charge at full power, so its bid of 5,000 per MWh sets the price",
    "let the vehicle plan ahead, or lower its `power_mw`",
)
OPERATOR_DEFICIT = Code(
    "operator-deficit",
    Kind.EVENT,
    "operators buy positions back for more than the lines earn",
    "if a line's outage or lower rating is known a day ahead, put it into the forecast",
)
OPERATOR_PAYS_UPLIFT = Code(
    "operator-pays-uplift",
    Kind.EVENT,
    "a region has no consumers, so its operator pays the uplift that other regions do not share",
    "choose `regions` that each have consumers",
)
CONNECTION_BELOW_FLOOR = Code(
    "connection-below-floor",
    Kind.EVENT,
    "the limit of a connection is below its floor, because the floor is not safe",
    "lower the floor in `connection_limits`, or reinforce the feeder",
)
PAYMENTS_NOT_AT_LMP = Code(
    "payments-not-at-lmp",
    Kind.EVENT,
    "payments follow another rule than `nodal`, but average prices and charts show LMPs",
    "read the rule's prices in the frame `prices`",
    is_note=True,
)
