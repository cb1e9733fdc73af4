"""The time at which an operator has accepted that a recovery drops blocks of a region.

`gridaccord recover --accept-loss` notes it in the chain's folder. The node applies again only what the hub had settled
by then. So a corrupt hub cannot debit an account by claiming that the region has lost a settlement.
"""

from __future__ import annotations

from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

_FILE = "accepted-loss.json"
_FORMAT = Format("accepted-loss")


def note_accepted_loss(chain_folder: Path, time_ms: int) -> None:
    replace_file(chain_folder / _FILE, json_text(_FORMAT.stamped({"time_ms": time_ms})).encode())


def accepted_loss_ms(chain_folder: Path) -> int:
    """Return the time of the last consent, or 0. Raises GridAccordError."""
    path = chain_folder / _FILE
    try:
        return int(_FORMAT.read_json(path)["time_ms"]) if path.exists() else 0
    except OSError, ValueError, KeyError, TypeError:
        raise ConfigurationError(f"{path}: cannot be read; run `gridaccord recover --accept-loss` again") from None
