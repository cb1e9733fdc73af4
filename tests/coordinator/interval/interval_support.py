"""A hub and its regions as ledgers in memory. Validators sign each other's statements, and the chains grow in turn."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION, NewRegion
from coordinator.escrow.protocol.types import Closed, Decided, Opened, Receipt
from coordinator.extensions.contracts.chain import CONTRACTS
from coordinator.extensions.contracts.origin import ORIGIN
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.extensions.treasury.module import TREASURY
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, OUTAGE
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.interval.statements.changes import MarketTerms, TieLine
from coordinator.interval.statements.decisions import Agreed, HubMessage, decode_hub_message
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.schedules import Curve, Metered, Offers
from coordinator.interval.statements.signed import statements_in
from coordinator.interval.statements.topics import Interval, Topic
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.hub_party import HubKnowledge
from coordinator.interval.validator.region_duty import Drafts, RegionDuty
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.interval.validator.transcript import FinalBlock, Transcript
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import Module
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.offers import MarketRules
from coordinator.node.cross_chain.signature_exchange import Author
from coordinator.node.setup.interval_files import files_digest
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.escrow.test_escrow_ledger import proofs_in
from tests.coordinator.interval.interval_chain import COLLATERAL, CREDIT, QUORUM, IntervalChain, Request
from tests.coordinator.ledger.support import VALIDATORS, codes
from topology.regions import RegionCut

RULES = MarketRules()
HUB_NUMBERS = {"duration_s": 3600, "step_s": 12, "absent_s": 3, "round_limit": 20, "session_intervals": 50}


@dataclass
class IntervalNet:
    """The hub and the regions of one grid. `resources` has the bus of each resource, by region; Alice owns them all."""

    cut: RegionCut
    resources: Sequence[dict[str, str]]
    opens_s: int
    numbers: dict[str, int] = field(default_factory=lambda: dict(HUB_NUMBERS))
    silent: set[int] = field(default_factory=set)
    """Regions whose chains stand still."""
    unrelayed: set[int] = field(default_factory=set)
    """Regions whose statements do not reach the hub."""
    fallback: str = "zero_exchange"
    collateral: int = COLLATERAL
    """The collateral of each region that hub validators assume when they check agreements."""
    tie_meters: dict[str, object] | None = None
    """The rules for metered exchange. None if it is not settled."""
    tie_rows: Callable[[int, Interval], tuple[Metered, ...] | None] = field(default=lambda _number, _interval: None)
    """Returns the readings at a region's tie-lines in an interval, or None while they are missing."""
    idle_validators: set[tuple[int, str]] = field(default_factory=set)
    """Validators that do nothing, as pairs of the region's number (-1 for the hub) and a name."""
    price_seed: str = ""
    """The seed of the price rule. If it is empty, the block that closes the gate is the seed."""
    real: bool = False
    """True for Ed25519 signatures, which an audit needs. Otherwise signatures are fast test values."""
    parameters: dict[str, str] = field(default_factory=dict)
    """Parameters of all genesis documents."""
    kinds: Mapping[str, str] = field(default_factory=dict)
    """The kind of each resource by its name. The default is a generator."""
    contracts: tuple[Terms, ...] = ()
    """Contracts that are in force from the beginning, in the region of their first resource."""
    gate_closure_s: int = 0
    """If it is above 0, the regions watch the clock."""
    version: int | None = None
    limit: int = 10 * COLLATERAL
    """The most that each region may owe on the hub."""
    recovers: bool = False
    """True if owners are charged for every deficit of their neutral account."""
    computes_once: bool = False
    """True if one validator of each chain computes, and all sign its messages. That suffices for a test of amounts."""
    rehearses: bool = False
    """True if the regions ask for a round 0. The test must then run their rehearsals."""
    region_chain: Callable[..., IntervalChain] | None = None
    """Makes the chain of a region, and may change its genesis."""

    def __post_init__(self) -> None:
        self._computing = VALIDATORS[:1] if self.computes_once else VALIDATORS
        names = self.cut.interconnection.region_names
        self.public = self._publish(self.cut)
        self._first_grids = [(grid, self.public) for grid in self.cut.regions]
        self.later_grids: dict[bytes, tuple[RegionCut, PublicNetwork]] = {}
        """The grids of later terms that the validators have, by the digest of their files."""
        topology = self.public.topology_id.hex()
        section = {"asset": "EUR", "topology": topology, "opens_s": self.opens_s}
        windows = {"window_min": 1, "window_max": 60, "netting_window": 20}
        rules = {"collateral": self.collateral, "fallback": self.fallback}
        on_hub = {**section, **self.numbers, **rules, "regions": list(names)}
        on_hub["ties"] = [
            {"name": n, "from": names[a], "to": names[b], "limit_w": 10**9} for n, a, b in self.tie_ends()
        ]
        links = self.cut.interconnection.joining_links.items()
        on_hub["links"] = [{"name": name, "from": near, "to": far} for name, (near, far) in links]
        if self.price_seed:
            on_hub["price_seed"] = self.price_seed
        if self.tie_meters is not None:
            on_hub["tie_meters"] = self.tie_meters
        self.hub = IntervalChain(
            modules=(CORE, ESCROW_HUB, INTERVAL_HUB, TREASURY),
            sections={"escrow_hub": windows, "interval_hub": on_hub},
            real=self.real,
            **({"version": self.version} if self.version else {}),
            parameters=self.parameters,
        )
        self.regions = [self._region(number, section) for number in range(len(names))]
        for name, region in zip(names, self.regions, strict=True):
            self._register(name, region)
        self._transcripts: dict[tuple[int, str], Transcript] = {}
        self.restart_hub()
        self._seen = [0] * len(names)
        self.region_duties = [self._duties(number) for number in range(len(names))]
        self._relayed_blocks: dict[tuple[bytes, bytes], int] = {}
        self.target: Interval | None = None
        self.intervals: list[Interval] = []

    def _publish(self, cut: RegionCut) -> PublicNetwork:
        self.secrets = [hashlib.sha256(name.encode()).digest() for name in cut.interconnection.region_names]
        agents = [RegionAgent(grid, RULES, secret) for grid, secret in zip(cut.regions, self.secrets, strict=True)]
        return PublicNetwork(cut.interconnection, [agent.boundary_equivalent() for agent in agents])

    def prepare_terms(
        self, cut: RegionCut, resources: Sequence[dict[str, str]], from_s: int, departed: tuple[str, ...] = ()
    ) -> MarketTerms:
        """Give all validators a new grid, start the chains of new regions, and return the terms to signal."""
        self.cut, self.resources = cut, resources
        public, names = self._publish(cut), cut.interconnection.region_names
        self.later_grids[files_digest(public)] = cut, public
        section = {"asset": "EUR", "topology": self.public.topology_id.hex(), "opens_s": from_s}
        for number in range(len(self.regions), len(names)):
            self.regions.append(self._region(number, section))
            self._register(names[number], self.regions[number])
            self._first_grids.append((cut.regions[number], public))
            self._seen.append(0)
            self.region_duties.append(self._duties(number))
        ties = tuple(TieLine(name, names[near], names[far], 10**9) for name, near, far in self.tie_ends())
        return MarketTerms(from_s, files_digest(public), public.topology_id, names, departed, ties)

    def _later_grid(self, files: bytes) -> tuple[RegionCut, PublicNetwork]:
        if files not in self.later_grids:
            raise ConfigurationError("the grid of the new terms is missing")
        return self.later_grids[files]

    def _region(self, number: int, section: dict[str, object]) -> IntervalChain:
        resources = [
            {"name": name, "bus": bus, "owner": "alice", "kind": self.kinds.get(name, "generator")}
            for name, bus in self.resources[number].items()
        ]
        name = self.cut.interconnection.region_names[number]
        escrow = {
            "region": name,
            "hub_chain_id": self.hub.chain_id.hex(),
            "hub_epoch_length": self.hub.epoch_length,
            "limits": {"EUR": CREDIT},
            "hub_validators": [self.hub.key(validator).hex() for validator in VALIDATORS],
        }
        own = {
            **section,
            "ties": [{"name": n, "owner": "bob"} for n, *ends in self.tie_ends() if number in ends],
            "operator": "bob",
            "duration_s": 3600,
            "gate_closure_s": self.gate_closure_s,
            "billing_delay_s": 1800,
            "horizon": 48,
            "imbalance_spread": 0,
            "resources": resources,
        }
        modules: tuple[Module, ...] = (CORE, ESCROW_REGION, INTERVAL_REGION)
        sections: dict[str, dict[str, object]] = {"escrow_region": escrow, "interval_region": own}
        agreed = tuple(terms for terms in self.contracts if terms.resources[0] in self.resources[number])
        if self.recovers:
            modules += (RECOVERY,)
            sections["recovery"] = {"threshold": 0}
        if self.contracts:
            modules += (CONTRACTS, ORIGIN)
            rules = {"grace_s": 3600, "payments_per_block": 100}
            sections["contracts"] = {**rules, "agreed": [Contracts(agreed).encode().hex()] if agreed else []}
            sections["origin"] = {"kinds": ["hydro", "wind"], "reserve_ppm": 0, "loss_ppm": 0}
        return (self.region_chain or IntervalChain)(
            modules=(*modules, TREASURY),
            name=name,
            sections=sections,
            real=self.real,
            parameters=self.parameters,
            **({"version": self.version} if self.version else {}),
        )

    def tie_ends(self) -> list[tuple[str, int, int]]:
        """Return each tie-line with the regions at its ends."""
        public = self.cut.interconnection
        ends = (public.boundary_region[end].tolist() for end in (public.tie_from, public.tie_to))
        return list(zip(public.tie_names, *ends, strict=True))

    def _register(self, name: str, region: IntervalChain) -> None:
        keys = tuple(map(region.key, VALIDATORS))
        content = NewRegion(name, region.chain_id, region.epoch_length, keys, (("EUR", self.limit),)).encode()
        for validator in VALIDATORS[:3]:
            assert self.hub.block(("escrow_region", content), signer=validator) == [""]

    def restart_hub(self) -> None:
        """Restart all hub validators."""
        self.hub_duties = {name: self.new_hub_duty(name) for name in self._computing}

    def new_hub_duty(self, name: str) -> HubDuty:
        """Return the duty of a validator that starts now. It reads the hub's blocks since the last interval ended."""
        known = HubKnowledge(self.public, RULES, "EUR", self.collateral, meters_ties=self.tie_meters is not None)
        transcript = Transcript()
        transcript.add(self._hub_blocks(len(self.hub.blocks)))
        duty = HubDuty(known, transcript, lambda files: self._later_grid(files)[1])
        duty.follow(self.hub.state.view)
        self._transcripts[-1, name] = transcript
        return duty

    def _hub_blocks(self, count: int) -> list[FinalBlock]:
        """Return those of the first `count` blocks that a starting validator reads."""
        first = HubIntervals.of(self.hub.state.view).recall_height
        earlier = self.hub.blocks[:count]
        return [(one.block, one.applied.receipts) for one in earlier if one.block.header.height >= first]

    def restart(self, number: int) -> None:
        """Restart all validators of a region."""
        self.region_duties[number] = self._duties(number)

    def _duties(self, number: int) -> dict[str, RegionDuty]:
        return {name: self.new_region_duty(number, name) for name in self._computing}

    def new_region_duty(self, number: int, name: str) -> RegionDuty:
        """Return the duty of a region's validator that starts now."""
        secret = self.secrets[number]
        known = RegionKnowledge(*self._first_grids[number], RULES, secret, "EUR", PublicationWindow())
        transcript = self._transcripts[number, name] = Transcript()
        transcript.add(self._hub_blocks(self._seen[number]))

        def read_terms(files: bytes) -> RegionKnowledge:
            cut, public = self._later_grid(files)
            return replace(known, grid=cut.regions[number], public=public)

        return RegionDuty(known, transcript, read_terms=read_terms, rehearses=self.rehearses)

    def offer(self, number: int, interval: Interval, curves: dict[str, Curve]) -> None:
        """Submit all offers of a region in one block."""
        content = Offers(interval, tuple(sorted(curves.items(), key=lambda item: item[0].encode()))).encode()
        assert codes(self.regions[number].grow([("alice", (OFFERS, content))]).applied) == [""]

    def switch(self, number: int, tie: str, from_s: int, *, out: bool) -> str:
        """Let Bob open or close a region's end of a tie-line from an interval on. Return the receipt's code."""
        content = Outage(tie, from_s, out).encode()
        return codes(self.regions[number].grow([("bob", (OUTAGE, content))]).applied)[0]

    # One block of each chain.

    def step(self) -> None:
        """Add one block to every chain, with all statements that a quorum signs."""
        requests = [("v0", request) for request in self._hub_statements()]
        requests += [("v0", request) for number in range(len(self.regions)) for request in self._statements_of(number)]
        requests += [("v1", ("escrow_receipt", proof)) for proof in self._new_receipts()]
        finalized = self.hub.grow(requests)
        for name, duty in self.hub_duties.items():
            self._transcripts[-1, name].add([(finalized.block, finalized.applied.receipts)])
            duty.follow(self.hub.state.view)
        for number in range(len(self.regions)):
            self._step_region(number)

    def _hub_statements(self) -> list[Request]:
        view = self.hub.state.view
        awake = {name: duty for name, duty in self.hub_duties.items() if (-1, name) not in self.idle_validators}
        topics = {topic for duty in awake.values() if (topic := duty.topic(view)) is not None}
        return self._signed_by_a_quorum(self.hub, self.hub, awake, topics)

    def _step_region(self, number: int) -> None:
        region, duties = self.regions[number], self.region_duties[number]
        if number in self.silent:
            return
        unseen, self._seen[number] = self.hub.blocks[self._seen[number] :], len(self.hub.blocks)
        for name, duty in duties.items():
            self._transcripts[number, name].add((block.block, block.applied.receipts) for block in unseen)
            duty.advance(self.hub.state.view, region.state.view)
        hub, view = self.hub.state.view, region.state.view
        time_ms = region.state.header.time_ms if self.gate_closure_s else 0
        drafts = {
            name: Drafts(
                duty.for_region(
                    hub, view, self.target, self.intervals, lambda at, _: self.tie_rows(number, at), time_ms
                )
            )
            for name, duty in duties.items()
            if (number, name) not in self.idle_validators
        }
        topics = {topic for draft in drafts.values() for topic in draft.messages}
        requests = [("v0", request) for request in self._signed_by_a_quorum(region, region, drafts, topics)]
        requests += [("v2", ("escrow_event", proof)) for proof in self._new_hub_events(number)]
        region.grow(requests)

    def _statements_of(self, number: int) -> list[Request]:
        """Return a region's statements for the hub."""
        if number in self.silent | self.unrelayed:
            return []
        region, hub = self.regions[number], self.hub.state.view
        drafts = {
            name: duty.drafts(duty.for_hub(hub, region.state.view, self.intervals))
            for name, duty in self.region_duties[number].items()
            if (number, name) not in self.idle_validators
        }
        topics = {topic for draft in drafts.values() for topic in draft.messages}
        return self._signed_by_a_quorum(region, self.hub, drafts, topics)

    def _signed_by_a_quorum(
        self, source: IntervalChain, target: IntervalChain, authors: Mapping[str, Author], topics: Iterable[Topic]
    ) -> list[Request]:
        """Return one statement for each topic: the first message that a quorum of the chain's validators signs."""
        statements = []
        for topic in sorted(topics):
            messages = (author.message(topic) for author in authors.values())
            for message in dict.fromkeys(message for message in messages if message is not None):
                signers = [name for name, author in authors.items() if author.agrees(topic, message)]
                if signers and self.computes_once:
                    signers = list(VALIDATORS)
                if len(signers) >= len(QUORUM):
                    statements.append(source.statement(topic, message, target, signers))
                    break
        return statements

    def _new_hub_events(self, number: int) -> list[bytes]:
        return self._relay(self.hub, self.regions[number], Opened, Decided, Closed)

    def _new_receipts(self) -> list[bytes]:
        awake = (region for number, region in enumerate(self.regions) if number not in self.silent)
        return [proof for region in awake for proof in self._relay(region, self.hub, Receipt)]

    def _relay(self, source: IntervalChain, target: IntervalChain, *kinds: type) -> list[bytes]:
        """Return proofs of the escrow events in those blocks of `source` that `target` has not been given yet."""
        route = (source.chain_id, target.chain_id)
        blocks = source.blocks[self._relayed_blocks.get(route, 0) :]
        self._relayed_blocks[route] = len(source.blocks)
        return [proof.encode() for block in blocks for proof in proofs_in(block, kinds)]

    # Running and inspecting intervals.

    def run(self, interval: Interval, limit: int = 200) -> None:
        """Add blocks until the hub has ended this interval."""
        self.target = interval
        self.intervals.append(interval)
        for _ in range(limit):
            if HubIntervals.of(self.hub.state.view).last == interval:
                return
            self.step()
        raise AssertionError(f"not ended after {limit} blocks: {HubIntervals.of(self.hub.state.view).running}")

    def neutral(self, number: int) -> int:
        """Return the balance of a region's neutral account."""
        return balance(self.regions[number].state.view, "neutral", "EUR")

    def hub_messages(self) -> list[tuple[Topic, HubMessage]]:
        """Return all messages of the hub's validators, in their order."""
        blocks = ((one.block, one.applied.receipts) for one in self.hub.blocks)
        statements = (statement for block, receipts in blocks for statement, _ in statements_in(block, receipts))
        return [(one.topic, decode_hub_message(one.message)) for one in statements if one.chain_id == self.hub.chain_id]

    def agreements(self) -> list[Agreed]:
        """Return all agreements on the hub, in their order."""
        return [message for _, message in self.hub_messages() if isinstance(message, Agreed)]
