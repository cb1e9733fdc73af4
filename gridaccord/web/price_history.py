"""The prices of a contract of supply over time, each as a sentence with its own dates.

The chain has the prices of invoiced periods, and only those that touch such a period. The prices after a customer's
last invoice are in the supplier's `tariffs.yaml`, from which the next invoice will take them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from itertools import pairwise

from coordinator.extensions.retail.books import COMMUNITY, PRICES, SupplyBooks, key_of
from coordinator.extensions.retail.records import FOREVER_S, Supply
from coordinator.extensions.retail.tariffs import Community, Component, ListedSale, PriceList, Rate
from gridaccord.retail.invoices.gaps import local_text
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.web.ledgers import Json
from gridaccord.web.tariffs import prices_in_words


@dataclass(slots=True)
class _Term:
    text: str
    from_s: int
    until_s: int


def dated_terms(books: SupplyBooks, supply: Supply, settings: TariffFile | None, now_s: int) -> Json:
    """Return the prices at `at_s`, which is now or the nearest moment with known prices, and all others."""
    history = _History(books, supply, settings, now_s)
    at_s = max(supply.from_s, min(now_s, history.until_s - 1))
    terms: list[_Term] = []
    current: list[_Term] = []
    running: dict[tuple[str, int], _Term] = {}
    for from_s, until_s in pairwise(history.changes_s()):
        before, running = running, {}
        repeats = Counter[str]()  # Two components can have the same sentence.
        for text in history.sentences(from_s):
            repeats[text] += 1
            if (term := before.get((text, repeats[text]))) is None:
                terms.append(term := _Term(text, from_s, until_s))
            term.until_s = until_s
            running[text, repeats[text]] = term
        if from_s <= at_s < until_s:
            current = list(running.values())
    earlier = sorted((term for term in terms if term.until_s <= at_s), key=lambda term: -term.until_s)
    groups = {"current": current, "later": [term for term in terms if term.from_s > at_s], "earlier": earlier}
    moments: Json = {"at_s": at_s, "is_today": at_s == now_s}
    return moments | {name: [asdict(term) for term in group] for name, group in groups.items()}


class _History:
    """The price lists and the terms of the community that a contract has had and will have, up to `until_s`."""

    def __init__(self, books: SupplyBooks, supply: Supply, settings: TariffFile | None, now_s: int) -> None:
        self._supply = supply
        self._lists = [PriceList.decode(value) for _, value in books.records.items(key_of(PRICES, supply.supplier))]
        stored = books.records.items(key_of(COMMUNITY, supply.community)) if supply.community else ()
        self._communities = [Community.decode(value) for _, value in stored]
        invoiced_s = max((one.until_s for one in books.invoices(supply.supplier, supply.customer)), default=0)
        self.until_s = supply.until_s
        if settings and supply.tariff in settings.tariffs:
            self._add_file(settings, invoiced_s, now_s)
        elif invoiced_s > supply.from_s:
            self.until_s = min(supply.until_s, invoiced_s)
        traders = {name for prices in self._lists for sale in self._sales(prices) for name in (sale.seller, sale.buyer)}
        supplies = (other for _, other in books.supplies() if other.supplier == supply.supplier) if traders else ()
        self._traders = [other for other in supplies if other.customer in traders]

    def _add_file(self, settings: TariffFile, from_s: int, now_s: int) -> None:
        this_month = settings.month(local_text(now_s, settings.time_zone)[:7])
        rest = replace(this_month, from_s=from_s, until_s=FOREVER_S)
        self._lists = [*(one for one in self._lists if one.from_s < from_s), settings.price_list(rest)]
        if (name := self._supply.community) in settings.communities:
            community = settings.community(name, self._supply.supplier, rest)
            self._communities = [*(one for one in self._communities if one.from_s < from_s), community]

    def _sales(self, prices: PriceList) -> list[ListedSale]:
        return [sale for sale in prices.sales if self._supply.customer in (sale.seller, sale.buyer)]

    def changes_s(self) -> list[int]:
        """Return the start, each time at which a price can change, and the end."""
        tariffs = [tariff for prices in self._lists if (tariff := prices.tariff(self._supply.tariff))]
        components = [part for tariff in tariffs for part in tariff.components]
        components += (part for community in self._communities for part in community.components)
        limited: list[Component | Rate | ListedSale | Supply] = [*components, *self._traders]
        limited += [rate for component in components for rate in component.rates]
        limited += [sale for prices in self._lists for sale in self._sales(prices)]
        vats = [prices.vat for prices in self._lists] + [component.vat for component in components]
        vats += (tariff.credit_vat for tariff in tariffs)
        times_s = {at_s for one in limited for at_s in (one.from_s, one.until_s)}
        times_s |= {rate.from_s for rates in vats for rate in rates}
        times_s |= {prices.from_s for prices in self._lists} | {community.from_s for community in self._communities}
        first_s = self._supply.from_s
        return [first_s, *sorted(at_s for at_s in times_s if first_s < at_s < self.until_s), self.until_s]

    def sentences(self, at_s: int) -> Iterator[str]:
        """Yield a sentence without dates for each price that applies at a time."""
        prices, community = _newest(self._lists, at_s), _newest(self._communities, at_s)
        if prices is None or (tariff := prices.tariff(self._supply.tariff)) is None:
            return
        # A sale ends with the supply of either side.
        supplied = {other.customer for other in self._traders if other.overlaps(at_s, at_s + 1)}
        sales = tuple(sale for sale in self._sales(prices) if {sale.seller, sale.buyer} <= supplied)
        tariff = replace(tariff, rates=(), long_form=_in_force(tariff.components, at_s))
        community = community and replace(community, long_form=_in_force(community.components, at_s))
        yield from prices_in_words(replace(prices, tariffs=(tariff,), sales=sales), community, self._supply, at_s)


def _newest[T: (PriceList, Community)](versions: Sequence[T], at_s: int) -> T | None:
    return next((one for one in reversed(versions) if one.from_s <= at_s), None)


def _in_force(components: Iterable[Component], at_s: int) -> tuple[Component, ...]:
    """Return the components without dates, each with only its rates of a time. Formulas may name one without rates."""
    return tuple(replace(one, rates=_rates_at(one, at_s), from_s=0, until_s=FOREVER_S) for one in components)


def _rates_at(component: Component, at_s: int) -> tuple[Rate, ...]:
    """The first rate that covers a time applies, so a dated rate hides later ones for the same times."""
    rates: list[Rate] = []
    for rate in component.rates:
        is_hidden = any(one.when in ("", rate.when) and {*rate.registers} <= {*one.registers} for one in rates)
        if not is_hidden and max(component.from_s, rate.from_s) <= at_s < min(component.until_s, rate.until_s):
            rates.append(replace(rate, from_s=0, until_s=FOREVER_S))
    return tuple(rates)
