"""The check of charts finds each way in which a chart can hide its data."""

from __future__ import annotations

from pathlib import Path

import pytest

from gridaccord.report.page import filled
from gridaccord.report.plot import plot_payments
from tests.gridaccord.web.browser import Browser

pytestmark = pytest.mark.slow

HOURS = [{"interval": f"2030-01-01T0{hour}:00:00+00:00", "duration_s": 3600} for hour in range(2)]
COMPARISON = {
    "intervals": HOURS,
    "step": "interval",
    "regions": ["base", "line"],
    "price": [[30, 40], [35, 35]],
    "cost": [[0.001, 0.004], [0.002, 0.002]],
    "period": "",
    "mix": {},
    **{name: [] for name in ("verified", "notes", "warnings", "figures", "gains", "variants")},
}
LINE = "document.querySelector('#price svg > path')"


@pytest.fixture
def drawn(browser: Browser, tmp_path: Path) -> Browser:
    file = tmp_path / "page.html"
    file.write_text(filled("gridaccord.report.compare", "page.html", COMPARISON), encoding="utf-8")
    browser.open(file.as_uri())
    return browser


def test_sound_charts_pass_and_small_values_have_a_readable_axis(drawn: Browser) -> None:
    assert drawn.charts() == (["Price", "Production cost"], [])
    levels = drawn.run("[...document.querySelectorAll('#cost .axis [text-anchor=end]')].map((one) => one.textContent)")
    assert levels == ["0", "0.001", "0.002", "0.003", "0.004"]


def test_the_plot_of_a_contract_shows_small_payments(browser: Browser, tmp_path: Path) -> None:
    file = tmp_path / "plot.html"
    file.write_text(plot_payments([("tariff", {"01:00": 0.004, "02:00": -0.001})]), encoding="utf-8")
    browser.open(file.as_uri())
    assert browser.charts() == (["Payments"], [])
    assert "0.004000" in browser.run("document.body.textContent")


@pytest.mark.parametrize(
    ("damage", "fault"),
    [
        (f"{LINE}.removeAttribute('stroke')", "a path has no colour"),
        (f"{LINE}.setAttribute('stroke', 'var(--unknown)')", "a path has no colour"),
        (f"{LINE}.setAttribute('stroke-width', 0)", "a path has no colour"),
        (f"{LINE}.setAttribute('opacity', 0)", "a path has no colour"),
        (f"{LINE}.setAttribute('stroke', 'white')", "the values of base are not drawn"),
        (f"{LINE}.setAttribute('d', '')", "the values of base are not drawn"),
        (f"{LINE}.setAttribute('d', 'M60 NaN')", "a number or a colour is missing"),
        (f"{LINE}.setAttribute('d', 'M60 5H90')", "a path lies outside the plot"),
        (f"{LINE}.remove(); {LINE}.remove()", "nothing is drawn"),
        ("document.querySelector('#price .key path').removeAttribute('stroke')", "the legend has no colour for base"),
        (
            "document.querySelectorAll('#price .axis text')[2].textContent = '0'",
            "its axis repeats a number: 0 0 20 30 40",
        ),
    ],
)
def test_a_damaged_chart_is_found(drawn: Browser, damage: str, fault: str) -> None:
    drawn.run(damage)
    assert f"Price: {fault}" in drawn.charts().faults
