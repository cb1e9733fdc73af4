"""The refusals of a contract with `pays`, beyond its units. Each function raises ValueError with a remedy."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from itertools import product

from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.contracts.pays import DRAWN, Compiled
from coordinator.extensions.contracts.terms import DAY_FACTS, FACTS, Terms
from coordinator.interval.statements.sites import Site
from topology.grid import ELECTRICITY

_METERED = ("injected_wh", "withdrawn_wh")
_OF_GROUP = ("group_injected_wh", "group_withdrawn_wh")
_OF_MONTH = ("month_injected_wh", "month_withdrawn_wh")
_OF_CALENDAR = ("minute", "hour", "weekday", "day", "month", "year", "baseline_wh", *_OF_MONTH, *DAY_FACTS)
_OF_ELECTRICITY = ("mean_price", "mark_price", "earlier_mark_price")
_SPOT_PRICES = ("price", "bus_price", "mean_price")
_TRIED_PRICES_MICRO_PER_MWH = (3_310_000, 47_310_000, 947_310_000)
_TRIED_WH = 1_234_000
"""The tried numbers are not round, so that no threshold of a contract lies within a small step from them."""


def check_stated(terms: Terms, compiled: Compiled, stated: Collection[str]) -> None:
    """Refuse terms whose amount depends on a key that is not among the `stated` keys, or ignores a resource."""
    is_event = terms.uses("baseline_wh")
    if is_event and not terms.noticed_s:
        raise ValueError("noticed: a baseline counts only days before the customer hears of the event; give that time")
    if terms.uses(*_OF_CALENDAR) and "zone" not in stated:
        raise ValueError("zone: the payment depends on local time; add the zone, such as `zone: Europe/Rome`")
    for key in ("from_bus", "bus"):
        if getattr(terms, key) and not terms.uses(f"{key}_price"):
            raise ValueError(f"{key}: `pays` does not use its price; write {key}_price there, or remove this key")
    if terms.uses("from_bus_price") and not terms.from_bus:
        raise ValueError("from_bus: `pays` uses from_bus_price; name that bus")
    if terms.resources[1:] and not terms.uses(*_OF_GROUP):
        raise ValueError(f"resources: only the first would count; use {' or '.join(_OF_GROUP)}, or one contract each")
    is_for_group = compiled.paid_facts.intersection(_OF_GROUP) and compiled.paid_facts.isdisjoint(_METERED)
    if terms.resources[1:] and is_for_group and "billed" in compiled.paid_facts:
        problem = f"billed refunds only {terms.resources[0]}, so the energy of the others would be paid twice"
        raise ValueError(f"pays: {problem}; write one contract for each meter")
    if (
        compiled.paid_facts & {*_METERED, *_OF_GROUP, DRAWN, "billed"}
        and not is_event
        and "covers_percent" not in stated
    ):
        remedy = "write 100 if the contract replaces the market's price, or 0 if it comes on top, like a fee"
        raise ValueError(f"covers_percent: the market already bills this energy; {remedy}")
    if terms.covers_ppm and not is_event and compiled.paid_facts.isdisjoint((*_SPOT_PRICES, "billed")):
        remedy = "subtract the market's price from yours, as in `(strike - price)`"
        raise ValueError(f"pays: the market also bills the covered energy, so it would be paid twice; {remedy}")


def check_facts(terms: Terms, compiled: Compiled, sites: Sequence[Site]) -> None:
    """Refuse facts that do not fit the sites of the contract's resources."""
    first = terms.resources[0]
    misfits: dict[str, str] = {}
    if sites[0].product != ELECTRICITY:
        reason = f"is that of electricity, but {first} trades {sites[0].product}"
        misfits |= dict.fromkeys(_OF_ELECTRICITY, f"{reason}; use {'bus_price' if sites[0].converts else 'price'}")
    if sites[0].converts:
        reason = f"does not fit the converter {first}"
        misfits |= dict.fromkeys((*_METERED, *_OF_MONTH), f"{reason}; use {DRAWN}, which is its input")
        prices = ("price",) if terms.bus else ("price", "bus_price")
        misfits |= dict.fromkeys(prices, f"{reason}; name the `bus` of its input or output, and use bus_price")
    else:
        misfits[DRAWN] = f"is the input of a converter, but {first} is none; use withdrawn_wh"
    if any(site.converts or site.carrier != sites[0].carrier for site in sites):
        misfits |= dict.fromkeys(_OF_GROUP, "would count a converter or several carriers; write one contract each")
    for fact, problem in misfits.items():
        if fact in compiled.facts:
            raise ValueError(f"pays: {fact} {problem}")


def check_refund(terms: Terms, owner: str) -> None:
    """Refuse a covering contract under which the meter's owner bears the market's price twice, or in reverse.

    The owner bears that price once without a contract, and not at all at a fixed price. Taxes and discounts change
    this count by less than a half. A contract that refunds `billed` may charge any multiple of the price instead.
    """
    if not terms.covers_ppm or terms.baseline_days or owner not in (terms.payer, terms.payee):
        return
    to_owner = 1 if owner == terms.payee else -1
    for fact, price in product(_METERED, _TRIED_PRICES_MICRO_PER_MWH):
        with suppress(FormulaError):
            count = round(1 + to_owner * _passed_on(terms, fact, price))
            if count < 0 or (count > 1 and to_owner * _times_billed(terms, fact, price) != -1):
                problem = f"{owner} owns {terms.resources[0]}, and its energy would be paid twice"
                remedy = "let the buyer be the payer, and subtract the market's price once, as in `(strike - price)`"
                raise ValueError(f"pays: {problem}; {remedy} or `billed + withdrawn_wh * rate`")


def _times_billed(terms: Terms, fact: str, price_micro_per_mwh: int) -> int:
    """Return the factor of `billed` in the payment."""
    values = {**_tried_facts(fact, _TRIED_WH, price_micro_per_mwh), **dict(terms.values)}
    step_micro = 1000
    stepped_micro = evaluate(terms.formula, {**values, "billed": values["billed"] + step_micro})
    return round((stepped_micro - evaluate(terms.formula, values)) / step_micro)


def _passed_on(terms: Terms, fact: str, price_micro_per_mwh: int) -> float:
    """Return how many times the payment contains the market's bill. A step in energy and price finds their product."""
    paid_micro = 0
    billed_micro = 0
    for more_wh, more_price, sign in ((0, 0, 1), (1000, 0, -1), (0, 100_000, -1), (1000, 100_000, 1)):
        facts = _tried_facts(fact, _TRIED_WH + more_wh, price_micro_per_mwh + more_price)
        paid_micro += sign * evaluate(terms.formula, {**facts, **dict(terms.values)})
        billed_micro += sign * facts["billed"]
    return paid_micro / billed_micro


def _tried_facts(fact: str, energy_wh: int, price_micro_per_mwh: int) -> Mapping[str, int]:
    """Return the facts of an hour in which the meter follows its schedule in one direction."""
    net_wh = energy_wh if fact == "injected_wh" else -energy_wh
    return {
        **dict.fromkeys((*FACTS, *DAY_FACTS), 0),
        **dict.fromkeys(("year", "month", "day", "weekday"), 1),
        **dict.fromkeys(_OF_GROUP, 2 * _TRIED_WH),
        **dict.fromkeys(_SPOT_PRICES, price_micro_per_mwh),
        fact: energy_wh,
        "scheduled_wh": net_wh,
        "available_wh": max(net_wh, 0),
        "billed": net_wh * price_micro_per_mwh // 10**6,
        "hour": 12,
        "duration_s": 3600,
        "day_s": 86_400,
    }
