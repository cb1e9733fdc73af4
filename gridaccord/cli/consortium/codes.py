"""The codes of diagnostics about the grid of a consortium, and its changes."""

from gridaccord_base.diagnostics import MARKET, Code, Kind

UNLISTED_STORE = Code(
    "unlisted-store",
    Kind.SUSPECT_INPUT,
    "the grid has a store that the chains lack, so it cannot trade",
    "list each under `resources`, as `storage-ID`",
    MARKET,
)
UNSPLIT_LOAD = Code(
    "unsplit-load",
    Kind.INEXACT_RESULT,
    "on the chains, a battery or a rooftop plant has the power factor of the load at its bus",
    "set `split_loads: true`",
    (*MARKET, "voltages"),
)
CHANGE_MAKES_ISLAND = Code(
    "change-makes-island",
    Kind.EVENT,
    "a change of the grid cuts buses off, which must then balance themselves",
    "if you do not mean this, replace or withdraw the change",
)
CHANGE_REMOVES_BUS = Code(
    "change-removes-bus",
    Kind.EVENT,
    "a resource loses its bus through a change of the grid, so its schedule is 0",
    "announce a change that has this bus",
)
TIE_RATING_OF_BOTH_ENDS = Code(
    "tie-rating-of-both-ends",
    Kind.EVENT,
    "a tie-line gets the lower of the ratings that its two regions announce",
    "to raise the rating, ask the other region to announce it too",
)
CHANGE_BEGINS_LATE = Code(
    "change-begins-late",
    Kind.EVENT,
    "a gate has closed while a change of the grid was announced",
    "announce changes earlier",
)
TOKEN_MESSAGE_LIMIT = Code(
    "token-message-limit",
    Kind.EVENT,
    "a token cannot sign a transaction of 1 MiB",
    "use a token with a larger buffer, unless this organization sends no offers or plans",
)
