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
    "earlier-trade-still-due",
    "feeder-outside-plan",
    "feeder-stores-charged",
    "feeder-stores-save-no-start",
    "headroom-not-in-day-ahead-price",
    "injection-outage-not-secured",
    "link-both-ways",
    "local-pickup-optimum",
    "named-outage-splits-grid",
    "negative-resistance",
    "plan-across-new-terms",
    "plan-from-planned-levels",
    "plan-ignores-grid-series",
    "plan-on-genesis-grid",
    "plan-with-fixed-pickup",
    "price-set-by-rounding",
    "reactive-power-in-price",
    "readings-need-amendments",
    "reservoir-ignored",
    "sizes-idle-line",
    "store-outside-plan",
    "store-price-in-feeder",
    "store-redispatch-gain",
    "stores-inside-limit",
    "surplus-within-groups",
    "uplift-across-islands",
    "uplift-for-exports",
}
"""The codes that nothing raises any more. Stored results and users' `accept` may still have them."""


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
