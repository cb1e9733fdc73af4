"""The keys `strict` and `accept`, and the list of all codes against which `accept` is checked."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator

from gridaccord_base.diagnostics import UNCLASSIFIED, Code
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion
from gridaccord_base.verdicts import Strictness

_PACKAGES = ("gridaccord_base", "topology", "coordinator", "actors", "gridaccord")
RETIRED_CODES = {
    "earlier-trade-still-due": "before 0.11.0, a new plan could drop a signed trade",
    "feeder-outside-plan": "before 0.11.0, a plan kept no rule of the units in a bidding feeder",
    "feeder-stores-charged": "before protocol version 10, a feeder's stores paid for uplift and reserve",
    "feeder-stores-save-no-start": "before 0.11.0, many feeders planned their stores alone",
    "headroom-not-in-day-ahead-price": "before 0.11.0, the day-ahead market kept no room for a lost unit",
    "injection-outage-not-secured": "before 0.11.0, chains secured no outage of a unit or a link",
    "link-both-ways": "before protocol version 10, a link with losses could carry power both ways at once",
    "local-pickup-optimum": "before 0.11.0, a search chose how units pick up lost power",
    "named-outage-splits-grid": "before 0.11.0, chains secured no outage that splits the grid",
    "negative-resistance": "before protocol version 6, a negative resistance counted as zero in the losses",
    "plan-across-new-terms": "before protocol version 6, a plan ignored new terms that began during its day",
    "plan-from-planned-levels": "before protocol version 4, stores began a plan at their planned levels",
    "plan-ignores-grid-series": "before 0.11.0, a plan ignored a forecast's series for the grid",
    "plan-on-genesis-grid": "before protocol version 4, a plan ignored announced changes of the grid",
    "plan-with-fixed-pickup": "before 0.11.0, plans had another rule for a lost unit than the market",
    "price-set-by-rounding": "before 0.11.0, an offer of a few watts could set the price",
    "reactive-power-in-price": "before 0.11.0, a unit shared its price with the reactive load at its bus",
    "readings-need-amendments": "before protocol version 4, a chain took no substitute values",
    "sizes-idle-line": "before 0.11.0, a search for sizes secured outages that split the chosen grid",
    "store-outside-plan": "before protocol version 7, a plan took the power of some stores as given",
    "store-price-in-feeder": "before 0.11.0, a parent's price could ignore a store behind a full line",
    "store-redispatch-gain": "in release 0.6.0, redispatch paid stores more than their plans would earn",
    "stores-inside-limit": "before 0.11.0, a limit had no price if stores stopped just short of it",
    "surplus-within-groups": "before protocol version 10, each group kept its own surplus from losses",
    "uplift-across-islands": "before protocol version 10, unconnected regions shared their uplift",
    "uplift-for-exports": "before protocol version 10, a region alone paid the uplift of its fast starts",
}
"""The codes that nothing raises any more, with their causes. Stored results and users' `accept` may still have them."""


@cache
def all_codes() -> tuple[Code, ...]:
    """Return the codes that the packages declare in their modules `codes`, by name."""
    root = Path(__file__).parent.parent
    files = (file for package in _PACKAGES for file in (root / package).rglob("codes.py"))
    modules = (import_module(".".join(file.relative_to(root).with_suffix("").parts)) for file in files)
    codes = {value for module in modules for value in vars(module).values() if isinstance(value, Code)}
    return tuple(sorted({UNCLASSIFIED, *codes}, key=lambda code: code.name))


def _as_list(given: object) -> object:
    return [given] if isinstance(given, str) else given


def _checked(entries: Sequence[str]) -> tuple[str, ...]:
    """Return the entries of `accept`. Codes without subjects may share an entry, with commas between them."""
    accepted = [part.strip() for entry in entries for part in ([entry] if ":" in entry else entry.split(","))]
    for entry in filter(None, accepted):
        name = entry.partition(":")[0]
        names = [code.name for code in all_codes()]
        if name not in names and name not in RETIRED_CODES:
            raise ValueError(f"there is no diagnostic with the code {name}{suggestion(name, names)}")
    return tuple(filter(None, accepted))


AcceptedCodes = Annotated[tuple[str, ...], BeforeValidator(_as_list), AfterValidator(_checked)]
"""The type of the key `accept` in a file of settings."""


def strictness_of(strict: bool, accept: Sequence[str] | None, keys: Strictness | None = None) -> Strictness:
    """Add the options `--strict` and `--accept` to the `keys` of a file. Raises ConfigurationError.

    Whoever exempts a code wants the other codes checked, so `--accept` implies `--strict`.
    """
    keys = keys or Strictness()
    try:
        accepted = _checked([accept] if isinstance(accept, str) else accept or ())
    except ValueError as error:
        raise ConfigurationError(f"--accept: {error}") from None
    return Strictness(strict or keys.strict or bool(accepted), (*keys.accept, *accepted))
