"""The chains of a tree of groups in memory. On each chain, one validator proposes and another one checks."""

from __future__ import annotations

import hashlib
from collections import Counter
from dataclasses import replace

from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, ESCROW_REGION, NewRegion
from coordinator.escrow.protocol.types import Closed, Decided, Opened, Receipt
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, RegionIntervals
from coordinator.interval.chain.region.books import IN_TREE
from coordinator.interval.statements.decisions import Agreed
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.topics import ALONE, Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.audit import HubAgreement, joined
from coordinator.interval.validator.tree.group_duty import GroupDuty
from coordinator.interval.validator.tree.member_duty import MemberDuty
from coordinator.interval.validator.tree.round import GroupKnowledge, Round
from coordinator.interval.validator.tree.top_duty import TopDuty
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.handlers import CORE
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.tree.layout import TOP, named
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.tree_genesis import tree_sections
from tests.coordinator.escrow.test_escrow_ledger import proofs_in
from tests.coordinator.interval.interval_chain import COLLATERAL, CREDIT, IntervalChain
from tests.coordinator.interval.interval_support import HUB_NUMBERS, RULES
from tests.coordinator.ledger.support import TIME_MS, VALIDATORS, codes

OPENS_S = TIME_MS // 1000


def curves(market):
    """Return the bus and the curve of each resource, by region."""
    region_of = dict(zip(market.network.bus_ids, market.region_of_bus, strict=True))
    found = {name: {} for name in market.region_of_bus}
    for offer in market.offers:
        found[region_of[offer.bus]][f"unit-{offer.id}"] = offer.bus, Curve.of(offer)
    for bus, power_w in market.demand_w.items():
        found[region_of[bus]][f"load-{bus}"] = bus, Curve(-power_w, ())
    return found


class Reader:
    """A validator's transcript of a hub. Like a node that starts, it skips the blocks of intervals that have ended."""

    def __init__(self, chain):
        first = HubIntervals.of(chain.state.view).recall_height
        self.chain, self.transcript = chain, Transcript()
        self._read = sum(one.block.header.height < first for one in chain.blocks)

    def view(self):
        new, self._read = self.chain.blocks[self._read :], len(self.chain.blocks)
        self.statements = self.transcript.add((one.block, one.applied.receipts) for one in new)
        return self.chain.state.view


class TreeNet:
    """The chains of a market in a tree.

    The chains in `stopped` make no blocks. `forge(chain, topic, message)` can change what a member states on its hub.
    With `restarts`, the validators that check forget everything after each block. The statements of the chains in
    `unrelayed` do not reach their hubs.
    """

    region_chain = None
    computes_once = False
    watches_clock = False

    def __init__(self, market, tree, *, restarts=False, collateral=COLLATERAL, **numbers):
        self.market, self.cut, self.restarts = market, market.cut(), restarts
        self.regions = self.cut.interconnection.region_names
        self._secrets = [hashlib.sha256(name.encode()).digest() for name in self.regions]
        agents = [RegionAgent(grid, RULES, key) for grid, key in zip(self.cut.regions, self._secrets, strict=True)]
        public = PublicNetwork(self.cut.interconnection, [agent.boundary_equivalent() for agent in agents])
        self.tree = PublicTree(public, named(tree, self.regions), "EUR")
        self._common = {"asset": "EUR", "topology": public.topology_id.hex(), "opens_s": OPENS_S}
        self._rules = {**self._common, **HUB_NUMBERS, "step_s": 6, "collateral": collateral, **numbers}
        self.chains, self.stopped, self.target = {}, set(), None
        self.unrelayed = set()
        self.forge = lambda _chain, _topic, message: message
        self._add(TOP)
        self.validators = {name: [self._validator(name), self._validator(name)] for name in self.chains}
        self._auditors = {name: Reader(self.chains[name]) for name in self.tree.groups}
        self._relayed, self.agreements, self.codes = Counter(), {}, Counter()

    def _add(self, name):
        sections, modules = {}, [CORE]
        if name != TOP:
            hub, module = self.above(name), ESCROW_GROUP if name in self.tree.groups else ESCROW_REGION
            keys = [hub.key(one).hex() for one in VALIDATORS]
            about = {"hub_chain_id": hub.chain_id.hex(), "hub_epoch_length": hub.epoch_length, "hub_validators": keys}
            sections[module.name] = {"region": name, "limits": {"EUR": CREDIT}, **about}
            modules.append(module)
        if name in self.tree.groups:
            sections[ESCROW_HUB.name] = {"window_min": 1, "window_max": 60, "netting_window": 20}
            sections |= tree_sections({INTERVAL_HUB.name: self._rules}, self.tree, name)
            modules += ESCROW_HUB, INTERVAL_HUB
        else:
            own = [{"name": one, "bus": bus, "owner": "alice"} for one, (bus, _) in curves(self.market)[name].items()]
            times = {"duration_s": 3600, "gate_closure_s": 0, "billing_delay_s": 1800, "horizon": 48}
            rest = {"operator": "bob", "imbalance_spread": 0, "resources": [one | {"kind": "unit"} for one in own]}
            sections[INTERVAL_REGION.name] = self._common | times | rest
            modules.append(INTERVAL_REGION)
        kind = IntervalChain if name in self.tree.groups else self.region_chain or IntervalChain
        chain = kind(modules=modules, name=name, sections=sections, parameters={IN_TREE: "true"})
        self.chains[name] = chain
        if name != TOP:
            new = NewRegion(
                name, chain.chain_id, chain.epoch_length, (*map(chain.key, VALIDATORS),), (("EUR", CREDIT),)
            )
            requests = [(one, ("escrow_region", new.encode())) for one in VALIDATORS[:3]]
            assert codes(self.above(name).grow(requests).applied) == [""] * 3
        for member in self.tree.groups.get(name, ()):
            self._add(member)

    def above(self, name):
        return self.chains[self.tree.places[name][0]]

    def hub(self, name=TOP):
        return HubIntervals.of(self.chains[name].state.view)

    def _validator(self, name):
        """Return a function that gives the validator's authors and topics: for its own chain, and for its hub."""
        chain, above = self.chains[name], None if name == TOP else Reader(self.above(name))
        if name in self.regions:
            number = self.regions.index(name)
            grid, secret = self.cut.regions[number], self._secrets[number]
            known = RegionKnowledge(grid, self.tree.public, RULES, secret, "EUR", PublicationWindow())
            region = MemberDuty(known, self.tree, above.transcript)

            def of_region():
                hub, view = above.view(), chain.state.view
                region.advance(hub, view)
                time_ms = chain.state.header.time_ms if self.watches_clock else 0
                own = region.for_region(hub, view, self.target, (), lambda *_: None, time_ms)
                return [(region.drafts(one), [*one]) for one in (own, region.for_hub(hub, view, ()))]

            return of_region
        own, known = Reader(chain), GroupKnowledge(self.tree, name)
        duty = TopDuty(known, own.transcript) if above is None else GroupDuty(known, own.transcript, above.transcript)

        def of_hub():
            duty.follow(own.view(), *([] if above is None else [above.view()]))
            upwards = (None, []) if above is None else (duty.upwards, [*duty.upwards.messages])
            return [(duty, [*filter(None, [duty.topic(chain.state.view)])]), upwards]

        return of_hub

    def step(self):
        """Add a block to every chain that runs, with the statements that both validators sign, and with proofs."""
        requests = {name: [] for name in self.chains if name not in self.stopped}
        for name in requests:
            if self.restarts:
                self.validators[name][1] = self._validator(name)
            hub = self.tree.places.get(name, [None])[0]
            proposing = self.validators[name][0]()
            checking = proposing if self.computes_once else self.validators[name][1]()
            for target, (author, topics), (checker, _) in zip((name, hub), proposing, checking, strict=True):
                is_reached = target in requests and (target == name or name not in self.unrelayed)
                for topic in topics if is_reached else ():
                    if (message := author.message(topic)) is not None:
                        assert checker.agrees(topic, message), f"{name}: the validators differ about {topic}"
                        message = message if target == name else self.forge(name, topic, message)
                        requests[target].append(self.chains[name].statement(topic, message, self.chains[target]))
            if hub in requests:
                requests[name] += [
                    ("escrow_event", one) for one in self._new_proofs(hub, name, Opened, Decided, Closed)
                ]
                requests[hub] += [("escrow_receipt", one) for one in self._new_proofs(name, hub, Receipt)]
        for name, own in requests.items():
            self.codes.update(codes(self.chains[name].grow([("v0", one) for one in own]).applied))
        self._audit()

    def _new_proofs(self, source, target, *kinds):
        blocks, first = self.chains[source].blocks, self._relayed[source, target]
        self._relayed[source, target] = len(blocks)
        return [proof.encode() for block in blocks[first:] for proof in proofs_in(block, kinds)]

    def _audit(self):
        for name, reader in self._auditors.items():
            books = HubIntervals.of(reader.view())
            for statement in reader.statements:
                if isinstance(agreed := reader.transcript.hub_messages.get(statement.topic), Agreed):
                    ended = Round(GroupKnowledge(self.tree, name), reader.transcript, books, books.running)
                    self.agreements.setdefault(statement.topic.interval, {})[name] = HubAgreement.checked(ended, agreed)

    def open(self, market=None):
        """Submit the offers for the next interval, and let its gates close."""
        self.target = Interval(OPENS_S if self.target is None else self.target.end_s, 3600)
        for name, own in curves(market or self.market).items():
            offers = tuple(sorted(((one, curve) for one, (_, curve) in own.items()), key=lambda pair: pair[0].encode()))
            if offers and name not in self.stopped:
                added = self.chains[name].grow([("alice", (OFFERS, Offers(self.target, offers).encode()))])
                assert codes(added.applied) == [""]

    def until(self, condition, limit=400):
        for _ in range(limit):
            if condition():
                return
            self.step()
        raise AssertionError(f"still waiting: { {name: self.hub(name).running for name in self.tree.groups} }")

    def finish(self):
        """Add blocks until the hubs that run have ended the interval, and its payments and schedules are through."""
        hubs = [name for name in self.tree.groups if name not in self.stopped]
        self.until(lambda: self.hub().last == self.target and not any(self.hub(name).running for name in hubs))
        for _ in range(6):
            self.step()
        found = self.agreements.get(self.target)
        return joined(self.tree, found, 3600) if found else None

    def run(self, market=None):
        """Run an interval. Return the agreement of the whole grid, or None if there is none."""
        self.open(market)
        return self.finish()

    def alone(self):
        """Return the regions that have cleared the interval alone."""
        topics = {name: RegionIntervals.of(self.chains[name].state.view).scheduled_topic for name in self.regions}
        return {
            name
            for name, topic in topics.items()
            if topic and topic == replace(topic, interval=self.target, attempt=ALONE)
        }

    def neutral(self, name):
        return balance(self.chains[name].state.view, "neutral", "EUR")

    def all_money(self):
        """Return the sum of all neutral accounts and of all accounts of hubs. Settlements must leave it at zero."""
        held = sum(hub_books(self.chains[name].state).held("EUR") for name in self.tree.groups)
        return held + sum(map(self.neutral, self.chains.keys() - {TOP}))
