"""The codes of diagnostics about the terms of a consortium."""

from gridaccord_base.diagnostics import Code, Kind

TOO_FEW_VALIDATORS = Code(
    "too-few-validators",
    Kind.EVENT,
    "a chain stops if a single validator fails",
    "give the chain at least 4 validators",
)
LATE_GATE_CLOSURE = Code(
    "late-gate-closure",
    Kind.EVENT,
    "each gate closes as its interval begins, so devices get their schedules late",
    "add `timing: auto` to `intervals`, or give `gate_closure_s`",
)
VALIDATOR_NOT_IN_TERMS = Code(
    "validator-not-in-terms",
    Kind.EVENT,
    "new terms leave out a validator that still has its seat",
    "list it under `validators`, or dismiss it with `gridaccord member dismiss`",
)
SETTING_NOT_AMENDED = Code(
    "setting-not-amended",
    Kind.EVENT,
    "a running chain keeps a setting, although new terms differ",
    "change the setting with `gridaccord signal`, or write its present value",
)
TERMS_BEGIN_LATE = Code(
    "terms-begin-late",
    Kind.EVENT,
    "the start of new terms has passed, so they begin as soon as a quorum agrees",
    "to choose the start, prepare again with a later `intervals.opens`",
)
RESOURCE_NOT_CONNECTED = Code(
    "resource-not-connected",
    Kind.EVENT,
    "new terms have resources that the region's chain has not registered",
    "connect each with `gridaccord contract connect`",
)
APPROVERS_NOT_NAMED = Code(
    "approvers-not-named",
    Kind.EVENT,
    "a member names no approvers, so one key can move all its money",
    "name them under `approvers`, or write `approvers: none`",
)
RETENTION_NOT_CHOSEN = Code(
    "retention-not-chosen",
    Kind.EVENT,
    "a region's node will keep all blocks, and with them each household's load curve",
    "write `retain_days: 92` or more, or `retain_days: forever`",
)
