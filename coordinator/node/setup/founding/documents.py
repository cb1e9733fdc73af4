"""Builds the genesis documents and the files of each member, in memory.

A `Charter` holds all that the members share. From it, everybody builds the same documents for the public chains. The
document of a region also needs that region's private part, so only its validators can build it.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any

from pydantic import Field

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.region_section import OPENERS_MAX
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.interval.chain.region.books import IN_TREE
from coordinator.interval.chain.region.books import NAME as REGION
from coordinator.interval.chain.region.feeder_books import PARENT
from coordinator.interval.chain.region.feeder_terms import FEEDERS
from coordinator.ledger.machine.genesis import FORMAT, Genesis, decode_genesis, encode_genesis, machine_of, start
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.bound_files import genesis_parameters
from coordinator.node.setup.feeder_cards import ParentCard
from coordinator.node.setup.feeder_genesis import feeder_gate_closure_s
from coordinator.node.setup.first_approvers import FIRST_APPROVERS, ApproverSettings
from coordinator.node.setup.founding.differences import canonical
from coordinator.node.setup.founding.joining import fitted_grid, join_grids
from coordinator.node.setup.founding.outlines import OUTLINES, RegionOutline, encode_outlines
from coordinator.node.setup.founding.parts import Hex, PrivatePart, PublicGrid
from coordinator.node.setup.founding.running import Running
from coordinator.node.setup.founding.terms import Consortium, ConsortiumChain
from coordinator.node.setup.home import GROUPS, INTERCONNECTION, ChainSettings, NodeSettings
from coordinator.node.setup.interval_files import encode_groups
from coordinator.node.setup.interval_genesis import OwnMarket, PublicMarket
from coordinator.node.setup.members import Member, validator_of
from coordinator.node.setup.modules import MODULES
from coordinator.node.setup.roles import (
    ChainRole,
    Sections,
    Windows,
    hub_sections,
    members_by_hub,
    region_sections,
    windows,
)
from coordinator.node.setup.tree_genesis import tree_sections
from gridaccord_base.errors import refused_at
from gridaccord_base.grouping import grouped
from gridaccord_base.settings import Strict

GENESIS = "genesis.json"
Amend = Callable[[str, dict[str, Any]], dict[str, Any]]
"""Takes the name of a chain and the content of its genesis document, and returns the content to use."""
Spread = Callable[[Callable[[Any], Any], Iterable[Any]], Iterable[Any]]
"""Calls a function for each item, as `map` does. It may use other processes of this machine."""


class Charter(Strict):
    """All that the members of a consortium share."""

    terms: Consortium
    members: tuple[Member, ...]
    grids: tuple[PublicGrid, ...]
    """The public part of each region, in the order of the regions' numbers. It is empty without a market."""
    group_equivalents: dict[str, Hex] | None = None
    """The boundary equivalents of the groups, or None if the hub is not the top of a tree."""
    time_ms: int
    version: int
    seed: Hex = Field(min_length=32)
    """Outsiders cannot guess it. If the members have prepared their own parts, it is a hash over all of these."""
    running: Running | None = None
    """The consortium to which these are new terms, or None if they found one."""
    revoked: tuple[str, ...] = ()
    """The lists of revoked certificates in that consortium."""
    private_digest: Hex = ""
    """A hash over the private parts of all regions, if it counts for the name of new terms."""
    parent_card: ParentCard | None = None
    """For a community: the running region in which it bids. `grids` has only the head, in that region's place."""

    def public_market(self) -> PublicMarket | None:
        """Return the joined public parts, or None if there is no market. Raises ConfigurationError, ProtocolError."""
        if self.terms.intervals is None:
            return None
        return PublicMarket(self.terms.intervals, *join_grids(self.grids), self.members[0].name)


class Documents:
    """The documents of the public chains, and of the regions whose private parts are given.

    `existing` has the documents of chains that run already. Raises ConfigurationError, GridError and ProtocolError.
    """

    def __init__(
        self,
        charter: Charter,
        private: Mapping[str, PrivatePart],
        existing: Mapping[str, Genesis] | None = None,
        amend: Amend | None = None,
        spread: Spread = map,
    ) -> None:
        self.charter = charter
        self._terms = charter.terms
        self._members = {member.name: member for member in charter.members}
        self._private = private
        self._amend = amend
        self._below = {hub.name: self._terms.members_of(hub) for hub in self._terms.chains if hub.is_hub}
        self._followers = {hub.name: self._terms.followers(hub) for hub in self._terms.chains if hub.is_hub}
        self._chains = {chain.name: chain for chain in self._terms.chains}
        self._feeders_in = grouped((chain.parent, chain) for chain in self._terms.chains if chain.parent)
        self._seats_of = defaultdict[str, list[ConsortiumChain]](list)
        self._followed_by = defaultdict[str, list[ConsortiumChain]](list)
        for chain in self._terms.chains:
            for name in self._terms.seats(chain):
                self._seats_of[name].append(chain)
            for name in self._followers.get(chain.name, ()):
                self._followed_by[name].append(chain)
        self.market = charter.public_market()
        """None if the consortium has no market."""
        self.tree = self._public_tree()
        """None unless the hub is the top of a tree."""
        self.own_markets = self._own_markets()
        """The private grids by region, with the numbers of the interconnection."""
        self.genesis = dict(existing or {})
        """The documents by chain."""
        self._grid_files = self._all_grid_files()
        self._add_documents(spread)

    def _public_tree(self) -> PublicTree | None:
        if self.market is None or self.charter.group_equivalents is None:
            return None
        public = PublicNetwork(self.market.interconnection, self.market.equivalents)
        groups = members_by_hub({chain.name: chain for chain in self._terms.chains})
        equivalents = {name: bytes.fromhex(data) for name, data in self.charter.group_equivalents.items()}
        return PublicTree(public, groups, self.market.settings.asset, equivalents)

    def _own_markets(self) -> dict[str, OwnMarket]:
        found = {}
        for public in self.charter.grids:
            own = self._private[public.region].market if public.region in self._private else None
            if own is not None and self.market is not None:
                grid = fitted_grid(own.grid, public, self.market.interconnection)
                found[public.region] = replace(own, grid=grid)
        for name in self._terms.parents:
            if name in self._private and (own := self._private[name].market):
                found[name] = own
        return found

    def _add_documents(self, spread: Spread) -> None:
        """Build the missing documents. A hub's or a parent's comes first, because those below refer to it."""
        waiting: list[tuple[ConsortiumChain, Genesis | ParentCard | None]]
        waiting = [(one, None) for one in self._terms.chains if not one.is_member and one.parent is None]
        if card := self.charter.parent_card:
            waiting += ((feeder, card) for feeder in self._feeders_in[card.chain])
        while waiting:
            known = (pair for pair in waiting if pair[0].role is not ChainRole.REGION or pair[0].name in self._private)
            contents = {one.name: self.content(one, above) for one, above in known if one.name not in self.genesis}
            self.genesis.update(zip(contents, spread(checked_genesis, contents.values()), strict=True))
            built = [chain.name for chain, _ in waiting if chain.name in self.genesis]
            waiting = [
                (below, self.genesis[name])
                for name in built
                for below in (*self._below.get(name, ()), *self._feeders_in.get(name, ()))
            ]

    def with_books(self, chain: ConsortiumChain) -> ConsortiumChain:
        """Return a chain of the terms, with its private keys if it is a region."""
        return self._private[chain.name].books.added_to(chain) if chain.role is ChainRole.REGION else chain

    def content(self, chain: ConsortiumChain, above: Genesis | ParentCard | None) -> dict[str, Any]:
        """Return the content of a chain's genesis document. `above` is the document of its hub or parent."""
        salt = hashlib.sha256(f"salt/{self.charter.seed}/{chain.name}".encode()).hexdigest()[:32]
        if chain.role is ChainRole.REGION:
            salt = self._private[chain.name].salt
        chain = self.with_books(chain)
        is_in_tree = self.tree is not None and chain.role is ChainRole.REGION and chain.parent is None
        in_tree = {IN_TREE: "true"} if is_in_tree else {}
        bound = self._grid_files.get(chain.name, {})
        named = {name: self._members[name].participant_key for name in self._parties(chain)}
        named |= {validator_of(name): self._members[name].validator_key for name in self._followers.get(chain.name, ())}
        approvers = self._approvers(chain)
        listed = {(one.name, one.public_key) for one in chain.participants}
        people = {person for one in approvers.values() for person in one.keys.items()} - listed
        sections = self._sections(chain, above)
        if approvers:
            assets = {asset.name for asset in chain.assets}
            sections[FIRST_APPROVERS.name] = {name: one.section(assets) for name, one in approvers.items()}
        content = {
            "format": FORMAT,
            "name": chain.name,
            "time_ms": self.charter.time_ms,
            "version": self.charter.version,
            "epoch_length": chain.epoch_length,
            "validators": [
                {"name": validator_of(name), "public_key": self._members[name].validator_key}
                for name in self._terms.seats(chain)
            ],
            "participants": [
                *({"name": name, "public_key": key} for name, key in named.items()),
                *(participant.model_dump() for participant in chain.participants),
                *({"name": name, "public_key": key} for name, key in sorted(people)),
            ],
            "devices": [device.model_dump() for device in chain.devices],
            "assets": [asset.model_dump() for asset in chain.assets],
            "accounts": [account.model_dump() for account in chain.accounts],
            "parameters": {"salt": salt, **chain.parameters, **in_tree, **genesis_parameters(bound)},
            "modules": sections,
        }
        return self._amend(chain.name, content) if self._amend else content

    def _approvers(self, chain: ConsortiumChain) -> dict[str, ApproverSettings]:
        """Return the approvers of the members that validate a chain, follow it, or have money there."""
        seats = self._terms.seats(chain)
        names = {*seats, *self._followers.get(chain.name, ()), *chain.openers, *chain.holders_of_money(seats)}
        if own := self.own_markets.get(chain.name):
            names.update(resource.get("owner", "") for resource in own.resources)
        chosen = ((name, self._members[name].approvers) for name in sorted(names & self._members.keys()))
        return {name: one for name, one in chosen if isinstance(one, ApproverSettings)}

    def _parties(self, chain: ConsortiumChain) -> list[str]:
        """Return the organizations that a chain registers as participants."""
        if not self._terms.neighbours_only:
            return [*self._members]
        names = {*self._terms.seats(chain), *self._followers.get(chain.name, ()), *chain.readers, *chain.openers}
        names.update(asset.issuer for asset in chain.assets)
        names.update(account.owner for account in chain.accounts)
        names.update(name for device in chain.devices for name in (device.owner, device.account))
        for member in self._below.get(chain.name, ()):
            names.update(member.openers, self.market.officers(member.name) if self.market else ())
        if self.market is not None and (own := self.own_markets.get(chain.name)):
            names.update(self.market.officers(chain.name))
            names.update(resource.get(role, "") for resource in own.resources for role in ("owner", "agent"))
        return sorted(name for name in names if name in self._members)

    def _peers(self, organization: str) -> list[Member]:
        """Return the members that a node talks to. Followers of one hub have nothing to tell each other."""
        if not self._terms.neighbours_only:
            return [member for name, member in self._members.items() if name != organization]
        seats = self._seats_of[organization]
        names = {name for chain in (*seats, *self._followed_by[organization]) for name in self._terms.seats(chain)}
        names.update(name for hub in seats for name in self._followers.get(hub.name, ()))
        return [self._members[name] for name in sorted(names - {organization})]

    def _sections(self, chain: ConsortiumChain, above: Genesis | ParentCard | None) -> Sections:
        terms = self._terms
        sections: Sections = dict(chain.modules)
        if above is not None:
            sections |= region_sections(chain.name, chain, above, terms.seats(chain))
        if chain.is_hub:
            sections |= hub_sections(chain.escrow or self._windows(chain))
        if self.market is not None and chain.is_hub:
            flat = self._flat_sections
            sections |= flat if self.tree is None else tree_sections(flat, self.tree, chain.name)
            sections |= terms.day_ahead.hub_sections(self.market) if terms.day_ahead else {}
        elif self.market is not None and chain.role is ChainRole.REGION:
            sections |= self.market.region_sections(self.own_markets[chain.name])
            sections[REGION] |= self._feeder_terms(chain, self.market)
            sections |= {DAY_AHEAD.name: {}} if self._has_plans(chain) else {}
        return sections

    def _has_plans(self, region: ConsortiumChain) -> bool:
        """Return True for a region that plans its days, and for a feeder that bids in one."""
        card = self.charter.parent_card
        settings = self._terms.day_ahead
        if region.parent is None:
            return settings is not None
        takes_units = card.takes_units if card else settings is not None and not settings.without_feeders
        return takes_units and self._depth(region) == 1

    def _feeder_terms(self, region: ConsortiumChain, market: PublicMarket) -> dict[str, Any]:
        """Return what a region's genesis says about its parent, and about the feeders that bid in it."""
        heads = self.own_markets[region.name].heads
        terms: dict[str, Any] = {}
        if region.parent is not None:
            depth = self._depth(region)
            card = self.charter.parent_card
            terms[PARENT] = {
                "name": region.parent,
                "head": heads[region.name],
                "is_feeder": depth > 1 or (card is not None and card.is_feeder),
                "market_closure_s": card.market_closure_s if card else market.settings.gate_closure_s,
                **market.penalties,
            }
            terms["gate_closure_s"] = feeder_gate_closure_s(market.settings, depth)
        if feeders := self._feeders_in.get(region.name):
            terms[FEEDERS] = [
                {
                    "name": feeder.name,
                    "head": heads[feeder.name],
                    "epoch_length": feeder.epoch_length,
                    "validators": [self._members[name].validator_key for name in self._terms.seats(feeder)],
                    "collateral": feeder.limits.get(market.settings.asset, 0),
                }
                for feeder in feeders
            ]
        return terms

    def _depth(self, region: ConsortiumChain) -> int:
        if region.parent is None:
            return 0
        return 1 + (self._depth(self._chains[region.parent]) if region.parent in self._chains else 0)

    def _chain_settings(self, chain: ConsortiumChain) -> ChainSettings:
        own = ChainSettings(name=chain.name, pace=chain.pace, readers=chain.readers)
        card = self.charter.parent_card
        if card is not None and chain.parent == card.chain:
            return own.model_copy(update={"parent_nodes": card.nodes, "parent_authority": card.authority})
        seats = () if chain.parent is None else self._terms.seats(self._chains[chain.parent])
        return own.model_copy(update={"parent_nodes": tuple(self._members[name].peer for name in seats)})

    @cached_property
    def _flat_sections(self) -> Sections:
        return {} if self.market is None else self.market.hub_sections()

    def _windows(self, hub: ConsortiumChain) -> Windows:
        paces = [chain.pace for chain in self._below[hub.name]]
        slowest = max(paces, key=lambda pace: (pace.delay_ms, pace.minimum_interval_ms), default=hub.pace)
        return windows(len(self._terms.seats(hub)), hub.pace, slowest)

    def _all_grid_files(self) -> dict[str, dict[str, bytes]]:
        public = {} if self.market is None else self.market.files()
        if self.tree is not None:
            public = {INTERCONNECTION: public[INTERCONNECTION], GROUPS: encode_groups(self.tree)}
        of_hubs = {chain.name: public for chain in self._terms.chains if chain.is_hub}
        return of_hubs | {name: own.files() for name, own in self.own_markets.items()}

    @property
    def fingerprint(self) -> str:
        """A hash over the charter and the ids of the public chains. It is the same for all members."""
        public = (self.genesis[one.name].chain_id for one in self._terms.chains if one.role is not ChainRole.REGION)
        charter = canonical(self.charter.model_dump(mode="json", exclude_unset=True))
        return hashlib.sha256(charter + b"".join(public)).hexdigest()

    def settings(self, organization: str) -> NodeSettings:
        """Return the settings of a member's node."""
        own = self._members[organization]
        seats = self._seats_of[organization]
        follows = self._followed_by[organization]
        return NodeSettings(
            name=organization,
            organization=organization,
            listen=own.listen or own.address,
            metrics=own.metrics,
            parties=own.parties,
            retain_days=own.retain_days if isinstance(own.retain_days, int) else None,
            chains=tuple(map(self._chain_settings, seats)),
            follows=tuple(ChainSettings(name=chain.name, pace=chain.pace) for chain in follows),
            peers=tuple(other.peer for other in self._peers(organization)),
        )

    def files(self, organization: str) -> dict[str, bytes]:
        """Return the files of the chains that a member needs, by their paths in its folder."""
        settings = self.settings(organization)
        seats = {chain.name for chain in settings.chains}
        own = seats | {chain.name for chain in settings.follows}
        files = {}
        for chain in (*self._seats_of[organization], *self._followed_by[organization]):
            folder = f"chains/{chain.name}"
            files[f"{folder}/{GENESIS}"] = self.genesis[chain.name].encoded
            files |= {f"{folder}/{name}": data for name, data in self._grid_files.get(chain.name, {}).items()}
            below = [one for one in self._below.get(chain.name, ()) if one.name not in own and chain.name in seats]
            # Validators of a hub register its members. A group's document is public, but a region's is not.
            files |= {f"chains/{one.name}/{GENESIS}": self.genesis[one.name].encoded for one in below if one.is_hub}
            if outlines := [self.outline(one) for one in below if not one.is_hub]:
                files[f"{folder}/{OUTLINES}"] = encode_outlines(outlines)
        return files

    def outline(self, region: ConsortiumChain) -> RegionOutline:
        """Return the public facts with which a hub registers a region."""
        seats = self._terms.seats(region)
        return RegionOutline(
            region=region.name,
            chain_id=self.genesis[region.name].chain_id.hex() if region.name in self.genesis else "",
            epoch_length=region.epoch_length,
            validators=tuple(self._members[name].validator_key for name in seats),
            limits=region.limits,
            openers=region.openers or seats[:OPENERS_MAX],
        )


def checked_genesis(content: Mapping[str, Any]) -> Genesis:
    """Return the genesis document with this content. Raises ConfigurationError unless a chain can start from it."""
    with refused_at(f"chain {content['name']}", DecodeError):
        genesis = decode_genesis(encode_genesis(content))
        start(genesis, machine_of(genesis, MODULES, Ed25519Scheme()))
    return genesis
