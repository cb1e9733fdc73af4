"""The codes of the diagnostics about grids and their files. All packages share the general codes of unused input."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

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
    "give each unit a cost, which may be 0",
    MARKET,
)
CASE_WITHOUT_COSTS = Code(
    "case-without-costs",
    Kind.SUSPECT_INPUT,
    "the case has no costs at all",
    "write the case as a folder with `gridaccord convert`, and fill in costs.csv",
    MARKET,
)
