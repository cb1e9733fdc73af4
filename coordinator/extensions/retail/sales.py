"""The lines for the sales that a supplier lists between its customers. They need no market.

In each step, `granting` divides the energy that contracts on a market have left. A customer's meters count as one,
and each gives or gets the same part of its energy, because their tariffs may differ.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from coordinator.extensions.contracts.granting import EXPORT, IMPORT, Claim, Flow, grant
from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.pricing import Basis, Pricing, Quantity
from coordinator.extensions.retail.records import Item, Run, Supply
from coordinator.extensions.retail.tariffs import KWH_PER_MWH, ListedSale
from coordinator.ledger.errors import Rejected
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, IntArray


@dataclass(slots=True)
class Trader:
    """A supply of a customer with sales. `left_wh` and `is_estimated` have its export and import in its `steps`.

    `is_trade_estimated` marks the steps in which its sales depend on an estimate for somebody else.
    """

    meter: str
    supply: Supply
    steps: slice
    left_wh: IntArray
    is_estimated: BoolArray
    is_trade_estimated: BoolArray
    is_invoiced: bool
    lines: list[Quantity] = field(default_factory=list)


def trade(
    sales: Sequence[ListedSale], traders: Sequence[Trader], pricing: Pricing, run: Run, has_true_quantities: bool
) -> None:
    """Take the energy of sales out of what the traders have left, and add their lines. Raises Rejected."""
    by_customer = grouped((trader.supply.customer, trader) for trader in traders)
    supplied = [sale for sale in sales if sale.seller in by_customer and sale.buyer in by_customer]
    indirect = _indirect_estimates(supplied, traders, pricing) if run.has_indirect_estimates else {}
    for sale, sold_wh in zip(supplied, _granted_wh(supplied, traders, pricing), strict=True):
        sides = {EXPORT: by_customer[sale.seller], IMPORT: by_customer[sale.buyer]}
        if has_true_quantities:
            _sell(sale, sold_wh, sides, _estimated_steps(sale, sides, pricing) | indirect.get(sale, False), pricing)
        else:
            _sell_before_v9(sale, sold_wh, sides, pricing)


def _sell(
    sale: ListedSale,
    sold_wh: IntArray,
    sides: Mapping[int, Sequence[Trader]],
    is_estimated: BoolArray,
    pricing: Pricing,
) -> None:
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


def _indirect_estimates(
    sales: Sequence[ListedSale], traders: Sequence[Trader], pricing: Pricing
) -> dict[ListedSale, BoolArray]:
    """Return the steps in which any estimate can change each sale.

    An estimated sale makes an estimate of what both sides have left for their sales of the same or a later rank.
    """
    if not any(trader.is_estimated.any() for trader in traders):
        return {}
    calendar = pricing.calendar
    is_unsure = defaultdict[Flow, BoolArray](lambda: np.zeros(len(calendar), np.bool_))
    may_flow = defaultdict[Flow, BoolArray](lambda: np.zeros(len(calendar), np.bool_))
    for trader in traders:
        for direction in (EXPORT, IMPORT):
            flow = trader.supply.customer, direction
            is_unsure[flow][trader.steps] |= trader.is_estimated[direction]
            may_flow[flow][trader.steps] |= trader.is_estimated[direction] | (trader.left_wh[direction] > 0)
    offered_ppm = defaultdict[str, IntArray](lambda: np.zeros(len(calendar), np.int64))
    may_trade = {}
    for sale in sales:
        steps = calendar.steps(sale.from_s, sale.until_s)
        offered_ppm[sale.seller][steps] += sale.share_ppm
        may_trade[sale] = np.zeros(len(calendar), np.bool_)
        may_trade[sale][steps] = (may_flow[sale.seller, EXPORT] & may_flow[sale.buyer, IMPORT])[steps]
    is_estimated = {sale: np.zeros(len(calendar), np.bool_) for sale in sales}
    for _, of_rank in sorted(grouped((sale.rank, sale) for sale in sales).items()):
        has_spread = True
        while has_spread:
            has_spread = False
            for sale in of_rank:
                is_reached = may_trade[sale] & (is_unsure[sale.seller, EXPORT] | is_unsure[sale.buyer, IMPORT])
                has_spread |= bool((is_reached != is_estimated[sale]).any())
                is_estimated[sale] = is_reached
                is_unsure[sale.buyer, IMPORT] |= is_reached
                # Buyers whose shares add up to at most the whole export take nothing from each other.
                is_unsure[sale.seller, EXPORT] |= is_reached & (offered_ppm[sale.seller] > PPM)
    return is_estimated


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
