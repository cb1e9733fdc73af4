"""Turns the extendable elements of a PyPSA network into candidates, and its limits on expansion into theirs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import pairwise
from math import inf

import numpy as np

from topology.errors import GridError
from topology.expansion import Candidate, Expansion, ExtendableSizes, Kind, Ramp, SizeLimit
from topology.pypsa.elements import BRANCHES, DISPATCHED, STORES, Element, Elements
from topology.pypsa.periods import check_periods, lives_in, long_cycles, years_of
from topology.pypsa.plan import COMMITMENT, IN_PARTS, MAINTENANCE, RAMPS, linking_rules
from topology.pypsa.rare import rare_reasons
from topology.pypsa.sizes import Sizes
from topology.pypsa.snapshots import Snapshots
from topology.pypsa.stores import Stores

Parts = tuple[Kind, tuple[str, ...]]
"""What an element has become in the case, and its ids there."""
_AMPLE_PER_PEAK = 100
_MOST_MWH = 1e8
_LEVEL_TARGETS = ("e_set", "state_of_charge_set")
_RAMP_LIMITS = ("ramp_limit_up", "ramp_limit_down")
_PER_CARRIER = "tech_capacity_expansion_limit"
_OF_VOLUME = "transmission_volume_expansion_limit"
_OF_COST = "transmission_expansion_cost_limit"
_IN_PYPSA = (
    "sizes that are chosen without it can cost far more, so let PyPSA choose them, "
    "and study the solved network without `extendable`"
)


class CandidateReader:
    """Gives the extendable elements their sizes. Raises GridError if a search needs a rule that it cannot follow.

    The network of one investment period takes the ids and the ranges of its candidates from the reader of the `whole`.
    """

    def __init__(
        self, elements: Elements, sizes: Mapping[str, float] | str, whole: CandidateReader | None = None
    ) -> None:
        self._elements = elements
        self._sizes = sizes
        self._whole = whole or self
        self._extendable = {(element.kind, element.name): element for element in elements.extendable}
        uses = Counter(name for _, name in self._whole._extendable)
        self._ids = {
            element: element.name if uses[element.name] == 1 else f"{element.kind} {element.name}"
            for element in elements.extendable
        }
        self._snapshots = Snapshots(elements.network)
        self._ample_mw = self._ample_power_mw()
        for element, name in self._ids.items():
            existing = float(element[element.size_name][0])
            element.choose_size(self._range(element)[1] if isinstance(sizes, str) else sizes.get(name, existing))
        self.has_periods = isinstance(sizes, str) and bool(elements.network.has_periods) and whole is None
        """True if a search needs the case of each investment period."""
        if isinstance(sizes, str) and whole is None:
            self._check_network()
        if self.has_periods:
            check_periods(elements, Stores(elements, self._snapshots))
        elif isinstance(sizes, str):
            self._check_rules()

    def expansion(self, parts: Mapping[Element, Parts]) -> Expansion:
        """Return the candidates. A store that has no size is missing in `parts`."""
        network = self._elements.network
        # After PyPSA's plan, the reader has the elements of the solved copy.
        by_name = {(element.kind, element.name): own for element, own in parts.items()}
        every = self._elements.of(*DISPATCHED, *BRANCHES)
        parts = {one: by_name[one.kind, one.name] for one in every if (one.kind, one.name) in by_name}
        hours = float(self._snapshots.series().weights_h.sum()) if self._snapshots.times else 1.0
        try:
            costs = {kind: network.c[kind].periodized_cost for kind in {element.kind for element in self._ids}}
        except ValueError as error:
            problem = f"PyPSA cannot compute its capital costs ({error})"
            raise GridError(self._elements.source, "", problem, "correct them") from None
        candidates = []
        for element, name in self._ids.items():
            size = element.size_name
            cost = costs[element.kind].sel(name=element.name)
            if network.has_scenarios:
                cost = cost.sel(scenario=list(network.scenarios)).to_numpy() @ network.scenario_weightings["weight"]
            least, most = self._range(element)
            if element not in parts and most and isinstance(self._sizes, str):
                raise element.error("it is no valid store, so it has no size to choose", "correct its attributes")
            candidates.append(
                Candidate(
                    name,
                    *parts.get(element, (store_kind(element), ())),
                    size=float(element.capacity[0]),
                    existing=float(element[size][0]),
                    least=least,
                    most=most,
                    cost=float(cost),
                    cost_hours=hours,
                    module=float(element[f"{size}_mod"][0]),
                    is_unbounded=bool(most == self._ample(element) < element[f"{size}_max"].min()),
                    has_targets=element.is_set(*_LEVEL_TARGETS),
                )
            )
        limits = tuple(self._limits()) if isinstance(self._sizes, str) else ()
        sizes: ExtendableSizes = "largest" if isinstance(self._sizes, str) else self._sizes
        expansion = Expansion(tuple(candidates), limits, sizes, ramps=tuple(self._ramps(parts)))
        if not self.has_periods:
            return expansion
        cycles = long_cycles(self._elements, Stores(self._elements, self._snapshots))
        return expansion._replace(limits=(*limits, *self._growth_limits()), long_cycles=cycles)

    def _ramps(self, parts: Mapping[Element, Parts]) -> Iterator[Ramp]:
        for unit in filter(self._follows_ramps, self._elements.of("generators")):
            up, down, before = (float(unit.optional(name)[0]) for name in (*_RAMP_LIMITS, "p_init"))
            yield Ramp(parts[unit][1][0], self._ids.get(unit, ""), float(unit.capacity[0]), up, down, before)

    def _follows_ramps(self, element: Element) -> bool:
        """A ramp links an interval to the one before it. That is the snapshot before only on a single time line."""
        order = self._snapshots.order
        return _has_plain_ramps(element) and not self._elements.network.has_scenarios and order == sorted(order)

    def _ample_power_mw(self) -> float:
        """Return a power that no optimum needs. Without loads, fixed elements hold the demand."""
        sizes = Sizes(self._elements)
        fixed = (element.capacity for element in self._elements.of(*DISPATCHED) if not element.is_extendable)
        peak_mw = sum(float(np.abs(at_bus).max()) for at_bus in sizes.demand_mw.values())
        peak_mw = peak_mw or sum(float(size.max()) for size in fixed if np.isfinite(size).all())
        return min(_AMPLE_PER_PEAK * peak_mw or inf, sizes.most_mw)

    def _ample(self, element: Element) -> float:
        """Return the size that stands for no limit. The reader would cut off a higher power or capacity."""
        if self._whole is not self:
            return self._whole._ample(self._whole._extendable[element.kind, element.name])
        if element.kind == "stores":
            return min(self._ample_mw * float(self._snapshots.store_hours.sum()), _MOST_MWH)
        shares = (np.abs(element[share]).max() for share in ("p_min_pu", "p_max_pu", "s_max_pu"))
        ratio = 1.0 if element.kind in BRANCHES else np.abs(element.ports[0][1]).max()
        ample_mw = self._ample_mw / (max(1.0, *shares) * ratio or 1.0)
        return float(min(ample_mw, _MOST_MWH / (element["max_hours"].max() or 1e-9)))

    def _range(self, element: Element) -> tuple[float, float]:
        """Return the least and the most size. A store must have room for the levels that are set."""
        element = self._whole._extendable[element.kind, element.name]
        size = element.size_name
        if element.is_set(f"{size}_set"):
            return (float(element[f"{size}_set"][0]),) * 2
        least = max(float(element[f"{size}_min"].max()), 0.0)
        if element.is_set(*_LEVEL_TARGETS):
            target, room = ("e_set", "e_max_pu") if element.kind == "stores" else ("state_of_charge_set", "max_hours")
            least = max(least, float(np.nanmax(element.optional(target) / element[room].clip(min=1e-9))))
        return least, float(min(element[f"{size}_max"].min(), max(self._ample(element), least)))

    def _check_network(self) -> None:
        network = self._elements.network
        bus_limits = [column for column in network.c.buses.static if re.match("nom_(min|max)_", str(column))]
        refusals = (
            (not self._ids, "it has no extendable element", "set `p_nom_extendable`, or leave out `extendable`"),
            (network.has_risk_preference, "sizing cannot follow a risk preference", "it finds the least expected cost"),
            (
                bus_limits and network.c.buses.static[bus_limits].notna().any(axis=None),
                f"sizing cannot follow the limits of buses in {', '.join(bus_limits)}",
                f"give a global constraint of the type {_PER_CARRIER}",
            ),
        )
        for is_refused, problem, remedy in refusals:
            if is_refused:
                raise GridError(self._elements.source, "", problem, remedy)

    def _check_rules(self) -> None:
        stores = Stores(self._elements, self._snapshots)
        rare = rare_reasons(self._elements, stores)
        for element in self._elements.of(*DISPATCHED):
            rules = [
                rule for rule in linking_rules(element, stores) if rule in (COMMITMENT, IN_PARTS, MAINTENANCE, RAMPS)
            ]
            rules.append(rare.get((element.kind, element.name), ""))
            if rule := next((rule for rule in rules if rule != RAMPS or not self._follows_ramps(element)), ""):
                raise element.error(f"sizing cannot follow its rule of {rule}", _IN_PYPSA)
        for element in self._ids:
            if attribute := _not_in_proportion(element):
                raise element.error(f"sizing cannot follow its {attribute}", "leave that out, or fix its capacity")

    def _limits(self) -> Iterator[SizeLimit]:
        for limit in self._elements.of("global_constraints"):
            if limit.text("type") not in (_PER_CARRIER, _OF_VOLUME, _OF_COST):
                continue
            if len(limit["constant"]) > 1:
                raise limit.error("it differs between scenarios, but these share all sizes", "give one constant")
            weights = {name: weight for element, name in self._ids.items() if (weight := self._weight(limit, element))}
            constant = float(limit["constant"][0])
            lowest = -inf if limit.text("sense") == "<=" else constant
            highest = inf if limit.text("sense") == ">=" else constant
            if weights:
                yield SizeLimit(limit.name, weights, lowest, highest)

    def _growth_limits(self) -> Iterator[SizeLimit]:
        """For each carrier and period: new <= max_growth + max_relative_growth * new in the period before.

        As in PyPSA, the whole size of an extendable element is new in the first period in which it lives.
        """
        network = self._elements.network
        first_years = {element: years_of(element, network)[0] for element in self._ids}
        for carrier in self._elements.of("carriers"):
            if not carrier.is_set("max_growth"):
                continue
            members = {element: name for element, name in self._ids.items() if element.text("carrier") == carrier.name}
            share = max(float(carrier["max_relative_growth"][0]), 0.0)
            for before, year in pairwise((None, *network.periods)):
                factors = {before: -share, year: 1.0}
                weights = {name: factor for one, name in members.items() if (factor := factors.get(first_years[one]))}
                if weights:
                    name = f"max_growth of {carrier.name} in {year}"
                    yield SizeLimit(name, weights, -inf, float(carrier["max_growth"][0]))

    def _weight(self, limit: Element, element: Element) -> float:
        """Return how much each MW of an element counts in a global constraint."""
        network = self._elements.network
        is_of_one_period = network.has_periods and limit.is_set("investment_period")
        if is_of_one_period and not lives_in(element, limit["investment_period"][0]):
            return 0.0
        attribute = limit.text("carrier_attribute")
        if limit.text("type") == _PER_CARRIER:
            is_at_bus = limit.text("bus") in ("", element.text("bus") or element.text("bus0"))
            return float(element.text("carrier") == attribute and is_at_bus)
        carriers = {carrier.strip() for carrier in re.sub(r"[\[\]()]", "", attribute).split(",")}
        if element.kind not in ("lines", "links") or element.text("carrier") not in carriers:
            return 0.0
        if limit.text("type") == _OF_VOLUME:
            return float(element["length"][0])
        costs = network.c[element.kind].capital_cost
        cost = float(costs[costs.index.get_level_values(-1) == element.name].iloc[0])
        if network.has_periods and not is_of_one_period:
            return cost * float(network.investment_period_weightings["objective"][years_of(element, network)].sum())
        return cost


def _has_plain_ramps(element: Element) -> bool:
    """Return whether a generator that is never switched off has ramp limits, which are the same at all times."""
    return (
        element.kind == "generators"
        and element.is_set(*_RAMP_LIMITS)
        and not (element.row.get("committable") or element.is_set("ramp_limit_start_up", "ramp_limit_shut_down"))
        and all(len(limit := element.optional(name)) == 1 or np.isnan(limit).all() for name in _RAMP_LIMITS)
        and bool(np.isfinite(element.capacity).all() and (element["sign"] == 1).all())
    )


def store_kind(store: Element) -> Kind:
    return "energy" if store.kind == "stores" else "store"


def _not_in_proportion(element: Element) -> str:
    """Return an attribute with which the limits or costs of an element are not in proportion to its size, if any."""
    size = element.size_name
    has_level_limits = element.is_set(*_LEVEL_TARGETS) and element["e_min_pu"].any()
    tests = {
        f"infinite {size}": not np.isfinite(element[size]).all(),
        f"piecewise {', '.join(element.curves)}": element.curves,
        "marginal_cost_quadratic": element["marginal_cost_quadratic"].any(),
        "p_set": element.is_set("p_set"),
        "negative e_min_pu": (element["e_min_pu"] < 0).any(),
        "e_min_pu beside e_set": has_level_limits,
        "positive p_min_pu": element.kind in STORES and (element["p_min_pu"] > 0).any(),
    }
    return next((attribute for attribute, applies in tests.items() if applies), "")
