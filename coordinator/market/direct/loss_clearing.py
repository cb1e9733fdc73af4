"""Clears the intervals of a network with losses directly, by the passes of Newton's method in `curved_losses`."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

import numpy as np
from scipy.linalg import null_space
from threadpoolctl import ThreadpoolController

from coordinator.market.curved_losses import (
    MOST_PASSES,
    PER_MWH,
    PRICE_TOLERANCE,
    CurvedLosses,
    line_curvature,
    loss_error,
)
from coordinator.market.direct.clearing import NEAR_PER_MWH, Direct, DirectClearing, Guided
from coordinator.market.direct.fair_shares import Effects, Room, Steps, mixture, shared_fairly
from coordinator.market.direct.loss_guide import Curvature, LossGuide
from coordinator.market.direct.program import Guide, Optimum
from coordinator.market.errors import FixedPointRangeError, SolverError
from coordinator.market.last_mw import NO_ANCHORS
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, StepLoads
from coordinator.market.sites import site_entries, values_at_sites
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole
from topology.dc import DcNetwork

_NO_MARGIN_PER_MWH = 1e-12
_CONCAVE_WEIGHT = 2
"""Lines with negative prices count so many times, because the marginal losses change during a large move."""
_BLAS = ThreadpoolController().select(user_api="blas")
"""The passes for losses have many small matrices. More threads would only use a core while they wait."""


class _Offers(NamedTuple):
    """The steps of an interval, and the fixed injection at each site."""

    site: IntArray
    width_w: FloatArray
    price_per_mwh: FloatArray
    fixed_w: FloatArray

    def site_w(self, accepted_w: FloatArray) -> FloatArray:
        return self.fixed_w + np.bincount(self.site, accepted_w, len(self.fixed_w))


class _Pass(NamedTuple):
    """The optimum of a pass of Newton's method, and the rows for losses with its tolls."""

    optimum: Optimum
    losses: Losses
    has_curvature: BoolArray
    lmp: FloatArray


class LossClearing(DirectClearing):
    """Each pass changes the rows for losses in the program of the direct clearing."""

    def __init__(self, network: DcNetwork, rules: MarketRules, losses: Losses) -> None:
        """`losses` has the zones."""
        super().__init__(network, rules, losses)
        self._no_losses = Losses.none_yet(losses.ends, losses.zone)
        self._last_movers = np.zeros(0, dtype=np.int64)
        self._last_response = np.zeros((network.branch_count, 0))

    def clear(
        self,
        site: IntArray,
        width_w: FloatArray,
        price_per_mwh: FloatArray,
        fixed_w: FloatArray,
        loads: StepLoads | None = None,
        *,
        prices_last_mw: bool = False,
        anchors: IntArray = NO_ANCHORS,
    ) -> Direct | None:
        """Return the optimum, or None if only a coupling can decide it. With losses, the rules choose the prices."""
        if not self._zones:
            return super().clear(
                site, width_w, price_per_mwh, fixed_w, loads, prices_last_mw=prices_last_mw, anchors=anchors
            )
        if not self._is_able or self._following or not self._rules.curves_losses:
            return None
        self._review()
        try:
            with _BLAS.limit(limits=1):
                return self._after_passes(_Offers(site, width_w, price_per_mwh, fixed_w), anchors)
        except SolverError, FixedPointRangeError:
            return None

    def _after_passes(self, offers: _Offers, anchors: IntArray) -> Direct | None:
        """Run Newton's method from the optimum without losses, so that no earlier interval matters. Raises SolverError.

        A pass needs the linear program only for the rules of ties and prices. If neither has a choice in the first
        pass, the quadratic program continues alone until it has converged. If neither has one then, that is the result.
        """
        no_losses = self._no_losses
        series = CurvedLosses.none_yet(no_losses)
        self._use_losses(no_losses)
        if (exact := self._exact_pass(offers, anchors)) is None:
            return None
        optimum, lmp, flow_w = exact
        losses = no_losses
        lmp_at_sites = values_at_sites(self._network, lmp)
        guide = LossGuide(*offers, lmp_at_sites, self._rules.line_violation_micro_per_mwh / MICRO)
        needs_rules = self._has_free_losses(lmp) or not optimum.is_unique
        curved: _Pass | None = None
        for _pass in range(MOST_PASSES):
            losses = self._solved_losses(losses, optimum)
            better = series.following(losses, to_whole(flow_w), lmp * PER_MWH, self._rules)
            if better is not None:
                series = better
                curved = self._curved_pass(offers, guide, series, optimum)
                optimum, losses, _, lmp = curved
            elif needs_rules or curved is None:
                return self._result_with_losses(offers, optimum, lmp, flow_w, losses)
            elif (only := self._without_choice(offers, optimum, lmp)) is not None:
                return self._result_with_losses(offers, only, lmp, flow_w, losses)
            needs_rules |= better is None
            if not needs_rules:
                flow_w = self.flow_w(offers.site_w(optimum.accepted_w), optimum.link_w)
            elif (exact := self._exact_pass(offers, anchors, curved)) is None:
                return None
            else:
                optimum, lmp, flow_w = exact
        return None

    def _has_free_losses(self, lmp: FloatArray) -> bool:
        return bool((np.abs(lmp[self._no_losses.ends.bus]) < NEAR_PER_MWH).any())

    def _without_choice(self, offers: _Offers, optimum: Optimum, lmp: FloatArray) -> Optimum | None:
        """Return this optimum with fair shares, or None if a rule may choose other flows, prices or directions."""
        is_closing = self._directions.following(optimum.link_w) is not None
        if is_closing or optimum.overload_w.any() or self._has_free_losses(lmp):
            return None
        tied = self._at_their_lmp(offers.site, offers.price_per_mwh, lmp, offers.width_w > 0)
        by_price = tied[np.argsort(offers.price_per_mwh[tied])]
        # Equal steps at one site share without any effect on the grid.
        if ((np.diff(offers.price_per_mwh[by_price]) < NEAR_PER_MWH) & (np.diff(offers.site[by_price]) != 0)).any():
            return None
        lmp_at_sites = values_at_sites(self._network, lmp)
        if not self._program.has_unique_duals(optimum, offers.site_w(optimum.accepted_w), lmp_at_sites):
            return None
        self._share(*offers, optimum, tied, self._shared)
        return optimum._replace(is_unique=True)

    def _exact_pass(
        self, offers: _Offers, anchors: IntArray, curved: _Pass | None = None
    ) -> tuple[Optimum, FloatArray, FloatArray] | None:
        """Return the optimum near that of a pass, by the rules for ties and prices, with its LMPs and flows."""
        guided = None if curved is None else self._guided_by(curved)
        solved = self._within_limits(*offers, offers.width_w > 0, None, anchors, guided)
        # The quadratic program knows nothing of links that must choose one direction.
        if solved is None or self._directions.closed.size:
            return None
        optimum = self._with_chosen_prices(solved[0])
        return optimum, optimum.duals @ self._factors + (guided.toll_per_mwh if guided else 0.0), solved[2]

    def _guided_by(self, curved: _Pass) -> Guided:
        toll_per_mwh = self._toll_at_buses(curved.losses)
        tolls = self._rows(toll_per_mwh[None], *np.zeros((2, 1)))
        guide = Guide(curved.optimum.accepted_w, curved.optimum.link_w, tolls.at_site[0], tolls.at_link[0])
        return Guided(guide, toll_per_mwh, partial(self._shared_with_losses, curved))

    def _curved_pass(self, offers: _Offers, guide: LossGuide, series: CurvedLosses, start: Optimum) -> _Pass:
        """Return the optimum of a series, with all limits that it reaches."""
        network = self._network
        self._use_losses(series.losses)
        rise, centre_w = series.of_lines(network.branch_count)
        start_w = self.flow_w(offers.site_w(start.accepted_w), start.link_w)
        off_centre_w = start_w - centre_w
        # A toll is a shadow price, so a positive one pays for flow.
        marginal = rise * off_centre_w - series.losses.line_toll(network.branch_count)
        size_w = max(np.abs(start_w).max(initial=0), np.abs(offers.fixed_w).max(initial=0) / 16)
        curvature = Curvature(marginal, rise, self._response, size_w)

        losses = series.losses
        lmp = np.zeros(network.bus_count)

        def priced(duals: FloatArray, move_w: FloatArray) -> FloatArray:
            nonlocal losses, lmp
            losses = series.after_move(off_centre_w + move_w)
            lmp = duals @ self._factors + self._toll_at_buses(losses)
            return values_at_sites(network, lmp)

        while True:
            start = start._replace(overload_w=np.zeros(len(self._kind)))
            optimum, move_w = guide.optimum(start, self.rows, self._link_bounds_w(), curvature, priced)
            if not self.add_reached_limits(start_w + move_w):
                return _Pass(optimum, losses, rise > 0, lmp)

    def _response(self, movers: IntArray) -> FloatArray:
        """Return the flows that a watt adds at each of these sorted sites. Links and then zones count as sites."""
        first_zone = len(self._network.site_ids) + len(self._network.link_ids)
        # Only the shares of zones change from pass to pass, and most sites near their LMP stay near it.
        fixed = movers[: np.searchsorted(movers, first_zone)]
        if not np.array_equal(fixed, self._last_movers):
            self._last_response = self._fixed_response(fixed)
            self._last_movers = fixed
        of_zones = self._transfer.flows(-self._loss_shares[:, movers[len(fixed) :] - first_zone])
        return np.hstack([self._last_response, of_zones])

    def _fixed_response(self, movers: IntArray) -> FloatArray:
        """Return the `_response` of sites and links. Those of the last call need no power flow."""
        network = self._network
        first_link = len(network.site_ids)
        is_known = np.isin(movers, self._last_movers, kind="table")
        response = np.empty((network.branch_count, len(movers)), order="F")
        response[:, is_known] = self._last_response[:, np.searchsorted(self._last_movers, movers[is_known])]
        new = movers[~is_known]
        sites, links = np.split(new, [np.searchsorted(new, first_link)])
        injection = np.zeros((network.bus_count, len(new)))
        bus, column, ratio = site_entries(network, sites)
        np.add.at(injection, (bus, column), ratio)
        column = len(sites) + np.arange(len(links))
        injection[network.link_to[links - first_link], column] += 1
        injection[network.link_from[links - first_link], column] -= 1
        response[:, ~is_known] = self._transfer.flows(injection)
        return response

    def _toll_at_buses(self, losses: Losses) -> FloatArray:
        return self._transfer.congestion_prices(losses.line_toll(self._network.branch_count) / PER_MWH)

    def _solved_losses(self, losses: Losses, optimum: Optimum) -> Losses:
        # A zone without a row may get any price from the solver.
        price = optimum.duals[self._balances :][: self._zones] * PER_MWH * (losses.range_w > 0)
        violation_w = optimum.overload_w[: self._zones]
        return losses.solved(to_whole(price), to_whole(violation_w), to_whole(optimum.link_w[-self._zones :]))

    def _result_with_losses(
        self, offers: _Offers, optimum: Optimum, lmp: FloatArray, flow_w: FloatArray, losses: Losses
    ) -> Direct | None:
        """Return the result, or None if a zone lacks its losses, or if a coupling might find another optimum."""
        if losses.violation_w.any():
            return None
        whole_w = to_whole(flow_w)
        losses = losses.in_slopes(whole_w)
        link_w = optimum.link_w[: -self._zones]
        if (lmp < 0).any() and self._may_have_other_optima(offers, optimum, lmp, whole_w, losses):
            return None
        limits, rows, line_price = self._results(optimum, flow_w)
        line_price = losses.line_price(len(flow_w)) + (0 if line_price is None else line_price)
        return Direct(optimum.accepted_w, lmp, flow_w, link_w, optimum.is_unique, limits, (*rows, losses), line_price)

    def _may_have_other_optima(
        self, offers: _Offers, optimum: Optimum, lmp: FloatArray, flow_w: IntArray, losses: Losses
    ) -> bool:
        """Return whether lines with negative prices may make a distant dispatch cheaper.

        Away from the optimum, the cost changes by at least sum(|margin * move|) + sum(curvature * flow_move**2) / 2.
        No step moves beyond its width, so the first sum is at least that of stiffness * move**2 / 2 over the sites,
        with stiffness = 2 / sum(width / |margin|). No move pays if this quadratic form is nowhere negative.
        """
        is_offered = offers.width_w > 0
        site = offers.site[is_offered]
        margin = offers.price_per_mwh[is_offered] - values_at_sites(self._network, lmp)[site]
        traded_w = offers.fixed_w.clip(min=0).sum() + optimum.accepted_w.sum()
        error = loss_error(losses, flow_w, lmp * PER_MWH, self._rules)
        if not error.allows_other_optima(site, margin, len(self._network.link_ids), traded_w):
            return False
        sites = error.rival_sites(site, margin, traded_w)
        links = np.flatnonzero(np.less(*self._link_bounds_w()))
        movers = np.append(sites, len(offers.fixed_w) + links)
        softness = np.bincount(site, offers.width_w[is_offered] / np.maximum(np.abs(margin), _NO_MARGIN_PER_MWH))
        stiffness = np.append(2 / softness[sites], np.zeros(len(links)))
        curvature = line_curvature(losses, lmp)
        response = self._response(movers)
        form = response.T * np.minimum(curvature, _CONCAVE_WEIGHT * curvature) @ response + np.diag(stiffness)
        # Only moves that keep the balances and produce the losses of each zone are possible.
        equations = slice(self._balances + self._zones)
        moves = null_space(np.hstack([self.rows.at_site[equations], self.rows.at_link[equations]])[:, movers])
        least = np.linalg.eigvalsh(moves.T @ form @ moves).min(initial=0)
        return bool(-least * traded_w / 2 > PRICE_TOLERANCE / PER_MWH)

    def _shared_with_losses(
        self, curved: _Pass, steps: Steps, optimum: Optimum, site_w: FloatArray, sites: IntArray
    ) -> FloatArray:
        """Return the accepted power by the fair rule. Free losses follow the shares, so they change in `optimum`."""
        range_w = curved.losses.range_w.astype(np.float64)
        component = self._network.components[np.unique(curved.losses.zone, return_index=True)[1]]
        spared = np.zeros(self._zones), 2 * range_w, range_w - optimum.link_w[-self._zones :], component, range_w >= 0
        room = self._room(optimum, site_w, sites)
        rows = self._program.rows
        effects = np.hstack([rows.at_site[self._balances :, sites], -rows.at_link[self._balances :, -self._zones :]])
        # Equal steps must not move a flow whose losses cost money. One mixture of these flows stands for all.
        held = self._transfer.congestion_prices(mixture(len(curved.has_curvature)) * curved.has_curvature)
        of_held = np.append(values_at_sites(self._network, held)[sites], held @ self._loss_shares)
        room = Room(
            Effects.of(np.vstack([effects, of_held])),
            np.append(room.above_w, 0),
            np.append(room.below_w, 0),
            np.append(room.is_priced, True),
        )
        fair_w = shared_fairly(Steps._make(map(np.append, steps, spared)), room)
        optimum.link_w[-self._zones :] = range_w - fair_w[len(sites) :]
        return fair_w[: len(sites)]
