"""Finds the statements that a validator of a bidding feeder must sign next. They all go to the feeder's own chain.

The feeder closes its gate, signs its curve, and divides the power that its parent sends back. If it gets no instruction
that it can follow, it takes the parent's last price, and exports what is best at that price. The parent still bills
the metered energy.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from coordinator.interval.chain.region import RegionIntervals, are_offers_final
from coordinator.interval.chain.region.feeder_books import Parent, parent_mail
from coordinator.interval.chain.region.letters import own_bid
from coordinator.interval.chain.region.loss_surplus import sold_losses_of
from coordinator.interval.chain.region.taps import taps_at_gate
from coordinator.interval.statements.letters import Basis, Instruction, OwnCurve
from coordinator.interval.statements.schedules import Curve, Schedule, ScheduledDivision, credit, scheduled_wh
from coordinator.interval.statements.shipments import within_int64
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from coordinator.interval.validator.changed_grid import with_feeders
from coordinator.interval.validator.dispatch import (
    Offered,
    offered,
    priced,
    scheduled,
    scheduled_losses,
    scheduled_voltages,
    sold_surplus_micro,
)
from coordinator.interval.validator.own_grid import OwnGrid
from coordinator.interval.validator.patience import HUB_SILENCE
from coordinator.interval.validator.region_duty import Drafts
from coordinator.interval.validator.region_party import UNUSABLE, RegionKnowledge, RegionParty, losses_of_feeders
from coordinator.ledger.machine.registry import parameter
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.feeders.bid import FeederMarket, allows
from coordinator.market.offers import MarketRules
from topology.arrays import sums_by
from topology.feeder_model import PER_POSITION
from topology.feeder_outages import offered_loss_w
from topology.regions import RegionGrid

_CLEARING_S = 60
"""A feeder gives the market above this long to clear, but at most half an interval."""


def can_follow(instruction: Instruction, curve: Curve | None, parent: Parent) -> bool:
    """Return whether a feeder's own curve allows an instruction."""
    if curve is None or instruction.basis is Basis.NO_CURVE:
        return False
    # The price of a suspended market is fixed by a rule, and says nothing about the accepted steps.
    if instruction.basis is Basis.SUSPENSION:
        return curve.lowest_w <= instruction.power_w <= curve.highest_w
    gap_micro_per_h = instruction.parent_gap_micro_per_h if parent.is_feeder else 0
    rules = parent.penalties.applied_to(MarketRules())
    return allows(curve, instruction.power_w, instruction.price, rules, gap_micro_per_h)


def feeder_rules(rules: MarketRules, here: RegionIntervals, interval: Interval) -> MarketRules:
    """Return the rules by which a feeder prices an interval. They follow from its own chain."""
    return rules if here.applies(Rule.PRICING_RUN, interval) else replace(rules, most_miss_w=0)


class FeederDuty:
    """Works out which statements one validator must sign for a feeder. `known` has the feeder as a whole grid."""

    def __init__(self, known: RegionKnowledge, parent: Parent) -> None:
        self.known = replace(known, rules=parent.penalties.applied_to(known.rules))
        self._parent = parent
        self._grid = OwnGrid(self.known)
        self._computed: dict[object, bytes | None] = {}
        """The messages about the last gate, by all that they depend on."""
        self._market: tuple[Interval, Offered, FeederMarket] | None = None
        self.skipped: tuple[str, ...] = ()
        """Why changes of the grid were left out in the latest interval."""
        self.fault = ""
        """The reason why this validator abstains, or an empty string."""

    @property
    def uncleared(self) -> str:
        """The reason why the last closed gate gets no schedule, or an empty string."""
        return self.fault

    def drafts(self, messages: Mapping[Topic, bytes]) -> Drafts:
        return Drafts(messages)

    def grid_in(self, region: View, interval: Interval) -> RegionGrid:
        """Return the feeder's grid in a recent or open interval."""
        return self._grid.version(RegionIntervals.of(region).grids.at(interval.start_s)).known.grid

    def due(self, region: View, target: Interval | None, time_ms: int) -> dict[Topic, bytes]:
        """Return the messages that are due. The gate of `target` must be closed by `time_ms`, the last block's time."""
        here = RegionIntervals.of(region)
        gate = here.gate
        is_late = target is not None and (gate is None or gate < target)
        if gate is not None and not here.has_schedule(gate):
            if not are_offers_final(region, gate):
                return {}
            if messages := self._for_gate(here, gate, is_late or self._has_waited(here, gate, time_ms // 1000)):
                return messages
        return {Topic(target, Step.GATE): b""} if target is not None and is_late else {}

    def _for_gate(self, here: RegionIntervals, gate: Interval, gives_up: bool) -> dict[Topic, bytes]:
        curve = own_bid(here, gate)
        instruction = parent_mail(here).read.instruction
        if instruction is not None and (gives_up or instruction.interval >= gate):
            follows = instruction.interval == gate and can_follow(instruction, curve, self._parent)
            topic = Topic(gate, Step.SCHEDULE, 0, 1) if follows else Topic(gate, Step.SCHEDULE, ALONE)
            inputs = instruction, here.limit_rules, tuple(here.resources().items())
            return self._draft(topic, inputs, lambda: self._schedule(here, gate, instruction, follows=follows))
        if curve is None and not gives_up and not parent_mail(here).has_notice:
            topic = Topic(gate, Step.CURVE)
            # A parent before protocol version 10 would refuse a curve with two anchors, or with a loss.
            has_range = parent_mail(here).reads_demand or not parent_mail(here).read.number
            return self._draft(topic, has_range, lambda: self._curve(here, gate, has_range=has_range))
        # Without any price, the energy of this interval waits for the bill of the next schedule.
        return {}

    def _curve(self, here: RegionIntervals, gate: Interval, *, has_range: bool) -> bytes:
        own, market = self._market_in(here, gate)
        curve = Curve.of(market.curve(has_range=has_range))
        if not (has_range and own.network.security and here.applies(Rule.PICKUP, gate)):
            return OwnCurve(curve).encode()
        book = own.table.book
        columns = own.bus, own.fixed_w, sums_by(book.offer, book.width_w, len(own.bus))
        offers = zip(book.offer_ids, *(column.tolist() for column in columns), strict=True)
        return OwnCurve(curve, offered_loss_w(own.network, offers)).encode()

    def _draft(self, topic: Topic, inputs: object, compute: Callable[[], bytes]) -> dict[Topic, bytes]:
        """Return a message, which is computed only once for its inputs. If that fails, abstain."""
        if (topic, inputs) not in self._computed:
            self._computed = {(topic, inputs): None}
            try:
                self._computed[topic, inputs] = compute()
                self.fault = ""
            except UNUSABLE as error:
                self.fault = f"{topic}: {error}"
        message = self._computed[topic, inputs]
        return {} if message is None else {topic: message}

    def _known_at_gate(self, here: RegionIntervals, gate: Interval) -> RegionKnowledge:
        """Return the knowledge with the operator's changes, and with the tap changers where they stand."""
        version = self._grid.at_gate(here, gate)
        self.skipped = version.skipped
        grid = version.known.grid
        network = grid.network.with_taps({branch: at / PER_POSITION for branch, at in taps_at_gate(here).items()})
        return replace(version.known, grid=with_feeders(grid, network.feeders))

    def _market_in(self, here: RegionIntervals, gate: Interval) -> tuple[Offered, FeederMarket]:
        """Return the market of the last gate. Its offers and its grid are final, so curve and division share it."""
        if self._market is None or self._market[0] != gate:
            offers = here.offers(gate)
            resources = here.resources()
            lost_w = losses_of_feeders((*offers, *here.unoffered(gate)), resources, here.stated_losses_w(gate))
            network = self._known_at_gate(here, gate).grid.network.with_stated_losses(lost_w)
            rules = feeder_rules(self.known.rules, here, gate)
            own = offered(offers, resources, network, rules)
            head = network.bus_ids.index(self._parent.head)
            self._market = gate, own, FeederMarket(network, head, own.table.steps, rules)
        return self._market[1:]

    def _schedule(self, here: RegionIntervals, gate: Interval, instruction: Instruction, *, follows: bool) -> bytes:
        own, market = self._market_in(here, gate)
        price = instruction.price
        division = market.divided(instruction.power_w, price) if follows else market.at_price(price)
        clearing = division.clearing
        resources = here.resources()
        for_energy = credit(
            division.export_w, price, scheduled_wh(division.export_w, gate.duration_s), gate.duration_s, 0
        )
        for_positions = instruction.for_positions if instruction.interval == gate else None
        schedule = Schedule(
            within_int64(for_energy + for_positions.amount) if for_positions else for_energy,
            scheduled(own, clearing),
            priced({name: resources[name] for name in here.unoffered(gate)}, own.network, clearing),
            scheduled_losses(clearing, gate.duration_s),
            for_positions=for_positions,
            voltages=scheduled_voltages(clearing),
            division=ScheduledDivision(division.export_w, price, division.gap_micro_per_h),
        )
        if schedule.losses and (sold := sold_losses_of(here, gate, schedule)):
            surplus_micro = sold_surplus_micro(
                sold, clearing, own.network.branch_ids, own.network.bus_ids, gate.duration_s
            )
            schedule = replace(schedule, losses=replace(schedule.losses, of_positions=surplus_micro))
        message = schedule.encode()
        if here.limit_rules is None:
            return message
        party = RegionParty(self._known_at_gate(here, gate))
        return party.with_limits(message, here.limit_rules, here.own_offers(gate), resources, ())

    def _has_waited(self, here: RegionIntervals, gate: Interval, now_s: int) -> bool:
        """Return whether the feeder must go on without an instruction.

        Its devices need a schedule when delivery begins. But if the market's gate closes only then, or the feeder's
        own gate has closed late, the instruction needs more time.
        """
        period = here.period(gate)
        assert period is not None, "feeders have periods from their first gate on"
        if not here.parameters.stepper:
            closed_s = max(period.gate_time_s, gate.start_s - self._parent.market_closure_s)
            return now_s >= max(gate.start_s, closed_s + min(_CLEARING_S, gate.duration_s // 2))
        silence_s = parameter(here.context.view, HUB_SILENCE) or ""
        return silence_s.isdecimal() and now_s >= period.gate_time_s + int(silence_s)
