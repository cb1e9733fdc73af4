"""The diagnostics about the content of one meter file."""

from gridaccord_base.diagnostics import Code, Kind

SERIAL_NUMBER_CHANGES = Code(
    "serial-number-changes",
    Kind.SUSPECT_INPUT,
    "the registers of one meter have several serial numbers, but no exchange is recorded",
    "record the exchange with `gridaccord readings exchange`",
    ("readings", "invoices"),
)
QUALITY_MARKS_ESTIMATES = Code(
    "quality-marks-estimates",
    Kind.SUSPECT_INPUT,
    "values count as estimates, because their quality is not known to mean a measurement",
    "list the qualities of measured values under `measured`",
    ("readings", "invoices"),
)
BLANK_METER_VALUES = Code(
    "blank-meter-values",
    Kind.EVENT,
    "a meter file lacks some values, which stay gaps",
    "import the values once you have them",
)
METER_INTERVAL_CHANGES = Code(
    "meter-interval-changes",
    Kind.EVENT,
    "the intervals of a meter file change their length",
    "if rows are missing instead, give `interval_s`",
)
