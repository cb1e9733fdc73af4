"""The codes of the diagnostics about parts, sweeps, adequacy and savings."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

# Folders and parts
UNFINISHED_STUDY = Code(
    "unfinished-study",
    Kind.SUSPECT_INPUT,
    "the folder has only some parts of a study, so its totals cover only these",
    "wait for the study, or continue it with --resume",
    ("costs", "prices", "payments", "emissions"),
)
EARLIER_NOTE = Code(
    "earlier-note",
    Kind.EVENT,
    "a study of an earlier release has stored a note on its defaults",
    "set the key that the note names",
    is_note=True,
)
NO_CLUSTER = Code(
    "no-cluster",
    Kind.EVENT,
    'with `address="auto"`, no Ray cluster is running, so a run starts its own',
    "start a cluster first",
)

# Sweeps
FAILED_COMBINATIONS = Code(
    "failed-combinations",
    Kind.EVENT,
    "some combinations of a sweep have no results",
    "read the column `error`, and try them again with --resume",
)
UNVERIFIED_RUN = Code(
    "unverified-run",
    Kind.SUSPECT_INPUT,
    "a sweep or a comparison takes figures from a run that has failed its verification",
    "read the reasons in `gridaccord report`",
    MARKET,
)
PARTLY_CHECKED_RUN = Code(
    "partly-checked-run",
    Kind.EVENT,
    "the verification of a sweep's run has left something out, such as the ledgers of a validator that was cut off",
    "read the report of that run",
)
RUNS_TOLERATE_NO_FAULT = Code(
    "runs-tolerate-no-fault",
    Kind.EVENT,
    "runs of a sweep have fewer than four validators",
    "set `organizations` to 4 or more",
)
SHARED_CPUS = Code(
    "shared-cpus",
    Kind.INEXACT_RESULT,
    "the nodes of a sweep's run have shared CPUs, so its times and counts depend on the machine",
    "use machines with `cpus_needed` cores, or `cluster.network: simulated`",
    ("timings",),
)

# Adequacy
PARTIAL_WEATHER_YEAR = Code(
    "partial-weather-year",
    Kind.UNUSED_INPUT,
    "`adequacy` leaves out the intervals that fill no whole year",
    "give series of whole years",
)
NO_OUTAGE_RATES = Code(
    "no-outage-rates",
    Kind.SUSPECT_INPUT,
    "`adequacy` has no element that can fail",
    "give the units an `outage_rate`",
    ("adequacy",),
)
SHEDDING_UNITS = Code(
    "shedding-units",
    Kind.UNUSED_INPUT,
    "units that stand for load shedding do not count as supply in `adequacy`",
    "if such a unit is a real plant, give it another kind and id",
)
UNIT_AT_LOST_LOAD_COST = Code(
    "unit-at-lost-load-cost",
    Kind.SUSPECT_INPUT,
    "a unit costs as much as lost load, but counts as supply",
    "give it the kind `load` if it stands for shedding",
    ("adequacy",),
)
FLEXIBLE_CONSUMPTION = Code(
    "flexible-consumption",
    Kind.UNUSED_INPUT,
    "power that a unit may withdraw does not count as demand in `adequacy`",
    "give firm consumption as demand",
)
HIGH_LINE_OUTAGE_RATE = Code(
    "high-line-outage-rate",
    Kind.SUSPECT_INPUT,
    "the `outage_rate` of a line is so high that it may be a percentage",
    "write 0.005 for 0.5 %",
    ("adequacy",),
)
UNDRAWN_CONTINGENCIES = Code(
    "undrawn-contingencies",
    Kind.UNUSED_INPUT,
    "contingencies have no probability, so `adequacy` does not sample them",
    "give their elements an `outage_rate`",
)
UNEQUAL_WEATHER_DEMAND = Code(
    "unequal-weather-demand",
    Kind.SUSPECT_INPUT,
    "the demand of a region differs between years by more than weather explains",
    "check the units and decimal marks of the files",
    ("adequacy",),
)
FEW_SHORTAGES = Code(
    "few-shortages",
    Kind.INEXACT_RESULT,
    "so few samples have a shortage that the figures and their standard errors are unreliable",
    "take more samples",
    ("adequacy",),
)
REGION_WITHOUT_SHORTAGE = Code(
    "region-without-shortage",
    Kind.EVENT,
    "the grid has many shortages, but a region has none; its risk is far lower, but need not be 0",
    "take more samples if the region has demand",
)
OVERLOADED_SAMPLES = Code(
    "overloaded-samples",
    Kind.SUSPECT_INPUT,
    "in some samples, no shedding keeps all flows within their limits",
    "check phase shifts, and the minimums of interfaces",
    ("adequacy",),
)
ADEQUACY_OF_OTHER_INPUTS = Code(
    "adequacy-of-other-inputs",
    Kind.SUSPECT_INPUT,
    "the study and the samples in one folder have different inputs",
    "give `study` and `adequacy` the same scenario",
    ("adequacy",),
)
UNREADABLE_ADEQUACY = Code(
    "unreadable-adequacy",
    Kind.UNUSED_INPUT,
    "the samples in a study's folder are unfinished or damaged, so its report leaves them out",
    "repeat `gridaccord adequacy` with --resume",
)

# Savings and benefits
SAVING_WITHIN_ERROR = Code(
    "saving-within-error",
    Kind.INEXACT_RESULT,
    "a saving is smaller than its error, so even its sign is unknown",
    "narrow the largest source of error, as the message advises",
    ("savings",),
)
NO_SAVING = Code(
    "no-saving",
    Kind.EVENT,
    "a variant changes the total cost by no more than rounding does",
    "check that the change relieves a limit that binds",
)
FIRST_ENERGY_IN_SAVING = Code(
    "first-energy-in-saving",
    Kind.INEXACT_RESULT,
    "a notable part of a saving is the estimated value of energy that stores begin or end with",
    "fix their last levels with `min_final` or the series `min_mwh`",
    ("savings",),
)
GAINS_FROM_STORE_PLANS = Code(
    "gains-from-store-plans",
    Kind.INEXACT_RESULT,
    "the plans of stores are only near the optimum, which moves the gains of regions more than their sum",
    "leave out `part_days` or `commitment`, or study fewer intervals",
    ("prices", "savings"),
)
UNEQUAL_WEATHER_YEARS = Code(
    "unequal-weather-years",
    Kind.SUSPECT_INPUT,
    "the weather years of a benefit have different lengths, but count alike",
    "set `intervals`",
    ("savings",),
)
BENEFIT_FROM_SHEDDING = Code(
    "benefit-from-shedding",
    Kind.EVENT,
    "a part of a benefit is shed demand at the value of lost load",
    "check `value_of_lost_load`",
    is_note=True,
)
SCALED_PERIOD = Code(
    "scaled-period",
    Kind.EVENT,
    "weights or the net present value scale the studied period to a longer time",
    "study a whole year",
    is_note=True,
)
BENEFIT_ASSUMPTION = Code(
    "benefit-assumption",
    Kind.EVENT,
    "a benefit holds under an assumption: about weather, outages, forecasts, capped offers or the last level of stores",
    "vary what the note names",
    is_note=True,
)
STORES_IN_WINDOWS = Code(
    "stores-in-windows",
    Kind.EVENT,
    "no single program has planned the stores, so prices can be off; the message bounds the excess cost",
    "study fewer or longer intervals",
)
FIXED_REACTANCE = Code(
    "fixed-reactance",
    Kind.INEXACT_RESULT,
    "a candidate line lies in a loop, and its reactance does not follow its size",
    "give it a `module_mw` and `circuits: true`, so that each module has its own reactance",
    ("costs", "flows", "savings"),
)
SIZING_GAP = Code(
    "sizing-gap",
    Kind.INEXACT_RESULT,
    "the search for sizes has stopped before it reached `sizing_gap`",
    "resume it, give the candidates narrower bounds, or raise `sizing_gap` or `sizing_time_s`",
    ("costs", "savings"),
)
SIZE_WITHOUT_LIMIT = Code(
    "size-without-limit",
    Kind.SUSPECT_INPUT,
    "a candidate without an upper limit would pay at a hundred times the highest demand",
    "check its costs, or give it a limit",
    ("costs", "savings"),
)
SIZES_BREAK_LIMIT = Code(
    "sizes-break-limit",
    Kind.SUSPECT_INPUT,
    "even the best sizes break a limit on CO2, energy, a flow, a level or a lowest power",
    "add candidates, or widen the limits; a study of these sizes names the limit",
    ("costs", "emissions", "savings"),
)
SIZES_SHED_DEMAND = Code(
    "sizes-shed-demand",
    Kind.EVENT,
    "the best sizes leave some demand unserved, because serving it is dearer or impossible",
    "to serve it, raise `value_of_lost_load` or the bounds of the candidates",
)
SIZED_IN_ONE_WEATHER = Code(
    "sized-in-one-weather",
    Kind.EVENT,
    "the scenario with the chosen sizes has the series of the likeliest weather year",
    "to study it in all years, add `--weather`",
    is_note=True,
)
YEAR_WITHOUT_SERIES = Code(
    "year-without-series",
    Kind.EVENT,
    "a weather year lacks a series that another year has, and takes the values of the scenario or the case",
    "give each year the same series",
    is_note=True,
)
SIZES_USE_FIRST_ENERGY = Code(
    "sizes-use-first-energy",
    Kind.INEXACT_RESULT,
    "the search for sizes lets a store end with less energy than it began, at no cost",
    "let each store end as it began, or study a whole year",
    ("costs", "savings"),
)
CHEAPER_OPTIMUM = Code(
    "cheaper-optimum",
    Kind.EVENT,
    "one optimum of all intervals may cost over 1 % less; this is a bound, so the result may also be optimal",
    "change the setting that the message names",
)
