"""Derives from the members' parts what new terms change in a running consortium.

The chains that run keep their genesis documents and their books. Only a region that joins gets a new chain.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from coordinator.interval.chain import hub_books, region
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import first_tie_rules, read_tie_meters
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.sites import changed_sites
from coordinator.interval.chain.terms import are_readable
from coordinator.interval.statements.changes import MarketTerms, NewEnds, TieLine
from coordinator.interval.statements.sites import NewSites
from coordinator.ledger.machine.file_digests import FILE_PREFIX
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.coupling.public import PublicNetwork
from coordinator.node.setup.bound_files import PRIVATE_DIGEST
from coordinator.node.setup.founding import codes
from coordinator.node.setup.founding.differences import differences
from coordinator.node.setup.founding.documents import GENESIS, Charter, Documents
from coordinator.node.setup.founding.outlines import RegionOutline
from coordinator.node.setup.founding.parts import PrivatePart
from coordinator.node.setup.founding.running import Views, check_chains, check_market
from coordinator.node.setup.founding.terms import ConsortiumChain
from coordinator.node.setup.home import GRID, SECRET
from coordinator.node.setup.interval_files import FIRST_TERMS, files_digest, terms_folder
from coordinator.node.setup.interval_genesis import PublicMarket
from coordinator.node.setup.members import Member, validator_of
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from topology.codes import UNUSED_RECORD

_FOLLOW_THE_TERMS = ("topology", "opens_s", "regions", "ties", "links", "operators", "tie_meters", FIRST_TERMS)
_OF_GENESIS = ("format", "time_ms", "version", "salt", "hub_chain_id", "hub_validators", "hub_epoch_length")
_CHECKED_APART = ("validators", "participants", "resources", "stepper", "sites")


class Amendment:
    """New terms, with the private parts that one member can read. Raises ConfigurationError and GridError."""

    def __init__(self, charter: Charter, private: Mapping[str, PrivatePart]) -> None:
        if charter.running is None:
            raise ConfigurationError("no part comes from a running node; found a consortium with `gridaccord assemble`")
        check_market(charter.terms, charter.running)
        self.charter = charter
        self.running = charter.running
        self.hub = self.running.hub
        known = {*self.running.registered, *self.running.numbered}
        self.joining = tuple(name for name in charter.terms.regions if name not in known)
        """The regions that get a new chain."""
        market = charter.public_market()
        self.terms = None if market is None else self._market_terms(market)
        """The change for the hub, or None if there is no market."""
        self.documents = Documents(charter, private, {self.hub.name: self.hub}, self._with_first_terms)

    def _market_terms(self, market: PublicMarket) -> MarketTerms:
        public = PublicNetwork(market.interconnection, market.equivalents)
        section = market.hub_sections()[hub_books.NAME]
        new = [name for name in market.names if name not in self.running.numbered]
        meters: Any = section.get("tie_meters")
        has_new_meters = meters is not None and meters != (self.running.market or {}).get("tie_meters")
        return MarketTerms(
            from_s=section["opens_s"],
            files=files_digest(public, bytes.fromhex(self.charter.private_digest)),
            topology=public.topology_id,
            regions=market.names,
            departed=tuple(name for name in market.names if name not in self.charter.terms.regions),
            ties=tuple(TieLine(one["name"], one["from"], one["to"], one["limit_w"]) for one in section["ties"]),
            links=tuple(TieLine(one["name"], one["from"], one["to"], 0) for one in section["links"]),
            operators=tuple((name, market.settings.owners[name]) for name in new if self.charter.terms.day_ahead),
            tie_meters=read_tie_meters(meters, hub_books.NAME) if has_new_meters else None,
        )

    def _with_first_terms(self, chain: str, content: dict[str, Any]) -> dict[str, Any]:
        """Let a new region begin with the new grid. Its nonces need the topology of the hub's genesis."""
        market = self.running.market
        if self.terms is not None and market is not None and chain in self.charter.terms.regions:
            content["parameters"][FIRST_TERMS] = self.terms.files.hex()
            content["modules"][region.NAME]["topology"] = market["topology"]
        return content

    def files(self, organization: str) -> dict[str, bytes]:
        """Return the files that a member needs under the new terms, by their paths in its folder."""
        hub = Path("chains", self.hub.name)
        files = {hub / GENESIS: self.hub.encoded}
        digest = b"" if self.terms is None else self.terms.files
        if self.documents.market is not None:
            files |= {terms_folder(hub, digest) / name: data for name, data in self.documents.market.files().items()}
            if self.charter.private_digest:
                files[terms_folder(hub, digest) / PRIVATE_DIGEST] = bytes.fromhex(self.charter.private_digest)
        for name in self.seats(organization):
            folder = Path("chains", name)
            own = self.documents.own_markets[name].files() if self.terms else {}
            if name in self.joining:
                files |= {folder / file: data for file, data in own.items()}
                files[folder / GENESIS] = self.documents.genesis[name].encoded
            elif own:
                files |= {terms_folder(folder, digest) / GRID: own[GRID], folder / SECRET: own[SECRET]}
        return {path.as_posix(): data for path, data in files.items()}

    def earlier_files(self) -> dict[str, bytes]:
        """Return the hub's grid files of earlier terms, which a newcomer needs to follow the hub."""
        return {f"chains/{self.hub.name}/{name}": bytes.fromhex(data) for name, data in self.running.files.items()}

    def seats(self, organization: str) -> list[str]:
        """Return the regions that a member validates."""
        terms = self.charter.terms
        return [name for name, chain in terms.regions.items() if organization in terms.seats(chain)]

    def outlines(self, organization: str) -> list[RegionOutline]:
        """Return the facts about the new regions in which a member has no seat."""
        unseated = (name for name in self.joining if name not in self.seats(organization))
        return [self.documents.outline(self.charter.terms.regions[name]) for name in unseated]

    def new_ends(self, name: str, view: View) -> NewEnds | None:
        """Return the change `ties` for a region's chain, or None if the chain knows all its ends."""
        if self.terms is None or name not in self.terms.members:
            return None
        ties, links = (
            tuple(line.name for line in lines if name in (line.from_region, line.to_region))
            for lines in (self.terms.ties, self.terms.links)
        )
        known = RegionIntervals.of(view).ties
        return None if all(map(known.breaker_owner, (*ties, *links))) else NewEnds(ties, links)

    def new_sites(self, name: str, view: View, hub: View) -> NewSites | None:
        """Return the change `sites` for a region's chain, or None if the chain knows its converters and carriers."""
        own = self.documents.own_markets.get(name)
        if self.terms is None or own is None:
            return None
        # A repetition with old parts must not undo later terms.
        if any(files != self.terms.files.hex() for _, files in self._terms_since(hub)[-1:]):
            return None
        sites = changed_sites(RegionIntervals.of(view), own.grid.network, self.terms.from_s)
        return NewSites(self.terms.from_s, tuple(sites.items())) if sites else None

    def agreed_from_s(self, hub: View) -> int | None:
        """Return the time from which the hub has these terms, or None if no quorum has agreed to them."""
        if self.terms is None:
            return None
        files = self.terms.files.hex()
        # The members may have prepared again after their agreement. Otherwise, equal terms of the past do not count.
        unchanged = [
            from_s for from_s, last in self.running.terms[-1:] if last == files and from_s <= self.terms.from_s
        ]
        starts_s = [from_s for from_s, own in self._terms_since(hub) if own == files] or unchanged
        meters = {one.from_s: one.tie_meters for one in HubIntervals.of(hub).all_terms()}
        wanted = self.terms.tie_meters
        return next((from_s for from_s in starts_s if meters.get(from_s) == wanted), None)

    def _terms_since(self, hub: View) -> list[tuple[int, str]]:
        """Return the terms that the hub has got since the members prepared their parts."""
        found = [(one.from_s, one.files.hex()) for one in HubIntervals.of(hub).all_terms() if one.files]
        return [one for one in found if one not in self.running.terms]

    def members_with_keys(self, hub: View | None) -> list[Member]:
        """Return the members whose validators' keys have not been replaced since they prepared their parts."""
        members = []
        for member in self.charter.members:
            known = None if hub is None else participant_of(hub, validator_of(member.name))
            if known is None or known.public_key.hex() == member.validator_key:
                members.append(member)
        return members

    def check(self, views: Views, documents: Mapping[str, Genesis]) -> list[Diagnostic]:
        """Compare the terms with a node's chains, and return warnings. Raises ConfigurationError."""
        hub = views.get(self.hub.name)
        if hub is not None and self.agreed_from_s(hub) is not None:
            return []
        if hub is not None and self._terms_since(hub):
            raise ConfigurationError("the hub has got other terms since these parts were made; all must prepare again")
        if hub is not None and self.terms is not None and not are_readable(self.terms, hub):
            remedy = "upgrade the hub first, or remove the key and prepare again"
            raise ConfigurationError(f"intervals.tie_meters.tolerance_per_mille: needs protocol version 10; {remedy}")
        self._check_pickup(views)
        terms = self.charter.terms
        keys = {one.name: (one.validator_key, one.participant_key) for one in self.charter.members}
        warnings = check_chains(terms, keys, views)
        # Its default differs between releases, so terms without it ask for no change.
        unstated = {"fallback"} if terms.intervals is None or terms.intervals.fallback is None else set()
        for chain in terms.chains:
            if chain.role is None:
                problem = "is not used, because new terms cover only the hub and regions"
                warnings.append(UNUSED_RECORD(f"chain {chain.name}: {problem}", [chain.name]))
            elif chain.name in views and chain.name in self.documents.genesis and chain.name not in self.joining:
                whole = self.documents.with_books(chain)
                wanted = self.documents.content(chain, self.hub if chain.is_member else None)
                if kept := sorted({*_kept_keys(whole, wanted, documents[chain.name], views[chain.name])} - unstated):
                    problem = f"new terms do not change its {', '.join(kept)}"
                    remedy = "`gridaccord signal` changes a running chain"
                    warnings.append(codes.SETTING_NOT_AMENDED(f"chain {chain.name}: {problem}", kept, remedy))
                warnings += self._check_resources(chain.name, views[chain.name])
                warnings += _check_stepper(chain.name, wanted, views[chain.name])
        if hub is not None:
            warnings += self._check_tie_meters(hub)
        if hub is not None and self.terms and self.terms.from_s < HubIntervals.of(hub).first_open_s:
            problem = "intervals.opens has passed, so the terms begin as soon as a quorum has signalled them"
            warnings.append(codes.TERMS_BEGIN_LATE(problem, ["opens"]))
        return warnings

    def _check_pickup(self, views: Views) -> None:
        """An earlier chain would take the terminals, but state no shares, and so secure nothing."""
        for name, own in self.documents.own_markets.items():
            for chain in (self.hub.name, name) if own.grid.network.terminals else ():
                if chain in views and not Rule.PICKUP.applies(views[chain]):
                    problem = f"region {name}: outages of units and links need protocol version 10"
                    raise ConfigurationError(f"{problem}; signal it on chain {chain} first")

    def _check_tie_meters(self, hub: View) -> Iterator[Diagnostic]:
        settings = self.charter.terms.intervals
        if settings is not None and settings.tie_meters is None and first_tie_rules(HubIntervals.of(hub)) is not None:
            problem = "intervals.tie_meters: is missing, so the section of the first terms applies"
            yield codes.SETTING_NOT_AMENDED(problem, ["tie_meters"])

    def _check_resources(self, name: str, view: View) -> list[Diagnostic]:
        own = self.documents.own_markets.get(name)
        if own is None:
            return []
        books = RegionIntervals.of(view)
        registered = books.resources()
        sites = {*own.grid.network.site_ids, *(bus for one in books.grids.planned() for bus in one.change.buses)}
        for resource, entry in registered.items():
            if entry.bus not in sites:
                problem = f"its new grid lacks the bus {entry.bus} of resource {resource}"
                raise ConfigurationError(f"region {name}: {problem}; its operator must prepare again with that bus")
        new = [one["name"] for one in own.resources if one["name"] not in registered]
        problem = "[resource still needs|resources still need] `gridaccord contract connect`"
        return [codes.RESOURCE_NOT_CONNECTED.counted(problem, new).at(f"region {name}")] if new else []


def _check_stepper(chain: str, wanted: Mapping[str, Any], view: View) -> Iterator[Diagnostic]:
    """Yield a warning if the terms name another stepper than a region's chain has now."""
    section = wanted["modules"].get(region.NAME)
    if section is not None and section["stepper"] != RegionIntervals.of(view).parameters.stepper:
        command = f"""gridaccord signal HOME interval_rules '{{"stepper": "{section["stepper"]}"}}' --chain {chain}"""
        problem = f"chain {chain}: new terms do not change its stepper"
        yield codes.SETTING_NOT_AMENDED(problem, ["stepper"], f"a quorum does so with `{command}`")


def _kept_keys(chain: ConsortiumChain, wanted: Mapping[str, Any], genesis: Genesis, view: View) -> Iterator[str]:
    """Yield the keys to which the terms give another value than a chain's genesis did."""
    if any(participant_of(view, one.name) is None for one in chain.participants):
        yield "participants"
    for place, value in differences(dict(wanted), dict(genesis.content)):
        if place.startswith(f"parameters.{FILE_PREFIX}"):
            continue
        keys = {part.partition("[")[0] for part in place.split(".")}
        if value not in (None, [], {}, "") and keys.isdisjoint((*_FOLLOW_THE_TERMS, *_OF_GENESIS, *_CHECKED_APART)):
            yield place.partition("[")[0].rpartition(".")[2]
