"""The public problem of a round, built from published data. The solver uses floats; the checks use integers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

import numpy as np

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.published import FactorCache, Published
from coordinator.market.coupling.rows.site_factors import SiteFactors
from coordinator.market.coupling.rows.table import ActiveRows
from coordinator.market.coupling.wire import HUB, from_bitmap, from_fine, integers, overwritten
from coordinator.market.direct.fair_shares import NO_PART, Effects, Room, Steps, shared_fairly
from coordinator.market.flowgate_program import FlowgateProgram, Optimum, RowCosts
from coordinator.market.last_mw import NO_ANCHORS
from coordinator.market.offers import MarketRules
from coordinator.market.sites import ConvertedSteps, joined_conversions
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray, factorized


@dataclass(frozen=True)
class ExactProblem:
    """The public problem of a round in integers. Columns are published offer steps, region by region, then links."""

    price_micro_per_mwh: IntArray
    lower_w: IntArray
    upper_w: IntArray
    balance: ComponentBalance
    site_factors: SiteFactors
    base_w: IntArray
    loading_fine: IntArray
    gate_min_w: IntArray
    gate_max_w: IntArray
    row_names: Sequence[str]
    region_sizes: Sequence[int]
    unpublished_more_w: IntArray
    unpublished_less_w: IntArray
    unpublished_supply_w: IntArray
    anchors: IntArray
    costs: RowCosts
    rules: MarketRules
    seed: bytes
    """Only rules that draw their prices use this."""
    committed_steps: int = 0

    def in_floats(self) -> FlowgateProgram:
        """Return the problem for the solver."""
        outages = self.site_factors.outages
        return FlowgateProgram(
            price_micro_per_mwh=self.price_micro_per_mwh.astype(np.float64),
            lower_w=self.lower_w.astype(np.float64),
            upper_w=self.upper_w.astype(np.float64),
            balance=self.balance,
            factors=self.site_factors,
            base_w=self.base_w.astype(np.float64),
            gate_base_w=from_fine(self.loading_fine),
            gate_min_w=self.gate_min_w.astype(np.float64),
            gate_max_w=self.gate_max_w.astype(np.float64),
            row_names=self.row_names,
            line_violation_micro_per_mwh=self.rules.line_violation_micro_per_mwh,
            unpublished_more_w=self.unpublished_more_w,
            unpublished_less_w=self.unpublished_less_w,
            firm_micro_per_mwh=self.rules.firm_micro_per_mwh,
            rules=self.rules,
            unpublished_supply_w=self.unpublished_supply_w,
            anchors=self.anchors,
            costs=self.costs,
            seed=self.seed,
            step_count=self.committed_steps,
            row_weights=np.append(np.ones(len(self.row_names) - len(outages)), outages.row_weights),
        )


def accepted_w(problem: ExactProblem, result: pb.IntervalResult) -> IntArray:
    """Return the accepted power of each published offer step, followed by the flow on each link."""
    parts, first = [], 0
    for size, acceptance in zip(problem.region_sizes, result.acceptances, strict=True):
        taken = np.where(from_bitmap(acceptance.full, size), problem.upper_w[first : first + size], 0)
        parts.append(overwritten(taken, acceptance.partial, acceptance.partial_w, HUB, "partial acceptance"))
        first += size
    return np.concatenate([*parts, integers(result.link_w)])


@dataclass(frozen=True, slots=True)
class RoundProblem:
    """The problem in floats (`program`) and in integers (`exact`).

    Each variable of the problem is a column. The published steps of offers come first, ordered by region. The links
    follow.

    `component` says in which AC component (connected part of the grid) each published step lies. A converter belongs to
    no AC component, so its steps get a placeholder index, one past the last component.
    """

    program: FlowgateProgram
    exact: ExactProblem
    component: IntArray

    @property
    def step_count(self) -> int:
        """Number of published offer steps in all regions."""
        return len(self.component)

    def steps_of(self, region: int) -> slice:
        """Return the columns of a region's published offer steps."""
        first = sum(self.exact.region_sizes[:region])
        return slice(first, first + self.exact.region_sizes[region])

    def shared(self, optimum: Optimum, zones: int) -> Optimum:
        """Return the optimum in which equal steps share by the fair rule. The first `zones` rows are for losses."""
        program, quantity_w = self.program, optimum.quantity_w
        balance = np.full(len(quantity_w), NO_PART)
        balance[: self.step_count] = np.where(self.component < program.component_count, self.component, NO_PART)
        factors = self.exact.site_factors
        on_losses = factors.part(np.arange(zones), factors.site)
        steps = Steps.of(program.price_micro_per_mwh, program.upper_w, quantity_w, balance, on_losses)
        flow_w = program.gate_base_w + factors @ quantity_w
        is_priced = optimum.shadow_price != 0
        # A flow with a curvature cannot change for free, although its marginal cost may be 0.
        is_priced[program.costs.gate] = True
        room = flow_w - program.gate_min_w, program.gate_max_w - flow_w, is_priced
        return replace(optimum, quantity_w=shared_fairly(steps, Room(Effects.of(factors), *room)))


@dataclass(frozen=True, slots=True)
class PublishedMarket:
    """All public data of a round. `silent` lists the excluded regions, whose links carry no power."""

    public: PublicNetwork
    gates: Sequence[ActiveFlowgate]
    published: Sequence[Published]
    factors: Sequence[FactorCache]
    silent: Collection[int]
    closed_links: IntArray
    rows: ActiveRows
    """The table that `gates` belong to."""
    rules: MarketRules
    seed: bytes

    def problem(self) -> RoundProblem:
        """Return the problem of the round. Raises ProtocolError if a published offer step lacks a flow factor."""
        component = np.concatenate([kept.components for kept in self.published])
        exact = self._in_integers(component)
        return RoundProblem(exact.in_floats(), exact, component)

    def _in_integers(self, component: IntArray) -> ExactProblem:
        gates = self.gates
        components = self.public.component_count
        rows = self.rows
        row_names, (low_w, high_w) = [f"balance/{c}" for c in range(components)] + rows.names, rows.bounds_w()
        width, price = (
            np.concatenate([getattr(kept, name) for kept in self.published]) for name in ("widths", "prices")
        )
        link_min_w, link_max_w = self._link_limits()
        loading = np.stack([kept.loading_fine for kept in self.published]).sum(axis=0)
        return ExactProblem(
            price_micro_per_mwh=np.concatenate([price, np.zeros_like(link_min_w)]),
            lower_w=np.concatenate([np.zeros_like(width), link_min_w]),
            upper_w=np.concatenate([width, link_max_w]),
            balance=self._balance(component),
            site_factors=self._factors(rows),
            base_w=np.stack([kept.base_w for kept in self.published]).sum(axis=0),
            loading_fine=rows.of_all_rows(loading + integers(gate.base_fine for gate in gates)),
            gate_min_w=low_w,
            gate_max_w=high_w,
            row_names=row_names,
            unpublished_supply_w=np.stack([kept.unpublished_supply_w for kept in self.published]).sum(axis=0),
            region_sizes=[kept.count for kept in self.published],
            unpublished_more_w=np.stack([kept.unpublished_more_w for kept in self.published]).sum(axis=0),
            unpublished_less_w=np.stack([kept.unpublished_less_w for kept in self.published]).sum(axis=0),
            anchors=self._anchors(),
            costs=rows.costs,
            rules=self.rules,
            seed=self.seed,
            committed_steps=sum(kept.size for kept in self.published),
        )

    def _anchors(self) -> IntArray:
        if not self.rules.prices_anchors:
            return NO_ANCHORS
        return np.flatnonzero(np.concatenate([kept.is_anchor for kept in self.published]))

    def _factors(self, rows: ActiveRows) -> SiteFactors:
        """Return the factors of all columns. Each link counts as a site."""
        parts = []
        site = []
        sites = 0
        for region, (cache, kept) in enumerate(zip(self.factors, self.published, strict=True)):
            # Pseudonyms follow from a region's secret. In their own order, that secret would change the rounding of
            # sums, and thus the choice among equal offers. So sites take the order of their steps.
            buses, place = factorized(kept.buses)
            parts.append(cache.get(region, len(self.gates), buses))
            site.append(sites + place)
            sites += len(buses)
        of_gates = np.ascontiguousarray(np.hstack([*parts, self._link_factors()]))
        return SiteFactors(of_gates, np.concatenate([*site, np.arange(sites, of_gates.shape[1])]), rows.outages)

    def _link_factors(self) -> IntArray:
        """Return the flow that 1 W on each link causes on each flowgate. Links are lossless here.

        A link that carries nothing needs no factors.
        """
        factors = np.zeros((len(self.gates), len(self.public.interconnection.link_ids)), dtype=np.int64)
        blocked = self.public.links_into(self.silent)
        for end in self.public.link_ends:
            if not blocked[end.link]:
                factors[:, end.link] += end.sign * self.factors[end.region].at(end.region, len(self.gates), end.bus)
        return factors

    def _link_limits(self) -> tuple[IntArray, IntArray]:
        interconnection = self.public.interconnection
        blocked = self.public.links_into(self.silent)
        blocked[self.closed_links] = True
        return np.where(blocked, 0, interconnection.link_min_w), np.where(blocked, 0, interconnection.link_max_w)

    def _balance(self, component: IntArray) -> ComponentBalance:
        public = self.public
        return ComponentBalance.of(public.component_count, component, *public.link_components(), self._converted())

    def _converted(self) -> ConvertedSteps:
        """Return the conversion ratios of all published offer steps at converters.

        Each region numbers its steps from 0. The result numbers them by their columns in the whole problem.
        """
        parts, first = [], 0
        for kept in self.published:
            own = kept.conversions
            parts.append(own._replace(step=own.step + first))
            first += kept.count
        return joined_conversions(parts)
