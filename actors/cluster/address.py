"""Tells which Ray cluster an address means. Work that stays in one process asks this without importing Ray."""

from __future__ import annotations

import os

OWN_CLUSTER = "local"


def chosen_address(address: str | None) -> str:
    return address or os.environ.get("RAY_ADDRESS") or OWN_CLUSTER


def is_own_cluster(address: str | None) -> bool:
    """Return whether `connect` starts a new cluster for this address."""
    return chosen_address(address) == OWN_CLUSTER
