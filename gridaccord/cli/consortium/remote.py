"""Finds the nodes of a region whose ledger a folder lacks."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from coordinator.interval.chain.hub_books import NAME as HUB_MODULE
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.storage.keys import load_key
from coordinator.node.parties.folder import CARD, KEY, Card, open_party
from coordinator.node.parties.remote import RemoteRegion
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import LEDGER, read_ledger
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings


def remote_region(path: Path, chain: str, address: str) -> RemoteRegion | None:
    """Return the region to call, if the folder is that of a party, or of a member without a seat in `chain`."""
    is_node = (path / "node.yaml").exists()
    if not is_node and (path / CARD).exists():
        if chain not in ("", named := read_settings(path / CARD, Card).chain):
            raise ConfigurationError(f"--chain {chain}: {path / CARD} is for {named}; leave out --chain")
        region = open_party(path)
    elif is_node and chain and (chain_id := _foreign_region(home := Home(path), chain)):
        nodes = [(peer.address, bytes.fromhex(peer.public_key)) for peer in home.settings.peers]
        region = RemoteRegion(chain_id, nodes, home.credentials("gateway"), load_key(path / KEY))
    else:
        return None
    known = [node for node in region.nodes if address in ("", node[0])]
    return replace(region, nodes=known or [(address, key) for _, key in region.nodes])


def _foreign_region(home: Home, chain: str) -> bytes | None:
    """Return the id of a region that the node does not validate, from its genesis file or else from the hub."""
    own = [one.name for one in (*home.settings.chains, *home.settings.follows)]
    if chain in own:
        return None
    if (home.chain_folder(chain) / "genesis.json").exists():
        return home.genesis(chain).chain_id
    ledgers = (home.chain_folder(name) / LEDGER for name in own if home.genesis(name).has_module(HUB_MODULE))
    hubs = (HubIntervals.of(read_ledger(ledger)) for ledger in ledgers)
    return next((found.chain_id for hub in hubs if (found := hub.escrow.region(chain))), None)
