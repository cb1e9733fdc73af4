"""Converts a price with a unit, such as `0.277 ct/kWh`, to the currency units of its key in `tariffs.yaml`.

It also finds the small components whose missing unit is probably cents.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from decimal import Decimal

from coordinator.extensions.retail.records import PRICE_MAX
from coordinator.extensions.retail.tariffs import IMPORT_ITEMS, Component
from coordinator.market.offers import MICRO
from gridaccord.inputs.series_files.units import PER_MWH
from gridaccord_base.quantities import MONEY, QuantityError, read_quantity

PEAK_BASIS = "kW/month"
_ONE_LEVY = re.compile(r"(?i)(?!.*\b(in[ck]l|with|mit|and|und))[^+&]*(levy|umlage|abgabe)\b")


class StatedPrice(Decimal):
    """A price whose unit was stated, so that its size casts no doubt. Cents name no `currency`."""

    currency = ""


def converted(text: str, basis: str) -> StatedPrice | None:
    """Return the price for one `basis`, such as a kWh, or None if the text is no number with a unit.

    Raises QuantityError.
    """
    with suppress(ArithmeticError):
        Decimal(text)
        return None
    if not any(map(str.isdigit, text)):
        return None
    quantity = read_quantity(text)
    # A key such as `per_day` completes the unit. `per_kw` does not, because price sheets give months or years.
    is_amount = quantity.dimension == MONEY and basis != PEAK_BASIS
    price_micro = quantity.to("ct" if is_amount else f"ct/{basis}") * MICRO / 100
    if abs(price_micro) > PRICE_MAX:
        raise QuantityError(f"{text!r} is too large; check its unit")
    # A twelfth of a yearly price per kW is rounded, since no other key could take that price.
    if price_micro.denominator != 1 and basis != PEAK_BASIS:
        remedy = "give a yearly price as per_year" if basis == "month" else "round it"
        raise QuantityError(f"{text!r} has over six decimals in currency units per {basis}; {remedy}")
    price = StatedPrice(Decimal(round(price_micro)) / MICRO)
    price.currency = quantity.currency
    return price


def file_unit(unit: str) -> StatedPrice:
    """Return the price per MWh for which a file has the number 1. Raises ValueError."""
    price = StatedPrice(PER_MWH[unit]) if unit in PER_MWH else None
    if re.search("/| per ", unit):
        price = converted(f"1 {unit}", "MWh")
    if price is None:
        raise ValueError(f"unit: {unit!r:.40} is no unit of a price; write it like ct/kWh or EUR/MWh")
    return price


def oversized_components(components: Sequence[Component], usual_max_micro: float) -> Iterator[Component]:
    """Yield the named prices per kWh that are too high beside the others, as a levy of 0.277 ct is without its unit.

    A large price is above a fifth of the usual maximum. No single levy is large. Energy and the grid may both be
    large, but all prices together stay below that maximum.
    """
    charges = [component for component in components if component.item in IMPORT_ITEMS and component.rates]
    # Tiers price different kWh, so their prices do not add up.
    charges = [charge for charge in charges if not charge.formula]
    # The lowest rate counts, because a true price for a few peak hours can be very high.
    lowest_micro = {charge: min(rate.price for rate in charge.rates) for charge in charges}
    large = [charge for charge in charges if lowest_micro[charge] > usual_max_micro / 5]
    for charge in large:
        starts_s = {max(charge.from_s, other.from_s) for other in charges if other.from_s < charge.until_s}
        for at_s in starts_s:
            together = [other for other in charges if other.from_s <= at_s < other.until_s]
            is_too_dear = (
                len({*together} & {*large}) > 1 and sum(lowest_micro[part] for part in together) > usual_max_micro
            )
            if charge.name and (is_too_dear or _ONE_LEVY.match(charge.name)):
                yield charge
                break
