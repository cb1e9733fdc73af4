"""A hub, its regions A, B and C, and three feeders, in memory. A test decides when each letter arrives.

    lane -- village -- A -- hub -- B -- town

Each chain has a unit of Alice, and loads of Bob and Carol. Alice and Bob have credit.
"""

from collections.abc import Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from coordinator.escrow.chain.chains import ProvenEntry
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.extensions.treasury.module import TREASURY
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_accounts import mismatch_micro
from coordinator.interval.chain.region.feeder_books import LETTER_TO_PARENT, feeder_mail, letter_to_feeder, parent_mail
from coordinator.interval.chain.region.letters import FEEDER_LETTER, PARENT_LETTER, FromFeeder
from coordinator.interval.chain.region.recovery import earned_micro
from coordinator.interval.statements.schedules import (
    Bill,
    Metered,
    Schedule,
    Scheduled,
    ScheduledDivision,
    ScheduledLosses,
)
from coordinator.interval.statements.topics import ALONE, Step, Topic
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.state import LISTENER_FAILED
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import BlockContext, Context, Records
from tests.coordinator.extensions.contracts.economy_support import MODULES, hour
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_hub import NAMES, Net
from tests.coordinator.ledger.support import MILLION, VALIDATORS

PARENTS = {"village": "A", "lane": "village", "town": "B"}
PRICE_MICRO_PER_WH = 40
COLLATERAL = 10 * MILLION
OWNERS = {"unit": "alice", "bob": "bob", "carol": "carol"}


class Chains(Net):
    def __init__(self, contracts: Mapping[str, Sequence[Terms]] | None = None, versions=None, stepper="carol") -> None:
        self.stepper = stepper
        self.contracts = contracts or {}
        self.versions = versions or {}
        super().__init__(hub_version=self.versions.get("hub", NEWEST_VERSION))
        self.chains = dict(self.regions)
        for name, parent in PARENTS.items():
            self.chains[name] = self._chain(name, self.chains[parent])

    def _region(self, name, section):
        return self._chain(name, self.hub)

    def _chain(self, name, above):
        keys = [above.key(validator).hex() for validator in VALIDATORS]
        escrow = {"region": name, "hub_chain_id": above.chain_id.hex(), "hub_epoch_length": 1000}
        feeders = [feeder for feeder, parent in PARENTS.items() if parent == name]
        kinds = {"unit": "wind", "bob": "load", "carol": "load"}
        resources = [{"name": one, "bus": "1", "owner": OWNERS[one], "kind": kind} for one, kind in kinds.items()]
        resources += [{"name": f"feeder-{f}", "bus": "1", "owner": f"feeder-{f}", "kind": "feeder"} for f in feeders]
        market = {
            "asset": "EUR",
            "topology": "00" * 32,
            "opens_s": 3600,
            "duration_s": 3600,
            "stepper": self.stepper,
            "gate_closure_s": 0,
            "billing_delay_s": 1800,
            "horizon": 100,
            "imbalance_spread": 0,
            "resources": resources,
            "feeders": [
                {"name": feeder, "head": "1", "epoch_length": 1000, "validators": keys, "collateral": COLLATERAL}
                for feeder in feeders
            ],
        }
        if name in PARENTS:
            market["parent"] = {"name": PARENTS[name], "head": "1", "market_closure_s": 0}
        agreed = [Contracts(tuple(self.contracts[name])).encode().hex()] if name in self.contracts else []
        sections = {
            "escrow_region": escrow | {"hub_validators": keys, "limits": {"EUR": 100 * COLLATERAL}},
            "interval_region": market,
            "recovery": {"threshold": 0},
            "contracts": {"grace_s": 10**6, "payments_per_block": 100, "agreed": agreed},
            "origin": {"kinds": ["wind"], "reserve_ppm": 0, "loss_ppm": 0, "sites": {}},
        }
        version = self.versions.get(name, NEWEST_VERSION)
        return IntervalChain(modules=(*MODULES, TREASURY), name=name, sections=sections, version=version)

    def of(self, name):
        return RegionIntervals.of(self.chains[name].state.view)

    def held(self, name, owner):
        """Return the balance of an account, with its unpaid bills."""
        return accounts.balance(self.chains[name].state.view, owner, "EUR") + self.of(name).owed(owner)

    def earned(self, name):
        return earned_micro(self.chains[name].state.view)

    def events(self, name, kind):
        receipts = [receipt for block in self.chains[name].blocks for receipt in block.applied.receipts]
        return [event.payload for receipt in receipts for event in receipt.events if event.kind == kind]

    @contextmanager
    def edited(self, name):
        """Let a chain's quorum finalize a state that no transaction has made."""
        chain = self.chains[name]
        view = chain.state.view
        header = chain.state.header
        block = BlockContext(header.chain_id, header.height, header.epoch, header.time_ms, header.version, chain.scheme)
        yield RegionIntervals(Context(view, block, Records(view, b"")))
        chain.state = replace(chain.state, tree=view.tree)
        chain.block()

    def drop_blocks(self, name, state):
        """Let a chain go on from an earlier state, at a later time."""
        chain = self.chains[name]
        chain.state = state
        chain.blocks.append(chain.make(time_ms=state.header.time_ms + 10**6))

    def sign(self, name, topic, message):
        assert self.chains[name].block(self.chains[name].statement(topic, message)) == [""]

    def schedule(self, name, number, transfer=0, loss_surplus=0):
        """Give all resources a schedule of 0 at one price."""
        self.sign(name, Topic(hour(number), Step.GATE), b"")
        price = PRICE_MICRO_PER_WH * MILLION << 20
        rows = tuple(Scheduled(resource, 0, price) for resource in self.of(name).resources())
        losses = ScheduledLosses(loss_surplus, (), (), (), (), (), ()) if loss_surplus else None
        division = ScheduledDivision(0, price, 0) if name in PARENTS else None
        schedule = Schedule(transfer, (), rows, losses, division=division)
        self.sign(name, Topic(hour(number), Step.SCHEDULE, ALONE), schedule.encode())

    def schedule_down(self, number, *names):
        for name in names:
            if name in PARENTS:
                self.carry_down(name)
            self.schedule(name, number)

    def bill(self, name, number, version=1, **energies_wh):
        """Bill the energy that each resource has injected. A feeder's resource goes by the feeder's name."""
        metered_wh = {f"feeder-{one}" if one in PARENTS else one: wh for one, wh in energies_wh.items()}
        billed = self.of(name).resources() if version == 1 else sorted(metered_wh)
        rows = tuple(Metered(resource, metered_wh.get(resource, 0)) for resource in billed)
        self.sign(name, Topic(hour(number), Step.METERED, 0, version), Bill(0, rows).encode())

    def proof(self, name, key):
        final = self.chains[name].blocks[-1]
        tree = final.applied.state.tree
        return ProvenEntry((), final.block.header.encode(), final.certificate.encode(), tree.get(key), tree.prove(key))

    def carry_down(self, feeder):
        """Deliver the parent's letter. Return whether there was a new one."""
        parent = PARENTS[feeder]
        if feeder_mail(self.of(parent), feeder).sent.number <= parent_mail(self.of(feeder)).read.number:
            return False
        proof = self.proof(parent, letter_to_feeder(feeder))
        assert self.chains[feeder].block((PARENT_LETTER, proof.encode())) == [""]
        return True

    def carry_up(self, feeder):
        parent = PARENTS[feeder]
        if parent_mail(self.of(feeder)).sent.number <= feeder_mail(self.of(parent), feeder).read.number:
            return False
        letter = FromFeeder(feeder, self.proof(feeder, LETTER_TO_PARENT))
        assert self.chains[parent].block((FEEDER_LETTER, letter.encode())) == [""]
        return True

    def carry_to_hub(self, region):
        due = self.of(region).shipments.due(channel(self.books, NAMES.index(region)))
        for topic, message in due.items():
            assert self.relay(region, topic, message) == ""
        return bool(due)

    def carry_from_hub(self, region):
        due = channel(self.books, NAMES.index(region)).due(self.of(region).shipments)
        for topic, message in due.items():
            self.sign(region, topic, message)
        return bool(due)

    def hops(self):
        """Return each way to carry something, with the chain that it concerns."""
        letters = [(carry, name) for name in PARENTS for carry in (self.carry_up, self.carry_down)]
        return letters + [(carry, name) for name in NAMES for carry in (self.carry_to_hub, self.carry_from_hub)]

    def mismatches(self):
        return [mismatch_micro(self.of(parent), self.of(name)) for name, parent in PARENTS.items()]

    def carry_all(self):
        """Carry everything until nothing is left to say."""
        for _ in range(30):
            if not sum(carry(name) for carry, name in self.hops()):
                assert not any(self.mismatches())
                assert not any(self.events(name, LISTENER_FAILED) for name in self.chains)
                return
        raise AssertionError("the chains never fall silent")
