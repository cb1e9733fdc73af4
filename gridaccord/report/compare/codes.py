"""The codes of the diagnostics about a comparison."""

from gridaccord_base.diagnostics import Code, Kind

OTHER_PERIOD = Code(
    "compared-periods-differ",
    Kind.SUSPECT_INPUT,
    "compared results cover different periods",
    "give both the same `start` and `intervals`",
    ("savings",),
)
OTHER_CURRENCY = Code(
    "compared-currencies-differ",
    Kind.SUSPECT_INPUT,
    "compared results count money in different currencies",
    "give both the same `market.asset`",
    ("savings",),
)
OTHER_LOADS = Code(
    "compared-loads-differ",
    Kind.SUSPECT_INPUT,
    "compared results have different loads, so less consumption counts as a saving",
    "give both the same demand",
    ("savings",),
)
MIXED_CAUSES = Code(
    "compared-keys-differ",
    Kind.SUSPECT_INPUT,
    "compared results differ in their `changes` and also in other keys",
    "use `study --benefit` for the saving of the changes alone",
    ("savings",),
)
OTHER_PARTS = Code(
    "compared-parts-differ",
    Kind.SUSPECT_INPUT,
    "compared studies are divided into different parts",
    "give both the same `part_days`",
    ("savings",),
)
OTHER_RELEASE = Code(
    "compared-releases-differ",
    Kind.SUSPECT_INPUT,
    "different releases have, or may have, computed the compared results",
    "compute all with one release",
    ("savings",),
)
OTHER_SOLVER = Code(
    "compared-solvers-differ",
    Kind.EVENT,
    "different versions of the solver have computed the compared results, so ties may end differently",
    "compute all in one environment",
)
OTHER_REGIONS = Code(
    "compared-regions-differ",
    Kind.EVENT,
    "compared results have different regions, so the gains are left out",
    "give both the same `regions`",
)
OTHER_SAMPLES = Code(
    "compared-samples-differ",
    Kind.EVENT,
    "compared samples of adequacy differ in their period, seed or number",
    "give both the same period, --seed and --samples",
)
