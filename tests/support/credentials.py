"""The credentials with which a node calls one other organization."""

from dataclasses import replace

from coordinator.node.network.access import Trust
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import authorities_for


def credentials_for(home, organization):
    """Return a node's credentials, which trust only the authorities that may certify this organization."""
    credentials = Trust(Home(home)).credentials
    return replace(credentials, authority=authorities_for(credentials.authority, organization))
