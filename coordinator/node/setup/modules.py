"""The state machine modules that a node can run. The genesis document of each chain selects some of them.

Installed packages can add modules through entry points in the group `gridaccord.modules`. Each points to a `Module`.
All validators of a chain need the same packages.
"""

from __future__ import annotations

from importlib.metadata import entry_points

from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, ESCROW_REGION
from coordinator.extensions.contracts.chain import CONTRACTS
from coordinator.extensions.contracts.origin import ORIGIN
from coordinator.extensions.day_ahead.board import DAY_AHEAD_HUB
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.extensions.retail.consent import CONSENT
from coordinator.extensions.retail.module import SUPPLY
from coordinator.extensions.treasury.module import TREASURY
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.region import INTERVAL_REGION
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.interval.chain.region.sealing import SEALING
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import Module
from coordinator.migration.predecessor import PREDECESSOR
from coordinator.node.setup.first_approvers import FIRST_APPROVERS

GROUP = "gridaccord.modules"


def installed_modules() -> tuple[Module, ...]:
    """Return the modules of other installed packages. Raises TypeError if an entry point is not a valid module."""
    found = [(point, point.load()) for point in sorted(entry_points(group=GROUP))]
    for point, module in found:
        if not isinstance(module, Module) or module.genesis is None:
            raise TypeError(f"{point.value}, an entry point of {GROUP}, is not a Module with a genesis rule")
    return tuple(module for _, module in found)


MODULES = (
    CORE,
    ESCROW_HUB,
    ESCROW_REGION,
    ESCROW_GROUP,
    INTERVAL_HUB,
    INTERVAL_REGION,
    SEALING,
    RECOVERY,
    CONTRACTS,
    ORIGIN,
    SUPPLY,
    CONSENT,
    DAY_AHEAD_HUB,
    DAY_AHEAD,
    TREASURY,
    PREDECESSOR,
    FIRST_APPROVERS,
    *installed_modules(),
)
