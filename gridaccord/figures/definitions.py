"""One function for each figure. Its docstring is the meaning that the manual and the stored tables show.

A function returns a row for each interval and a column for each region, or one value for each interval if the figure
belongs to the whole system. A function that you add here is available by every way in.

Each payment leaves one group and reaches another. So the four surpluses of all regions add up to -`total_cost`, and the
gains of a variant add up to its saving.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH, Tables
from topology.arrays import FloatArray

MONEY = "money"
PRICE = "money/MWh"
ENERGY = "MWh"


@dataclass(frozen=True, slots=True)
class Figure:
    """A figure with a `weight` is a mean, weighted by the figure of that name. All others add up."""

    name: str
    label: str
    unit: str
    meaning: str
    compute: Callable[[Tables], FloatArray]
    weight: str | None = None

    @property
    def key(self) -> str:
        """The name in the results of runs and comparisons. There, money ends in `_eur` in any currency."""
        return f"{self.name}_eur" if self.unit == MONEY else self.name

    def unit_in(self, currency: str) -> str:
        return self.unit.replace(MONEY, currency)

    def __call__(self, tables: Tables) -> FloatArray:
        if self.name not in tables.computed:
            tables.computed[self.name] = self.compute(tables)
        return tables.computed[self.name]


FIGURES: dict[str, Figure] = {}


def figure(label: str, unit: str, weight: str | None = None) -> Callable[[Callable[[Tables], FloatArray]], Figure]:
    """Return a decorator that adds a function to `FIGURES`."""

    def register(compute: Callable[[Tables], FloatArray]) -> Figure:
        meaning = " ".join((compute.__doc__ or "").split()).removeprefix("Return ").removesuffix(".")
        FIGURES[compute.__name__] = Figure(compute.__name__, label, unit, meaning, compute, weight)
        return FIGURES[compute.__name__]

    return register


def all_figures(tables: Tables) -> dict[str, FloatArray]:
    """Return the values of every figure by its name."""
    return {name: definition(tables) for name, definition in FIGURES.items()}


@figure("production cost", MONEY)
def production_cost(tables: Tables) -> FloatArray:
    """Return the true cost of the energy that units produced, without penalties and the bids of stores."""
    return tables.by_region(tables.cost)


@figure("cost of starts and stops", MONEY)
def switching_cost(tables: Tables) -> FloatArray:
    """Return the cost of starts and stops. It is part of all costs and profits."""
    return tables.by_region(tables.switching_cost)


@figure("cost of demand response", MONEY)
def flexed_cost(tables: Tables) -> FloatArray:
    """Return the value of the demand that loads gave up because of high prices."""
    return tables.by_region(tables.forgone_value, tables.resources.is_load)


@figure("value added to stores", MONEY)
def stored_value(tables: Tables) -> FloatArray:
    """Return the value of the energy in stores at the end, less its value at the start."""
    return tables.by_region(tables.stored_value)


@figure("value of units' withdrawals", MONEY)
def withdrawal_value(tables: Tables) -> FloatArray:
    """Return what units bid for the energy that they withdrew, such as exports and elastic demand."""
    return tables.by_region(tables.value, tables.resources.is_unit)


@figure("net cost", MONEY)
def net_cost(tables: Tables) -> FloatArray:
    """Return `production_cost` + `flexed_cost` - `stored_value` - `withdrawal_value`."""
    return production_cost(tables) + flexed_cost(tables) - stored_value(tables) - withdrawal_value(tables)


@figure("cost of shed demand", MONEY)
def shed_cost(tables: Tables) -> FloatArray:
    """Return `shed_mwh` at the value of lost load."""
    return shed_mwh(tables) * tables.discount_factor * tables.value_of_lost_load_per_mwh


@figure("total cost", MONEY)
def total_cost(tables: Tables) -> FloatArray:
    """Return `net_cost` + `shed_cost`. Use it to compare variants."""
    return net_cost(tables) + shed_cost(tables)


@figure("payments of consumers", MONEY)
def consumer_payments(tables: Tables) -> FloatArray:
    """Return what loads and elastic demand paid under the pricing rule, less refunds."""
    return -tables.by_region(tables.payment, tables.resources.is_consumer)


@figure("profit of units", MONEY)
def unit_profits(tables: Tables) -> FloatArray:
    """Return the revenue of units and converters, less their true cost. Elastic demand does not count."""
    return tables.by_region(tables.profit, tables.resources.is_unit & ~tables.resources.is_consumer)


@figure("profit of stores", MONEY)
def store_profits(tables: Tables) -> FloatArray:
    """Return the revenue of stores and their `stored_value`, less their fuel."""
    return tables.by_region(tables.profit, tables.resources.is_store) + stored_value(tables)


@figure("surplus of the operators", MONEY)
def operator_surplus(tables: Tables) -> FloatArray:
    """Return what all resources paid, less what they received."""
    return np.asarray(-tables.by_region(tables.payment).sum(axis=1))


@figure("uplift", MONEY)
def side_payments(tables: Tables) -> FloatArray:
    """Return the payments that keep committed units from a loss. They are part of profits."""
    return tables.by_region(np.maximum(tables.side_payment, 0))


@figure("extra payments", MONEY)
def extra_payments(tables: Tables) -> FloatArray:
    """Return what the pricing rule pays beyond price times energy, such as for room, and `side_payments`."""
    return tables.by_region(tables.extra_payment) + side_payments(tables)


@figure("cost of redispatch", MONEY)
def redispatch_cost(tables: Tables) -> FloatArray:
    """Return what the operator paid for redispatch under a zonal or flow-based rule."""
    return tables.by_region(tables.redispatch_payment)


@figure("refund of losses", MONEY)
def loss_refund(tables: Tables) -> FloatArray:
    """Return what LMPs collected beyond the cost of losses, less the cost of the room for losses in bidding feeders.

    Electric demand gets it back, or pays if negative.
    """
    return tables.by_region(tables.loss_refund)


@figure("surplus of consumers", MONEY)
def consumer_surplus(tables: Tables) -> FloatArray:
    """Return the bids of served elastic demand, less `consumer_payments` and the cost of demand response and shedding.

    Served loads have no value, so only the difference between variants with the same loads has a meaning.
    """
    return tables.by_region(tables.surplus, tables.resources.is_consumer)


@figure("surplus of producers", MONEY)
def producer_surplus(tables: Tables) -> FloatArray:
    """Return the profit of units and converters, without the converters inside lossy links."""
    resources = tables.resources
    return tables.by_region(tables.surplus, resources.is_unit & ~resources.is_consumer & ~resources.is_link_loss)


@figure("surplus of stores", MONEY)
def store_surplus(tables: Tables) -> FloatArray:
    """Return `store_profits`, as one of the four surpluses."""
    return store_profits(tables)


@figure("congestion rent", MONEY)
def congestion_rent(tables: Tables) -> FloatArray:
    """Return what the operator keeps after losses, redispatch and its payments to other regions."""
    of_links = tables.by_region(tables.surplus, tables.resources.is_link_loss)
    return of_links - tables.by_region(tables.payment) + tables.transfers


@figure("deficit of the operator", MONEY)
def operator_deficit(tables: Tables) -> FloatArray:
    """Return the negative part of `congestion_rent`. On chains, the region's owners cover what its surplus does not."""
    return np.maximum(-congestion_rent(tables), 0)


@figure("served demand", ENERGY)
def demand_mwh(tables: Tables) -> FloatArray:
    """Return the electricity that resources withdrew, without converters and `storage_charging_mwh`."""
    return tables.by_region(tables.withdrawn_mwh, tables.is_priced & ~tables.resources.gives_back)


@figure("charging of storage", ENERGY)
def storage_charging_mwh(tables: Tables) -> FloatArray:
    """Return the electricity that stores withdrew to inject it later. Vehicles and heat pumps count as demand."""
    return tables.by_region(tables.withdrawn_mwh, tables.is_priced & tables.resources.gives_back)


@figure("wanted demand", ENERGY)
def wanted_mwh(tables: Tables) -> FloatArray:
    """Return the demand of loads of all carriers, before any is given up or shed."""
    return tables.by_region(tables.wanted_mw, tables.resources.is_load) * tables.hours


@figure("demand response", ENERGY)
def flexed_mwh(tables: Tables) -> FloatArray:
    """Return the demand that loads gave up because of high prices."""
    flexed_mw = tables.wanted_mw + np.minimum(tables.power_mw, 0) - tables.shed_mw
    return tables.by_region(np.maximum(flexed_mw, 0), tables.resources.is_load) * tables.hours


@figure("shed demand", ENERGY)
def shed_mwh(tables: Tables) -> FloatArray:
    """Return the demand that was not served, although customers would pay any price."""
    return tables.by_region(tables.shed_mw) * tables.hours


@figure("gross demand", ENERGY)
def gross_demand_mwh(tables: Tables) -> FloatArray:
    """Return what loads and units of all carriers withdrew, and `flexed_mwh` and `shed_mwh`."""
    return tables.by_region(tables.withdrawn_mwh, ~tables.resources.is_store) + flexed_mwh(tables) + shed_mwh(tables)


@figure("curtailed", ENERGY)
def curtailed_mwh(tables: Tables) -> FloatArray:
    """Return the unused energy of wind, solar and run-of-river units, and all that is fixed or offered at no cost."""
    return tables.by_region(tables.curtailed_mw) * tables.hours


@figure("charged", ENERGY)
def charged_mwh(tables: Tables) -> FloatArray:
    """Return the energy that stores of all kinds withdrew."""
    return tables.by_region(tables.withdrawn_mwh, tables.resources.is_store)


@figure("discharged", ENERGY)
def discharged_mwh(tables: Tables) -> FloatArray:
    """Return the energy that stores without fuel injected."""
    resources = tables.resources
    return tables.by_region(np.maximum(tables.power_mw, 0), resources.is_store & ~resources.burns_fuel) * tables.hours


@figure("missing in stores", ENERGY)
def missing_mwh(tables: Tables) -> FloatArray:
    """Return the energy that the owners of stores lacked, such as a car that left short."""
    return tables.by_region(tables.missing_mwh)


@figure("spilled", ENERGY)
def spilled_mwh(tables: Tables) -> FloatArray:
    """Return the energy that did not fit into stores."""
    return tables.by_region(tables.spilled_mwh)


@figure("losses", ENERGY)
def loss_mwh(tables: Tables) -> FloatArray:
    """Return the losses of lines, and those of electric links, which count in the receiving region."""
    in_links_mw = -tables.by_region(tables.power_mw * tables.electric_share, tables.resources.is_link_loss)
    return (tables.line_loss_mw + in_links_mw) * tables.hours


@figure("redispatch", ENERGY)
def redispatch_mwh(tables: Tables) -> FloatArray:
    """Return the energy that the operator ordered after the market, up and down."""
    return tables.by_region(np.abs(tables.redispatch_mw)) * tables.hours


@figure("overloads", ENERGY)
def overload_mwh(tables: Tables) -> FloatArray:
    """Return the energy by which flows exceeded their limits."""
    return (tables.overload_mw * tables.hours).ravel()


@figure("time with congestion", "h")
def congested_hours(tables: Tables) -> FloatArray:
    """Return the time in which the limit of a line, link, outage, interface or voltage has a shadow price."""
    return np.asarray((tables.highest_shadow_price >= LEAST_CONGESTION_PER_MWH) * tables.hours).ravel()


@figure("price", PRICE, weight="demand_mwh")
def lmp_weighted(tables: Tables) -> FloatArray:
    """Return the mean LMP of electricity, weighted by `demand_mwh`. Without demand, all resources count alike."""
    counts = tables.is_priced & ~np.isnan(tables.lmp)
    has_demand = demand_mwh(tables)[:, tables.resources.region] > 0
    weights = np.where(has_demand, tables.withdrawn_mwh * ~tables.resources.gives_back, 1.0)
    with np.errstate(invalid="ignore"):
        return tables.by_region(tables.lmp * weights, counts) / tables.by_region(weights, counts)


@figure("CO2", "t")
def co2_t(tables: Tables) -> FloatArray:
    """Return the CO2 that units emitted. A unit without `co2_t_per_mwh` counts as 0."""
    return tables.by_region(tables.co2_t)
