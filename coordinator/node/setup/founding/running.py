"""Describes a consortium that runs already, and checks new terms against it.

A member whose node has a ledger of the hub puts this description into its part. A newcomer thus gets the hub's public
files from all members, with their signatures.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from coordinator.escrow.chain.books import REGION
from coordinator.escrow.chain.registration import is_hub
from coordinator.extensions.day_ahead import board
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.machine.genesis import Genesis, decode_genesis
from coordinator.ledger.machine.registry import CURRENT, PENDING, committee, participant_of
from coordinator.ledger.machine.view import View
from coordinator.node.setup.authorities import trusted_in
from coordinator.node.setup.bound_files import PRIVATE_DIGEST
from coordinator.node.setup.founding import codes
from coordinator.node.setup.founding.parts import Hex
from coordinator.node.setup.founding.terms import Consortium
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import certificate_pem
from coordinator.node.setup.interval_files import read_terms, terms_folder
from coordinator.node.setup.interval_genesis import public_files
from coordinator.node.setup.members import validator_of
from coordinator.node.setup.roles import ChainRole
from coordinator.node.setup.trading import check_trading
from coordinator.settings.security import PENALTY_KEYS
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict

Views = Mapping[str, View]
"""The latest states of a node's chains, by name."""


class Running(Strict):
    """All that a newcomer must know of a consortium's past."""

    genesis: str
    """The hub's genesis document."""
    registered: tuple[str, ...]
    """The regions whose chains the hub knows."""
    numbered: tuple[str, ...]
    """The regions that have ever traded in the market, in the order of their numbers."""
    terms: tuple[tuple[int, Hex], ...]
    """The hub's terms so far, each as its start and the digest of its files."""
    files: dict[str, Hex]
    """The public grid files of all terms so far, by their paths in the hub's folder."""
    authority: str
    """The certificate of the members' common authority, or empty if they have none."""
    names_private_parts: bool = False
    """True if the digest of new terms covers the private parts. Parts for a hub before version 7 lack this."""

    @property
    def hub(self) -> Genesis:
        return decode_genesis(self.genesis.encode())

    @property
    def market(self) -> dict[str, Any] | None:
        """The market's section in the hub's genesis document, or None if there is no market."""
        modules: Any = self.hub.content["modules"]
        section: dict[str, Any] | None = modules.get(hub_books.NAME)
        return section


def describe_running(home: Path, views: Views) -> Running | None:
    """Return the consortium in which a node takes part, or None if it has no ledger of a hub."""
    hubs = [genesis for name in views if is_hub(genesis := Home(home).genesis(name))]
    if not hubs:
        return None
    hub = hubs[0]
    books = HubIntervals.of(views[hub.name])
    has_market = hub.has_module(hub_books.NAME)
    if has_market and books.tree is not None:
        raise ConfigurationError(f"{home}: a tree of groups keeps the terms of its genesis; found a new consortium")
    files = {}
    for digest in {b"", *(terms.files for terms in books.all_terms())} if has_market else ():
        public = read_terms(home / "chains" / hub.name, views[hub.name], digest)
        for name, data in public_files(public.interconnection, public.equivalents).items():
            files[(terms_folder(Path(), digest) / name).as_posix()] = data.hex()
        private = terms_folder(Path(), digest) / PRIVATE_DIGEST
        if (stored := home / "chains" / hub.name / private).exists():
            files[private.as_posix()] = stored.read_bytes().hex()
    common = trusted_in(home).get("")
    return Running(
        genesis=hub.encoded.decode(),
        registered=tuple(key.removeprefix(REGION).decode() for key, _ in books.escrow.records.items(REGION)),
        numbered=books.parameters.regions if has_market else (),
        terms=tuple((one.from_s, one.files.hex()) for one in books.all_terms()),
        files=files,
        authority="" if common is None else certificate_pem(common).decode(),
        names_private_parts=True,
    )


def check_market(terms: Consortium, running: Running) -> None:
    """Raise ConfigurationError if the terms change something that all intervals of a market must share."""
    hub = running.hub
    if not any(chain.name == hub.name and chain.role is ChainRole.HUB for chain in terms.chains):
        raise ConfigurationError(f"chains: the consortium's hub is {hub.name}; list it with `role: hub`")
    for key, module in (("intervals", hub_books.NAME), ("day_ahead", board.NAME)):
        if (getattr(terms, key) is not None) != hub.has_module(module):
            remedy = "add" if hub.has_module(module) else "remove"
            raise ConfigurationError(f"{key}: new terms cannot add or remove this section; {remedy} it")
    market = running.market
    if terms.intervals is None or market is None:
        return
    for key in ("asset", "duration_s"):
        if getattr(terms.intervals, key) != market[key]:
            raise ConfigurationError(f"intervals.{key}: new terms cannot change this; write {market[key]}")
    for key in PENALTY_KEYS:
        if getattr(terms.intervals, key) != market.get(key):
            remedy = f"write {market[key]}" if key in market else "remove it"
            raise ConfigurationError(f"intervals.{key}: new terms cannot change this; {remedy}")
    if late_s := (int(terms.intervals.opens.timestamp()) - market["opens_s"]) % market["duration_s"]:
        problem = f"this is {late_s} s after the start of an interval"
        raise ConfigurationError(f"intervals.opens: {problem}; give the start of the first interval under these terms")


def check_chains(terms: Consortium, keys: Mapping[str, tuple[str, str]], views: Views) -> list[Diagnostic]:
    """Return warnings about validators that the terms leave out. `keys` has the two keys of each member.

    Raises ConfigurationError if the terms would give somebody a seat or another key. Only a quorum's signal may do so.
    """
    warnings = []
    for chain in (one for one in terms.chains if one.name in views):
        view = views[chain.name]
        check_trading(view, chain.name)
        seated = {*committee(view, CURRENT).names, *committee(view, PENDING).names}
        listed = {validator_of(name): name for name in terms.seats(chain)}
        for name in (listed[one] for one in sorted(listed.keys() - seated)):
            remedy = "list its present `validators`; `gridaccord member admit` gives seats"
            raise ConfigurationError(f"chain {chain.name}: the terms give {name} a seat that it lacks; {remedy}")
        if absent := sorted({*committee(view, PENDING).names} - listed.keys()):
            problem = f"the terms leave out {', '.join(absent)}, so the chain tolerates fewer faults"
            remedy = "dismiss it with `gridaccord member dismiss`"
            warnings.append(codes.VALIDATOR_NOT_IN_TERMS(f"chain {chain.name}: {problem}", absent, remedy))
        _check_keys(chain.name, view, keys)
    return warnings


def _check_keys(chain: str, view: View, keys: Mapping[str, tuple[str, str]]) -> None:
    for name, own in keys.items():
        for participant, key in zip((validator_of(name), name), own, strict=True):
            known = participant_of(view, participant)
            if known is not None and known.public_key.hex() != key:
                remedy = "use its current member.yaml, or give a newcomer another name"
                raise ConfigurationError(f"chain {chain}: knows {participant} with another key; {remedy}")
