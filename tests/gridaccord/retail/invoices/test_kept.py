"""Which edits of prices and VAT reach an invoiced period."""

import random
from datetime import date, timedelta

import pytest

from coordinator.extensions.retail.tariffs import Tariff
from gridaccord.retail.invoices.components import seconds_of, vat_rates
from gridaccord.retail.invoices.kept import merged_components, merged_vat
from gridaccord.retail.invoices.tariffs import TariffFile

ZONE = "Europe/Vienna"
DAYS = [date(2025, 1, 1) + timedelta(number) for number in range(365)]


def entries(key, history):
    return [{key: value} | ({"from": str(day)} if day else {}) for day, value in history]


def file_with(history, form):
    """Return tariffs whose VAT in percent and whose prices in cents follow a list of first days and values."""
    vat = entries("percent", history)
    cents = [(day, f"0.{value}") for day, value in history]
    components = {
        "rates": [{"name": "E", "per_kwh": entries("price", cents), "vat_percent": vat}],
        "components": [{"name": "E", "vat_percent": vat} | entry for entry in entries("per_kwh", cents)],
    }[form]
    home = {"components": components, "feed_in_vat_percent": vat}
    keys = {"currency": "EUR", "time_zone": ZONE, "vat_percent": vat, "tariffs": {"home": home}}
    return TariffFile.model_validate(keys)


def terms(file, name, kept=None):
    month = file.month(name)
    (today,) = file.price_list(month).tariffs
    if kept is None:
        return today
    components = merged_components(kept.components, today.components, file.tariffs["home"], month, ZONE)
    return Tariff.of("home", components, merged_vat(kept.credit_vat, today.credit_vat, month))


def values_on(day, tariff):
    """Return the price in cents, its VAT in percent, and that on credits."""
    at_s = seconds_of(day, ZONE, 0)
    (component,) = (component for component in tariff.components if component.from_s <= at_s < component.until_s)
    (price,) = (rate.price for rate in component.rates if rate.from_s <= at_s < rate.until_s)
    vat = ([rate.vat_ppm for rate in rates if rate.from_s <= at_s][-1] for rates in (component.vat, tariff.credit_vat))
    return {value // 10**4 for value in (price, *vat)}


@pytest.mark.slow
@pytest.mark.sample(2)
@pytest.mark.parametrize("form", ["rates", "components"])
@pytest.mark.parametrize("seed", range(10))
def test_a_file_that_is_right_for_each_new_month_leaves_the_old_ones_alone(seed, form):
    draw = random.Random(seed)
    starts = [date(2025, month, draw.choice((1, 1, 15))) for month in sorted(draw.sample(range(2, 13), 5))]
    history = list(zip([date(2024, 1, 1), *starts], draw.sample(range(10, 40), 6), strict=True))
    invoiced = {}
    for number in range(1, 13):
        # The file may lack past and future entries, and the date of its first one.
        current = sum(day <= date(2025, number, 1) for day, _ in history) - 1
        needed = sum((day.year, day.month) <= (2025, number) for day, _ in history)
        (day, value), *later = history[draw.randint(0, current) : draw.randint(needed, len(history))]
        file = file_with([(day if day.day == 1 and draw.random() < 0.3 else None, value), *later], form)
        invoiced[f"2025-{number:02}"] = None
        for name, kept in invoiced.items():
            tariff = terms(file, name, kept)
            for day in (day for day in DAYS if f"{day:%Y-%m}" == name and day.day in (1, 14, 15, 28)):
                assert values_on(day, tariff) == {[value for start, value in history if start <= day][-1]}, day
            if kept is None or draw.random() < 0.3:
                invoiced[name] = tariff


@pytest.mark.parametrize("form", ["rates", "components"])
@pytest.mark.parametrize(
    ("corrected", "first_and_last"),
    [
        ([(None, 20), ("2025-03-15", 31)], [20, 31]),
        ([(None, 20), ("2025-03-01", 30)], [30, 30]),
        ([(None, 20), ("2025-04-15", 30)], [20, 20]),
        ([(None, 21), ("2025-03-15", 31)], [20, 31]),
        ([("2025-01-01", 21), ("2025-03-15", 30)], [21, 30]),
    ],
)
def test_an_invoiced_month_follows_corrected_dates_and_dated_values(form, corrected, first_and_last):
    kept = terms(file_with([(None, 20), ("2025-03-15", 30)], form), "2025-03")
    tariff = terms(file_with(corrected, form), "2025-03", kept)
    assert [values_on(date(2025, 3, day), tariff) for day in (1, 31)] == [{value} for value in first_and_last]


def test_vat_on_credits_from_a_later_day_leaves_a_month_without_it():
    file = file_with([("2025-07-01", 20)], "rates")
    assert merged_vat((), vat_rates(file.vat_percent, ZONE), file.month("2025-06")) == ()
