"""The codes of the diagnostics about the figures of a whole result."""

from gridaccord_base.diagnostics import Code, Kind

STORED_VALUE_ESTIMATE = Code(
    "stored-value-estimate",
    Kind.INEXACT_RESULT,
    "stores end with more or less energy than they began, and the estimated value of that is over 0.5 % of the costs",
    "let each store end as it began (`min_final` equal to `initial`, or `cyclic` in stores.csv), or simulate a"
    " longer time",
    ("costs", "savings"),
)
