"""The codes of the diagnostics about files of series."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

SERIES_IN_OTHER_CURRENCY = Code(
    "series-in-other-currency",
    Kind.SUSPECT_INPUT,
    "a file states another currency than that of the market",
    "give the exchange rate as `scale`",
    MARKET,
)
SERIES_IN_OTHER_UNIT = Code(
    "series-in-other-unit",
    Kind.SUSPECT_INPUT,
    "a column states another unit than the key `unit`",
    "leave out `unit`, or correct the name of the column",
    MARKET,
)
SERIES_IN_OTHER_ZONE = Code(
    "series-in-other-zone",
    Kind.SUSPECT_INPUT,
    "a file states another time zone than the key `time_zone`",
    "leave out `time_zone`, or correct the zone in the file",
    MARKET,
)
SERIES_STAMPS_LIKE_ENDS = Code(
    "series-stamps-like-ends",
    Kind.SUSPECT_INPUT,
    "the times of a file were read as starts, but look like ends",
    "set `stamp` to `start` or `end`",
    MARKET,
)
SERIES_AMBIGUOUS_HOUR = Code(
    "series-ambiguous-hour",
    Kind.UNUSED_INPUT,
    "rows were left out, because their time occurs twice as the clocks go back",
    "list both hours in the order of time",
)
SERIES_GAPS_FILLED = Code(
    "series-gaps-filled",
    Kind.INEXACT_RESULT,
    "missing values were filled along a straight line",
    "add the missing values to the file",
    MARKET,
)
SERIES_GAPS_OUTSIDE_PERIOD = Code(
    "series-gaps-outside-period",
    Kind.UNUSED_INPUT,
    "missing values were filled, but only outside the period of the study",
    "before you study that time, add the missing values to the file",
)
SERIES_PARTLY_USED = Code(
    "series-partly-used",
    Kind.UNUSED_INPUT,
    "only a part of the time of a file, or of the case, is used",
    "give all series for the same time, without gaps",
)
SERIES_AVERAGED = Code(
    "series-averaged",
    Kind.EVENT,
    "the values of a file were averaged over the longer intervals of the case",
    "give all series of the case in the shorter steps",
)
SERIES_REPLACED = Code(
    "series-replaced",
    Kind.UNUSED_INPUT,
    "files replace series of the case",
    "to keep a series of the case, remove its entry under `series`",
)
SERIES_ABOVE_CAPACITY = Code(
    "series-above-capacity",
    Kind.SUSPECT_INPUT,
    "a file gives a unit more power than its `max_mw`",
    "raise its `max_mw`, or add a `scale`",
    MARKET,
)
SERIES_FAR_BELOW_CAPACITY = Code(
    "series-far-below-capacity",
    Kind.SUSPECT_INPUT,
    "a file never gives a unit 1 % of its `max_mw`",
    "if the file is for a smaller plant, add a `scale`",
    MARKET,
)
