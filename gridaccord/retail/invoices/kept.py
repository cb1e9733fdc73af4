"""Decides which of today's prices and rates of VAT reach an invoiced period.

Only an entry that states a date for the period does. An entry without one is today's value, also if it ends because a
later entry follows it.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from coordinator.extensions.retail.records import FOREVER_S, Item, Month
from coordinator.extensions.retail.tariffs import IMPORT_ITEMS, Component, VatRates
from gridaccord.retail.invoices.components import Terms, seconds_of, vat_in
from gridaccord_base.grouping import grouped


class _Entry(NamedTuple):
    """A price with its formula, or a rate of VAT, and the time in which it applies."""

    value: Hashable
    from_s: int
    until_s: int = FOREVER_S


def _has_changed(invoiced: set[_Entry], stated: set[_Entry], listed: Collection[Hashable]) -> bool:
    """Return whether a period has a new dated entry, or one of its own is now `listed` with other dates."""
    return bool(stated - invoiced) or any(entry.value in listed for entry in invoiced - stated)


def merged_vat(kept: VatRates, today: VatRates, month: Month) -> VatRates:
    """Return the rates of an invoiced period. They are today's if that makes no difference."""

    def dated(rates: VatRates) -> set[_Entry]:
        return {_Entry(rate.vat_ppm, rate.from_s) for rate in vat_in(rates, month) if rate.from_s}

    def in_effect(rates: VatRates) -> list[tuple[int, int]]:
        return [(max(rate.from_s, month.from_s), rate.vat_ppm) for rate in vat_in(rates, month)]

    listed = [rate.vat_ppm for rate in today if rate.from_s]
    if not vat_in(today, month) or not _has_changed(dated(kept), dated(today), listed):
        merged = kept
    elif kept and kept[0].from_s == today[0].from_s == 0:
        merged = (kept[0], *today[1:])
    else:
        merged = today
    return today if in_effect(merged) == in_effect(today) and (vat_in(today, month) or not today) else merged


def by_name(components: Sequence[Component]) -> dict[tuple[Item, str], list[Component]]:
    return grouped(((component.item, component.name), component) for component in components)


def merged_components(
    kept: Sequence[Component],
    today: Sequence[Component],
    settings: Terms,
    month: Month,
    zone: str,
    later: Sequence[Component] = (),
) -> Sequence[Component]:
    """Return the components of an invoiced period. `later` are those of the invoiced periods after it.

    Item and name say which of today's components stands for a kept one.
    """
    before, now, listed, after = map(by_name, (kept, today, settings.records(zone), later))
    groups = {}
    for name in before | now:
        ends_s = {seconds_of(day, zone, FOREVER_S) for item, text, day in settings.ends() if (item, text) == name}
        starts_s = (entry.from_s for entry in _entries(after.get(name, [])) if entry.from_s >= month.until_s)
        group = _Group(month, ends_s, min(starts_s, default=FOREVER_S))
        groups[name] = group.merged(before.get(name, []), now.get(name, []), listed.get(name, []))
    # A new sheet of prices gives its date also to those that have not changed.
    first_s = {name: min(entry.from_s for entry in _entries(listed[name])) for name in before.keys() & listed.keys()}
    sheets_s = {start_s for name, start_s in first_s.items() if groups[name] and start_s >= month.until_s}
    groups |= {name: before[name] for name, start_s in first_s.items() if start_s in sheets_s}
    # After a change of names, following only the dated half would charge twice, or not at all.
    is_renamed = any(
        bool(groups[gone]) == bool(groups[come]) and _basis(gone[0]) == _basis(come[0])
        for gone in before.keys() - now.keys()
        for come in now.keys() - before.keys()
    )
    merged = [component for group in groups.values() for component in group]
    if any(component.is_counted for component in merged):
        merged = _in_order(merged, kept, today)
    has_import = [any(component.item in IMPORT_ITEMS for component in side) for side in (kept, merged)]
    return kept if is_renamed or has_import == [True, False] else merged


def _in_order(merged: Sequence[Component], kept: Sequence[Component], today: Sequence[Component]) -> list[Component]:
    """Keep the invoiced order, since formulas read the lines above them. A new component follows today's neighbour."""
    key_of = attrgetter("item", "name", "from_s")
    order = list(map(key_of, kept))
    place = 0
    for key in map(key_of, today):
        if key not in order:
            order.insert(place, key)
        place = order.index(key) + 1
    return sorted(merged, key=lambda component: order.index(key_of(component)))


class _Group(NamedTuple):
    """Merges the components of one name. `ends_s` are the times that the file gives them as `until`.

    `succeeded_s` is the date of the next invoiced price. A price with a later date has come back, and has not moved.
    """

    month: Month
    ends_s: Collection[int]
    succeeded_s: int

    def merged(self, old: list[Component], new: list[Component], listed: list[Component]) -> list[Component]:
        dated = filter(self._is_dated, _entries(listed))
        dated_prices = {entry.value for entry in dated if entry.from_s <= self.succeeded_s}
        if not new:
            is_withdrawn = not listed or any(entry.value in dated_prices for entry in _entries(old))
            return [] if is_withdrawn and any(component.is_dated for component in old) else old
        if not all(component.rates for component in new):
            return old
        has_changed = _has_changed(self._dated(old), self._dated(new), dated_prices)
        chosen = [self._with_kept_prices(component, old) for component in new] if has_changed else old
        merged = [self._with_vat(component, old, new) for component in chosen]
        return new if self._in_effect(merged) == self._in_effect(new) else merged

    def _is_dated(self, entry: _Entry) -> bool:
        return entry.from_s > 0 or entry.until_s in self.ends_s

    def _dated(self, components: Sequence[Component]) -> set[_Entry]:
        dated = filter(self._is_dated, _entries(components))
        return {entry._replace(until_s=min(entry.until_s, self.month.until_s)) for entry in dated}

    def _in_effect(self, components: Sequence[Component]) -> list[object]:
        terms_of = attrgetter("vat", "holidays", "formula", "known_as")
        return [
            (value, max(from_s, self.month.from_s), min(until_s, self.month.until_s), terms_of(component))
            for component in components
            for value, from_s, until_s in _entries([component])
        ]

    def _with_kept_prices(self, component: Component, old: Sequence[Component]) -> Component:
        """Give each rate without dates the price with which its times of day were invoiced."""
        undated = [rate for kept in old if not kept.from_s for rate in kept.rates if not rate.from_s]
        twins = {(rate.when, rate.registers): rate for rate in undated}
        rates = (
            rate
            if self._is_dated(entry)
            else replace(twins.get((rate.when, rate.registers), rate), until_s=rate.until_s)
            for rate, entry in zip(component.rates, _entries([component]), strict=True)
        )
        invoiced = next((kept for kept in old if kept.from_s == component.from_s == 0), component)
        return replace(component, rates=tuple(rates), formula=invoiced.formula)

    def _with_vat(self, component: Component, old: Sequence[Component], new: Sequence[Component]) -> Component:
        kept, today = (
            next((other.vat for other in side if other.from_s == component.from_s), component.vat)
            for side in (old, new)
        )
        return replace(component, vat=merged_vat(kept, today, self.month))


def _entries(components: Sequence[Component]) -> Iterator[_Entry]:
    for component in components:
        for rate in component.rates:
            price = replace(rate, from_s=0, until_s=FOREVER_S), component.formula if component.from_s else None
            yield _Entry(price, max(component.from_s, rate.from_s), min(component.until_s, rate.until_s))


def _basis(item: Item) -> Item:
    """Items that can stand in for each other count as one."""
    return {Item.USED: Item.FROM_GRID, Item.MONTHS: Item.DAYS}.get(item, item)
