"""Prices as people write and download them: the right values, or a message that names the cause."""

from __future__ import annotations

import numpy as np
import pytest

from coordinator.extensions.retail.series import step_means
from coordinator.extensions.retail.tariffs import NO_PRICE
from gridaccord.retail.invoices.components import RateSettings
from gridaccord.retail.invoices.price_files import read_prices
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord_base.errors import GridAccordError
from tests.gridaccord.retail.invoices.priced import hours, write_tariff


def first_quarters_per_mwh(folder, text, **keys):
    (folder / "p.csv").write_text(text, "utf-8")
    spans = read_prices(folder, RateSettings(price="p.csv", **keys), "Europe/Vienna").spans
    means = step_means(spans, int(hours()[0].timestamp()) + 900 * np.arange(9))
    return [None if price == NO_PRICE else price / 1e6 for price in means]


@pytest.mark.parametrize(
    "text",
    [
        "start,price\n2025-01-01 01:00,-0.005\n2025-01-01 00:00,0.1105\n2025-01-01 00:00,0.1105",
        "2025-01-01T00:00+01:00,0.1105\n2025-01-01T01:00+01:00,-0.005",
        "Spot\n\nDatum;Uhrzeit;Preis ct/kWh\n01.01.2025;00:00;11,05\n01.01.2025;01:00;-0,5",
        "Datum von;Datum bis;AT [€/MWh]\n01.01.2025 00:00;01.01.2025 01:00;110,5\n01.01.2025 01:00;01.01.2025 02:00;-5",
        "MTU (UTC),Price [EUR/MWh]\n31.12.2024 23:00 - 01.01.2025 00:00,110.5\n01.01.2025 00:00 - 01.01.2025 01:00,-5",
        "end,price\n2025-01-01 01:00,0.1105\n2025-01-01 02:00,-0.005",
        "time,price\n2024-12-31 24:00,9\n2025-01-01 01:00,0.1105\n2025-01-01 02:00,-0.005",
        "start,price\n1 Jan 2025 00:00,0.1105\n1 Jan 2025 01:00,-0.005",
        "Date (UTC),Auction\n,EUR/MWh\n2024-12-31 23:00,110.5\n2025-01-01 00:00,-5",
    ],
)
def test_layouts_of_price_files(tmp_path, text):
    assert first_quarters_per_mwh(tmp_path, text) == [110.5] * 4 + [-5] * 4


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ("@00:00,1 @00:05,2 @00:10,6 @00:15,9", [3] + [None] * 7),
        ("@00:00,1 @00:15,- @00:30,2 @01:00,3", [1, None, 2, None, 3, None, None, None]),
        ("@00:00,1 @01:00,2 2025-01-02T00:00,3 2025-01-02T00:15,3", [1] * 4 + [2] * 4),
        ("2024-12-01,1 2025-01-01,2", [2] * 8),
        ("2024-12-31,1 2025-01-02,2", [None] * 8),
    ],
)
def test_a_price_never_fills_a_gap(tmp_path, rows, expected):
    text = "\n".join(["time,price", *rows.replace("@", "2025-01-01T").split()])
    assert first_quarters_per_mwh(tmp_path, text, unit="per_mwh") == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("start,AT,DE\n2025-01-01 00:00,1,2", "column: NAME"),
        ("time,price\n2025-01-01 00:00,1\n2025-01-01 24:00,1", "stamp: start or end"),
        ("time,price\n2025-01-01 01:00,1\n2025-01-01 01:00,2", "line 3: another row"),
        ("time,price\n2025-01-01 01:00,1\n2025-01-01 02:00,high", "line 3: price 'high'"),
        ("time,price\n", "has no values"),
    ],
)
def test_doubtful_price_files_are_refused(tmp_path, text, message):
    with pytest.raises(GridAccordError, match=message):
        first_quarters_per_mwh(tmp_path, text)


@pytest.mark.parametrize(
    ("home", "message"),
    [
        ("{per_kwh: [" + "{price: 0.1}, " * 97 + "]}", "home.per_kwh: has too many entries; give at most 96"),
        ("{per_day: 0.3}", "only_shared"),
        ("{per_kwh: spot}", "home.per_kwh: 'spot' is no price"),
        ("{per_kwh: .nan}", "is no price"),
        ("{per_kwh: 0.2, per_day: p.csv}", "only a price per kWh can follow a file"),
        ("{per_kwh: {price: 20, unit: cents_per_kwh}}", "is for a file"),
        ("{per_kwh: {price: market, plsu: 0.1}}", "per_kwh.plsu: there is no such key; did you mean plus"),
        ("{per_kwh: {price: 0.2, from: 1.2.2025}}", "write it like 2030-07-01"),
        ("{per_kwh: [{price: 0.2, season: winter}, {price: 0.1}]}", "like nov-mar"),
        ("{per_kwh: [{price: 0.2, days: [holiday]}, {price: 0.1}]}", "holidays: is missing"),
        ("{per_kwh: p.csv, feed_in_per_kwh: {price: p.csv, unit: per_mwh}}", "read in two ways"),
        ("[{name: E, per_kwh: 0.2, per_day: 1}]", r"home\[0\]: has 2 prices"),
        ("[{name: E, per_kwh: 0.2, nmae: x}]", r"home\[0\].nmae: there is no such key"),
        ("[{per_kwh: 0.2}]", r"home\[0\].name: is missing"),
        ("[{name: E, per_kwh: 0.2}, {name: E, per_kwh: 0.3}]", "charged twice"),
        ("[{name: E, per_kwh: 0.2}, {name: E, per_kwh: 0.3, from: 2025-01-05, until: 2025-01-09}]", "charged twice"),
        ("[{name: E, per_kwh: 0.2, vat_percent: [{percent: 5}, {percent: 7}]}]", "begin at once"),
    ],
)
def test_wrong_components_are_refused_by_key(tmp_path, home, message):
    write_tariff(tmp_path, home)
    with pytest.raises(GridAccordError, match=message):
        read_tariffs(tmp_path)


def test_the_hour_that_the_clocks_skip_may_have_a_row_but_no_price(tmp_path):
    text = "start,price\n2025-03-30 01:00,0.1\n2025-03-30 02:00,{}\n2025-03-30 03:00,0.3"
    (tmp_path / "p.csv").write_text(text.format(""))
    spans = read_prices(tmp_path, RateSettings(price="p.csv"), "Europe/Vienna").spans
    assert (spans[:, :2] - spans[0, 0]).tolist() == [[0, 3600], [3600, 7200]]
    assert spans[:, 2].tolist() == [100e6, 300e6]
    with pytest.raises(GridAccordError, match="the clocks go forward"):
        first_quarters_per_mwh(tmp_path, text.format("0.2"))
