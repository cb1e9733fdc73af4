"""Finds the optimal dispatch of an interval and its LMPs.

`DirectClearing` solves one program for the whole grid, which is many times faster than coupling the regions. It follows
the same price rule. `CoupledClearing` takes over if that program finds no result. With losses, it also does so for
voltages, and where negative prices allow several optima.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.dispatch import Offered, scheduled
from coordinator.market.clearing import limits_of
from coordinator.market.coupling.rows.own_losses import joined_losses
from coordinator.market.coupling.session import Outcome, combined_clearing
from coordinator.market.curved_losses import LOSS_TOLERANCE
from coordinator.market.direct import clearing as direct
from coordinator.market.direct.least_shifts import LeastShifts
from coordinator.market.direct.loss_clearing import LossClearing
from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.limits import LimitResult, Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, StepLoads, StepOwners, tabulate
from coordinator.market.outages import ROOM
from coordinator.market.voltages import Voltages
from coordinator.scheduling.reserves import shortage_price
from gridaccord.simulation.book import Book, Columns, accepted_columns_w
from gridaccord.simulation.market import RegionalMarket
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.grid import is_stated_loss
from topology.pickup import NO_LOSSES_AT_HEADS, LossesAtHeads, Responder
from topology.regions import RegionCut
from topology.shifters import chosen_shifts_deg
from topology.units import W_PER_MW


@dataclass(frozen=True, slots=True)
class Dispatch:
    """The power of each resource, the LMP per MWh of each bus, and the flow on each branch and link.

    `limits` are those that bind or are exceeded. `coupling` is None if the interval was cleared directly.
    `rows` has at least the solved rows for losses and voltages, on the lines of `network`.
    `line_price` is as in `Direct`.
    """

    power_w: FloatArray
    lmp: FloatArray
    flow_w: FloatArray
    link_w: FloatArray
    limits: Sequence[LimitResult] = ()
    coupling: Outcome | None = None
    network: DcNetwork | None = None
    rows: Sequence[Limits] = ()
    line_price: IntArray | None = None
    region_of_bus: IntArray | None = None
    """After a coupling, or with losses: the number of each bus's region."""
    room: Sequence[LimitResult] = ()
    """The limits on the room of responders. They are no congestion, and show in the prices of terminals."""
    feeder_export_w: tuple[int, ...] = ()
    """The export of each bidding feeder at its head."""
    feeder_gap_per_h: float = 0.0
    """The most that these feeders could have earned in addition, plus the value of the room for their losses."""

    @property
    def solved_network(self) -> DcNetwork:
        assert self.network is not None, "a simulation's dispatch has its network"
        return self.network

    @property
    def feeder_room(self) -> list[LimitResult]:
        """The limits on the room for the stated losses of bidding feeders."""
        return [limit for limit in self.room if any(is_stated_loss(branch) for branch, _ in limit.terms)]

    @property
    def missing_room_w(self) -> int:
        """The sum over all outages of the power that responders could not pick up."""
        return sum(limit.overload_w for limit in self.room)

    @property
    def voltages(self) -> Voltages | None:
        """The voltages, taps and reactive power in feeders, if the market keeps their limits."""
        return next((limits for limits in self.rows if isinstance(limits, Voltages)), None)

    @property
    def shift_deg(self) -> dict[str, float]:
        """The angle of each phase shifter that the market controls, by its branch."""
        return chosen_shifts_deg(self.network, self.link_w) if self.network and self.network.shifters else {}

    @property
    def losses(self) -> Losses | None:
        return next((limits for limits in self.rows if isinstance(limits, Losses)), None)

    def loss_doubt_per_h(self, rules: MarketRules) -> float:
        """Return by how much the tolerance of losses can part the cost from that of another market for the same grid.

        This market has bought a known amount too much or too little. The other market may use its whole tolerance.
        """
        if (losses := self.losses) is None:
            return 0.0
        flow_w = np.rint(self.flow_w).astype(np.int64)
        tolerated_w = losses.gross_w(flow_w) * LOSS_TOLERANCE + rules.tolerance_w
        doubt_w = np.abs(losses.loss_w - losses.true_w(flow_w)) + tolerated_w
        return float(doubt_w @ np.abs(from_fixed(losses.shadow_price, PRICE_BITS))) / (MICRO * W_PER_MW)

    @property
    def regional_losses(self) -> Iterator[Losses]:
        """The `losses` for each region. The zones of the other regions have no losses and no price in them."""
        if (losses := self.losses) is not None and self.region_of_bus is not None:
            for region in range(self.region_of_bus.max() + 1):
                is_own = np.bincount(losses.zone, self.region_of_bus == region, len(losses)) > 0
                yield losses.solved(losses.shadow_price * is_own, losses.violation_w, losses.loss_w * is_own)

    def objective_per_h(self, book: Book, rules: MarketRules) -> float:
        """Return the cost of the accepted offers, with the penalties for shed and curtailed power and for overloads."""
        accepted = Columns.of(book, rules).price_per_mwh @ accepted_columns_w(book, self.power_w)
        overloads = sum(one.overload_w for one in self.limits) * rules.line_violation_micro_per_mwh / MICRO
        overloads += self.missing_room_w * shortage_price(rules) / MICRO
        return float((accepted + overloads) / W_PER_MW + book.constant_per_h(rules))


class DirectClearing:
    """Clears the intervals of one network with a single program."""

    def __init__(
        self,
        network: DcNetwork,
        site: IntArray,
        rules: MarketRules,
        is_load: BoolArray | None = None,
        names: Sequence[str] = (),
        cut: RegionCut | None = None,
    ) -> None:
        """`site`, `is_load` and `names` have an entry for each resource. Only loads have reactive demand.

        A network with losses needs its `cut`, because each region buys the losses of its own zones.
        """
        self._direct: direct.DirectClearing
        self._region_of_bus = None
        if cut is not None and network.resistance is not None:
            losses = joined_losses(network, cut.regions, cut.tie_branches, [None] * len(cut.regions))
            self._direct = LossClearing(network, rules, losses)
            self._region_of_bus = cut.member_of_bus
        else:
            self._direct = direct.DirectClearing(network, rules)
        self._site = site
        self._rules = rules
        self._network, self._sites = network, len(network.site_ids)
        self._names = names
        self._least_shifts = LeastShifts(network, rules)
        self._is_load = np.zeros(len(site), np.bool_) if is_load is None else is_load

    def clear(self, book: Book, *, any_prices: bool = False) -> Dispatch | None:
        """Return the optimum, or None if only the coupling can decide it.

        With `any_prices`, ties need no rule, unless an anchor decides them.
        """
        columns = Columns.of(book, self._rules)
        fixed_w = np.asarray(np.bincount(self._site, columns.lowest_w, self._sites), dtype=np.float64)
        loads = None
        if self._network.feeders:
            taken_w = np.bincount(self._site, -columns.lowest_w * self._is_load, self._sites).astype(np.int64)
            width_w = columns.width_w.astype(np.int64)
            owners = StepOwners(self._names, columns.lowest_w, columns.owner, np.arange(len(width_w)), width_w)
            loads = StepLoads(width_w * self._is_load[columns.owner], taken_w, owners if self._names else None)
        found = self._direct.clear(
            self._site[columns.owner],
            columns.width_w,
            columns.price_per_mwh,
            fixed_w,
            loads,
            prices_last_mw=not any_prices or bool(book.anchors.size),
            anchors=book.anchors,
        )
        if found is None:
            return None
        limits, room = _apart_from_room(found.limits)
        if sum(abs(limit.shadow_price_per_mwh) for limit in room) > 2 * shortage_price(self._rules) / MICRO:
            # Room may be so dear that demand is shed for it. Only the hub lowers its weight.
            return None
        power_w = np.rint(columns.power_w(found.accepted_w))
        flow_w, link_w = found.flow_w, found.link_w
        if self._network.resistance is None:  # Otherwise other angles would have other losses.
            flow_w, link_w = self._least_shifts.flows_w(flow_w, link_w)
        of_rows = found.rows, found.line_price, self._region_of_bus
        return Dispatch(power_w, found.lmp, flow_w, link_w, limits, None, self._network, *of_rows, room)


class CoupledClearing:
    """Clears the intervals of one network as the regions of a run do."""

    def __init__(self, market: RegionalMarket, names: Sequence[str], sites: Sequence[str]) -> None:
        """`names` and `sites` have an entry for each resource."""
        self._market = market
        self._least_shifts = LeastShifts(market.cut.network, market.rules)
        at = {site: (one.index, place) for one in market.cut.regions for place, site in enumerate(one.network.site_ids)}
        members: list[list[int]] = [[] for _ in market.cut.regions]
        for place in sorted(range(len(names)), key=lambda place: names[place].encode()):
            members[at[sites[place]][0]].append(place)
        site = np.array([at[one][1] for one in sites], dtype=np.int64)
        self._members = [(np.array(own, np.int64), tuple(names[one] for one in own), site[own]) for own in members]

    def clear(
        self,
        interval: Interval,
        book: Book,
        responders: Sequence[Responder] = (),
        lost_w: LossesAtHeads = NO_LOSSES_AT_HEADS,
    ) -> Dispatch:
        """Return the optimum. Raises RoundLimitError, CertificateError, SolverError."""
        cut, given = self._market.cut, []
        for region, (places, names, site) in zip(cut.regions, self._members, strict=True):
            own = book.of(places)
            table = tabulate(own.at_sites(names, site, len(region.network.site_ids)), self._market.rules)
            given.append(Offered(region.network, table, site, own.fixed_w, own.sheddable_w.astype(np.int64)))
        steps, power_w = [one.table.steps for one in given], np.zeros(len(book.fixed_w))
        outcome = self._market.couple(interval, steps, responders, lost_w)
        network = self._market.network
        for (places, _, _), offered, clearing in zip(self._members, given, outcome.clearings, strict=True):
            power_w[places] = [row.power_w for row in scheduled(offered, clearing)]
        whole = combined_clearing(cut, outcome, steps)[1]
        flow_w = whole.flow_w(cut.network.with_stated_losses(lost_w)).astype(np.float64)
        link_w = whole.link_w.astype(np.float64)
        if cut.network.resistance is None:  # Otherwise other angles would have other losses.
            least_shifts = LeastShifts(network, self._market.rules) if responders else self._least_shifts
            flow_w, link_w = least_shifts.flows_w(flow_w, link_w)
        lmp = from_fixed(whole.price, PRICE_BITS) / MICRO
        limits, room = _apart_from_room(limits_of(network, whole))
        line_price = whole.shadow_price + whole.added_price()
        return Dispatch(
            power_w, lmp, flow_w, link_w, limits, outcome, network, whole.limits, line_price, cut.member_of_bus, room
        )


def _apart_from_room(limits: Sequence[LimitResult]) -> tuple[list[LimitResult], list[LimitResult]]:
    return [limit for limit in limits if limit.kind != ROOM], [limit for limit in limits if limit.kind == ROOM]
