"""Protocol versions: which rules are in force on a chain. Old blocks run under their old rules forever.

The version is part of the state. Handlers, validators that draft a statement, and audits therefore all ask
`in_force`, and get the same answer. A new kind of transaction is listed in `Module.since` instead.

A quorum can raise the version between any two blocks, and each chain does so at its own moment. It follows that:

- A record keeps its encoding. New facts go under new keys, or into `ADDED` fields, which `refuse_additions` guards.
- Work that spans blocks, such as an interval, may begin under one version and end under the next. If a new rule needs
  a fact from an earlier step, that step stores the fact, and the rule applies where the fact exists.
- What one chain tells another must be valid under both versions.
"""

from __future__ import annotations

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.codec import Record, has_additions
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.view import View

VERSION_1, VERSION_2, VERSION_3 = 1, 2, 3
SUPPORTED_VERSIONS = (VERSION_1, VERSION_2, VERSION_3)
NEWEST_VERSION = SUPPORTED_VERSIONS[-1]
"""The version with which new chains start."""


def in_force(view: View, version: int) -> bool:
    """Return whether the rules that came with `version` apply: in the block being executed, or else in the next."""
    return protocol(view).version >= version


def refuse_additions(view: View, record: Record) -> None:
    """Raise DecodeError, as earlier releases do, if a record uses added fields before their version is in force."""
    if not in_force(view, VERSION_3) and has_additions(record):
        raise DecodeError(f"this {type(record).__name__} needs protocol version {VERSION_3}; raise the chain's version")
