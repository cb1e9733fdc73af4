"""A made-up street with solar roofs and an energy community, and its right invoices, computed with floats.

It uses none of the product's arithmetic. Tests and `benchmarks.invoices` compare the ledger's invoices with it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import ROUND_HALF_UP, Decimal
from functools import cached_property
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy as np

from topology.arrays import IntArray

ZONE = ZoneInfo("Europe/Vienna")
TARIFFS = """\
currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
supplier: {name: Valley Energy, address: "Example Road 1, 1000 Sampletown"}
tariffs:
  home:
    per_kwh: [{from: "06:00", until: "22:00", price: 0.29}, {price: 0.18}]
    feed_in_per_kwh: 0.06
    per_day: 0.30
communities:
  neighbours: {key: by_use, buy_per_kwh: 0.15, sell_per_kwh: 0.12}
"""
_PRICES = {"day": "0.29", "night": "0.18", "bought": "0.15", "sold": "-0.12", "fed": "-0.06", "days": "0.30"}


@dataclass
class Street:
    """The houses' energy by house and step. `moves` has the day on which a house gets its second customer."""

    first: date
    times: list[datetime]
    imports_wh: IntArray
    exports_wh: IntArray
    moves: dict[int, date]

    @staticmethod
    def draw(month: str, houses: int, seed: int, months: int = 1, step_s: int = 900) -> Street:
        """Draw some months. Every second house has a solar roof, and the second house changes its tenant."""
        first, draw = date.fromisoformat(f"{month}-01"), np.random.default_rng(seed)
        last = (first + timedelta(31 * months)).replace(day=1)
        begins, ends = (int(datetime(day.year, day.month, 1, tzinfo=ZONE).timestamp()) for day in (first, last))
        times = [datetime.fromtimestamp(at_s, UTC).astimezone(ZONE) for at_s in range(begins, ends + 1, step_s)]
        hours, shape = np.array([time.hour + time.minute / 60 for time in times[:-1]]), (houses, len(times) - 1)
        sun = np.maximum(0, 1 - ((hours - 13) / 6) ** 2) * (np.arange(houses) % 2)[:, None]
        halves_w = draw.integers(60, 700, (2, *shape)) - (sun * draw.integers(100, 2500, (2, *shape))).astype(int)
        taken, given = (np.maximum(sign * halves_w, 0).sum(axis=0) * step_s // 7200 for sign in (1, -1))
        return Street(first, times, taken, given, {1: first.replace(day=16)})

    @property
    def members(self) -> list[int]:
        """The houses in the community: all but every fifth."""
        return [house for house in range(len(self.imports_wh)) if house % 5 != 4]

    @cached_property
    def _texts(self) -> list[str]:
        return [time.isoformat(timespec="minutes") for time in self.times]

    def write(self, folder: Path) -> None:
        """Write customers.csv, tariffs.yaml and all meter files."""
        (folder / "meters").mkdir(parents=True, exist_ok=True)
        (folder / "tariffs.yaml").write_text(TARIFFS, encoding="utf-8")
        self.write_customers(folder)
        for house in range(len(self.imports_wh)):
            self.write_meter(folder, house)

    def write_customers(self, folder: Path) -> None:
        rows, members = ["customer,name,meter,tariff,community,from,until"], set(self.members)
        for house in range(len(self.imports_wh)):
            number, move = house + 1, self.moves.get(house)
            terms = f"M{number},home,{'neighbours' * (house in members)}"
            rows.append(f"C{number},House {number},{terms},{self.first},{move or ''}")
            rows += [f"C{number}b,House {number} (new tenant),{terms},{move},"] if move else []
        (folder / "customers.csv").write_text("\n".join(rows) + "\n", encoding="utf-8")

    def write_meter(self, folder: Path, house: int, steps: slice = slice(None)) -> None:
        """Write some steps of a house: as interval values, the same with decimal commas, or registers, in turn."""
        first, last, _ = steps.indices(len(self.times) - 1)
        energies_kwh = np.column_stack((self.imports_wh[house], self.exports_wh[house])) / 1000
        if house % 3 == 2:
            registers = (np.vstack(([0, 0], energies_kwh)).cumsum(axis=0) + np.array((4711, 815))).tolist()
            rows = [f"{self._texts[at]},{registers[at][0]:.3f},{registers[at][1]:.3f}" for at in range(first, last + 1)]
            text = "\n".join(["time,import register kWh,export register kWh", *rows])
        else:
            values = energies_kwh.tolist()
            spans = ((self._texts[at], self._texts[at + 1], *values[at]) for at in range(first, last))
            rows = [f"{start},{end},{taken:.3f},{given:.3f}" for start, end, taken, given in spans]
            text = "\n".join(["start,end,import kWh,export kWh", *rows])
        text = text.replace(",", ";").replace(".", ",") if house % 3 == 1 else text
        (folder / "meters" / f"M{house + 1}.csv").write_text(text + "\n", encoding="utf-8")

    def totals(self, month: str) -> dict[str, float]:
        """Return each customer's total for a month."""
        members, starts = set(self.members), self.times[:-1]
        taken, given = (side[self.members].sum(axis=0) for side in (self.imports_wh, self.exports_wh))
        covered, used = (np.minimum(taken, given) / np.maximum(side, 1) for side in (taken, given))
        days, is_day = (
            np.array([time.toordinal() for time in starts]),
            np.array([6 <= time.hour < 22 for time in starts]),
        )
        is_due, kwh = np.array([f"{time:%Y-%m}" == month for time in starts]), defaultdict[str, Counter[str]](Counter)
        for house, (imports, exports) in enumerate(zip(self.imports_wh / 1000, self.exports_wh / 1000, strict=True)):
            bought, sold = imports * covered * (house in members), exports * used * (house in members)
            lines = {"day": (imports - bought) * is_day, "night": (imports - bought) * ~is_day}
            lines |= {
                "bought": bought,
                "sold": sold,
                "fed": exports - sold,
                "days": 1.0 * (np.diff(days, prepend=0) > 0),
            }
            has_moved = days >= self.moves.get(house, date.max).toordinal()
            for customer, own in ((f"C{house + 1}", is_due & ~has_moved), (f"C{house + 1}b", is_due & has_moved)):
                if own.any():
                    kwh[customer].update({name: line[own].sum() for name, line in lines.items()})
        return {customer: _total(own) for customer, own in kwh.items()}


def _total(quantities: Counter[str]) -> float:
    def cents(amount: Decimal) -> Decimal:
        return amount.quantize(Decimal("0.01"), ROUND_HALF_UP)

    amounts = [cents(Decimal(f"{quantities[name]:.6f}") * Decimal(price)) for name, price in _PRICES.items()]
    return float(sum(amounts) + cents(sum(one for one in amounts if one > 0) * Decimal("0.2")))
