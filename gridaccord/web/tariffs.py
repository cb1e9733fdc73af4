"""A customer's tariff and community, in words. The contracts of a market get their words in `words.js`."""

from __future__ import annotations

from collections.abc import Iterator

from coordinator.economy.supply.books import SupplyBooks
from coordinator.economy.supply.records import SharingKey, Supply
from coordinator.economy.templates import TEMPLATES
from gridaccord.web.verify import decimal, money

_OLD_TARIFF = (
    "billed + withdrawn_wh * (hour >= day_begins && hour < day_ends ? day_price : night_price) / 1000000"
    " - injected_wh * feed_in_price / 1000000 + standing_charge_per_day * duration_s / 86400"
)
FORMULAS = [(_OLD_TARIFF, "tariff"), *((one.formula, name) for name, one in TEMPLATES.items())]
"""The formulas that have words, with their templates. Contracts keep the formula of the release that drafted them."""


def terms_in_words(books: SupplyBooks, supply: Supply, at_s: int) -> Iterator[str]:
    """Yield a sentence for each price that a contract has at a time."""
    prices = books.price_list(supply.supplier, at_s)
    if prices is None or (tariff := prices.tariff(supply.tariff)) is None:
        return

    def per_kwh(price: int) -> str:
        return f"{money(price, prices.currency)} per kWh"

    if supply.community and (community := books.community(supply.community, at_s)):
        yield f"You pay {per_kwh(community.buy_price)} for electricity from the community {community.name}."
        yield {
            SharingKey.BY_USE: "Its members share their surplus every quarter of an hour, in proportion to their use.",
            SharingKey.FIXED: f"You get up to {decimal(supply.share_ppm * 100)} % of its surplus, if you use it.",
            SharingKey.BY_HOUR: "You get an agreed share of its surplus for each hour, if you use it.",
        }[community.key]
        yield f"You receive {per_kwh(community.sell_price)} for your surplus that the community uses."
    for rate in tariff.rates:
        times = (
            f" ({rate.when.title().replace('-', ' to ')})" if rate.when else " at other times" * (len(tariff.rates) > 1)
        )
        yield f"You pay {per_kwh(rate.price)} for electricity from the grid{times}."
    if tariff.feed_in_price:
        yield f"You receive {per_kwh(tariff.feed_in_price)} for your surplus that goes to the grid."
    if tariff.daily_price:
        yield f"You pay a standing charge of {money(tariff.daily_price, prices.currency)} per day."
    if prices.vat_ppm:
        yield f"VAT of {decimal(prices.vat_ppm * 100)} % is added to what you pay."
