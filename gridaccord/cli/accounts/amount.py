"""Reads the option `--amount` of `pay` and `bank record`."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import NoReturn

import typer

from coordinator.settings.amounts import micro_units

_BANK_NUMBER = r"[0-9]{1,12}(\.[0-9]{1,2})?"


def amount_micro(text: str, asset: str, *, is_at_bank: bool = False) -> int:
    """Return a positive amount, such as `12.50EUR`, in micro-units. Raises typer.BadParameter.

    A plain number is in micro-units. At the bank, it is in whole units, and no amount has more than two decimals.
    """
    number = text.removesuffix(asset).rstrip()
    if is_at_bank and not re.fullmatch(_BANK_NUMBER, number):
        _refuse(text, asset, "at most two decimals and no separator of thousands")
    with suppress(ValueError):
        if (amount := int(str(micro_units(number + asset if is_at_bank else text, asset)))) > 0:
            return amount
    _refuse(text, asset, "its currency")


def _refuse(text: str, asset: str, form: str) -> NoReturn:
    remedy = f"write a positive one with {form}, such as 1250.40{asset}"
    raise typer.BadParameter(f"{text!r:.60} is no amount of {asset}; {remedy}", param_hint="--amount")
