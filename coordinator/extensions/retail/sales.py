"""The lines for the sales that a supplier lists between its customers. They need no market.

In each step, `granting` divides the energy that contracts on a market have left. A customer's meters count as one,
and each gives or gets the same part of its energy, because their tariffs may differ.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from coordinator.extensions.contracts.granting import EXPORT, IMPORT, Claim, grant
from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.pricing import Basis, Pricing, Quantity
from coordinator.extensions.retail.records import Item, Supply
from coordinator.extensions.retail.tariffs import KWH_PER_MWH, ListedSale
from coordinator.ledger.errors import Rejected
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, IntArray


@dataclass(slots=True)
class Trader:
    """A supply of a customer with sales. `left_wh` and `is_estimated` have its export and import in its `steps`.

    `is_trade_estimated` marks the steps in which its sales depend on an estimate for the other side.
    """

    meter: str
    supply: Supply
    steps: slice
    left_wh: IntArray
    is_estimated: BoolArray
    is_trade_estimated: BoolArray
    is_invoiced: bool
    lines: list[Quantity] = field(default_factory=list)


def trade(sales: Sequence[ListedSale], traders: Sequence[Trader], pricing: Pricing, has_true_quantities: bool) -> None:
    """Take the energy of sales out of what the traders have left, and add their lines. Raises Rejected."""
    by_customer = grouped((trader.supply.customer, trader) for trader in traders)
    supplied = [sale for sale in sales if sale.seller in by_customer and sale.buyer in by_customer]
    sell = _sell if has_true_quantities else _sell_before_v9
    for sale, sold_wh in zip(supplied, _granted_wh(supplied, traders, pricing), strict=True):
        sell(sale, sold_wh, {EXPORT: by_customer[sale.seller], IMPORT: by_customer[sale.buyer]}, pricing)


def _sell(sale: ListedSale, sold_wh: IntArray, sides: Mapping[int, Sequence[Trader]], pricing: Pricing) -> None:
    is_estimated = _estimated_steps(sale, sides, pricing)
    for direction, meters in sides.items():
        for trader, taken_wh in _pro_rata(sold_wh, meters, direction):
            trader.is_trade_estimated |= is_estimated[trader.steps] & (trader.left_wh[direction] > 0)
            trader.left_wh[direction] -= taken_wh
            if trader.is_invoiced:
                is_guess = trader.is_estimated[direction] | is_estimated[trader.steps]
                trader.lines += _lines(sale, trader, direction, taken_wh, is_guess, pricing)


def _sell_before_v9(
    sale: ListedSale, sold_wh: IntArray, sides: Mapping[int, Sequence[Trader]], pricing: Pricing
) -> None:
    """Fill a customer's meters one after the other. An estimate on one side does not mark the other."""
    for direction, meters in sides.items():
        open_wh = sold_wh.copy()
        for trader in meters:
            taken_wh = np.minimum(open_wh[trader.steps], trader.left_wh[direction])
            open_wh[trader.steps] -= taken_wh
            trader.left_wh[direction] -= taken_wh
            if trader.is_invoiced:
                trader.lines += _lines(sale, trader, direction, taken_wh, trader.is_estimated[direction], pricing)


def _pro_rata(sold_wh: IntArray, meters: Sequence[Trader], direction: int) -> Iterator[tuple[Trader, IntArray]]:
    """Yield each meter with its part of a sale. Fractions of a Wh are carried, and no name decides the rounding."""
    open_wh = sold_wh.copy()
    rest_wh = np.zeros_like(sold_wh)
    for trader in meters:
        rest_wh[trader.steps] += trader.left_wh[direction]
    for trader in sorted(meters, key=lambda trader: (trader.supply.tariff, int(trader.left_wh[direction].sum()))):
        all_wh = np.maximum(rest_wh[trader.steps], 1)
        whole_wh, remainders = np.divmod(open_wh[trader.steps] * trader.left_wh[direction], all_wh)
        taken_wh = whole_wh + np.diff((remainders * PPM // all_wh).cumsum() // PPM, prepend=0)
        open_wh[trader.steps] -= taken_wh
        rest_wh[trader.steps] -= trader.left_wh[direction]
        yield trader, taken_wh


def _estimated_steps(sale: ListedSale, sides: Mapping[int, Sequence[Trader]], pricing: Pricing) -> BoolArray:
    """Return the steps of a sale in which the seller's export or the buyer's import is estimated, even as 0."""
    is_estimated = np.zeros(len(pricing.calendar), np.bool_)
    for direction, meters in sides.items():
        for trader in meters:
            is_estimated[trader.steps] |= trader.is_estimated[direction]
    starts_s = pricing.calendar.edges_s[:-1]
    return is_estimated & (sale.from_s <= starts_s) & (starts_s < sale.until_s)


def _granted_wh(sales: Sequence[ListedSale], traders: Sequence[Trader], pricing: Pricing) -> IntArray:
    """Return the energy of each sale in each step. Fractions of a Wh are carried, so that they do not add up."""
    calendar = pricing.calendar
    energy_wh = {trader.supply.customer: np.zeros((2, len(calendar)), np.int64) for trader in traders}
    for trader in traders:
        energy_wh[trader.supply.customer][:, trader.steps] += trader.left_wh
    sold_wh = np.zeros((len(sales), len(calendar)), np.int64)
    for claimed_wh, sale in zip(sold_wh, sales, strict=True):
        steps = calendar.steps(sale.from_s, sale.until_s)
        offered_so_far_wh = energy_wh[sale.seller][EXPORT, steps].cumsum().astype(object) * sale.share_ppm // PPM
        claimed_wh[steps] = np.minimum(np.diff(offered_so_far_wh, prepend=0), energy_wh[sale.buyer][IMPORT, steps])
    carried = [0] * len(sales)
    for step in np.flatnonzero(sold_wh.any(axis=0)).tolist():
        wanted = zip(sales, sold_wh[:, step].tolist(), strict=True)
        claims = [Claim(sale.rank, sale.seller, sale.buyer, wanted_wh) for sale, wanted_wh in wanted]
        metered_wh = {(name, way): int(energy_wh[name][way, step]) for name in energy_wh for way in (EXPORT, IMPORT)}
        sold_wh[:, step] = grant(claims, metered_wh, carried)
    return sold_wh


def _lines(
    sale: ListedSale, trader: Trader, direction: int, taken_wh: IntArray, is_estimated: BoolArray, pricing: Pricing
) -> Iterator[Quantity]:
    """Yield a line for each rate of VAT. It names the other side."""
    other = sale.buyer if direction == EXPORT else sale.seller
    name = f"{sale.name} ({other})" if sale.name else other
    basis = (
        Basis(Item.TO_CONTRACT, name, trader.supply.tariff) if direction == EXPORT else Basis(Item.FROM_CONTRACT, name)
    )
    starts_s = pricing.calendar.edges_s[trader.steps]
    unpriced_wh = int(taken_wh.sum())
    for rate, charge in enumerate(pricing.charges(basis)):
        applies = (charge.from_s <= starts_s) & (starts_s < charge.until_s)
        energy_wh = int(taken_wh[applies].sum())
        estimated_wh = int(taken_wh[applies & is_estimated].sum())
        worth = energy_wh * sale.price * KWH_PER_MWH
        unpriced_wh -= energy_wh
        yield Quantity(
            basis.item, trader.meter, name, rate, energy_wh, estimated_wh, worth, tariff=basis.tariff, is_fixed=True
        )
    if unpriced_wh:
        raise Rejected("unpriced", f"the sale with {name} has no VAT on some days; add a rate, which may be 0")
