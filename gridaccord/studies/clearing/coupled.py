"""The tables of `clear` and `couple` for one interval, read from the outcome that a study records.

A row is a dictionary by column, in MW, money per MWh and the ids of the case. The JSON object, the CSV files and the
screen all show these rows. docs/reference/results.md explains the columns and their signs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import compress
from math import isnan
from statistics import fmean
from typing import Any

import numpy as np

from actors.fleet.area_price import PricedDemand, weighted_lmp
from coordinator.market.clearing import loss_and_voltage_prices
from coordinator.market.curved_losses import PER_MWH, loss_error
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, from_fixed, scaled
from coordinator.market.last_mw import without_rounding
from coordinator.market.limits import LimitResult
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, shared_pro_rata
from coordinator.market.outages import ROOM, OutageLimits
from coordinator.market.sites import injection_at_buses, values_at_sites
from gridaccord.figures.price_parts import seen_from_load
from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH, LEAST_SHADOW_PRICE_PER_MWH
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Columns, accepted_columns_w
from gridaccord.simulation.outcome import ClearedOutcome
from gridaccord.simulation.simulation import Simulation
from topology.arrays import FloatArray, IntArray, sums_by, to_whole
from topology.composites import extra_buses
from topology.grid import ELECTRICITY, INSIDE
from topology.terminals import own_lmp_labels, shown_own_lmp
from topology.units import UNLIMITED_W, W_PER_MW

Row = dict[str, Any]
COLUMNS: Mapping[str, str] = {
    "intervals": "time duration_s objective production_cost gap rounds bytes seconds disclosed_share flowgates"
    " lmp_min lmp_weighted lmp_max shed_mw curtailed_mw violated_mw lmp_mean weight_h loss_mw loss_surplus"
    " co2_t_per_h",
    "prices": "time bus region carrier lmp energy congestion loss voltage",
    "dispatch": "time unit bus dispatched_mw offered_mw curtailed_mw",
    "flows": "time kind id from_bus to_bus flow_mw limit_mw shadow_price",
    "events": "time event name mw",
    "outages": "time branch outage factor flow_mw limit_mw shadow_price",
}
"""The tables that every market has."""
TIE = "tie-line"


def rows_of(columns: str, cells: Iterable[Iterable[object]]) -> list[Row]:
    """Return a row for each entry of `cells`, which lacks the first column `time`."""
    names = columns.split()[1:]
    return [dict(zip(names, of_row, strict=True)) for of_row in cells]


def area_label(region: str, carrier: str) -> str:
    """Return the name of a region's market for a carrier. The market for electricity has the name of the region."""
    return region if carrier == ELECTRICITY else f"{region} {carrier}"


def flow_name(flow: Row) -> str:
    return f"{flow['kind']} {flow['id']} ({flow['from_bus']}-{flow['to_bus']})"


def outage_name(limit: Row) -> str:
    return f"branch {limit['branch']} after the outage of {limit['outage']}"


def dearest_first(limits: Iterable[Row]) -> list[Row]:
    return sorted(limits, key=lambda limit: -limit["shadow_price"])


def total_mw(powers: Iterable[Row]) -> float:
    total: float = sum(power["mw"] for power in powers)
    return total


def demand_weighted(regions: Iterable[Row]) -> float | None:
    """Return the demand-weighted average LMP of some `regions` of a result."""
    return weighted_lmp(PricedDemand(region["lmp_weighted"], region["priced_mw"]) for region in regions)


class IntervalResult:
    """The interval that a simulation has just coupled. Costs, `gap` and `penalties` are in money per hour."""

    def __init__(
        self, simulation: Simulation, outcome: ClearedOutcome, interval: MarketInterval, ids: Mapping[str, str]
    ) -> None:
        """`ids` has the id of each unit and store by the name of its resource, in the order of the case."""
        cleared = outcome.cleared
        assert cleared.coupling is not None, "the simulation couples every interval"
        self._setting = simulation.setting
        self._resources = simulation.tally.resources
        self._cut = simulation.networks.markets.latest.cut
        self._rules = simulation.networks.markets.latest.rules
        self._network = cleared.solved_network
        self._cleared = cleared
        self._book = outcome.book
        self._flow_w = to_whole(cleared.flow_w)
        place_of = {name: place for place, name in enumerate(self._setting.tables.names)}
        self._ids = {place_of[name]: shown for name, shown in ids.items() if name in place_of}
        self._power_w, self._exact_w = self._powers_w()

        self.interval = interval
        self.coupling = cleared.coupling
        """It has the `rounds`, and the `seconds` that they would take if all regions computed in parallel."""
        self.objective = self.coupling.agreement.objective_micro_per_h / MICRO
        # The offers of stores are no costs, so only those of units count.
        cost_per_h = outcome.honest.money_per_h(cleared.power_w, self._resources)[0]
        self.production_cost = float(cost_per_h[self._setting.is_unit].sum())
        """The cost of the energy that units inject. Unlike the objective, it has no penalties."""
        self.co2_t_per_h = outcome.total_co2_t_per_h
        self.gap = self.coupling.agreement.gap_micro_per_h / MICRO
        self.is_local_optimum = False
        """True if negative prices allow several optima with losses. The `gap` then refers to the nearest of them."""
        self.loss_surplus = 0.0
        """The amount that prices collect per hour for marginal losses, beyond the cost of the losses."""
        traffic = self.coupling.traffic
        # Joined regions send no messages of their own, so all count as the hub's.
        joined = self._cut.joined
        self.bytes_by_sender = (
            dict.fromkeys(joined.names, 0) | {"hub": traffic.total} if joined else dict(traffic.by_sender)
        )
        self.bytes_sent = sum(self.bytes_by_sender.values())

        priced = self._priced_demand()
        self.prices = self._prices(priced)
        self.regions = [*self._regions(priced)]
        self.dispatch = rows_of(COLUMNS["dispatch"], self._dispatch())
        self.branches = rows_of(COLUMNS["flows"], self._branches())
        self.congested = [branch for branch in self.branches if branch["shadow_price"] >= LEAST_CONGESTION_PER_MWH]
        self.links = rows_of(COLUMNS["flows"], ((*link, None, None) for link in (*self._links(), *self._converters())))
        self.full_outages = dearest_first(rows_of(COLUMNS["outages"], self._outages()))
        """The limits after an outage that are full, also without a shadow price. An equal limit may have that price."""
        self.outages = [limit for limit in self.full_outages if limit["shadow_price"] >= LEAST_SHADOW_PRICE_PER_MWH]
        results = [(kind, limit) for kind in cleared.rows for limit in kind.results(self._network, self._flow_w)]
        others = (limit for kind, limit in results if not isinstance(kind, Losses))
        self.limits = [_limit_row(limit) for limit in others if limit.kind not in ("outage", ROOM)]
        """The limits of further kinds that bind, such as interfaces."""
        own_lmps = zip(own_lmp_labels(self._network), shown_own_lmp(self._network, cleared.lmp).tolist(), strict=True)
        self.own_lmp = {label: lmp for label, lmp in own_lmps if not isnan(lmp)}
        """The LMP of each unit and end of a link whose outage is secured, and of each load with a site of its own."""
        self.measures = {carrier: self._network.measure(carrier) for carrier in self._network.markets}
        """The unit in which each carrier is displayed, such as m3. All rows use MW and MWh."""
        used = {unit["bus"] for unit in self.dispatch}
        used |= {branch[end] for branch in self.branches for end in ("from_bus", "to_bus")}
        self._extra_buses = extra_buses(self._network.bus_ids, used)

        shed_w = {site: power_w for part in self.coupling.certificates for site, power_w in part.shed_w.items()}
        cut_w = {site: power_w for part in self.coupling.certificates for site, power_w in part.curtailed_w.items()}
        self.shed = self._shed(shed_w)
        self.curtailed = self._curtailed(cut_w)
        self.violations = self._violations()
        overload_w = sum(limit.overload_w for limit in cleared.limits if limit.kind == "line")
        overload_w += sum(limit.overload_w for _, limit in results if limit.kind != ROOM)
        self.penalties = {
            "shed": self._penalty(sum(shed_w.values()), self._rules.value_of_lost_load_micro_per_mwh),
            "curtailed": self._penalty(sum(cut_w.values()), self._rules.value_of_lost_load_micro_per_mwh),
            "violated": self._penalty(overload_w, self._rules.line_violation_micro_per_mwh),
        }
        """The parts of the objective that nobody pays."""
        if cleared.losses is not None:
            self._add_losses(cleared.losses)

    @property
    def figures(self) -> Row:
        """The row of the table `intervals`."""
        lmps = [price["lmp"] for price in self.prices]
        return {
            "duration_s": self.interval.duration_s,
            "objective": self.objective,
            "production_cost": self.production_cost,
            "gap": self.gap,
            "rounds": self.coupling.rounds,
            "bytes": self.bytes_sent,
            "seconds": self.coupling.seconds,
            "disclosed_share": self.coupling.disclosed_share,
            "flowgates": self.coupling.active_flowgates,
            "lmp_min": min(lmps),
            "lmp_weighted": demand_weighted(self.regions),
            "lmp_max": max(lmps),
            **{f"{event}_mw": total_mw(powers) for event, powers in self.events.items()},
            "lmp_mean": fmean(lmps),
            "weight_h": self.interval.hours,
            "loss_mw": sum(region["loss_mw"] for region in self.regions),
            "loss_surplus": self.loss_surplus,
            "co2_t_per_h": self.co2_t_per_h,
        }

    @property
    def events(self) -> dict[str, list[Row]]:
        return {"shed": self.shed, "curtailed": self.curtailed, "violated": self.violations}

    @property
    def flows(self) -> list[Row]:
        """A row for every branch in service, link and output of a converter, and each other limit that binds."""
        limits = (
            (kind, name.removeprefix(f"{kind} "), None, None, *numbers)
            for kind, name, *numbers in map(dict.values, self.limits)
        )
        return [*self.branches, *self.links, *rows_of(COLUMNS["flows"], limits)]

    @property
    def congested_ties(self) -> list[Row]:
        return [branch for branch in self.congested if branch["kind"] == TIE]

    @property
    def gap_relative(self) -> float | None:
        """The certified gap relative to the objective, or None if the objective is zero."""
        return self.gap / abs(self.objective) if self.objective else None

    @property
    def overloads(self) -> list[Row]:
        """The branches that the dispatch overloads, in the intact grid or after an `outage`. The largest is first."""
        branch_of = {branch["id"]: branch for branch in self.branches}
        # Only a limit with a shadow price can be broken, and then the flow lies beyond it.
        priced = [(line, line) for line in self.branches if line["shadow_price"] and line["limit_mw"] is not None]
        priced += ((branch_of[limit["branch"]], limit) for limit in self.outages)
        overloads = (
            {
                "branch": branch["id"],
                "from_bus": branch["from_bus"],
                "to_bus": branch["to_bus"],
                "outage": limit.get("outage"),
                "flow_mw": limit["flow_mw"],
                "limit_mw": limit["limit_mw"],
                "excess_mw": round(excess_mw, 6),
            }
            for branch, limit in priced
            if (excess_mw := abs(limit["flow_mw"] - limit["limit_mw"])) * W_PER_MW > self._rules.tolerance_w
        )
        return sorted(overloads, key=lambda overload: -overload["excess_mw"])

    def real_range(self, **cells: str) -> tuple[float, float]:
        """Return the lowest and the highest LMP in the `prices` with these cells, without the buses inside links."""
        real = (price for price in self.prices if price["bus"] not in self._extra_buses)
        lmps = [price["lmp"] for price in real if cells.items() <= price.items()]
        return min(lmps), max(lmps)

    def _powers_w(self) -> tuple[IntArray, FloatArray]:
        """Return the power of each resource in whole watts, and with its exact share of shed and curtailed power.

        The market decides only the sum of equal offers at a bus. Spare watts go to the first units of the case.
        """
        site = self._setting.site
        places = np.array([*self._ids], np.int64)
        units = self._book.of(places)
        price_rank = np.unique(units.price_micro_per_mwh, return_inverse=True)[1]
        step = np.unique(site[places][units.owner] * len(price_rank) + price_rank, return_inverse=True)[1]
        accepted_w = to_whole(units.accepted_w(self._cleared.power_w[places]))
        width_w = sums_by(step, units.width_w, len(step))
        shared_w = shared_pro_rata(sums_by(step, accepted_w, len(step)), width_w, step, units.width_w)
        power_w = to_whole(self._cleared.power_w)
        power_w[places] += sums_by(units.owner, shared_w - accepted_w, len(places))
        traded_w = self._book.fixed_w.astype(np.float64)
        traded_w[places] += units.by_resource(shared_w)
        exact_w = traded_w
        for fixed_w in (np.maximum(self._book.fixed_w, 0), self._book.sheddable_w):
            at_site_w = np.bincount(site, (power_w - traded_w) * (fixed_w > 0))
            exact_w = exact_w + (at_site_w / np.bincount(site, fixed_w).clip(min=1))[site] * fixed_w
        return power_w, exact_w

    def _dispatch(self) -> Iterator[Sequence[object]]:
        """Yield the dispatch of each unit and store. A converter's power is what it draws."""
        offered_w = self._book.fixed_w + self._book.offered_w
        curtailed_w = self._book.curtailed_w(self._exact_w, self._resources)
        powers_mw = (np.array([self._exact_w, offered_w, curtailed_w]) / W_PER_MW).T.tolist()
        for place, unit in self._ids.items():
            yield unit, self._network.real_id[self._setting.tables.sites[place]], *powers_mw[place]

    def _priced_demand(self) -> list[list[PricedDemand]]:
        """Return the inputs of `weighted_lmp` for each bus, by the rule of the figure of that name, for any carrier.

        Each unit and load is listed, even with a weight of 0, because a region without demand has their plain mean.
        """
        network = self._network
        lmp = self._cleared.lmp.tolist()
        power_w = np.where(self._setting.is_load, np.rint(self._exact_w), self._exact_w)
        demand_mw = (np.maximum(-power_w, 0) * ~self._resources.gives_back / W_PER_MW).tolist()
        priced: list[list[PricedDemand]] = [[] for _ in lmp]
        bus_of = network.real_site[self._setting.site].tolist()
        loads = np.flatnonzero(self._setting.is_load).tolist()
        loads = [load for load in loads if demand_mw[load] or network.bus_ids[bus_of[load]] in self.interval.demand_mw]
        for place in (*self._ids, *loads):
            if (bus := bus_of[place]) < network.bus_count:
                priced[bus].append(PricedDemand(lmp[bus], demand_mw[place]))
        return priced

    def _prices(self, priced: Sequence[Sequence[PricedDemand]]) -> list[Row]:
        """Return the price at each bus, and its parts. `energy` is that of the first bus, or the mean of the load."""
        network = self._network
        lmp = self._cleared.lmp
        energy = lmp[network.references][network.components]
        added = loss_and_voltage_prices(network, self._cleared.rows)
        if self._setting.scenario.price_reference == "load":
            demand_mw = np.array([sum(part.demand for part in of_bus) for of_bus in priced], np.float64)
            energy, added = seen_from_load(lmp, energy, added, network.components, demand_mw)
        regions = [self._cut.members[region].name for region in self._cut.member_of_bus.tolist()]
        parts = np.array([lmp, energy, lmp - energy - added.sum(axis=0), *added]).tolist()
        rows = rows_of(COLUMNS["prices"], zip(network.bus_ids, regions, network.carriers, *parts, strict=True))
        return [row for row in rows if row["carrier"] != INSIDE and network.real_id[row["bus"]] == row["bus"]]

    def _regions(self, priced: Sequence[Sequence[PricedDemand]]) -> Iterator[Row]:
        """Yield a row for each region and carrier. Supply and demand do not include the flows on controllable links.

        Power that a converter delivers is supply, and power that it draws is demand. Losses are no demand or export.
        """
        network = self._network
        site = self._setting.site
        sites = len(network.site_ids)
        # The converter inside a lossy link is neither supply nor demand. Its undelivered power is a loss.
        in_links_w = sums_by(site, self._power_w * self._resources.is_link_loss, sites)
        site_w = sums_by(site, self._power_w, sites) - in_links_w
        loss_w = -injection_at_buses(network, in_links_w)[: network.bus_count]
        if self._cleared.losses is not None:
            loss_w += self._cleared.losses.bus_w
        injection_w = injection_at_buses(network, site_w)
        demand_w = sums_by(network.real_site[site], np.maximum(-self._power_w, 0), sites)
        np.add.at(demand_w, network.conversions.bus, np.maximum(-self._delivered_w(site_w), 0))
        for region in self._cut.members:
            carriers = np.array([network.carriers[bus] for bus in region.buses])
            for carrier in self._cut.markets_of(region):
                buses = region.buses[carriers == carrier]
                net_w, drawn_w, lost_w = (int(power_w[buses].sum()) for power_w in (injection_w, demand_w, loss_w))
                parts = [part for bus in buses.tolist() for part in priced[bus]]
                lmp = self._cleared.lmp[buses[buses < network.real_bus_count]]
                yield {
                    "name": region.name,
                    "carrier": carrier,
                    "buses": len(lmp),
                    "bytes_sent": self.bytes_by_sender.get(region.name, 0),
                    "lmp_min": float(lmp.min()),
                    "lmp_weighted": weighted_lmp(parts),
                    "lmp_max": float(lmp.max()),
                    "supply_mw": (net_w + drawn_w) / W_PER_MW,
                    "demand_mw": drawn_w / W_PER_MW,
                    "net_position_mw": (net_w - lost_w) / W_PER_MW,
                    "lmp_mean": float(lmp.mean()),
                    "loss_mw": lost_w / W_PER_MW,
                    "priced_mw": sum(part.demand for part in parts),
                }

    def _delivered_w(self, site_w: IntArray) -> IntArray:
        """Return the injection at each end of a converter, given the power at each site."""
        ends = self._network.conversions
        return scaled(site_w[self._network.bus_count :][ends.converter], ends.ratio)

    def _branches(self) -> Iterator[Sequence[object]]:
        """Yield each branch with the limit that binds, or else the one in the direction of the flow."""
        network = self._network
        region = self._cut.member_of_bus
        is_tie = (region[network.from_bus] != region[network.to_bus]).tolist()
        binding = {line.name: line for line in self._cleared.limits if line.kind == "line"}
        limits_w = np.where(self._flow_w < 0, network.flow_min_w, network.flow_max_w).tolist()
        for line, name in enumerate(network.branch_ids[: network.real_branch_count]):
            shadow_price = binding[name].shadow_price_per_mwh if name in binding else 0.0
            limit_w = binding[name].limit_w if shadow_price else limits_w[line]
            limit_mw = None if abs(limit_w) >= UNLIMITED_W else limit_w / W_PER_MW
            ends = network.bus_ids[network.from_bus[line]], self._real_bus(network.to_bus[line])
            flow_mw = self._flow_w.item(line) / W_PER_MW
            yield TIE if is_tie[line] else "branch", name, *ends, flow_mw, limit_mw, shadow_price

    def _real_bus(self, bus: int) -> str:
        return self._network.real_id[self._network.bus_ids[bus]]

    def _links(self) -> Iterator[Sequence[object]]:
        network = self._network
        for link, name in enumerate(network.link_ids[: network.real_link_count]):
            ends = self._real_bus(network.link_from[link]), self._real_bus(network.link_to[link])
            yield "link", name, *ends, self._cleared.link_w.item(link) / W_PER_MW

    def _converters(self) -> Iterator[Sequence[object]]:
        """Yield the power that each converter delivers to each of its buses, from all its operating points together."""
        network = self._network
        conversions = network.conversions
        delivered_w = self._delivered_w(sums_by(self._setting.site, self._power_w, len(network.site_ids))).tolist()
        from_bus = conversions.bus[conversions.is_input].tolist()
        ends = zip(conversions.converter.tolist(), conversions.bus.tolist(), delivered_w, strict=True)
        fed = [*compress(ends, ~conversions.is_input)]
        whole_of = {bus: converter for converter, bus, _ in fed if network.carriers[bus] == INSIDE}
        total_w = Counter[tuple[int, int]]()
        for converter, bus, power_w in fed:
            if bus not in whole_of:
                total_w[whole_of.get(from_bus[converter], converter), bus] += power_w
        for (converter, bus), power_w in total_w.items():
            buses = network.bus_ids[from_bus[converter]], self._real_bus(bus)
            yield "converter", conversions.ids[converter], *buses, power_w / W_PER_MW

    def _outages(self) -> Iterator[Sequence[object]]:
        for limits in self._cleared.rows:
            if isinstance(limits, OutageLimits):
                yield from self._after_lost_branches(limits)

    def _after_lost_branches(self, limits: OutageLimits) -> Iterator[Sequence[object]]:
        """Yield the limits that are full after an outage, the dearest first."""
        network = self._network
        assert network.security is not None, "only a secured network has such limits"
        limits = limits[~limits.is_room]
        limits = limits[np.argsort(-np.abs(limits.shadow_price), kind="stable")]
        after = network.security[limits.line]
        price = from_fixed(limits.shadow_price, PRICE_BITS) / MICRO
        after_w = limits.combined(self._flow_w)
        is_priced = np.abs(price) >= LEAST_SHADOW_PRICE_PER_MWH
        limit_w = np.where(np.where(is_priced, price > 0, after_w < 0), after.flow_min_w, after.flow_max_w)
        for row in np.flatnonzero(is_priced | (np.abs(after_w - limit_w) <= self._rules.tolerance_w)).tolist():
            names = network.branch_ids[limits.line[row]], limits.outage_name(row, network)
            powers_mw = after_w.item(row) / W_PER_MW, limit_w.item(row) / W_PER_MW
            yield *names, limits.factor.item(row) / (1 << FACTOR_BITS), *powers_mw, abs(price.item(row))

    def _shed(self, shed_w: Mapping[str, int]) -> list[Row]:
        at_buses_w = Counter[str]()
        real_w = without_rounding(
            np.array([*shed_w.values()], dtype=np.float64), int(np.maximum(-self._book.fixed_w, 0).sum())
        )
        for site, power_w in compress(shed_w.items(), real_w):
            at_buses_w[self._network.real_id[site]] += power_w
        return _powers((f"bus {bus}", power_w / W_PER_MW) for bus, power_w in at_buses_w.items())

    def _curtailed(self, curtailed_w: Mapping[str, int]) -> list[Row]:
        """Return the curtailed power of each unit. Negative demand injects power, so it can be curtailed too."""
        powers = [(f"unit {unit['unit']} at bus {unit['bus']}", unit["curtailed_mw"]) for unit in self.dispatch]
        for bus, power_w in curtailed_w.items():
            fixed_w = np.maximum(self._book.fixed_w, 0) * (self._setting.site == self._network.site_ids.index(bus))
            of_units = int(fixed_w[~self._setting.is_load].sum()) / int(fixed_w.sum())
            powers.append((f"negative demand at bus {bus}", power_w * (1 - of_units) / W_PER_MW))
        return _powers((name, mw) for name, mw in powers if mw)

    def _violations(self) -> list[Row]:
        """Return every limit that a flow exceeds.

        The market overloads a line only if that is unavoidable, or if avoiding it would cost more than the penalty.
        """
        tolerance_w = self._rules.tolerance_w
        excess_w = np.maximum(self._flow_w - self._network.flow_max_w, self._network.flow_min_w - self._flow_w)
        lines = np.flatnonzero(excess_w > tolerance_w).tolist()
        powers = [(flow_name(self.branches[line]), excess_w.item(line) / W_PER_MW) for line in lines]
        for limit in (*self.outages, *self.limits):
            if (excess_mw := abs(limit["flow_mw"] - limit["limit_mw"])) * W_PER_MW > tolerance_w:
                powers.append((limit.get("name") or outage_name(limit), excess_mw))
        return _powers(powers)

    def _penalty(self, power_w: int, micro_per_mwh: int) -> float:
        """Return a penalty per hour. That for a few watts of rounding is left out."""
        return power_w * micro_per_mwh / MICRO**2 * (power_w > self._rules.tolerance_w)

    def _add_losses(self, losses: Losses) -> None:
        """Add the surplus of the losses, and what the market's model of them leaves in doubt."""
        network = self._network
        lmp = self._cleared.lmp
        self.loss_surplus = losses.surplus_exact() / (MICRO**2 << PRICE_BITS)
        error = loss_error(losses, self._flow_w, lmp * PER_MWH, self._rules)
        self.gap += error.cost_per_h
        steps = Columns.of(self._book, self._rules)
        is_offered = steps.width_w > 0
        is_offered[self._book.anchors] = True
        site = self._setting.site[steps.owner[is_offered]]
        margin = steps.price_per_mwh[is_offered] - values_at_sites(network, lmp)[site]
        traded_w = float(accepted_columns_w(self._book, self._cleared.power_w).sum())
        self.is_local_optimum = error.allows_other_optima(site, margin, len(network.link_ids), traded_w)
        missing_w = abs(int(losses.true_w(self._flow_w).sum() - losses.bus_w.sum()))
        if missing_w > max(int(losses.gross_w(self._flow_w).sum()) // 50, self._rules.tolerance_w):
            self.violations += _powers([("difference from the true losses", missing_w / W_PER_MW)])


def _limit_row(limit: LimitResult) -> Row:
    return {
        "kind": limit.kind,
        "name": limit.name,
        "flow_mw": limit.flow_w / W_PER_MW,
        "limit_mw": limit.limit_w / W_PER_MW,
        "shadow_price": limit.shadow_price_per_mwh,
    }


def _powers(powers: Iterable[tuple[str, float]]) -> list[Row]:
    return [{"name": name, "mw": mw} for name, mw in powers]
