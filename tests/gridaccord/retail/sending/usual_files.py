"""Writes the invoice folder of one house."""

from datetime import datetime, timedelta

from tests.gridaccord.retail.sending.support import edit
from tests.gridaccord.retail.sending.test_open_items import House


def house_with(folder, tariff):
    """Return a house that uses 744 kWh in January, when the spot price is 10 cents."""
    house = House(folder)
    house.use([744] + [0] * 11)
    edit(folder / "tariffs.yaml", "{per_kwh: 0.25, feed_in_per_kwh: 0.10}", tariff)
    hours = (datetime(2024, 1, 1) + timedelta(hours=hour) for hour in range(744))
    (folder / "p.csv").write_text("start,price ct/kWh\n" + "".join(f"{hour},10\n" for hour in hours))
    return house
