"""The codes of the diagnostics about grids and their files. All packages share the general codes of unused input."""

from gridaccord_base.diagnostics import MARKET, Code, Figure, Kind

_GRID: tuple[Figure, ...] = (*MARKET, "flows")
_SECURE: tuple[Figure, ...] = (*MARKET, "security")
_AC: tuple[Figure, ...] = ("flows", "voltages")

UNUSED_FILE = Code(
    "unused-file",
    Kind.UNUSED_INPUT,
    "a file is not read",
    "if the file is meant as input, correct its name or its folder",
)
UNUSED_COLUMN = Code(
    "unused-column",
    Kind.UNUSED_INPUT,
    "a column of a table is not used",
    "if the column is meant as input, correct its name",
)
UNUSED_RECORD = Code(
    "unused-record",
    Kind.UNUSED_INPUT,
    "rows or records of the input are not used",
    "check that you do not need them",
)
UNUSED_KEY = Code(
    "unused-key",
    Kind.UNUSED_INPUT,
    "a key of the settings has no effect on this result",
    "remove the key, unless another command needs it",
)
UNIT_WITHOUT_COST = Code(
    "unit-without-cost",
    Kind.SUSPECT_INPUT,
    "some units have no cost, so they produce for free",
    "give each unit a cost, which may be 0; PyPSA does not save a cost of 0, so accept the code there",
    MARKET,
)
CASE_WITHOUT_COSTS = Code(
    "case-without-costs",
    Kind.SUSPECT_INPUT,
    "the case has no costs at all",
    "write the case as a folder with `gridaccord convert`, and fill in costs.csv",
    MARKET,
)

# Files and tables
IGNORED_ACTIVE_POWER = Code(
    "ignored-active-power",
    Kind.INEXACT_RESULT,
    "`allow_unread` leaves out a record that cannot be read, and that would change active power",
    "remove the record, or replace it by elements that can be read",
    _GRID,
)
CONTROLLER_SERIES_UNREAD = Code(
    "controller-series-unread",
    Kind.INEXACT_RESULT,
    "the series of a pandapower `ConstControl` cannot be read, although it would change active power",
    "fill its gaps and give all controllers the same steps, or give the values in series.csv",
    _GRID,
)
MISNAMED_COLUMN = Code(
    "misnamed-column",
    Kind.SUSPECT_INPUT,
    "an unknown column probably stands for one that its table lacks",
    "correct its name, or call it notes",
    (*_GRID, "emissions"),
)
MISNAMED_FILE = Code(
    "misnamed-file",
    Kind.SUSPECT_INPUT,
    "an unknown file probably stands for one that the case lacks",
    "save it as a CSV file with the right name, or move it out of the folder",
    _GRID,
)
MISNAMED_COMMITMENT_FILE = Code(
    "misnamed-commitment-file",
    Kind.SUSPECT_INPUT,
    "an unknown file in the folder `commitment` probably stands for one that it lacks",
    "save it as a CSV file with the right name, or move it out of the folder",
    MARKET,
)
LOST_IN_COPY = Code(
    "lost-in-copy",
    Kind.EVENT,
    "a converted case lacks what the reader has left out, and no longer warns of it",
    "keep the original case",
)
ENCODING_ASSUMED = Code(
    "encoding-assumed",
    Kind.EVENT,
    "a file is not in UTF-8, and was read as cp1252",
    "if names look wrong, save the file in UTF-8",
)
NAMES_LOOK_ALIKE = Code(
    "names-look-alike",
    Kind.SUSPECT_INPUT,
    "two names differ only in spaces or invisible characters",
    "type the name again if both are the same",
    MARKET,
)
CASE_TIMES_WITHOUT_OFFSET = Code(
    "case-times-without-offset",
    Kind.SUSPECT_INPUT,
    "the times of a case's series have no offset, and were read as UTC",
    "add the offset to each time, or set time_zone in system.csv",
    MARKET,
)
CASE_SERIES_LIKE_ENERGY = Code(
    "case-series-like-energy",
    Kind.SUSPECT_INPUT,
    "a case's series has the end of each period, like a download in MWh, but was read as MW",
    "convert the values to MW, and remove the column of ends",
    MARKET,
)
CASE_TIMES_LIKE_ENDS = Code(
    "case-times-like-ends",
    Kind.SUSPECT_INPUT,
    "a case's series has the time 24:00, but its times were read as starts",
    "give the start of each interval",
    MARKET,
)
CASE_SERIES_PREAMBLE = Code(
    "case-series-preamble",
    Kind.SUSPECT_INPUT,
    "the time zone and the units above the header of a case's series were ignored",
    "convert the rows, and remove the lines above the header",
    MARKET,
)
UNEQUAL_TIME_STEPS = Code(
    "unequal-time-steps",
    Kind.SUSPECT_INPUT,
    "the lengths of intervals were inferred from unequal steps",
    "add the missing rows, or give the series `duration`",
    ("costs", "payments", "emissions"),
)

# Implausible values
DEMAND_ABOVE_CAPACITY = Code(
    "demand-above-capacity",
    Kind.SUSPECT_INPUT,
    "the demand exceeds the power of all units and stores",
    "check that all powers are in MW, and that no unit is missing",
    MARKET,
)
DEMAND_FAR_TOO_LOW = Code(
    "demand-far-too-low",
    Kind.SUSPECT_INPUT,
    "the series of demand peaks below 1 % of the demand of the buses",
    "give both in MW",
    MARKET,
)
AVAILABLE_FAR_TOO_HIGH = Code(
    "available-far-too-high",
    Kind.SUSPECT_INPUT,
    "the available power of a unit is over 100 times its max_mw",
    "give both in MW",
    MARKET,
)
AVAILABLE_CAPPED = Code(
    "available-capped", Kind.EVENT, "the available power of a unit is cut at its max_mw", "raise max_mw to use it all"
)
DATE_ORDER_ASSUMED = Code(
    "date-order-assumed", Kind.EVENT, "the day or the month of PyPSA's snapshots may be first", "write 2020-07-06"
)
ISLAND_WITHOUT_SUPPLY = Code(
    "island-without-supply",
    Kind.SUSPECT_INPUT,
    "an island has demand, but no unit in service and no link",
    "connect the island, or give it a unit",
    MARKET,
)
ZERO_RATING = Code(
    "zero-rating",
    Kind.SUSPECT_INPUT,
    "a branch in service has a normal rating of 0",
    "give its rating, leave it blank, or take the branch out of service",
    _GRID,
)
COST_CURVE_REPAIRED = Code(
    "cost-curve-repaired",
    Kind.EVENT,
    "a rounding error made a cost curve non-convex, and was repaired",
    "give the costs with more digits",
)
OUTAGE_RATE_UNUSABLE = Code(
    "outage-rate-unusable",
    Kind.UNUSED_INPUT,
    "the data of a forced outage is impossible; only `adequacy` needs it, and refuses it",
    "correct outage_rate and repair_h",
)
RESERVES_UNREADABLE = Code(
    "reserves-unreadable",
    Kind.SUSPECT_INPUT,
    "the reserves of a MATPOWER file are faulty, and left out",
    "correct mpc.reserves",
    MARKET,
)
RESERVE_WITHOUT_REQUIREMENT = Code(
    "reserve-without-requirement",
    Kind.SUSPECT_INPUT,
    "a reserve has neither required_mw nor a series",
    "give it one of the two, or remove it",
    MARKET,
)
RESERVE_SERIES_INCOMPLETE = Code(
    "reserve-series-incomplete",
    Kind.SUSPECT_INPUT,
    "a reserve of RTS-GMLC lacks a series for some times, and is taken as constant",
    "give its series for all times of the case",
    MARKET,
)

# The elements of a grid
OUT_OF_SERVICE = Code(
    "out-of-service",
    Kind.UNUSED_INPUT,
    "elements are out of service, disconnected or isolated",
    "put them in service if they should take part",
)
WITHOUT_LIMIT = Code(
    "without-limit",
    Kind.EVENT,
    "branches, interfaces, units or links have no limit",
    "give the limits that should hold",
)
ZERO_REACTANCE = Code(
    "zero-reactance",
    Kind.EVENT,
    "a branch has no reactance, so it is a bus coupler or, in PGLib's model, carries almost nothing",
    "give a reactance if it is a line",
)
FORMAT_CONVENTION = Code(
    "format-convention",
    Kind.EVENT,
    "a part of another tool's file is interpreted as the message states",
    "to change it, write the case as a folder with `gridaccord convert`, and edit that",
)
PHASE_SHIFT_IGNORED = Code(
    "phase-shift-ignored",
    Kind.INEXACT_RESULT,
    "the convention pglib ignores phase shifts that would move flows in a loop",
    "choose the convention matpower",
    _GRID,
)
PHASE_SHIFTER_FIXED = Code(
    "phase-shifter-fixed",
    Kind.INEXACT_RESULT,
    "a phase shifter with a range keeps its stated angle: on chains, in a feeder, or with `day_ahead` and `losses`",
    "let `clear` or a study choose the angle, and give it as shift_deg without a range",
    _GRID,
)
NAMEPLATE_RATING_IGNORED = Code(
    "nameplate-rating-ignored",
    Kind.INEXACT_RESULT,
    "a branch without a rating exceeds its nameplate, or may do so unnoticed in a consortium",
    "set pandapower's max_loading_percent, for example to 100, or give rating_a_mw",
    (*_GRID, "security"),
)
MACHINE_LOSSES_IGNORED = Code(
    "machine-losses-ignored",
    Kind.INEXACT_RESULT,
    "an induction machine of PSS/E is given by its mechanical power, and taken without losses",
    "give its electrical power, with PCODE 2",
    _GRID,
)
UNIT_AT_LOAD_BUS = Code(
    "unit-at-load-bus",
    Kind.SUSPECT_INPUT,
    "a unit of PSS/E is in service at a bus of type 1",
    "give the bus type 2, or switch the unit off",
    _GRID,
)
CORRECTION_TABLE_MISSING = Code(
    "correction-table-missing",
    Kind.SUSPECT_INPUT,
    "a transformer of PSS/E names an impedance correction table that the file lacks",
    "add the table, or remove its number from the transformer",
    _GRID,
)
RESERVOIR_RULE = Code(
    "reservoir-rule",
    Kind.EVENT,
    "a unit of RTS-GMLC stores the inflow above its maximum, and offers it as soon as it can",
    "to let prices choose the hours, `convert` the case, and replace the unit by a store with an inflow",
)
ACTUAL_FILE_MISSING = Code(
    "actual-file-missing",
    Kind.SUSPECT_INPUT,
    "a real-time file of RTS-GMLC is missing, so its forecast is used instead",
    "add the file, or remove its rows from timeseries_pointers.csv",
    MARKET,
)

# Stores
BATTERY_WITHOUT_ENERGY_LIMIT = Code(
    "battery-without-energy-limit",
    Kind.INEXACT_RESULT,
    "a battery cannot be a store, so it is a unit that never gets full or empty",
    "give it a valid capacity and content, limits that allow 0 MW, and no series of a unit",
    MARKET,
)
COST_NOT_CONVEX = Code(
    "cost-not-convex",
    Kind.INEXACT_RESULT,
    "the marginal cost of a battery, or of a unit with `co2_price`, falls with the power, so part load is too cheap",
    "give a convex cost, or give the unit a minimum above which its curve of fuel is convex",
    MARKET,
)

# PyPSA networks
NETWORK_NOT_EXPANDED = Code(
    "network-not-expanded",
    Kind.SUSPECT_INPUT,
    "a PyPSA network is not solved, so its extendable elements keep their existing capacity",
    "to expand them, run `n.optimize()` in PyPSA and save the network",
    MARKET,
)
PYPSA_RESULTS_USED = Code(
    "pypsa-results-used",
    Kind.EVENT,
    "capacities, or decisions that link snapshots, come from PyPSA's optimization",
    "to change them, edit the network and solve it again",
)
SAVED_PLAN_UNCHECKED = Code(
    "saved-plan-unchecked",
    Kind.EVENT,
    "PyPSA's saved plan is used, and not every later edit of a cost would show",
    "after editing a cost, solve the network again",
)
SAVED_CAPACITY_DIFFERS = Code(
    "saved-capacity-differs",
    Kind.EVENT,
    "PyPSA's saved capacity of an extendable element is outside its limits, or is 0 despite an existing capacity",
    "if you have added or edited the element, solve the network again, or do not make it extendable",
)
BUDGET_NOT_KEPT = Code(
    "budget-not-kept",
    Kind.INEXACT_RESULT,
    "the dispatch misses a limit on CO2 or energy, or covers only a part of the limit's period",
    "study the whole period in memory, without `day_ahead` and strategies",
    (*MARKET, "emissions"),
)
RARE_RULE_IGNORED = Code(
    "rare-rule-ignored",
    Kind.INEXACT_RESULT,
    "a rule of PyPSA such as maintenance needs PyPSA's plan, but there is none or it is not wanted",
    "solve the network in PyPSA, and study it without `plan: never` or --no-plan",
    MARKET,
)
COMMITMENT_IGNORED = Code(
    "commitment-ignored",
    Kind.INEXACT_RESULT,
    "generators of PyPSA have rules of commitment or ramp limits, but each interval clears alone",
    "set `commitment` or `day_ahead`",
    MARKET,
)
ZERO_EFFICIENCY = Code(
    "zero-efficiency",
    Kind.SUSPECT_INPUT,
    "a generator of PyPSA can produce with an efficiency of 0, so its emission would be infinite, and counts as 0",
    "give an efficiency above 0",
    ("emissions",),
)
LINK_GAINS_ENERGY = Code(
    "link-gains-energy",
    Kind.SUSPECT_INPUT,
    "a link of PyPSA has losses and may run backwards, where it gains energy",
    "give each direction its own link",
    MARKET,
)
SHEDDING_GENERATOR = Code(
    "shedding-generator",
    Kind.EVENT,
    "a generator of PyPSA stands for load shedding, so its energy is not reported as shed demand",
    "read the shed energy in the dispatch of this generator",
)

# Exports to PyPSA
NOT_EXPORTED = Code(
    "not-exported",
    Kind.UNUSED_INPUT,
    "an export leaves out data that PyPSA's dispatch does not need",
    "keep the original case for this data",
)
NAME_LIKE_FORMULA = Code(
    "name-like-formula",
    Kind.EVENT,
    "an exported name would run as a formula in a spreadsheet",
    "rename it, or export a netCDF file",
)
EXPORT_WITHOUT_COMMITMENT = Code(
    "export-without-commitment",
    Kind.INEXACT_RESULT,
    "an export leaves out the rules of commitment",
    "set `committable` and its attributes in PyPSA",
    MARKET,
)
EXPORT_WITHOUT_RESERVES = Code(
    "export-without-reserves",
    Kind.INEXACT_RESULT,
    "an export leaves out the reserves",
    "add the true constraint to the model in PyPSA",
    MARKET,
)

# Outages and losses
OUTAGE_SPLITS_GRID = Code(
    "outage-splits-grid",
    Kind.EVENT,
    "the market leaves out an outage that would split the grid, with supply on either side",
    "add `units` to `security`, or name the outage there",
)
OUTAGE_CUTS_OFF_DEMAND = Code(
    "outage-cuts-off-demand",
    Kind.EVENT,
    "an outage only cuts off the demand behind it, which no dispatch can prevent",
    "only a second line keeps that demand supplied",
    is_note=True,
)
N_1_ONLY_BRANCHES = Code(
    "n-1-only-branches",
    Kind.EVENT,
    "`n-1` secures only branches, and no units or links",
    "add `units` and `links` to `security`",
)
LINK_WITHOUT_RATING = Code(
    "link-without-rating",
    Kind.SUSPECT_INPUT,
    "a market controls a DC line of PSS/E or CGMES, which has a set point but no rating",
    "give the true limit with `changes`, or run `gridaccord convert` and edit links.csv",
    (*MARKET, "flows"),
)
OUTAGE_CUTS_OFF_BUS = Code(
    "outage-cuts-off-bus",
    Kind.INEXACT_RESULT,
    "an outage of several branches cuts off a bus that has power, but that the market takes as empty",
    "state a demand for that bus in buses.csv, and study the outage with `clear`",
    (*MARKET, "security"),
)
EMERGENCY_RATING_BELOW_NORMAL = Code(
    "emergency-rating-below-normal",
    Kind.EVENT,
    "an emergency rating is below the normal one, so the next rating applies after an outage",
    "correct or remove its rating C, or its rating B if it has no C",
)
NO_EMERGENCY_RATING = Code(
    "no-emergency-rating",
    Kind.EVENT,
    "a branch keeps its normal rating after an outage",
    "give it an emergency rating, or set `emergency_factor`",
)
MONITORED_WITHOUT_BASE_KV = Code(
    "monitored-without-base-kv",
    Kind.EVENT,
    "a branch stays monitored, because its voltage level is unknown",
    "give its buses a base_kv",
)
LOSSES_WITHOUT_RESISTANCE = Code(
    "losses-without-resistance",
    Kind.SUSPECT_INPUT,
    "the market has `losses`, but no branch has a resistance",
    "give the resistances, or switch `losses` off",
    _GRID,
)
DISTRIBUTION_LOSSES_TOO_LOW = Code(
    "distribution-losses-too-low",
    Kind.INEXACT_RESULT,
    "`losses` counts only active flows at 1 pu, which may miss half of the losses of a feeder",
    "set `voltage`, or outside its feeders take the losses from the AC check",
    _GRID,
)

# Voltages and the AC check
REACTIVE_DATA_UNREADABLE = Code(
    "reactive-data-unreadable",
    Kind.UNUSED_INPUT,
    "the reactive data is faulty; only `voltage` and the AC check need it, and refuse it",
    "correct the data",
)
REACTIVE_DATA_GUESSED = Code(
    "reactive-data-guessed",
    Kind.SUSPECT_INPUT,
    "the case lacks a power factor, a voltage limit, a set point or the charging of a branch",
    "give the data in the folder `ac`",
    _AC,
)
REACTIVE_RANGE_TOO_LARGE = Code(
    "reactive-range-too-large",
    Kind.SUSPECT_INPUT,
    "a range or a curve of reactive power is far beyond the power of its unit",
    "give Mvar and MW",
    _AC,
)
REACTIVE_FILE_MISPLACED = Code(
    "reactive-file-misplaced",
    Kind.SUSPECT_INPUT,
    "a table of reactive data is ignored, because of its place or its format",
    "save it as a CSV file in the folder `ac`",
    _AC,
)
VOLTAGE_DATA_UNMODELLED = Code(
    "voltage-data-unmodelled",
    Kind.INEXACT_RESULT,
    "the file has something that changes voltages, and that the model lacks",
    "replace it by data in the folder `ac`, or check the dispatch in the tool that wrote the file",
    _AC,
)
VOLTAGE_DATA_NOT_APPLIED = Code(
    "voltage-data-not-applied",
    Kind.EVENT,
    "automatic controls stay at their saved positions, or emergency voltage limits and reactive costs are not used",
    "give the taps that should move in ac/taps.csv",
)
CONTROLLER_NOT_USED = Code(
    "controller-not-used",
    Kind.UNUSED_INPUT,
    "a tap changer or an inverter does not act in this market",
    "it acts in the AC check, and with `voltage` if it lies in a feeder",
)
BUSES_OUTSIDE_FEEDERS = Code(
    "buses-outside-feeders",
    Kind.INEXACT_RESULT,
    "`voltage` ignores the voltages of buses that lie in no feeder",
    "test their voltages with the AC check",
    (*MARKET, "voltages"),
)
REACTIVE_DEMAND_FIXED = Code(
    "reactive-demand-fixed",
    Kind.INEXACT_RESULT,
    "a load has so many var per W that its reactive power counts as fixed",
    "give the generation at its bus as a unit, apart from the demand",
    _AC,
)
FEEDER_HEAD_LIMITS_IGNORED = Code(
    "feeder-head-limits-ignored",
    Kind.INEXACT_RESULT,
    "`voltage` ignores the reactive limits of the head of a feeder",
    "test the dispatch with the AC check",
    _AC,
)
DEMAND_PARTS_MERGED = Code(
    "demand-parts-merged",
    Kind.INEXACT_RESULT,
    "a demand series replaces the power of batteries and rooftop PV at its bus",
    "to keep their reactive power apart, give their share in ac/part_series.csv",
    _AC,
)
LOADING_NOT_CHECKED = Code(
    "loading-not-checked",
    Kind.EVENT,
    "a line or transformer has no rating or is unmonitored, so the AC check cannot say that all limits hold",
    "give it a rating, and monitor it",
)
OUTAGES_NOT_CHECKED = Code(
    "outages-not-checked",
    Kind.EVENT,
    "the AC check covers only the intact grid and the secured outages",
    "name the other outages in `security`",
)
AC_ASSUMPTION = Code(
    "ac-assumption",
    Kind.EVENT,
    "the AC check states its method, or data that may be missing on purpose",
    "give the resistances and ratings that the check should use",
    is_note=True,
)
