"""Alerts about the members of a consortium: absent nodes, uncoupled regions, refused offers, convicted validators."""

from __future__ import annotations

import datetime
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from coordinator.consensus.core.guards import is_bound_by_pledge
from coordinator.consensus.epochs import boundary_height
from coordinator.escrow.chain.finalized import hub_books, registered
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import OFFERS, RegionIntervals
from coordinator.interval.chain.region.sealing import OPEN, SEAL, counted_offers
from coordinator.interval.statements.sealed import OpenedOffers
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.records import VALIDATOR
from coordinator.ledger.formats.transaction import Transaction
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.misconduct import offences
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.differences import shown_time
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.transport import Link, Obstacle
from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.services.causes import Causes, Suspended
from coordinator.node.setup.home import DISPUTE
from coordinator.node.setup.interval_files import missing_terms, terms_folder
from coordinator.node.setup.members import validator_of
from gridaccord_base.text import some_of

_ABSENT = datetime.timedelta(seconds=30)
"""A restart takes less than this."""
_MUTE = datetime.timedelta(seconds=15)
"""A node that has just connected, or has itself been held up, hears its peers within this time."""
_ABSENCE_ENDINGS = {
    None: ": ask its operator to start it, or check the network; if it has left, remove it from `peers`",
    Obstacle.LACKS_NEW_KEY: (
        ", because it runs without its newest validator key: its operator must restore a backup made after"
        " `gridaccord member rotate --validator`, or else replace the lost keys"
    ),
    Obstacle.REFUSES_THIS_NODE: (
        ", because it refuses this node: if you have restored a backup made before"
        " `gridaccord member rotate --validator`, restore a later one; if your mirror has taken over, stop this node;"
        " otherwise ask for the reason in that node's log"
    ),
}
_DEPOSIT = "pay the region, let its issuer run `gridaccord bank record --deposit`"
_REFUSAL_MS = 86_400_000
_OTHER_SIGNERS_MAX = 8
_CONVICTED_EPOCHS = 3
"""Evidence may come an epoch late, and a new key takes two more to get its seat."""


def absence(peer: str) -> str:
    """Return the words with which the alert about an absent peer begins."""
    return f"the node {peer} has had no connection"


class AbsentPeers:
    """Remembers since when each peer has had no connection."""

    def __init__(self) -> None:
        self._since: dict[str, datetime.datetime] = {}

    def alerts(
        self, absent: Collection[str], now: datetime.datetime, obstacles: Mapping[str, Obstacle | None] | None = None
    ) -> list[Alert]:
        """Take the peers without a connection, and return an alert for each that has lacked it for a while."""
        self._since = {peer: self._since.get(peer, now) for peer in sorted(absent)}
        endings = {peer: _ABSENCE_ENDINGS[(obstacles or {}).get(peer)] for peer in absent}
        return [
            Alert(
                Kind.PEER,
                f"{absence(peer)} since {since:%Y-%m-%d %H:%M} UTC{endings[peer]}",
                peer,
            )
            for peer, since in self._since.items()
            if now - since >= _ABSENT
        ]


class MutePeers:
    """Remembers since when each connected peer has sent nothing on a chain on which it and this node have seats."""

    def __init__(self) -> None:
        self._since: dict[str, datetime.datetime] = {}

    def alerts(self, hosts: Collection[ChainHost], links: Collection[Link], now: datetime.datetime) -> list[Alert]:
        """Return an alert for each peer that has been mute for a while."""
        chains_of = defaultdict[str, list[str]](list)
        for host in (host for host in hosts if host.may_vote):
            silent_keys = host.silent_validators()
            for link in links if silent_keys else ():
                if link.session is not None and not silent_keys.isdisjoint(link.keys):
                    chains_of[link.peer.name].append(host.genesis.name)
        self._since = {peer: self._since.get(peer, now) for peer in sorted(chains_of)}
        remedy = "ask its operator to check its token, its disk and `gridaccord status`"
        return [
            Alert(Kind.PEER, f"the node {peer} is connected, but silent on {some_of(chains_of[peer])}: {remedy}", peer)
            for peer, since in self._since.items()
            if now - since >= _MUTE
        ]


class SilentSeats:
    """Remembers since when the node has not voted on each chain, although it has a seat there."""

    def __init__(self, key: bytes, *later_keys: bytes) -> None:
        self._keys = {key, *later_keys}
        self._since: dict[str, datetime.datetime] = {}

    def alerts(self, hosts: Collection[ChainHost], now: datetime.datetime) -> list[Alert]:
        """Return an alert for each chain on which the node has been silent for a while."""
        silent = {host.genesis.name: host for host in hosts if self._is_silent(host)}
        self._since = {chain: self._since.get(chain, now) for chain in silent}
        return [
            Alert(Kind.SILENT, f"this node does not vote on chain {chain}, {_reason_of_silence(silent[chain])}", chain)
            for chain, since in self._since.items()
            if now - since >= _ABSENT
        ]

    def _is_silent(self, host: ChainHost) -> bool:
        if host.fault or host.may_vote:
            return False
        return not self._keys.isdisjoint(registry.committee(host.durable_state.view, registry.CURRENT).public_keys)


def _reason_of_silence(host: ChainHost) -> str:
    state = host.core.state
    if state.pledge is None or not is_bound_by_pledge(state):
        remedy = "wait until it has caught up; `gridaccord status` tells if the chain needs more than that"
        return f"because it may have lost records of its votes: {remedy}"
    last_height = boundary_height(state.epoch, host.genesis.epoch_length)
    problem = (
        f"because it has signed for a recovery from block {state.pledge.plan.header.height:,} that was not finished"
    )
    return f"{problem}: keep all other validators running until it votes again after block {last_height:,}"


class _Refusal(NamedTuple):
    kind: str
    reason: str
    time_ms: int


class RefusedOffers:
    """The offers that a region's chain has refused: those of an organization, or all if it operates the region.

    A refusal counts for a day, or until the chain accepts the same signer's next offers.
    """

    def __init__(self, chain: str, organization: str) -> None:
        self._chain = chain
        self._organization = organization
        self._refusals: dict[str, _Refusal] = {}

    def follow(self, blocks: Sequence[Finalized]) -> None:
        """Note the outcome of the offers in final blocks."""
        for final in blocks:
            for signed, receipt in zip(decode_payload(final.block.payload), final.applied.receipts, strict=False):
                if signed.transaction.kind in (OFFERS, SEAL, OPEN):
                    self._note(signed.transaction, receipt, final.applied.state)

    def _note(self, transaction: Transaction, receipt: Receipt, state: LedgerState) -> None:
        signer = transaction.signer
        if not (reason := _reason_of(transaction, receipt)):
            # An accepted hash does not show that the offers behind it are valid.
            if signer in self._refusals and (transaction.kind != SEAL or self._refusals[signer].kind == SEAL):
                del self._refusals[signer]
        elif self._organization in (signer, RegionIntervals.of(state.view).parameters.operator):
            self._refusals[signer] = _Refusal(transaction.kind, reason, state.header.time_ms)
            others = [name for name in self._refusals if name != self._organization]
            if len(others) > _OTHER_SIGNERS_MAX:
                del self._refusals[others[0]]

    def alerts(self, now: datetime.datetime) -> Iterator[Alert]:
        """Yield an alert for each signer whose last offers were refused."""
        for signer, refusal in self._refusals.items():
            if now.timestamp() * 1000 < refusal.time_ms + _REFUSAL_MS:
                problem = f"chain {self._chain} refused offers of {signer} ({refusal.reason})"
                step = _DEPOSIT if refusal.reason.startswith("no_cover") else "remove the cause"
                remedy = f"{step}, and offer again before the gate closes"
                yield Alert(Kind.OFFERS, f"{problem}: {remedy}", f"{self._chain}/{signer}")


def _reason_of(transaction: Transaction, receipt: Receipt) -> str:
    """Return why the chain refused or ignored offers, or an empty string if all of them count."""
    if receipt.code:
        # The detail may quote the sender's text, and an alert goes to terminals.
        return "".join(filter(str.isprintable, f"{receipt.code}: {receipt.detail}"))
    if transaction.kind == OPEN and receipt.events:
        offered = OpenedOffers.decode(transaction.content).offers
        if ignored := len(offered.curves) - len(counted_offers(transaction.content, receipt).curves):
            return f"it ignored {ignored:,}, because the signer may not offer them, or the owner's score is too low"
    return ""


def uncoupled_alerts(
    hub: View, own_chains: Collection[str], absent: Collection[bytes] = (), causes: Causes | None = None
) -> Iterator[Alert]:
    """Yield an alert for each region that the hub's last interval excluded. The node's own regions have their own.

    `absent` has the keys of the peers without a connection. If a region is off, the others may have failed without it,
    so only that region gets an alert. Nor does a region get one that `causes` knows as a bystander.
    """
    books = HubIntervals.of(hub)
    ended = books.ended
    if ended is None:
        return
    suspended = causes.suspended(ended.interval) if causes else Suspended()
    names = books.parameters.regions
    excluded = [names[number] for number in ended.excluded if names[number] not in suspended.bystanders]
    for region in [region for region in excluded if _lacking_nodes(hub, region, absent)] or excluded:
        if region not in own_chains:
            remedy = "ask its operator to check its nodes, its gateways and its collateral"
            if region in suspended.lacking_offers:
                remedy = "ask its operator to check its gateways, because offers are missing there"
            nodes = [(Kind.PEER, name) for name in _lacking_nodes(hub, region, absent)]
            lapsed_positions = [(Kind.UNCOUPLED, chain) for chain in sorted(own_chains)]
            text = f"region {region} was not coupled in the hub's last interval: {remedy}"
            yield Alert(Kind.UNCOUPLED, text, region, includes=(*nodes, *lapsed_positions))


def _lacking_nodes(hub: View, region: str, absent: Collection[bytes]) -> list[str]:
    """Return the organizations of a region's absent validators, if the region has no quorum without them."""
    escrow = HubIntervals.of(hub).escrow
    entry = escrow.region(region)
    if entry is None:
        return []
    validators = escrow.chains.validators(entry.chain_id, entry.epoch)
    holders = [registry.holder_of(hub, key) for key in validators.public_keys if key in absent]
    is_off = len(validators.public_keys) - len(holders) < validators.quorum
    return [holder.name.removesuffix(VALIDATOR) if holder else "" for holder in holders if is_off]


def dispute_alerts(hub: Path) -> Iterator[Alert]:
    """Yield an alert from the first false statement of a hub until the operator ends the dispute."""
    try:
        first, _, _ = (hub / DISPUTE).read_text(encoding="utf-8", errors="replace").partition("\n")
    except FileNotFoundError:
        return
    effect = "This node has refused it, and consents to no claim of that hub"
    remedy = f"show `gridaccord audit` to the other members, and delete {hub / DISPUTE} once the dispute is settled"
    yield Alert(Kind.FALSE_HUB, f"chain {hub.name}: {first}. {effect}: {remedy}", hub.name)


def frozen_alerts(hub: LedgerState) -> Iterator[Alert]:
    """Yield an alert for each region that a hub has frozen."""
    for name in (entry.name for entry in registered(hub_books(hub)) if entry.frozen):
        remedy = "its validators must agree on one; then a quorum of the hub runs `gridaccord signal HOME thaw`"
        yield Alert(Kind.FROZEN, f"region {name} is frozen, because its chain has two histories: {remedy}", name)


def terms_alerts(hub: View, folder: Path) -> Iterator[Alert]:
    """Yield an alert for each of the hub's terms whose grid files its folder lacks."""
    for terms in HubIntervals.of(hub).all_terms():
        if not terms_folder(folder, terms.files).is_dir():
            begin = shown_time(terms.from_s)
            problem = f"a quorum has agreed to new terms from {begin}, but this node lacks their grid"
            yield Alert(Kind.FILE, f"{problem}: {missing_terms(terms.files)}", terms.files.hex()[:16])


def conviction_alerts(chain: str, state: LedgerState, organizations: Collection[str]) -> Iterator[Alert]:
    """Yield an alert for each of these organizations whose validator was convicted lately, or has no seat since."""
    for organization in sorted(organizations):
        validator = validator_of(organization)
        last = max(offences(state.view, validator), key=lambda offence: offence.height, default=None)
        if last is None:
            continue
        keeps_seat = validator in registry.committee(state.view, registry.PENDING).names
        if keeps_seat and state.header.epoch > last.epoch + _CONVICTED_EPOCHS:
            continue
        problem = (
            f"chain {chain} convicted the validator of {organization} of conflicting votes at height {last.height:,}"
        )
        seat = "" if keeps_seat else ", which costs it its seat"
        remedy = (
            f"{organization} must stop any second copy of its node, and make new keys with `gridaccord member keys`;"
            " then a quorum runs `gridaccord member admit`"
        )
        yield Alert(Kind.CONVICTED, f"{problem}{seat}: {remedy}", f"{chain}/{organization}")
