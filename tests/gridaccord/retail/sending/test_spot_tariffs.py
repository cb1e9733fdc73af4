"""Margins on the spot price, as suppliers write them."""

import pytest

from gridaccord import GridAccordError
from tests.gridaccord.retail.sending.support import edit
from tests.gridaccord.retail.sending.usual_files import house_with

pytestmark = pytest.mark.slow


def test_a_margin_in_cents_is_named(tmp_path):
    house = house_with(tmp_path, "{per_kwh: {price: p.csv, unit: cents_per_kwh, plus: 0.9}}")
    with pytest.raises(GridAccordError, match=r"if these are cents, write 0\.9 ct/kWh"):
        house.invoice("2024-01")
    edit(tmp_path / "tariffs.yaml", "plus: 0.9", "plus: 0.9 ct/kWh")
    assert house.invoice("2024-01")[0] == 81.10


@pytest.mark.heavy(keep=["{per_kwh: {price: p.csv, scale: 105%}, per_year: 120}-2024-01-88.12"])
@pytest.mark.parametrize(
    ("tariff", "period", "total"),
    [
        ("{per_kwh: {price: p.csv, scale: 1.05, plus: 0.01}}", "2024-01", 85.56),
        ("{per_kwh: {price: p.csv, scale: 105%}, per_year: 120}", "2024-01", 88.12),
        ("[{name: Energy, per_kwh: 0.25}, {name: Meter, per_year: 100}]", "2024", 286),
    ],
)
def test_a_percentage_on_the_spot_price_and_a_price_per_year(tmp_path, tariff, period, total):
    assert house_with(tmp_path, tariff).invoice(period)[0] == total
