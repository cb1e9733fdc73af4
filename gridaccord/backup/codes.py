"""The codes of diagnostics about backups."""

from gridaccord_base.diagnostics import Code, Kind

RESTORE_NEEDS_RECOVERY = Code(
    "restore-needs-recovery",
    Kind.EVENT,
    "a chain has too few validators for a restored node to rejoin by itself",
    "after a restore, run `gridaccord recover` on all its validators",
)
LEDGER_NOT_IN_BACKUP = Code(
    "ledger-not-in-backup",
    Kind.EVENT,
    "the ledger of a folder of invoices is in a node's folder",
    "back up that node too",
    is_note=True,
)
LAST_RESTORED_INVOICE = Code(
    "last-restored-invoice",
    Kind.EVENT,
    "a restored ledger lacks any invoice that was issued after the backup",
    "if you have issued more, give `invoice` the last as --after-number",
    is_note=True,
)
OLD_MACHINE_ACCEPTED = Code(
    "old-machine-accepted",
    Kind.EVENT,
    "some callers have not learnt of a promotion. The old machine confirms none of their orders",
    "it confirms no order, and stops for good once it reaches a member or the new node",
    is_note=True,
)
