"""The codes of diagnostics about a migration."""

from gridaccord_base.diagnostics import Code, Kind

PENDING_AT_MIGRATION = Code(
    "pending-at-migration",
    Kind.EVENT,
    "a migration has ended an open settlement, a change of validators or a wait for readings",
    "repeat a cancelled payment or signal on the new chain",
    is_note=True,
)
