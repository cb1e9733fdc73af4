"""Lays out the content of an invoice as a PDF on A4. This module needs the extra `invoices`."""

from __future__ import annotations

import io
import unicodedata
from collections.abc import Iterator, Sequence
from functools import cache
from importlib.metadata import distribution
from itertools import groupby
from pathlib import Path
from typing import Any, Literal
from xml.sax.saxutils import escape, quoteattr

from reportlab.graphics.shapes import Drawing, Line, Rect, String
from reportlab.lib.colors import HexColor
from reportlab.lib.enums import TA_CENTER, TA_RIGHT
from reportlab.lib.pagesizes import A4
from reportlab.lib.styles import ParagraphStyle
from reportlab.lib.units import mm
from reportlab.pdfbase.pdfmetrics import registerFont
from reportlab.pdfbase.ttfonts import TTFError, TTFont
from reportlab.pdfgen.canvas import Canvas
from reportlab.platypus import (
    BaseDocTemplate,
    Flowable,
    Frame,
    Image,
    KeepTogether,
    PageBreak,
    PageTemplate,
    Paragraph,
    Table,
)
from reportlab.platypus.doctemplate import LayoutError

from coordinator.extensions.retail.records import Item
from gridaccord.retail.documents.chart import HEIGHT
from gridaccord.retail.documents.content import Content, Days, Link, Part, Phrase, Row, Text
from gridaccord.retail.documents.links import code_of
from gridaccord.retail.invoices.ledger import InvoiceError
from gridaccord.retail.invoices.tariffs import TARIFFS

_MARGIN = 22 * mm
_WIDTH = A4[0] - 2 * _MARGIN
_GAP = 3.5 * mm
_INK = "#18212c"
_SOFT = "#566373"
_RULE = "#d5dce3"
_ESTIMATE = "#fde9ef"
_COLOURS = {
    Item.FROM_GRID: "#a3bdd6",
    Item.FROM_COMMUNITY: "#0b7552",
    Item.TO_COMMUNITY: "#c2690a",
    Item.TO_GRID: "#f5d58c",
    Item.FROM_CONTRACT: "#5b4a9e",
    Item.TO_CONTRACT: "#a83a5b",
}
_LOOKS = {"small": f'size="7" color="{_SOFT}"', "mark": f'size="7" color="#8f1d4f" backColor="{_ESTIMATE}"'}
_ALL = (0, 0), (-1, -1)


class Unprintable(InvoiceError):
    """One invoice cannot be a PDF. The message says why, and what to do."""


@cache
def _font(file: Path) -> TTFont:
    try:
        font = TTFont(str(file).encode().hex(), io.BytesIO(file.read_bytes()))
    except OSError, TTFError:
        raise InvoiceError(f"{TARIFFS}: pages.fonts: {file} cannot be read; give a TrueType file (.ttf)") from None
    registerFont(font)
    return font


class _WholePageTable(Table):
    """Goes on on the next page. A split that keeps the last rows together leaves room, which they must not use."""

    def split(self, width: float, height: float) -> list[Flowable]:
        parts: list[Flowable] = super().split(width, height)
        return [parts[0], PageBreak(), *parts[1:]] if len(parts) > 1 else parts


class Printer:
    """Prints with DejaVu Sans, which comes with matplotlib. Further fonts give the characters that it lacks."""

    def __init__(self, further_fonts: Sequence[Path]) -> None:
        """Raises InvoiceError."""
        shipped = Path(str(distribution("matplotlib").locate_file("matplotlib/mpl-data/fonts/ttf")))
        self._regular = [_font(file) for file in (shipped / "DejaVuSans.ttf", *further_fonts)]
        self._bold = [_font(shipped / "DejaVuSans-Bold.ttf"), *self._regular]

    def pdf(self, content: Content) -> bytes:
        """Raises Unprintable."""

        def number_page(canvas: Canvas, _: object) -> None:
            text = f"{content.title.text} · {content.say('Page')} {canvas.getPageNumber()}"
            line = self._paragraph(text, 7, _SOFT, alignment=TA_RIGHT)
            line.wrapOn(canvas, _WIDTH, _MARGIN)
            line.drawOn(canvas, _MARGIN, 9 * mm)

        stream = io.BytesIO()
        frame = Frame(_MARGIN, 14 * mm, _WIDTH, A4[1] - 29 * mm, 0, 0, 0, 0)
        document = BaseDocTemplate(
            stream,
            pagesize=A4,
            pageTemplates=[PageTemplate(frames=[frame], onPage=number_page)],
            title=content.title.text,
            author=content.sender.text.partition("\n")[0],
            subject="".join(text.text for text in content.subject),
            creator="GridAccord",
            lang=content.say.code,
            initialFontName=self._regular[0].fontName,
        )
        try:
            document.build([*self._head(content), *self._body(content)])
        except LayoutError:
            raise Unprintable("a name, an address or a text is longer than a page; shorten it") from None
        return stream.getvalue()

    def _font_for(self, characters: str, is_bold: bool = False) -> str:
        if any(unicodedata.bidirectional(character) in ("R", "AL") for character in characters):
            raise Unprintable(f"{characters!r} is written from right to left; print the HTML page with a browser")
        for font in self._bold if is_bold else self._regular:
            if all(font.face.charToGlyph.get(ord(character)) or character.isspace() for character in characters):
                return font.fontName
        raise Unprintable(f"no font has {characters!r}; name a TrueType file that has it in {TARIFFS}: pages.fonts")

    def _markup(self, text: Text, is_bold: bool = False) -> str:
        # ReportLab would break a number at a narrow no-break space.
        plain = text.text.replace("\u202f", "\xa0")
        is_bold |= text.look == "strong"
        runs = groupby(plain, {character: self._font_for(character, is_bold) for character in dict.fromkeys(plain)}.get)
        look = _LOOKS.get(text.look, "")
        markup = "".join(f'<font name="{font}" {look}>{escape("".join(run))}</font>' for font, run in runs)
        return markup.replace("\n", "<br/>")

    def _style(self, size: float, colour: str, **more: Any) -> ParagraphStyle:
        font = self._regular[0].fontName
        return ParagraphStyle("", fontName=font, fontSize=size, leading=1.3 * size, textColor=HexColor(colour), **more)

    def _paragraph(
        self, phrase: Phrase | str, size: float = 8, colour: str = _INK, *, is_bold: bool = False, **style: Any
    ) -> Paragraph:
        texts = [Text(phrase)] if isinstance(phrase, str) else phrase
        return Paragraph("".join(self._markup(text, is_bold) for text in texts), self._style(size, colour, **style))

    def _keyed(self, colour: str, phrase: Phrase) -> str:
        return f'<font color="{colour}">■</font>\xa0{"".join(map(self._markup, phrase))}'

    def _grid(self, rows: Sequence[Sequence[Any]], shares: Sequence[float], *style: Any, **options: Any) -> Table:
        """Return a table whose columns have these shares of the page's width."""
        paddings = {"LEFTPADDING": 0, "RIGHTPADDING": 0, "TOPPADDING": 1.5, "BOTTOMPADDING": 1.5}
        usual = {"VALIGN": "TOP", "LEADING": 8, "FONTNAME": self._regular[0].fontName, **paddings}
        commands = [*((name, *_ALL, value) for name, value in usual.items()), *style]
        widths = [share * _WIDTH for share in shares]
        return _WholePageTable([list(row) for row in rows], widths, style=commands, spaceBefore=_GAP, **options)

    def _head(self, content: Content) -> Iterator[Flowable]:
        name, _, details = content.sender.text.partition("\n")
        sender = [self._paragraph(name, 10.5, is_bold=True), self._paragraph(details, 7.5, _SOFT)]
        title = [
            self._paragraph([content.title], 16, is_bold=True, alignment=TA_RIGHT),
            self._paragraph(content.subject, 8, _SOFT, alignment=TA_RIGHT),
            self._paragraph(content.draft, 8, "#b3261e", is_bold=True, alignment=TA_RIGHT),
        ]
        facts = [[self._paragraph(label, 8, _SOFT), self._paragraph([text])] for label, text in content.facts.items()]
        parties = [self._paragraph(content.recipient, 9.5, rightIndent=_GAP), self._grid(facts, (0.16, 0.36))]
        # The heights put the address behind the window of an envelope.
        yield self._grid([[sender, title], parties], (0.48, 0.52), minRowHeights=(33 * mm, 24 * mm))

    def _body(self, content: Content) -> Iterator[Flowable]:
        if content.opening:
            yield self._paragraph(content.opening, spaceBefore=_GAP)
        due = [self._paragraph([content.verdict]), self._paragraph([content.due], 14, is_bold=True)]
        paddings = [(f"{side}PADDING", *_ALL, 8) for side in ("LEFT", "RIGHT", "TOP", "BOTTOM")]
        box = ("BACKGROUND", *_ALL, "#eef3f7"), ("VALIGN", *_ALL, "MIDDLE"), *paddings
        yield self._grid([[due, [*map(self._paragraph, content.request)]]], (0.32, 0.68), *box, cornerRadii=[6] * 4)
        if content.shares:
            shares = [self._share(heading, parts) for heading, parts in content.shares.items()]
            yield self._grid([shares], (0.53, 0.47)[: len(shares)], hAlign="LEFT")
        yield from map(self._table, content.tables)
        yield from (self._paragraph(note, 7, _SOFT, spaceBefore=_GAP / 2) for note in content.notes)
        if content.days:
            yield self._days(content.days)
        if content.closing:
            yield self._paragraph(content.closing, spaceBefore=_GAP)
        if content.link:
            yield self._link(content.link)

    def _share(self, heading: str, parts: Sequence[Part]) -> list[Flowable]:
        bar = Drawing(0.47 * _WIDTH, 13)
        left = 0.0
        for part in parts:
            width = bar.width * abs(part.energy_wh) / (sum(abs(other.energy_wh) for other in parts) or 1)
            bar.add(_box(left, 3, width, 7, _COLOURS[part.item]))
            left += width
        labels = (Paragraph(self._keyed(_COLOURS[part.item], part.label), self._style(8, _INK)) for part in parts)
        return [self._paragraph(heading, is_bold=True), bar, *labels]

    def _table(self, rows: Sequence[Row]) -> Table:
        shares = (0.45, 0.18, 0.2, 0.17) if len(rows[0].cells) == 4 else (0.3, 0.35, 0.35)
        cells = []
        style: list[Any] = []
        for place, row in enumerate(rows):
            size, colour = (7, _SOFT) if row.kind == "head" else (8, _INK)
            first, *others = (
                self._paragraph(cell, size, colour, is_bold=row.kind == "total", alignment=TA_RIGHT if column else 0)
                for column, cell in enumerate(row.cells)
            )
            spanned = len(shares) - len(row.cells)
            cells.append([first, *[""] * spanned, *others])
            whole = (0, place), (-1, place)
            if spanned:
                style.append(("SPAN", (0, place), (spanned, place)))
            if row.kind == "head":
                style += [("LINEBELOW", *whole, 0.5, _RULE), ("TOPPADDING", *whole, 6 if place else 0)]
            elif row.kind != "line":
                style.append(("LINEABOVE", *whole, 0.7, _INK if row.kind == "total" else _RULE))
        return self._grid(cells, shares, *style, repeatRows=1, rowSplitRange=(3, -4))

    def _days(self, days: Days) -> Flowable:
        scale = 0.55
        axis = 28
        top = HEIGHT * scale + 12
        step = (_WIDTH - axis) / len(days.columns)
        drawing = Drawing(_WIDTH, top + 7)

        def label(x: float, y: float, text: str, anchor: Literal["start", "middle", "end"]) -> None:
            font = self._font_for(text)
            drawing.add(String(x, y, text, fontName=font, fontSize=6, fillColor=HexColor(_SOFT), textAnchor=anchor))

        for place, column in enumerate(days.columns):
            if column.is_estimated:
                drawing.add(_box(axis + place * step, 10, step, top - 8, _ESTIMATE))
            if column.label:
                label(axis + (place + 0.5) * step, 3, column.label, "middle")
        for level, text in days.chart.lines:
            y = top - level * scale
            drawing.add(
                Line(axis, y, _WIDTH, y, strokeColor=HexColor(_SOFT if text == "0" else _RULE), strokeWidth=0.4)
            )
            label(axis - 4, y - 2, text, "end")
        for place, bars in enumerate(days.chart.days):
            for bar in bars:
                y = top - (bar.top + bar.height) * scale
                drawing.add(_box(axis + (place + 0.14) * step, y, 0.72 * step, bar.height * scale, _COLOURS[bar.item]))
        keys = [*((_COLOURS[item], text) for item, text in days.legend.items()), (_ESTIMATE, days.estimates)]
        legend = " \xa0 ".join(self._keyed(colour, [Text(text)]) for colour, text in keys if text)
        heading = self._paragraph(days.heading, is_bold=True, spaceBefore=_GAP)
        return KeepTogether([heading, drawing, Paragraph(legend, self._style(7, _SOFT, alignment=TA_CENTER))])

    def _link(self, link: Link) -> Table:
        picture = io.BytesIO()
        code_of(link.address).save(picture, kind="png", scale=6, border=0)
        purpose, address, caution = (self._markup(Text(text)) for text in (link.purpose, link.address, link.caution))
        markups = purpose, f"<a href={quoteattr(link.address)}><u>{address}</u></a>", caution
        lines = (Paragraph(markup, self._style(7, _SOFT, spaceBefore=2)) for markup in markups)
        row = [Image(picture, 19 * mm, 19 * mm), [self._paragraph(link.heading, is_bold=True), *lines]]
        return self._grid([row], (0.15, 0.85), ("LINEABOVE", *_ALL, 0.5, _RULE), ("TOPPADDING", *_ALL, 8))


def _box(x: float, y: float, width: float, height: float, colour: str) -> Rect:
    style: dict[str, Any] = {"fillColor": HexColor(colour), "strokeColor": None}
    return Rect(x, y, width, height, **style)
