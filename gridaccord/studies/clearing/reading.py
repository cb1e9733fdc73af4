"""Converts the outcome of a coupling to the units and ids of its case: MW, money, and names of buses and branches."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import compress

import numpy as np

from actors.fleet.area_price import PricedDemand, weighted_lmp
from actors.fleet.production import production_cost
from actors.fleet.roles import Identity, Role
from coordinator.interval.statements.schedules import Curve
from coordinator.market.clearing import Clearing, limits_of, loss_and_voltage_prices
from coordinator.market.coupling.session import Outcome, combined_clearing
from coordinator.market.curved_losses import PER_MWH, loss_error
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, from_fixed, scaled
from coordinator.market.last_mw import without_rounding
from coordinator.market.limits import FlowSums, LimitResult, Limits
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, TabulatedBook, sheddable_w
from coordinator.market.outages import OutageLimits
from coordinator.market.sites import injection_at_buses, values_at_sites
from coordinator.settings.security import PriceReference
from gridaccord.figures.price_parts import seen_from_load
from gridaccord.figures.tables import LEAST_SHADOW_PRICE_PER_MWH, Resources
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord.simulation.pickup_limits import PICKUP
from gridaccord.studies.clearing.coupled import (
    BranchFlow,
    BranchOverload,
    BusPrice,
    IntervalResult,
    LimitFlow,
    LinkFlow,
    NamedPower,
    OutageFlow,
    Penalties,
    RegionResult,
    UnitDispatch,
)
from topology.arrays import FloatArray, IntArray, sums_by
from topology.composites import extra_buses
from topology.dc import UNLIMITED_W, DcNetwork
from topology.grid import INSIDE
from topology.lost_infeed import OutageSum
from topology.regions import RegionCut
from topology.terminals import shown_own_lmp
from topology.units import W_PER_MW, watts


@dataclass(frozen=True)
class CoupledInterval:
    """A coupled interval with its inputs. `tables` has one entry for each region."""

    cut: RegionCut
    rules: MarketRules
    interval: MarketInterval
    offers: Sequence[Offer]
    book: OfferBook
    tables: Sequence[TabulatedBook]
    outcome: Outcome
    identities: Mapping[str, Identity] = field(default_factory=dict)
    """What each offer comes from, by its id. By default, that is a unit without a kind."""
    price_reference: PriceReference = "first-bus"
    flow_w: FloatArray | None = None
    """The final flow on each branch. It differs from that of `outcome` if phase shifters have turned back."""

    @cached_property
    def resources(self) -> Resources:
        converters = {*self.cut.network.conversions.ids}
        roles = ((offer.id, Role.CONVERTER if offer.bus in converters else Role.PRODUCER) for offer in self.offers)
        identities = [self.identities.get(name) or Identity(role, name, "") for name, role in roles]
        return Resources(identities, [""] * len(identities), [""])


def read_outcome(coupled: CoupledInterval) -> IntervalResult:
    """Return the result of a coupled interval."""
    outcome, cut = coupled.outcome, coupled.cut
    steps, clearing = combined_clearing(cut, outcome, [table.steps for table in coupled.tables])
    price = from_fixed(clearing.price, PRICE_BITS) / MICRO
    flow_w = clearing.flow_w(cut.network) if coupled.flow_w is None else np.rint(coupled.flow_w).astype(np.int64)
    flows = tuple(_branch_flows(cut, clearing, flow_w))
    shed_w = {bus: power for part in outcome.certificates for bus, power in part.shed_w.items()}
    curtailed_w = {bus: power for part in outcome.certificates for bus, power in part.curtailed_w.items()}
    dispatch = _dispatch(coupled, curtailed_w, shed_w)
    of_branches = _outage_flows(cut.network, clearing.outages, flow_w, coupled.rules.tolerance_w)
    of_infeeds = _lost_infeed_flows(cut.network, clearing.others, flow_w)
    full_outages = tuple(sorted((*of_branches, *of_infeeds), key=lambda limit: -limit.shadow_price))
    outages = tuple(limit for limit in full_outages if limit.shadow_price >= LEAST_SHADOW_PRICE_PER_MWH)
    others = (limit for kind in clearing.others for limit in kind.results(cut.network, flow_w))
    limits = tuple(_limit_flow(limit) for limit in others if limit.kind not in ("outage", PICKUP))
    binding: tuple[OutageFlow | LimitFlow, ...] = (*outages, *limits)
    broken = [NamedPower(one.name, abs(one.flow_mw - one.limit_mw)) for one in binding]
    gap = outcome.agreement.gap_micro_per_h / MICRO
    is_local_optimum = False
    if clearing.losses is not None:
        error = loss_error(clearing.losses, clearing.flow_w(cut.network), price * PER_MWH, coupled.rules)
        gap += error.cost_per_h
        margin = steps.price_micro_per_mwh / MICRO - values_at_sites(cut.network, price)[steps.bus]
        traded_w = float(clearing.accepted_w.sum())
        is_local_optimum = error.allows_other_optima(steps.bus, margin, len(cut.network.link_ids), traded_w)
        true_w = int(clearing.losses.true_w(flow_w).sum())
        if abs(missing_w := true_w - int(clearing.loss_w.sum())) > clearing.losses.gross_w(flow_w).sum() // 50:
            broken.append(NamedPower("difference from the true losses", abs(missing_w) / W_PER_MW))
    used = {unit.bus for unit in dispatch} | {bus for one in flows for bus in (one.from_bus, one.to_bus)}
    own_lmps = zip(cut.network.terminals, shown_own_lmp(cut.network, price).tolist(), strict=True)
    shed_at_buses_w = Counter[str]()
    real_shed_w = without_rounding(np.array([*shed_w.values()]), steps.withdrawal_w.sum())
    for site, power_w in compress(shed_w.items(), real_shed_w):
        shed_at_buses_w[cut.network.real_id[site]] += power_w
    return IntervalResult(
        interval=coupled.interval,
        objective=outcome.agreement.objective_micro_per_h / MICRO,
        production_cost=_production_cost(coupled.offers, dispatch),
        gap=gap,
        rounds=outcome.rounds,
        bytes_by_sender=_bytes_by_sender(coupled),
        seconds=outcome.seconds,
        gate_closure_seconds=outcome.gate_closure_seconds,
        disclosed_share=outcome.disclosed_share,
        flowgates=outcome.active_flowgates,
        regions=_regions(coupled, price, steps.injection_w(clearing.accepted_w), clearing.loss_w, dispatch),
        prices=_prices(coupled, price, clearing.limits, dispatch),
        flows=flows,
        links=(*_link_flows(cut, outcome.public.link_w), *_conversions(cut, steps.injection_w(clearing.accepted_w))),
        dispatch=dispatch,
        shed=tuple(NamedPower(f"bus {bus}", power / W_PER_MW) for bus, power in shed_at_buses_w.items()),
        curtailed=_curtailed(coupled, dispatch, curtailed_w),
        violations=(
            *_violations(coupled, flows, flow_w),
            *(one for one in broken if one.mw * W_PER_MW > coupled.rules.tolerance_w),
        ),
        measures={carrier: cut.network.measure(carrier) for carrier in cut.network.markets},
        outages=outages,
        unpriced_outages=full_outages[len(outages) :],
        limits=limits,
        overloads=_overloads(flows, outages, coupled.rules.tolerance_w),
        penalties=_penalties(coupled, clearing, sum(shed_w.values()), sum(curtailed_w.values())),
        own_lmp={terminal.label: lmp for terminal, lmp in own_lmps if not np.isnan(lmp)},
        extra_buses=extra_buses(cut.network.bus_ids, used),
        loss_surplus=0.0 if clearing.losses is None else clearing.losses.surplus_exact() / (MICRO**2 << PRICE_BITS),
        is_local_optimum=is_local_optimum,
    )


def _bytes_by_sender(coupled: CoupledInterval) -> dict[str, int]:
    """Joined regions send no messages of their own, so all count as the hub's."""
    traffic = coupled.outcome.traffic
    joined = coupled.cut.joined
    return dict.fromkeys(joined.names, 0) | {"hub": traffic.total} if joined else dict(traffic.by_sender)


def _prices(
    coupled: CoupledInterval, price: FloatArray, limits: Sequence[Limits], dispatch: Sequence[UnitDispatch]
) -> tuple[BusPrice, ...]:
    cut = coupled.cut
    network = cut.network
    names = [region.name for region in cut.members]
    energy = price[network.references][network.components]
    added = loss_and_voltage_prices(network, limits)
    if coupled.price_reference == "load":
        priced = _priced_demand(coupled, price, _withdrawn_w(coupled, dispatch), dispatch)
        demand_mw = np.array([sum(part.demand for part in of_bus) for of_bus in priced], np.float64)
        energy, added = seen_from_load(price, energy, added, network.components, demand_mw)
    parts = added.T.tolist()
    columns = (network.bus_ids, cut.member_of_bus.tolist(), network.carriers, price.tolist(), energy.tolist(), parts)
    return tuple(
        BusPrice(bus, names[region], carrier, lmp, base, lmp - base - sum(own), *own)
        for bus, region, carrier, lmp, base, own in zip(*columns, strict=True)
        if carrier != INSIDE and network.real_id[bus] == bus
    )


def _regions(
    coupled: CoupledInterval, price: FloatArray, site_w: IntArray, loss_w: IntArray, dispatch: Sequence[UnitDispatch]
) -> tuple[RegionResult, ...]:
    """Return the result of each region and carrier. Supply and demand do not include the flows on controllable links.

    `site_w` is the injection at each site (bus or converter).
    """
    network = coupled.cut.network
    # The converter inside a lossy link is neither supply nor demand. Its undelivered power is a loss.
    in_links_w = np.zeros_like(site_w)
    for place in np.flatnonzero(coupled.resources.is_link_loss).tolist():
        site = network.site_ids.index(coupled.offers[place].bus)
        in_links_w[site] = site_w[site]
    site_w = site_w - in_links_w
    loss_w = loss_w - injection_at_buses(network, in_links_w)[: network.bus_count]
    injection_w = injection_at_buses(network, site_w)
    withdrawn_w = _withdrawn_w(coupled, dispatch)
    demand_w = withdrawn_w + _drawn_by_converters_w(network, site_w)
    results, priced = [], _priced_demand(coupled, price, withdrawn_w, dispatch)
    bytes_sent = Counter(_bytes_by_sender(coupled))
    for region in coupled.cut.members:
        carriers = np.array([network.carriers[bus] for bus in region.buses])
        for carrier in coupled.cut.markets_of(region):
            buses = region.buses[carriers == carrier]
            net_w, own_demand_w, lost_w = (int(power_w[buses].sum()) for power_w in (injection_w, demand_w, loss_w))
            parts = [part for bus in buses.tolist() for part in priced[bus]]
            real = buses[buses < network.real_bus_count]
            results.append(
                RegionResult(
                    name=region.name,
                    carrier=carrier,
                    buses=len(real),
                    bytes_sent=bytes_sent[region.name],
                    lmp_min=float(price[real].min()),
                    lmp_weighted=weighted_lmp(parts),
                    lmp_mean=float(price[real].mean()),
                    lmp_max=float(price[real].max()),
                    supply_mw=(net_w + own_demand_w) / W_PER_MW,
                    demand_mw=own_demand_w / W_PER_MW,
                    net_position_mw=(net_w - lost_w) / W_PER_MW,
                    loss_mw=lost_w / W_PER_MW,
                    priced_mw=sum(part.demand for part in parts),
                )
            )
    return tuple(results)


def _withdrawn_w(coupled: CoupledInterval, dispatch: Sequence[UnitDispatch]) -> IntArray:
    """Return the demand that is served at each bus, including the power that units and stores withdraw."""
    network = coupled.cut.network
    position = {site: place for place, site in enumerate(network.site_ids)}
    demand_w = coupled.book.withdrawal_w.copy()
    for certificate in coupled.outcome.certificates:
        for bus, shed_w in certificate.shed_w.items():
            demand_w[position[bus]] -= shed_w
    for offer, unit in zip(coupled.offers, dispatch, strict=True):
        offered_w = min(sum(step.width_w for step in offer.steps), -offer.fixed_w) if offer.fixed_w < 0 else 0
        demand_w[position[offer.bus]] -= max(0, min(watts(unit.mw) - offer.fixed_w, offered_w))
    return sums_by(network.real_site, demand_w, len(demand_w))[: network.bus_count]


def _drawn_by_converters_w(network: DcNetwork, site_w: IntArray) -> IntArray:
    ends = network.conversions
    return sums_by(
        ends.bus, np.maximum(-scaled(site_w[network.bus_count :][ends.converter], ends.ratio), 0), network.bus_count
    )


def _priced_demand(
    coupled: CoupledInterval, price: FloatArray, withdrawn_w: IntArray, dispatch: Sequence[UnitDispatch]
) -> list[list[PricedDemand]]:
    """Return the inputs of `weighted_lmp` for each bus, by the rule of the figure of that name, for any carrier.

    Each unit and load is listed, even with a weight of 0, because a region without demand has their plain mean.
    """
    priced: list[list[PricedDemand]] = [[] for _ in withdrawn_w]
    position = {bus: place for place, bus in enumerate(coupled.cut.network.bus_ids)}
    of_loads_w = withdrawn_w.copy()
    for unit, gives_back in zip(dispatch, coupled.resources.gives_back, strict=True):
        if (bus := position.get(unit.bus)) is not None:
            of_loads_w[bus] -= watts(max(0.0, -unit.mw))
            priced[bus].append(PricedDemand(float(price[bus]), 0.0 if gives_back else max(0.0, -unit.mw)))
    for bus in {position[name] for name in coupled.interval.demand_mw} | {*np.flatnonzero(of_loads_w > 0).tolist()}:
        priced[bus].append(PricedDemand(float(price[bus]), max(0, int(of_loads_w[bus])) / W_PER_MW))
    return priced


def _outage_flows(network: DcNetwork, limits: OutageLimits, flow_w: IntArray, tolerance_w: int) -> Iterator[OutageFlow]:
    """Yield the limits that bind after an outage, the dearest first."""
    if network.security is None:
        return
    limits = limits[np.argsort(-np.abs(limits.shadow_price), kind="stable")]
    after, price = network.security[limits.line], from_fixed(limits.shadow_price, PRICE_BITS) / MICRO
    after_w = limits.combined(flow_w)
    is_priced = np.abs(price) >= LEAST_SHADOW_PRICE_PER_MWH
    limit_w = np.where(np.where(is_priced, price > 0, after_w < 0), after.flow_min_w, after.flow_max_w)
    for place in np.flatnonzero(is_priced | (np.abs(after_w - limit_w) <= tolerance_w)):
        names = network.branch_ids[limits.line[place]], limits.outage_name(int(place), network)
        powers_mw = int(after_w[place]) / W_PER_MW, int(limit_w[place]) / W_PER_MW
        yield OutageFlow(*names, int(limits.factor[place]) / (1 << FACTOR_BITS), *powers_mw, abs(float(price[place])))


def _lost_infeed_flows(network: DcNetwork, kinds: Sequence[Limits], flow_w: IntArray) -> Iterator[OutageFlow]:
    """Yield the limits that bind after units have picked up lost power. The dearest piece gives the factor."""
    for sums in (kind for kind in kinds if isinstance(kind, FlowSums)):
        by_name = {sums.sums[row].label: sums.sums[row] for row in np.argsort(np.abs(sums.shadow_price)).tolist()}
        for result in sums.results(network, flow_w):
            if isinstance(limit := by_name[result.name], OutageSum):
                powers_mw = result.flow_w / W_PER_MW, result.limit_w / W_PER_MW
                yield OutageFlow(limit.line, limit.outage, limit.factor, *powers_mw, result.shadow_price_per_mwh)


def _limit_flow(one: LimitResult) -> LimitFlow:
    return LimitFlow(one.kind, one.name, one.flow_w / W_PER_MW, one.limit_w / W_PER_MW, one.shadow_price_per_mwh)


def _branch_flows(cut: RegionCut, clearing: Clearing, flow_w: IntArray) -> list[BranchFlow]:
    network = cut.network
    is_tie = (cut.member_of_bus[network.from_bus] != cut.member_of_bus[network.to_bus]).tolist()
    shadow_price = from_fixed(clearing.shadow_price, PRICE_BITS) / MICRO
    # Show the limit that binds, or else the one in the direction of the flow.
    at_lower = np.where(shadow_price != 0, shadow_price > 0, flow_w < 0)
    limit_w = np.where(at_lower, network.flow_min_w, network.flow_max_w)
    return [
        BranchFlow(
            id=network.branch_ids[branch],
            from_bus=network.bus_ids[network.from_bus[branch]],
            to_bus=network.bus_ids[network.real_site[network.to_bus[branch]]],
            tie=is_tie[branch],
            flow_mw=int(flow_w[branch]) / W_PER_MW,
            limit_mw=None if abs(limit_w[branch]) >= UNLIMITED_W else int(limit_w[branch]) / W_PER_MW,
            shadow_price=abs(float(shadow_price[branch])),
        )
        for branch in range(network.real_branch_count)
    ]


def _link_flows(cut: RegionCut, link_w: IntArray) -> tuple[LinkFlow, ...]:
    network = cut.network
    columns = (
        network.link_ids,
        network.real_site[network.link_from],
        network.real_site[network.link_to],
        link_w.tolist(),
    )
    return tuple(
        LinkFlow(name, network.bus_ids[head], network.bus_ids[tail], power / W_PER_MW)
        for name, head, tail, power in zip(*columns, strict=True)
    )[: network.real_link_count]


def _conversions(cut: RegionCut, site_w: IntArray) -> tuple[LinkFlow, ...]:
    """Return the power that each converter delivers to each of its buses, from all its operating points together."""
    network, conversions = cut.network, cut.network.conversions
    delivered_w = scaled(site_w[network.bus_count :][conversions.converter], conversions.ratio).tolist()
    from_bus = conversions.bus[conversions.is_input].tolist()
    ends = list(zip(conversions.converter.tolist(), conversions.bus.tolist(), delivered_w, strict=True))
    fed = [end for end, is_input in zip(ends, conversions.is_input.tolist(), strict=True) if not is_input]
    whole_of = {bus: converter for converter, bus, _ in fed if network.carriers[bus] == INSIDE}
    total_w: dict[tuple[int, int], int] = {}
    for converter, bus, power_w in fed:
        if bus not in whole_of:
            place = (whole_of.get(from_bus[converter], converter), bus)
            total_w[place] = total_w.get(place, 0) + power_w
    return tuple(
        LinkFlow(
            id=conversions.ids[converter],
            from_bus=network.bus_ids[from_bus[converter]],
            to_bus=network.bus_ids[network.real_site[bus]],
            flow_mw=power_w / W_PER_MW,
            kind="converter",
        )
        for (converter, bus), power_w in total_w.items()
    )


def _violations(coupled: CoupledInterval, flows: Sequence[BranchFlow], flow_w: IntArray) -> tuple[NamedPower, ...]:
    """Return every limit that a flow exceeds.

    The market overloads a line only if that is unavoidable, or if avoiding it would cost more than the penalty.
    """
    network = coupled.cut.network
    excess_w = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w)
    violated = np.flatnonzero(excess_w > coupled.rules.tolerance_w).tolist()
    return tuple(NamedPower(flows[branch].name, int(excess_w[branch]) / W_PER_MW) for branch in violated)


def _overloads(
    flows: Sequence[BranchFlow], outages: Sequence[OutageFlow], tolerance_w: int
) -> tuple[BranchOverload, ...]:
    branch_of = {one.id: one for one in flows}
    # Only a limit with a shadow price can be broken, and then the flow lies beyond it.
    priced: list[tuple[BranchFlow, str | None, float, float]] = [
        (one, None, one.flow_mw, one.limit_mw) for one in flows if one.shadow_price and one.limit_mw is not None
    ]
    priced += ((branch_of[one.branch], one.outage, one.flow_mw, one.limit_mw) for one in outages)
    found = (
        BranchOverload(branch.id, branch.from_bus, branch.to_bus, outage, flow_mw, limit_mw, round(excess_mw, 6))
        for branch, outage, flow_mw, limit_mw in priced
        if (excess_mw := abs(flow_mw - limit_mw)) * W_PER_MW > tolerance_w
    )
    return tuple(sorted(found, key=lambda one: -one.excess_mw))


def _penalties(coupled: CoupledInterval, clearing: Clearing, shed_w: int, curtailed_w: int) -> Penalties:
    """Return the penalties per hour. Those for a few watts of rounding are left out."""
    rules = coupled.rules
    violated_w = sum(one.overload_w for one in limits_of(coupled.cut.network, clearing))
    lost = rules.value_of_lost_load_micro_per_mwh
    parts = (shed_w, lost), (curtailed_w, lost), (violated_w, rules.line_violation_micro_per_mwh)
    return Penalties(*(power_w * price / MICRO**2 * (power_w > rules.tolerance_w) for power_w, price in parts))


def _dispatch(
    coupled: CoupledInterval, curtailed_w: Mapping[str, int], shed_w: Mapping[str, int]
) -> tuple[UnitDispatch, ...]:
    """Return the dispatch of every unit.

    The market reports curtailed and shed power only per bus, so this function divides both among the bus's units.
    It divides curtailed power in proportion to the units' fixed injections, and shed power in proportion to their
    inflexible demand (`sheddable_w`).
    """
    position = coupled.cut.network.site_ids.index
    curtailed = {bus: power / int(coupled.book.injection_w[position(bus)]) for bus, power in curtailed_w.items()}
    shed = {bus: power / int(coupled.book.sheddable_w[position(bus)]) for bus, power in shed_w.items()}
    book = Book.of_curves([*map(Curve.of, coupled.offers)])
    power_w = book.fixed_w.astype(np.float64)
    for table, clearing in zip(coupled.tables, coupled.outcome.clearings, strict=True):
        np.add.at(power_w, table.book.offer, table.accepted_by_row(clearing.accepted_w))
    for place, offer in enumerate(coupled.offers):
        if offer.fixed_w > 0:
            power_w[place] -= curtailed.get(offer.bus, 0.0) * offer.fixed_w
        else:
            power_w[place] += shed.get(offer.bus, 0.0) * sheddable_w(offer.fixed_w, offer.steps)
    powers_mw = (
        np.array([power_w, book.fixed_w + book.offered_w, book.curtailed_w(power_w, coupled.resources)]) / W_PER_MW
    )
    rows = zip(coupled.offers, powers_mw.T.tolist(), strict=True)
    return tuple(UnitDispatch(offer.id, coupled.cut.network.real_id[offer.bus], *powers) for offer, powers in rows)


def _production_cost(offers: Sequence[Offer], dispatch: Sequence[UnitDispatch]) -> float:
    pairs = zip(offers, dispatch, strict=True)
    return sum(production_cost(Curve.of(offer), round(unit.mw * W_PER_MW)) for offer, unit in pairs)


def _curtailed(
    coupled: CoupledInterval, dispatch: Sequence[UnitDispatch], curtailed_w: Mapping[str, int]
) -> tuple[NamedPower, ...]:
    """Return the curtailed power of each unit. A bus with negative demand injects power, so it can be curtailed too."""
    units = [
        NamedPower(f"unit {unit.unit} at bus {unit.bus}", unit.curtailed_mw) for unit in dispatch if unit.curtailed_mw
    ]
    of_demand = []
    for bus, power_w in curtailed_w.items():
        fixed_w = int(coupled.book.injection_w[coupled.cut.network.site_ids.index(bus)])
        of_units_w = sum(offer.fixed_w for offer in coupled.offers if offer.bus == bus and offer.fixed_w > 0)
        if fixed_w > of_units_w:
            of_demand.append(
                NamedPower(f"negative demand at bus {bus}", power_w * (1 - of_units_w / fixed_w) / W_PER_MW)
            )
    return (*units, *of_demand)
