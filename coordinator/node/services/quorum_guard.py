"""Refuses a change of seats or keys after which the validators that run would be no quorum.

Such a change stops the chain two epochs later. Only the node can know who is connected, so this is no rule of the
chain, and a client can force the change. Hyperledger Fabric has the same check, with the same exception for a newcomer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container

from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.records import VALIDATOR, Committee
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.machine.handlers import FROZEN, PARTICIPANTS
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, VALIDATORS, committee, participant_of
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.view import View
from coordinator.node.hosting.host import ChainHost
from coordinator.runtime import runtime
from protos.gridaccord.v1 import ledger_pb2 as pb

_PATIENCE_S = 8.0
"""A node that has just started connects and votes within this time. Clients wait longer for a reply."""
_LOOK_S = 0.2

Connected = Callable[[], Container[bytes]]
"""Returns the keys of the peers to which this node has a stream."""


async def check_quorum(host: ChainHost, transaction: Transaction, connected: Connected) -> None:
    """Raise InvalidTransaction if a transaction asks for validators of which too few run. Raises DecodeError."""
    if transaction.kind not in (SIGNAL, "rotate_key"):
        return
    if problem := lack_of_signers(host.execution.delivered.view, transaction):
        raise InvalidTransaction(f"this change would lock chain {host.genesis.name}: {problem}")
    deadline_s = runtime().monotonic_s() + _PATIENCE_S
    while wanted := wanted_committee(host.execution.delivered.view, transaction):
        current = committee(host.execution.delivered.view, CURRENT)
        problem = lack_of_quorum(current, wanted, host.present(wanted.public_keys, connected()))
        if not problem:
            return
        if runtime().monotonic_s() >= deadline_s:
            raise InvalidTransaction(f"this change would stop chain {host.genesis.name}: {problem}")
        host.stir()
        await asyncio.sleep(_LOOK_S)


def lack_of_signers(view: View, transaction: Transaction) -> str:
    """Return why too few validators could sign after a freeze, or an empty string. Raises DecodeError.

    A frozen validator votes, but cannot signal. Without a quorum of others, nobody could ever undo the freeze.
    """
    change = Change.decode(transaction.content) if transaction.kind == SIGNAL else None
    if change is None or change.kind != FROZEN:
        return ""
    freeze = parse(pb.Freeze, change.content, len(change.content))
    for seated in (committee(view, slot) for slot in (CURRENT, NEXT, PENDING)):
        others = (participant_of(view, name) for name in seated.names if name != freeze.participant)
        signing = sum(one is not None and not one.frozen for one in others)
        if freeze.frozen and freeze.participant in seated.names and signing < seated.quorum:
            return (
                f"only {signing} of its {len(seated.members)} validators could still signal, and a quorum needs"
                f" {seated.quorum}; first dismiss {freeze.participant.removesuffix(VALIDATOR)}, or add --force"
            )
    return ""


def wanted_committee(view: View, transaction: Transaction) -> Committee | None:
    """Return the validators that a transaction asks for, or None if it leaves them as they are. Raises DecodeError."""
    pending = committee(view, PENDING)
    members = dict(pending.members)
    change = Change.decode(transaction.content) if transaction.kind == SIGNAL else None
    new_keys = {}
    if change is None:
        new_keys[transaction.signer] = parse(pb.NewKey, transaction.content, len(transaction.content)).public_key
    elif change.kind == PARTICIPANTS:
        replaced = parse(pb.Participants, change.content, len(change.content)).participants
        new_keys = {one.participant: one.public_key for one in replaced}
    elif change.kind == VALIDATORS:
        names = parse(pb.Validators, change.content, len(change.content)).validators
        members = {name: found.public_key for name in names if (found := participant_of(view, name))}
        if not names or len(members) < len(names):
            return None  # The chain refuses this list, and says why.
    members = {name: new_keys.get(name, key) for name, key in members.items()}
    return None if members == dict(pending.members) else Committee(tuple(members.items()))


def lack_of_quorum(current: Committee, wanted: Committee, present: Container[bytes]) -> str:
    """Return why the validators with the keys in `present` are no quorum of `wanted`, or an empty string.

    A newcomer gets its files only when it is admitted, so it cannot run yet. A chain of one or two validators could
    therefore never grow. One new name may thus be absent, if all others run and nobody loses a seat. A new key under
    an old name is no newcomer, because it takes the seat from the node that runs.
    """
    absent = {name: key for name, key in wanted.members if key not in present}
    voting = len(wanted.members) - len(absent)
    lacks_only_a_newcomer = len(absent) == 1 and absent.keys().isdisjoint(current.names)
    if voting >= wanted.quorum or (lacks_only_a_newcomer and {*current.names} <= {*wanted.names}):
        return ""
    names = ", ".join(name.removesuffix(VALIDATOR) for name in absent)
    return (
        f"only {voting} of its {len(wanted.members)} validators would vote, and a quorum needs {wanted.quorum};"
        f" first bring back or dismiss {names}, or add --force"
    )
