"""The coupling of one interval, round by round, in one process. All messages are bytes, and every byte is counted.

The coupling always ends. In each round all regions agree, or somebody objects. An objection has one of two reasons.

* A line is overloaded, now or after an outage, and the hub does not enforce that limit yet.
* A region guessed wrong. It publishes only some offer steps, and guesses which unpublished ones will be accepted.

The next round includes the overloaded line or the misjudged offer step. Both stay included for the rest of the
interval, so neither can cause a second objection. Therefore, rounds <= lines with a limit + offer steps + 1. With
outages, each pair of lines can add a round, and losses add a few (see `curved_losses`). Every round has a solution,
because the market can shed demand, curtail fixed injections, and overload lines at a price.

An outcome without objection is optimal for the whole grid. The published offer steps are cleared optimally, no further
line is overloaded, and the prices confirm the regions' guesses. Each region computes a certificate: numbers that show
how close its part is to the optimum. Added up, the certificates prove that the whole outcome is optimal.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

import numpy as np

from coordinator.market.certificate import Certificate
from coordinator.market.clearing import Clearing
from coordinator.market.coupling.agreement import Agreement, PublicOutcome
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.rows.own_losses import joined_losses
from coordinator.market.errors import RoundLimitError
from coordinator.market.limits import FlowSums, Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules, StepLoads, StepOwners, StepTable
from coordinator.market.outages import OutageLimits
from coordinator.market.voltages import Voltages
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.dc import DcNetwork
from topology.pickup import NO_LOSSES_AT_HEADS, LossesAtHeads, Responder, Shares
from topology.regions import RegionCut

DEFAULT_ROUND_LIMIT = 50
DEFAULT_WINDOW = PublicationWindow()


@dataclass
class Traffic:
    """Bytes sent, by type of message and by sender (a region's name, or 'hub')."""

    by_message: dict[str, int] = field(default_factory=dict)
    by_sender: dict[str, int] = field(default_factory=dict)

    def count(self, message: str, sender: str, data: bytes) -> None:
        """Add one message."""
        self.by_message[message] = self.by_message.get(message, 0) + len(data)
        self.by_sender[sender] = self.by_sender.get(sender, 0) + len(data)

    @property
    def total(self) -> int:
        """All bytes."""
        return sum(self.by_sender.values())


@dataclass(frozen=True)
class Outcome:
    """One coupled interval. Money is in micro-units per hour.

    * seconds               the time that the rounds would take if all regions worked in parallel
    * gate_closure_seconds  the time that regions spend hashing their offers before the first round
    * disclosed_share       the share of all offer steps that the regions have published. Offers with the same
                            bus and price count as one offer step
    * congested             shadow prices of branches and tie-lines by name, in 2**-20 micro-units per MWh
    """

    agreement: Agreement
    rounds: int
    seconds: float
    gate_closure_seconds: float
    traffic: Traffic
    disclosed_share: float
    active_flowgates: int
    new_flowgates: int
    clearings: tuple[Clearing, ...]
    certificates: tuple[Certificate, ...]
    congested: dict[str, int]
    public: PublicOutcome


class _Stopwatch:
    """Adds up the time of every serial call, and of the slowest call in each group of parallel calls."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def parallel[T](self, calls: Sequence[Callable[[], T]]) -> list[T]:
        results, slowest = [], 0.0
        for call in calls:
            started = time.perf_counter()
            results.append(call())
            slowest = max(slowest, time.perf_counter() - started)
        self.seconds += slowest
        return results

    def serial[T](self, call: Callable[[], T]) -> T:
        return self.parallel([call])[0]


class CouplingSession:
    """The hub and all regions of a grid in one process. They keep their state between intervals.

    On real nodes, each region has a secret of its own. Here, all secrets derive from `seed`. The seed affects
    pseudonyms and salts, but not results.
    """

    def __init__(self, cut: RegionCut, rules: MarketRules, *, asset: str = "EUR", seed: int = 0) -> None:
        self.cut = cut
        self.rules = rules
        secret = hashlib.sha256(f"gridaccord session {seed}".encode()).digest()
        self.regions = [RegionAgent(region, rules, secret, asset) for region in cut.regions]
        self.setup_traffic = Traffic()
        equivalents = [region.boundary_equivalent() for region in self.regions]
        for region, data in zip(self.regions, equivalents, strict=True):
            self.setup_traffic.count("BoundaryEquivalent", region.name, data)
        islands = cut.network.components[cut.regions[0].first_of_loss_zones].tolist() if cut.joined else ()
        self.public = PublicNetwork(cut.interconnection, equivalents, zone_islands=islands)
        for region in self.regions:
            region.join(self.public)
        self.hub = Hub(self.public, rules, asset)
        self.use_responders(cut.network.shares.responders)

    def use_responders(self, responders: Sequence[Responder], lost_w: LossesAtHeads = NO_LOSSES_AT_HEADS) -> None:
        """Let these units pick up lost power, from the next interval on. The active flowgates stay."""
        self._responders = tuple(responders)
        self._network = self.cut.network.with_stated_losses(lost_w)
        for region in self.regions:
            region.use_responders(responders, lost_w)

    def network_of(self, outcome: Outcome) -> DcNetwork:
        """Return the whole network with the shares that the latest outcome has."""
        return self._network.with_shares(Shares(self._responders, outcome.public.room_weight))

    def couple(
        self,
        interval: pb.Interval,
        steps: Sequence[StepTable],
        *,
        window: PublicationWindow = DEFAULT_WINDOW,
        round_limit: int = DEFAULT_ROUND_LIMIT,
    ) -> Outcome:
        """Couple one interval. `steps` has one table for each region.

        Raises RoundLimitError and CertificateError.
        """
        traffic, closure, watch = Traffic(), _Stopwatch(), _Stopwatch()
        regions, hub = self.regions, self.hub
        before = sum(gate.cost is None for gate in hub.gates)
        commitments = closure.parallel(
            [partial(r.commit, interval, s, window.within(round_limit)) for r, s in zip(regions, steps, strict=True)]
        )
        self._count(traffic, "OfferCommitment", commitments)
        hub.start(interval, commitments)
        closure.parallel([partial(r.close_gate, dict(enumerate(commitments))) for r in regions])
        for number in range(1, round_limit + 1):
            submissions = watch.parallel([r.submit for r in regions])
            result = watch.serial(partial(hub.clear, submissions))
            injections = watch.parallel([partial(r.inject, result) for r in regions])
            state = watch.serial(partial(hub.boundary_state, injections))
            votes = watch.parallel([partial(r.vote, state) for r in regions])
            decision = watch.serial(partial(hub.tally, votes))
            self._count(traffic, "Submission", submissions)
            self._count(traffic, "BoundaryInjection", injections)
            self._count(traffic, "Vote", votes)
            traffic.count("CouplingResult", "hub", result)
            traffic.count("BoundaryState", "hub", state)
            traffic.count("RoundOpening", "hub", decision.opening)
            watch.parallel([partial(r.open_round, decision.opening) for r in regions])
            if decision.agreement:
                for region in regions:
                    region.close()
                    region.expect_losses(region.clearing.losses)
                return self._outcome(decision.agreement, number, watch, closure, traffic, steps, before)
        objecting = [r.name for r, data in zip(regions, votes, strict=True) if not _accepts(data)]
        raise RoundLimitError(
            f"no agreement within {round_limit} rounds; still objecting: {', '.join(objecting) or 'a tie-line'}; "
            "apply the agreed fallback, or allow more rounds"
        )

    def _outcome(
        self,
        agreement: Agreement,
        rounds: int,
        watch: _Stopwatch,
        closure: _Stopwatch,
        traffic: Traffic,
        steps: Sequence[StepTable],
        flowgates_before: int,
    ) -> Outcome:
        public, clearings = self.hub.public_outcome(), tuple(region.clearing for region in self.regions)
        offers = sum(table.offer_count for table in steps)
        return Outcome(
            agreement=agreement,
            rounds=rounds,
            seconds=watch.seconds,
            gate_closure_seconds=closure.seconds,
            traffic=traffic,
            disclosed_share=sum(region.published_steps for region in self.regions) / max(1, offers),
            active_flowgates=sum(gate.is_line for gate in public.flowgates),
            new_flowgates=sum(gate.cost is None for gate in public.flowgates) - flowgates_before,
            clearings=clearings,
            certificates=tuple(region.certificate for region in self.regions),
            congested=congested_lines(self.cut, clearings, public),
            public=public,
        )

    def _count(self, traffic: Traffic, message: str, messages: Sequence[bytes]) -> None:
        for region, data in zip(self.regions, messages, strict=True):
            traffic.count(message, region.name, data)


def congested_lines(cut: RegionCut, clearings: Sequence[Clearing], public: PublicOutcome) -> dict[str, int]:
    """Return the shadow price of each congested branch and tie-line, by its label."""
    congested: dict[str, int] = {}
    for region, clearing in zip(cut.regions, clearings, strict=True):
        shadow = clearing.shadow_price
        congested.update((region.network.branch_labels[i], int(shadow[i])) for i in np.flatnonzero(shadow))
    tie = public.tie_shadow_price
    congested.update((cut.interconnection.tie_labels[i], int(tie[i])) for i in np.flatnonzero(tie))
    return congested


def _accepts(vote: bytes) -> bool:
    return bool(pb.Vote.FromString(vote).intervals[0].accept)


def combined_table(cut: RegionCut, steps: Sequence[StepTable]) -> StepTable:
    """Combine the regions' tables into one table for the whole network."""
    withdrawal, of_loads = np.zeros((2, len(cut.network.site_ids)), dtype=np.int64)
    sites, loads = [cut.sites(region.index) for region in cut.regions], [table.loads_or_shed for table in steps]
    for own, table, load in zip(sites, steps, loads, strict=True):
        withdrawal[own], of_loads[own] = table.withdrawal_w, load.withdrawal_w
    return StepTable(
        bus=np.concatenate([own[table.bus] for own, table in zip(sites, steps, strict=True)]),
        width_w=np.concatenate([table.width_w for table in steps]),
        price_micro_per_mwh=np.concatenate([table.price_micro_per_mwh for table in steps]),
        kind=np.concatenate([table.kind for table in steps]),
        withdrawal_w=withdrawal,
        offset_micro_per_h=sum(table.offset_micro_per_h for table in steps),
        loads=StepLoads(np.concatenate([load.width_w for load in loads]), of_loads, StepOwners.joined(steps)),
    )


def combined_clearing(cut: RegionCut, outcome: Outcome, steps: Sequence[StepTable]) -> tuple[StepTable, Clearing]:
    """Combine the regions' clearings into one for the whole network, for reports and for verification in one pass."""
    network = cut.network
    angle, price = np.zeros((2, network.bus_count), dtype=np.int64)
    shadow, violation = np.zeros((2, network.branch_count), dtype=np.int64)
    for region, clearing in zip(cut.regions, outcome.clearings, strict=True):
        angle[region.buses], price[region.buses] = clearing.angle, clearing.price
        shadow[region.branches], violation[region.branches] = clearing.shadow_price, clearing.violation_w
    public = outcome.public
    shadow[cut.tie_branches], violation[cut.tie_branches] = public.tie_shadow_price, public.tie_violation_w
    accepted = np.concatenate([clearing.accepted_w for clearing in outcome.clearings])
    others = (*other_limits(network, public), *combined_voltages(cut, outcome))
    losses = combined_losses(cut, outcome)
    limits = outage_limits(network, public), None if losses is None else losses.beside(others), others
    return combined_table(cut, steps), Clearing(accepted, angle, price, shadow, public.link_w, violation, *limits)


def other_limits(network: DcNetwork, public: PublicOutcome) -> tuple[Limits, ...]:
    """Return the agreed rows of the kinds of limits besides outages and losses, for the whole network."""
    sums = FlowSums.first(network)
    return () if sums is None else (sums.solved(public.sum_price, public.sum_violation_w),)


def combined_voltages(cut: RegionCut, outcome: Outcome) -> tuple[Voltages, ...]:
    """Return the stated voltages and rows of all regions for the whole network, if it has feeders."""
    first = Voltages.first(cut.network)
    return () if first is None else (first.with_rows_of(one.voltages for one in outcome.clearings if one.voltages),)


def combined_losses(cut: RegionCut, outcome: Outcome) -> Losses | None:
    """Return the agreed losses of the whole network, or None if the market has none."""
    if cut.network.resistance is None:
        return None
    return joined_losses(cut.network, cut.regions, cut.tie_branches, [one.losses for one in outcome.clearings])


def outage_limits(network: DcNetwork, public: PublicOutcome) -> OutageLimits:
    """Return the agreed limits after outages, between the branches of the whole network."""
    if not len(public.outages):
        return public.outages
    position = {branch: place for place, branch in enumerate(network.branch_ids)}
    branch = np.array([position[gate.branch] if gate.is_line else -1 for gate in public.flowgates])
    return public.outages.renumbered(branch)
