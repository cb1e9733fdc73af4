"""All checks of a batch of readings in one call. Nodes make the same checks in separate steps."""

from coordinator.ledger.machine.readings import check_places, check_signature


def check_columns(batch, pending, device_key, *, rules, now_s, chain_id, scheme):
    """Raise InvalidReadings unless all columns are signed and valid. They are added to `pending`."""
    for signed in batch.columns:
        check_signature(signed, device_key(signed.column.device), chain_id, scheme)
    check_places(batch, pending, rules, now_s)
