"""Simulates regions that go on from their backups, while payments and nettings are under way (rule P5).

A seed draws the order of all steps. Regions lose their blocks at any moment, also while they apply lost settlements
again. Their validators' requests for a replay arrive late and twice. No step may create or destroy money. At the end,
each region must have applied every committed settlement exactly once.
"""

from __future__ import annotations

import random
from dataclasses import replace

from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.admission import reserve
from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.errors import InvalidSettlement, InvariantViolated
from coordinator.escrow.protocol.hub_record import open_netting, open_payment
from coordinator.escrow.protocol.proofs import ProvenEvent
from coordinator.escrow.protocol.records import RegionState
from coordinator.escrow.protocol.region_record import replay
from coordinator.escrow.protocol.types import (
    NEUTRAL,
    Authorisation,
    Committed,
    Decided,
    Kind,
    Leg,
    Open,
    Opened,
    Outcome,
    SettlementId,
    decode_event,
    seal,
)
from gridaccord.fault_injection.payments.invariants import (
    HubObservation,
    Observation,
    RegionObservation,
    check_money,
    check_settled,
)
from gridaccord.fault_injection.payments.memory import HubMemory, RegionMemory
from gridaccord.fault_injection.payments.scenarios import ASSET, HUB_CHAIN, accept_signature
from gridaccord.fault_injection.payments.world import HubChain, RegionChain, World, chain_id

_NAMES = ("A", "B", "C")
_OWNER = b"owner"
_FUNDS = 10_000
_WINDOW_BLOCKS = 4
_STEPS = 400
_Request = tuple[Committed, SettlementId | None]
"""A lost settlement, and the watermark at which the validators have found it."""


class Restorations:
    """A run of one seed. `replays` counts the settlements that regions have applied again."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(f"restorations {seed}")
        entries = {name: RegionEntry(name, chain_id(name), 0) for name in _NAMES}
        parameters = HubParameters(1, _WINDOW_BLOCKS, _WINDOW_BLOCKS)
        hub = HubMemory(HUB_CHAIN, parameters, entries, {(name, ASSET): _FUNDS for name in _NAMES})
        balances = {(_OWNER, ASSET): _FUNDS, (NEUTRAL, ASSET): _FUNDS}
        regions = (RegionMemory(name, HUB_CHAIN, balances, signed=accept_signature) for name in _NAMES)
        chains = tuple(RegionChain(RegionObservation(books)) for books in regions)
        self.world = World(HubChain(HubObservation(hub, 0)), chains)
        self.replays = 0
        self._supply = self.world.supply()
        self._backups = list(chains)
        self._requests: list[list[_Request]] = [[] for _ in _NAMES]

    def run(self) -> None:
        """Run with losses, and then without. Raises InvariantViolated or RegionHalted."""
        weights = {
            self._open: 2,
            self._end_block: 2,
            self._relay: 12,
            self._look: 2,
            self._replay: 4,
            self._back_up: 1,
            self._restore: 1,
        }
        for step in self._rng.choices([*weights], [*weights.values()], k=_STEPS):
            step(self._rng.randrange(len(_NAMES)))
            check_money(self.world.observation(self._supply))
            if any(entry.frozen for entry in self.world.hub.books.regions.values()):
                raise InvariantViolated("P5", "a restored region has contradicted a vote that it had lost")
        for _ in range(2 * _WINDOW_BLOCKS):
            for place in range(len(_NAMES)):
                self._end_block(place)
                self._relay(place, share=1.0)
                self._requests[place].clear()
                self._look(place)
                for request in self._requests[place]:
                    self._apply(place, request)
        check_restored(self.world.observation(self._supply))

    def _open(self, place: int) -> None:
        """Let a region pay another one, by a payment or a netting."""
        payer = _NAMES[place]
        payee = self._rng.choice([name for name in _NAMES if name != payer])
        amount = self._rng.randint(1, 40)
        nonce = self._rng.randbytes(32)
        account = self._rng.choice((_OWNER, NEUTRAL))
        legs = tuple(sorted((Leg(payer, account, ASSET, -amount), Leg(payee, account, ASSET, amount))))
        hub = self.world.hub
        if account == _OWNER:
            signed = (Authorisation(payer, account, bytes(64)),)
            content = Open(HUB_CHAIN, nonce, Kind.PAYMENT, hub.height + _WINDOW_BLOCKS, legs, None, signed)
            hub = hub.after(open_payment(hub.books, seal(content).encoded, hub.height))
        else:
            hub = hub.after(reserve(hub.books, nonce, payer, ASSET, amount))
            hub = hub.after(open_netting(hub.books, nonce, legs, hub.height))
            for leg in legs:
                self._expect(nonce, leg)
        self.world = self.world.with_hub(hub)

    def _expect(self, nonce: bytes, leg: Leg) -> None:
        place = _NAMES.index(leg.region)
        region = self.world.regions[place]
        expected = {**region.books.expected, (nonce, NEUTRAL, ASSET): leg.amount}
        self.world = self.world.with_region(place, region.changed(lambda books: replace(books, expected=expected)))

    def _end_block(self, _place: int) -> None:
        self.world = self.world.with_final_block()

    def _relay(self, place: int, share: float = 0.7) -> None:
        for proof in self.world.hub.proofs():
            if self._rng.random() < share and self._is_relayed(place, proof):
                self.world = self.world.to_region(place, proof)
        for proof in self.world.regions[place].proofs():
            if self._rng.random() < share:
                self.world = self.world.to_hub(proof)

    def _is_relayed(self, place: int, proof: ProvenEvent) -> bool:
        """Return whether an honest relay gives a hub's event to a region."""
        event = decode_event(proof.event)
        if isinstance(event, Opened):
            record = self.world.hub.books.record(event.sid)
            is_asked = record is not None and guards.takes_part(_NAMES[place], record.participants)
            return record is not None and is_asked and guards.awaits_vote(record, _NAMES[place])
        if isinstance(event, Decided) and event.outcome is Outcome.COMMIT:
            return not guards.is_lost(self.world.regions[place].books.record(event.sid))
        return True

    def _look(self, place: int) -> None:
        """Let a region's validators compare its ledger with the hub's."""
        hub = self.world.hub.observed
        region = self.world.regions[place].observed
        name = _NAMES[place]
        openings = dict(hub.opened)
        for sid in (one.sid for one in hub.decided if one.outcome is Outcome.COMMIT):
            if name in openings[sid].open.participants and RegionState.COMMITTED not in region.states(sid):
                self._requests[place].append((Committed.of(sid, openings[sid], name), region.books.watermark))

    def _replay(self, place: int) -> None:
        if self._requests[place]:
            self._apply(place, self._rng.choice(self._requests[place]))

    def _apply(self, place: int, request: _Request) -> None:
        region = self.world.regions[place]
        try:
            after = region.after(replay(region.books, *request, region.moment))
        except InvalidSettlement:
            return
        self.replays += after is not region
        self.world = self.world.with_region(place, after)

    def _back_up(self, place: int) -> None:
        self._backups[place] = self.world.regions[place]

    def _restore(self, place: int) -> None:
        self.world = self.world.with_region(place, self._backups[place])
        self._requests[place].clear()


def check_restored(observation: Observation) -> None:
    """Raise InvariantViolated unless all chains are at rest, and all money is where it belongs."""
    check_money(observation)
    check_settled(observation)
    hub = observation.hubs[0]
    openings = dict(hub.opened)
    committed = [item.sid for item in hub.decided if item.outcome is Outcome.COMMIT]
    for region in observation.regions:
        name = region.books.region
        for sid in (sid for sid in committed if name in openings[sid].open.participants):
            if RegionState.COMMITTED not in region.states(sid):
                raise InvariantViolated("I10", f"{name} has not applied {sid}")
