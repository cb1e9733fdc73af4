"""Finds the safeguards that a node's folder lacks, for `gridaccord status`.

New folders have them by default. Older folders keep working without them, so these are remarks and not alerts.
"""

from __future__ import annotations

import stat
from collections.abc import Iterator

from coordinator.interval.chain.region import NAME as REGION_MODULE
from coordinator.ledger.machine.approvals import control_of
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.node.setup.credential_files import GATEWAY_KEY
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import LEDGER, open_view
from protos.gridaccord.v1 import service_pb2 as pb


def missing_safeguards(home: Home, status: pb.StatusReply) -> dict[str, str]:
    """Return the problem and the remedy of each missing safeguard, by its name."""
    return dict(_missing(home, status))


def _missing(home: Home, status: pb.StatusReply) -> Iterator[tuple[str, str]]:
    folder = home.path.stat()
    # Root may share a folder with a group. That is how Kubernetes gives a volume to an unprivileged process.
    if folder.st_mode & (0o007 if folder.st_uid == 0 else 0o077):
        problem = f"mode {stat.S_IMODE(folder.st_mode):04o} opens the folder to other users"
        yield "private_folder", f"{problem}: run `chmod 700 {home.path}`"
    has_market = any(home.genesis(chain.name).has_module(REGION_MODULE) for chain in home.settings.chains)
    if has_market and not (home.path / GATEWAY_KEY).exists():
        remedy = f"create the folder {home.path / GATEWAY_KEY.parent}, and renew the certificates"
        yield "gateway_key", f"a gateway would hold the key that pays: {remedy}"
    if has_market and home.settings.retain_days is None:
        yield "retention", "blocks keep each meter's readings for ever: add `retain_days` to node.yaml, and restart"
    unguarded = []
    alone = []
    for chain in status.chains:
        ledger = home.chain_folder(chain.name) / LEDGER
        if not ledger.exists():
            continue
        with open_view(ledger) as view:
            if control_of(view, home.settings.organization) is None:
                unguarded.append(chain.name)
            # A status lists the keys of three epochs, so it has two for a validator that has just replaced its key.
            if chain.may_vote and len(committee(view, CURRENT).names) == 1:
                alone.append(chain.name)
    if unguarded:
        problem = f"one key acts for {home.settings.organization} on {', '.join(unguarded)}"
        yield "approvers", f"{problem}: name approvers with `gridaccord submit HOME approvers`"
    if alone and not status.mirror:
        problem = f"only this machine has the latest blocks of {', '.join(alone)}"
        yield "mirror", f"{problem}: make a mirror with `gridaccord restore --mirror`"
