"""Draws the payments of contracts as bar charts in an SVG file, for `gridaccord contract try`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape

_LEFT_PX, _TOP_PX, _WIDTH_PX, _HEIGHT_PX, _CHART_PX = 110, 40, 760, 180, 260


def plot_payments(charts: Sequence[tuple[str, Mapping[str, float]]]) -> str:
    """Return an SVG image of the charts, one below the other.

    Each chart has a title and at least one payment. Payments are keyed by the start of their interval.
    """
    size = f'width="{_LEFT_PX + _WIDTH_PX + 20}" height="{_CHART_PX * len(charts)}"'
    look = 'role="img" aria-label="Payments" style="font: 13px sans-serif; background: white"'
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" {size} {look}>']
    for number, chart in enumerate(charts):
        parts += [f'<g transform="translate({_LEFT_PX} {_TOP_PX + number * _CHART_PX})">', *_chart(*chart), "</g>"]
    return "\n".join((*parts, "</svg>\n"))


def _chart(title: str, payments: Mapping[str, float]) -> Iterator[str]:
    highest, lowest = max(0, *payments.values()), min(0, *payments.values())
    scale, step_px = _HEIGHT_PX / (highest - lowest or 1), _WIDTH_PX / len(payments)
    decimals = 6 if 0 < highest - lowest < 1 else 2
    yield f'<text y="-16" font-weight="bold">{escape(title)}</text>'
    for level in sorted({lowest, 0, highest}):
        y_px = (highest - level) * scale
        yield f'<path d="M0 {y_px:.1f}h{_WIDTH_PX}" stroke="#bbb" class="rule"/>'
        yield f'<text x="-8" y="{y_px + 4:.1f}" text-anchor="end" class="level">{level:,.{decimals}f}</text>'
    for number, (time, amount) in enumerate(payments.items()):
        place = f'x="{number * step_px:.2f}" y="{(highest - max(0, amount)) * scale:.1f}"'
        size, colour = (
            f'width="{0.9 * step_px:.2f}" height="{abs(amount) * scale:.1f}"',
            "#37a" if amount > 0 else "#c63",
        )
        yield f'<rect {place} {size} fill="{colour}"><title>{time}: {amount:,.{decimals}f}</title></rect>'
    yield f'<text y="{_HEIGHT_PX + 20}">{min(payments)} UTC</text>'
    yield f'<text x="{_WIDTH_PX}" y="{_HEIGHT_PX + 20}" text-anchor="end">{max(payments)} UTC</text>'
