"""All that an invoice shows, in its customer's language. The HTML page and the PDF only lay this out."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, timedelta
from typing import Literal, NamedTuple

from coordinator.extensions.retail.records import Invoice, Item, months_of
from gridaccord.audit.verify import ITEMS, MONTHS, SLOT
from gridaccord.retail.documents.accounting import local_day
from gridaccord.retail.documents.chart import Chart, chart_of
from gridaccord.retail.documents.language import Language
from gridaccord.retail.documents.proving import figures_of
from gridaccord.retail.invoices.customers import Address
from gridaccord.retail.invoices.tariffs import SupplierSettings, TariffFile

Look = Literal["span", "strong", "small", "mark"]
WE_COLLECT = "We collect the open amount by direct debit, on {date} or later."
_SOURCES = (Item.FROM_CONTRACT, Item.FROM_COMMUNITY, Item.FROM_GRID)
_SINKS = (Item.TO_CONTRACT, Item.TO_COMMUNITY, Item.TO_GRID)


class Text(NamedTuple):
    """Plain text. If it comes from the chain, `figure` is the name by which verifiers compare it with the proof."""

    text: str
    look: Look = "span"
    figure: str = ""


Phrase = list[Text]


class Row(NamedTuple):
    """A row of a table. If it has fewer cells than the table, the first one is wider."""

    cells: list[Phrase]
    kind: Literal["head", "line", "sum", "total"] = "line"


class Part(NamedTuple):
    item: Item
    energy_wh: int
    label: Phrase


class Column(NamedTuple):
    """A day in the chart."""

    label: str
    energies: Text
    is_estimated: bool


class Days(NamedTuple):
    heading: str
    chart: Chart
    columns: list[Column]
    legend: dict[Item, str]
    estimates: str


class Link(NamedTuple):
    address: str
    heading: str
    purpose: str
    caution: str


@dataclass(frozen=True)
class Content:
    """The parts of a page from top to bottom. Empty ones are left out."""

    say: Language
    draft: str
    sender: Text
    title: Text
    subject: Phrase
    recipient: str
    facts: dict[str, Text]
    opening: str
    verdict: Text
    due: Text
    request: list[Phrase]
    shares: dict[str, list[Part]]
    tables: list[list[Row]]
    notes: list[Phrase]
    days: Days | None
    closing: str
    link: Link | None


def mandate_text(say: Language, address: Address, supplier: SupplierSettings) -> str:
    parts = (say("Mandate"), address.mandate), (say("creditor ID"), supplier.creditor_id)
    return ", ".join(f"{name} {value}" for name, value in parts if value) + "."


def is_collected(invoice: Invoice, address: Address) -> bool:
    """Return whether an invoice announces a direct debit."""
    return bool(address.mandate) and invoice.currency == "EUR" and invoice.due > 0 and not invoice.cancels


def due_day(invoice: Invoice, settings: TariffFile) -> date:
    return local_day(invoice, invoice.issued_s) + timedelta(settings.pay_within_days)


def content_of(
    invoice: Invoice, address: Address, settings: TariffFile, say: Language, link: str = "", *, is_draft: bool = False
) -> Content:
    """Return the content of an invoice or a credit note. `link` opens the customer's page."""
    parts = _Parts(invoice, say, is_draft)
    about_link = (
        say("Your page"),
        say("Scan the code to see your invoices and payments, and who may read your meter."),
        say("Whoever has this link can act for you there. Cover it before you pass this page on."),
    )
    return Content(
        say=say,
        draft=say("This is a draft, and not an invoice. Do not pay it.") if is_draft else "",
        sender=parts.figure("sender"),
        title=parts.figure("title"),
        subject=parts.phrase("Electricity, {period}", period=parts.figure("month")),
        recipient=f"{address.name}\n{address.address}".strip(),
        facts=parts.facts(address),
        opening=say.texts["opening"],
        verdict=parts.figure("verdict"),
        due=parts.figure("due"),
        request=list(parts.request(address, settings)),
        shares={} if invoice.cancels else parts.shares(),
        tables=[table for table in (list(parts.amounts()), parts.registers()) if table],
        notes=list(parts.notes()),
        days=None if invoice.cancels else parts.days(),
        closing=say.texts["closing"],
        link=Link(link, *about_link) if link else None,
    )


class _Parts:
    def __init__(self, invoice: Invoice, say: Language, is_draft: bool) -> None:
        self._invoice = invoice
        self._say = say
        self._figures = figures_of(invoice, say)
        if is_draft:
            self._figures["title"] = say("Draft")

    def figure(self, name: str, look: Look = "span") -> Text:
        return Text(self._figures[name], look, name)

    def phrase(self, english: str, **values: Text) -> Phrase:
        pieces = SLOT.split(self._say.words.get(english, english))
        return [values[piece] if place % 2 else Text(piece) for place, piece in enumerate(pieces) if piece]

    def facts(self, address: Address) -> dict[str, Text]:
        names = {"Date": "issued", "Period": "period", "Customer": "customer", "Meter": "meters"}
        facts = {self._say(label): self.figure(name) for label, name in names.items()}
        meters = {line.meter for line in self._invoice.lines}
        places = [*dict.fromkeys(place for meter, place in dict(address.places).items() if meter in meters)]
        if places not in ([], [address.address]):
            facts[self._say("Place of supply")] = Text("; ".join(", ".join(place.splitlines()) for place in places))
        return facts

    def request(self, address: Address, settings: TariffFile) -> Iterator[Phrase]:
        invoice = self._invoice
        if self._figures["relation"]:
            yield [self.figure("relation", "strong")]
        if invoice.cancels:
            yield self.phrase("The two add up to zero. Your payments stay on your account.")
            return
        if invoice.due <= 0:
            yield self.phrase("You need not pay anything for this invoice.")
            return
        day = Text(self._say.date(due_day(invoice, settings)), "strong")
        if is_collected(invoice, address):
            yield self.phrase(WE_COLLECT, date=day)
            yield [Text(mandate_text(self._say, address, settings.supplier))]
            return
        yield self.phrase("Please pay by {date}, with the reference “{title}”.", date=day, title=self.figure("title"))
        if self._figures["iban"]:
            yield [Text("IBAN "), self.figure("iban", "strong")]
        if text := self._say.texts["payment"]:
            yield [Text(text)]
        if invoice.replaces:
            yield self.phrase("Deduct any payment for the old invoice that is not shown here.")

    def shares(self) -> dict[str, list[Part]]:
        sides = {"Where your electricity came from": _SOURCES, "Where your surplus went": _SINKS}
        shares = {self._say(heading): [*map(self._part, self._flows(items))] for heading, items in sides.items()}
        return {heading: parts for heading, parts in shares.items() if parts}

    def _flows(self, items: tuple[Item, ...]) -> dict[Item, str]:
        return {item: self._say(ITEMS[item].lower()) for item in items if f"energy.{item}" in self._figures}

    def _part(self, item: Item) -> Part:
        label = [self.figure(f"energy.{item}", "strong"), Text(f" {self._say(ITEMS[item].lower())}")]
        if item is Item.FROM_COMMUNITY and "share" in self._figures:
            label += [Text(" ("), self.figure("share"), Text(")")]
        return Part(item, self._invoice.energy_wh(item), label)

    def amounts(self) -> Iterator[Row]:
        items = [line.item for line in self._invoice.lines]
        credits = [self._line(place) for place, item in enumerate(items) if item in _SINKS]
        yield Row([*map(self.phrase, ("Item", "Quantity", "Price without VAT", "Amount"))], "head")
        yield from (self._line(place) for place, item in enumerate(items) if item.is_charge)
        yield Row([self.phrase("Charges without VAT"), [self.figure("charges")]], "sum")
        if not self._invoice.taxes:
            yield Row(
                [self.phrase("VAT of {rate} on these charges", rate=self.figure("vat_rate")), [self.figure("vat")]]
            )
        if credits:
            yield Row([self.phrase("Electricity that you sold, without VAT")], "head")
            yield from credits
        for place in range(len(self._invoice.taxes)):
            rate, net, vat = (self.figure(f"tax.{place}.{name}") for name in ("rate", "net", "vat"))
            label = self.phrase("VAT of {rate} on {amount}", rate=rate, amount=net)
            yield Row([label, [vat]], "sum" if credits and not place else "line")
        yield from (self._line(place) for place, item in enumerate(items) if item in (Item.SETTLED, Item.ROUNDING))
        yield Row([self.phrase("Total"), [self.figure("total")]], "total")
        if self._invoice.paid:
            yield Row([self.phrase("Already paid"), [self.figure("paid")]])
            yield Row([[self.figure("verdict")], [self.figure("due")]], "total")

    def _line(self, place: int) -> Row:
        item = [self.figure(f"{place}.item"), Text(" "), self.figure(f"{place}.terms", "small")]
        for name, lead in (("dates", "\n"), ("vat", f", {self._say('VAT')} ")):
            if self._figures[f"{place}.{name}"]:
                item += [Text(lead, "small"), self.figure(f"{place}.{name}", "small")]
        quantity = [self.figure(f"{place}.quantity")]
        if self._figures[f"{place}.estimated"]:
            quantity += [Text("\n"), self.figure(f"{place}.estimated", "mark")]
        return Row([item, quantity, [self.figure(f"{place}.price")], [self.figure(f"{place}.amount")]])

    def registers(self) -> list[Row]:
        def reading(name: str) -> Phrase:
            return [self.figure(f"{name}_day", "small"), Text(" \xa0"), self.figure(name)]

        names = [f"register.{place}" for place in range(len(self._invoice.registers)) if not self._invoice.cancels]
        rows = [
            Row([[self.figure(f"{name}.name")], reading(f"{name}.first"), reading(f"{name}.last")]) for name in names
        ]
        return [Row([*map(self.phrase, ("Meter", "First reading", "Last reading"))], "head"), *rows] if rows else []

    def notes(self) -> Iterator[Phrase]:
        if self._invoice.saved:
            yield [self.figure("saved", "strong")]
        if (text := self._say.texts["feed_in"]) and any(line.item in _SINKS for line in self._invoice.lines):
            yield [Text(text)]
        if self._invoice.is_estimated and not self._invoice.cancels:
            cause = self._say("Some readings were missing or not measured.")
            promise = self._say("If measured ones change the sum, you get a credit note and a new invoice.")
            yield [Text(self._say("Estimated"), "mark"), Text(f" {cause} {promise}")]

    def days(self) -> Days:
        invoice = self._invoice
        months = months_of(invoice.month)
        first = date.fromisoformat(f"{months[0]}-01")
        columns = []
        for place, energies in enumerate(invoice.days):
            day = first + timedelta(place)
            if len(months) == 1:
                label = f"{day.day}{'*' * energies.is_estimated}"
            else:
                label = self._say(MONTHS[day.month - 1][:3].lower()) if day.day == 15 else ""
            columns.append(Column(label, self.figure(f"day.{place + 1}"), energies.is_estimated))
        chart = chart_of(invoice.days)
        chart = Chart(chart.days, [(level, self._say.number(text)) for level, text in chart.lines])
        estimates = "* " * (len(months) == 1) + self._say("with estimates") if invoice.is_estimated else ""
        return Days(self._say("Day by day, in kWh"), chart, columns, self._flows(_SOURCES + _SINKS), estimates)
