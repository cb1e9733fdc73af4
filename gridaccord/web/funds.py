"""Collateral and accounts for the operator. They come from the ledgers, so they need no running node."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION
from coordinator.node.services.money import Money
from coordinator.node.setup.home import Home
from gridaccord.web.ledgers import Chain, Folder, Json
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb


class Funds:
    """Reads what `gridaccord status` shows of the money on a folder's chains. Only one thread may use it at a time."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._money: dict[Chain, Money] = {}

    def document(self) -> list[Json]:
        """Return the collateral and the accounts of each chain that has any, with the time of its last block."""
        modules = (ESCROW_HUB.name, ESCROW_REGION.name)
        return [self._of(chain) for chain in self._folder.chains() if any(map(chain.genesis.has_module, modules))]

    def _of(self, chain: Chain) -> Json:
        with chain.opened() as ledger:
            money = Money(chain.genesis, ledger.state.view, self._money.get(chain))
            time_ms = ledger.state.header.time_ms
        self._money[chain] = money
        status = pb.ChainStatus()
        money.fill_regions(status)
        # Accounts are private. A node that only follows a chain does not show them.
        if organizations := list(self._validating(chain)):
            money.fill_accounts(status, *organizations)
        return {
            "name": chain.name,
            "time_ms": time_ms,
            "collateral": list(map(_fields, status.collateral)),
            "accounts": list(map(_fields, status.accounts)),
            "more_short_accounts": status.more_short_accounts,
            "unsettled_micro": status.unsettled_micro,
            "surplus_micro": status.surplus_micro,
        }

    def _validating(self, chain: Chain) -> Iterator[str]:
        """Yield the organizations whose nodes in this folder validate a chain."""
        for home in self._folder.homes():
            with suppress(ConfigurationError):  # The node's alert names a mistake in its settings.
                settings = Home(home).settings
                if any(one.name == chain.path.parent.name for one in settings.chains):
                    yield settings.organization


def _fields(message: pb.Collateral | pb.Funds) -> Json:
    return {field.name: getattr(message, field.name) for field in message.DESCRIPTOR.fields}
