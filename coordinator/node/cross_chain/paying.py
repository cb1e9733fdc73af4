"""Signs a proposal that asks the hub to settle a payment between two regions, and reads the outcome.

The escrow protocol calls this proposal an OPEN. The owner of the paying account signs the OPEN.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from coordinator.consensus.signing import Ed25519Scheme, Signer
from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.registration import is_hub
from coordinator.escrow.protocol.books import HubParameters
from coordinator.escrow.protocol.types import (
    AMOUNT_MAX,
    Authorisation,
    Kind,
    Leg,
    Open,
    Opened,
    Opening,
    SettlementId,
    authorisation_bytes,
    decode_event,
    seal,
)
from coordinator.interval.chain.hub_books import NAME as INTERVAL_HUB
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.genesis import Genesis, machine_of, start
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_INCLUSION_BLOCKS = 20
"""Number of hub blocks that may pass before the OPEN is included in a block."""


@dataclass(frozen=True, slots=True)
class Payment:
    """A payment of `amount` micro-units from the owner's account in one region to an account in another."""

    owner: str
    source: str
    target: str
    account: str
    asset: str
    amount: int

    @property
    def legs(self) -> tuple[Leg, ...]:
        """The debit and the credit, in the order of an OPEN."""
        debit = Leg(self.source, self.owner.encode(), self.asset, -self.amount)
        credit = Leg(self.target, self.account.encode(), self.asset, self.amount)
        return tuple(sorted((debit, credit)))


def hub_of(home: Home, region: str = "") -> Genesis:
    """Return the genesis of the hub among a node's chains. Raises ConfigurationError if there is none.

    In a tree of groups, a node can have several hubs. It is then the one that has the member `region`, if any has.
    """
    found = [home.genesis(chain.name) for chain in (*home.settings.chains, *home.settings.follows)]
    hubs = [genesis for genesis in found if is_hub(genesis)]
    if not hubs:
        raise ConfigurationError(f"{home.path}: this node lacks the hub's chain; use the folder of a node that has it")
    return next((hub for hub in hubs if region in _members(hub)), hubs[0])


def _members(hub: Genesis) -> list[str]:
    sections: Any = hub.content["modules"]
    return list(sections.get(INTERVAL_HUB, {}).get("regions", ()))


def payment(owner: str, source: str, target: str, asset: str, amount: int) -> Payment:
    """Return a payment. `target` is REGION:ACCOUNT. Raises ConfigurationError if the target or amount is wrong."""
    region, separator, account = target.partition(":")
    if not (region and separator and account):
        raise ConfigurationError(f"{target}: this is not an account in a region; give REGION:ACCOUNT")
    if region == source:
        raise ConfigurationError(f"both accounts are in {source}; within a region, use `submit transfer`")
    if not 0 < amount <= AMOUNT_MAX:
        raise ConfigurationError(f"the amount is {amount}; it must be from 1 to {AMOUNT_MAX}")
    return Payment(owner, source, region, account, asset, amount)


def sign_payment(wanted: Payment, hub: Genesis, height: int, signer: Signer, window_blocks: int = 0) -> Opening:
    """Return the signed OPEN of a payment. `height` is the hub's present height. Raises DecodeError.

    The regions must vote on the payment before the hub has added `window_blocks` more blocks. If `window_blocks` is 0,
    they get the same time as for an interval's netting.
    """
    deadline = height + (window_blocks or _window_blocks(_parameters(hub)))
    body = Open(hub.chain_id, runtime().random.randbytes(32), Kind.PAYMENT, deadline, wanted.legs)
    signature = signer.sign(authorisation_bytes(seal(body).body_digest))
    authorisation = Authorisation(wanted.source, wanted.owner.encode(), signature)
    return seal(replace(body, authorisations=(authorisation,)))


def _parameters(hub: Genesis) -> HubParameters:
    return hub_books(start(hub, machine_of(hub, MODULES, Ed25519Scheme()))).parameters


def _window_blocks(parameters: HubParameters) -> int:
    """Return the default number of hub blocks within which the regions must vote.

    A payment normally gets as many blocks as a netting. However, some blocks pass before the OPEN enters a block, and
    the hub refuses an OPEN whose deadline is too near. The window is therefore extended if necessary.
    """
    wanted = max(parameters.netting_window_blocks, parameters.window_min_blocks + _INCLUSION_BLOCKS)
    return min(wanted, parameters.window_max_blocks)


def settlements_in(receipt: Receipt) -> list[SettlementId]:
    """Return the ids of the settlements that a transaction on the hub opened, if any."""
    events = [decode_event(event.payload) for event in receipt.events if event.kind == ESCROW_EVENT]
    return [event.sid for event in events if isinstance(event, Opened)]


def is_done(reply: pb.SettlementReply) -> bool:
    """Return whether a settlement is decided, and applied in every region."""
    return reply.closed or (reply.state != "open" and all(one.applied for one in reply.participants))


def refusal(reply: pb.SettlementReply) -> str:
    """Return the reason why a settlement was aborted, with the regions that did not vote YES."""
    if reply.closed:
        return "a region voted no, or did not vote before the deadline"
    return f"{reply.reason}: {', '.join(_objections(reply.participants)) or 'no region voted no'}"


def _objections(participants: Iterable[pb.SettlementParticipant]) -> list[str]:
    missing = [one for one in participants if one.verdict != "yes"]
    return [f"{one.region} voted {one.verdict}" if one.verdict else f"{one.region} did not vote" for one in missing]
