"""A customer's tariff and community, in words. The contracts of a market get their words in `words.js`."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from zoneinfo import ZoneInfo

from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.records import FOREVER_S, Item, Supply
from coordinator.extensions.retail.tariffs import MARKET, Community, Component, PriceList, Rate, SharingKey, VatRates
from gridaccord.audit.verify import decimal, money
from gridaccord.web.formula_words import formula_in_words

_OLD_TARIFF = (
    "billed + withdrawn_wh * (hour >= day_begins && hour < day_ends ? day_price : night_price) / 1000000"
    " - injected_wh * feed_in_price / 1000000 + standing_charge_per_day * duration_s / 86400"
)
_OLD_SALE = "(injected_wh < group_withdrawn_wh ? injected_wh : group_withdrawn_wh) * (strike - bus_price) / 1000000"
_RELEASED = [(_OLD_TARIFF, "tariff"), (_OLD_SALE, "peer_to_peer"), (_OLD_SALE.replace(" ", ""), "peer_to_peer")]
FORMULAS = [*_RELEASED, *((formula, name) for name, one in TEMPLATES.items() for formula in one.formulas)]
"""The formulas that have words, with their templates. Contracts keep the formula of the release that drafted them."""
_SENTENCES = {
    Item.FROM_COMMUNITY: "You pay {price} per kWh for electricity from the community {community}",
    Item.TO_COMMUNITY: "You receive {price} per kWh for your surplus that the community uses",
    Item.FROM_GRID: "You pay {price} per kWh for electricity from the grid",
    Item.USED: "You pay {price} per kWh for all electricity that you use",
    Item.TO_GRID: "You receive {price} per kWh for your surplus that goes to the grid",
    Item.DAYS: "You pay a standing charge of {price} per day",
    Item.MONTHS: "You pay {price} per month",
    Item.PEAK: "You pay {price} per kW of each month's highest power",
}


def prices_in_words(prices: PriceList, community: Community | None, supply: Supply, at_s: int) -> Iterator[str]:
    if (tariff := prices.tariff(supply.tariff)) is None:
        return

    for sale in (sale for sale in prices.sales if sale.from_s <= at_s < sale.until_s):
        price = money(sale.price, prices.currency)
        if sale.buyer == supply.customer:
            yield f"You pay {price} per kWh for the surplus that you buy from {sale.seller}."
        if sale.seller == supply.customer:
            yield f"You receive {price} per kWh for the surplus that you sell to {sale.buyer}."
    components = community.components if community else ()
    if tariff.is_counted:
        # Formulas read the lines above them, so the order matters.
        for component in tariff.components:
            result = formula_in_words(component.formula, tariff.components) if component.formula else ""
            yield from (_sentence(component, rate, supply, prices, at_s, result) for rate in component.rates)
    else:
        components = (*tariff.components, *components)
    for item in _SENTENCES:
        for component in (component for component in components if component.item is item):
            yield from (_sentence(component, rate, supply, prices, at_s) for rate in component.rates)
        if community and item is Item.FROM_COMMUNITY:
            yield _sharing(community.key, supply)
    for rates, side in ((prices.vat, "pay"), (tariff.credit_vat, "receive")):
        if (percent := _percent(rates, at_s)) != "0":
            yield f"VAT of {percent} % is added to what you {side}."


def _sharing(key: SharingKey, supply: Supply) -> str:
    return {
        SharingKey.BY_USE: "Its members share their surplus every quarter of an hour, in proportion to their use.",
        SharingKey.FIXED: f"You get up to {decimal(supply.share_ppm * 100)} % of its surplus, if you use it.",
        SharingKey.BY_HOUR: "You get an agreed share of its surplus for each hour, if you use it.",
        SharingKey.BY_OPERATOR: "The operator of your meter determines your share.",
    }[key]


def _percent(rates: VatRates, at_s: int) -> str:
    return decimal(100 * next((rate.vat_ppm for rate in reversed(rates) if rate.from_s <= at_s), 0))


def _sentence(component: Component, rate: Rate, supply: Supply, prices: PriceList, at_s: int, result: str = "") -> str:
    """Return the sentence of a rate. `result` is the component's formula in words."""
    price = money(rate.price, prices.currency)
    if rate.series:
        source = "the market's price" if rate.series.startswith(MARKET) else "the listed price of the time"
        if rate.scale_ppm != PPM:
            source = f"{decimal(100 * rate.scale_ppm)} % of {source}"
        margin = f" {'plus' if rate.price > 0 else 'less'} {money(abs(rate.price), prices.currency)}"
        price = source + (margin if rate.price else "")
        for word, limit in (("at least", rate.at_least), ("at most", rate.at_most)):
            price += "" if limit is None else f" ({word} {money(limit, prices.currency)})"
    text = _SENTENCES[component.item].format(price=price, community=supply.community)
    if result and component.item is Item.MONTHS:
        text = f"Each month, your invoice adds {result}"
    elif result and not rate.price:
        text = f"Each month, this counts {result}, free of charge"
    elif result:
        unit = "kWh" if component.item.is_energy else "kW"
        text = f"Each month, you {'pay' if component.item.is_charge else 'receive'} {price} per {unit} for {result}"
    if rate.when:
        text += f" ({rate.when.title().replace('-', ' to ')})"
    elif any(other.when for other in component.rates):
        text += " at other times"
    dates_s = {"from": max(rate.from_s, component.from_s), "before": min(rate.until_s, component.until_s)}
    for word, date_s in dates_s.items():
        if 0 < date_s < FOREVER_S:
            text += f", {word} {datetime.fromtimestamp(date_s, ZoneInfo(prices.time_zone)).date()}"
    if component.vat:
        text += f", with its own VAT of {_percent(component.vat, at_s)} %"
    return f"{component.name}: {text}." if component.name else f"{text}."
