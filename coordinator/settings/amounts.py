"""Turns money as people write it, such as `12.50 EUR` or a price per MWh, into the integers that chains agree on.

A plain number is in micro-units.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, TypeAdapter, ValidationError, ValidationInfo

from coordinator.interval.statements.changes import SUSPENSION_PRICE_MAX
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from gridaccord_base.quantities import QuantityError, read_quantity


def agreed_spread(per_mwh: float) -> int:
    """Return a spread in the unit of `imbalance_spread`."""
    return _agreed_price(per_mwh) << PRICE_BITS


def _agreed_price(per_mwh: float) -> int:
    return round(per_mwh * MICRO)


_PRICES = {
    "imbalance_spread": (1_000_000, agreed_spread),
    "suspension_price": (SUSPENSION_PRICE_MAX // MICRO, _agreed_price),
}
"""For each agreed price, its highest value per MWh, and the function that converts it."""


def micro_units(given: object, unit: object) -> object:
    """Return a text such as `12.50 EUR` in micro-units, and a plain number as it is.

    Raises ValueError if the text has another unit.
    """
    if not isinstance(given, str) or re.fullmatch(r"[-+\d_.\s]*", given):
        return given
    with suppress(QuantityError):
        quantity = read_quantity(given, str(unit))
        amount_micro = quantity.to(str(unit)) * MICRO
        if quantity.currency == unit and amount_micro.denominator == 1:
            return int(amount_micro)
    raise ValueError(f"{given!r:.60} is no amount of {unit}; write it like 1250.40 {unit}, or in whole micro-units")


def by_asset(given: object) -> object:
    """Return amounts in micro-units, if they are given by the names of their assets."""
    if not isinstance(given, dict):
        return given
    return {asset: micro_units(amount, asset) for asset, amount in given.items()}


def _in_asset(given: object, info: ValidationInfo) -> object:
    return micro_units(given, info.data.get("asset"))


IN_ASSET = BeforeValidator(_in_asset)
"""Lets a field take an amount of the currency in the field `asset`, which must come before it."""


def with_agreed_prices(given: Mapping[str, Any]) -> dict[str, Any]:
    """Replace keys such as `suspension_price_per_mwh` by the agreed integers. Raises ValueError."""
    keys = dict(given)
    for name, (highest, agreed) in _PRICES.items():
        natural = f"{name}_per_mwh"
        if natural not in keys:
            continue
        if name in keys:
            raise ValueError(f"`{name}` and `{natural}` are the same setting; leave out one")
        try:
            per_mwh = TypeAdapter(Annotated[float, Field(ge=0, le=highest)]).validate_python(keys.pop(natural))
        except ValidationError:
            raise ValueError(f"`{natural}` must be a number from 0 to {highest:,}") from None
        keys[name] = agreed(per_mwh)
    return keys
