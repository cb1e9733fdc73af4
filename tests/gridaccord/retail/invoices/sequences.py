"""A small supplier who makes mistakes, corrects them, and suffers kills and lost ledgers. All of it is seeded."""

from __future__ import annotations

import os
import re
import sys
import traceback
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from itertools import count, pairwise
from random import Random

import gridaccord as ga
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.store import Store
from gridaccord.backup.invoice_folders import restore_own_ledger, save_invoices
from gridaccord.retail.invoices.ledger import InvoiceError
from tests.gridaccord.retail.invoices.support import kept_files

MONTHS = ("2025-01", "2025-02", "2025-03")
_EDGES_H = (0, 31 * 24, 59 * 24, 90 * 24)
_TARIFFS = """currency: EUR
time_zone: UTC
vat_percent: 20
pages: {{pdf: false}}
tariffs:
  home:
    per_kwh: [{{from: "00:00", until: "12:00", price: 0.3}}, {{price: 0.2}}]
    feed_in_per_kwh: 0.05
    components:
      - {{name: Levy, per_kwh: {levy}, from: 2025-01-20}}
communities:
  street: {{key: by_use, buy_per_kwh: 0.12, sell_per_kwh: 0.1}}
"""


def _time(hour):
    return f"{datetime(2025, 1, 1, tzinfo=UTC) + timedelta(hours=hour):%Y-%m-%dT%H:%MZ}"


@dataclass(frozen=True)
class Download:
    """A meter file. `flaw` spoils it from the row `place` on."""

    house: int
    months: range
    is_register: bool
    has_export: bool
    step_h: int = 24
    flaw: str = ""
    place: int = 1

    def _register_wh(self, hour):
        return 10**6 * self.house + (300 + 100 * self.house) * hour + 97 * (hour * hour % 31)

    @property
    def text(self):
        edges_h = _EDGES_H[self.months.start : self.months.stop + 1]
        hours = sorted({*edges_h, *range(edges_h[0], edges_h[-1], self.step_h)})
        if self.is_register:
            header = "time,quality,import register Wh" + ",export register Wh" * self.has_export
            rows = [([hour], self._register_wh(hour)) for hour in hours]
        else:
            header = "start,end,quality,import Wh" + ",export Wh" * self.has_export
            rows = [([start, end], self._register_wh(end) - self._register_wh(start)) for start, end in pairwise(hours)]
        first = 1 + self.place % (len(rows) - 1)
        lines = [header]
        for row, (times_h, wh) in enumerate(rows):
            flaw = self.flaw if first <= row < first + 3 else ""
            late_h = 24 * 300 * (self.flaw == "date" and row == len(rows) - 1)
            shown_wh = wh + {"value": 700, "jump": 90_000, "substitute": 500}.get(flaw, 0)
            cells = [*(_time(hour + late_h) for hour in times_h), "estimated" if flaw == "substitute" else "measured"]
            if flaw != "gap" or row == len(rows) - 1:
                lines.append(",".join(map(str, [*cells, shown_wh, *[shown_wh // 2] * self.has_export])))
        return "\n".join(lines)


class Supplier:
    def __init__(self, seed, place):
        self.draw = Random(seed)
        self.folder = place / "used"
        self.payments = {}
        self.move = "2025-02-10"
        self.levy = 0.01
        self.backups = []
        self._place = place
        self._references = count()
        self._right = {}
        is_monthly = self.draw.random() < 0.7
        for house in (1, 2):
            is_register = self.draw.random() < 0.5
            for months in [range(month, month + 1) for month in range(3)] if is_monthly else [range(3)]:
                self._right[f"M{house}_{months.start}.csv"] = Download(house, months, is_register, house == 2)
        self.downloads = {name: file for name, file in self._right.items() if file.months.start < 2}
        self.write(self.folder)

    def write(self, folder):
        # Sharing takes much time, so the community lasts for one day.
        contracts = ["street,A,M1,2025-01-01,2025-01-02", "street,B,M2,2025-01-01,2025-01-02", ",A,M1,2025-01-02,"]
        contracts += [f",B,M2,2025-01-02,{self.move}", f",C,M2,{self.move},"]
        payments = [f"2025-01-{day:02},{','.join(map(str, row))}" for day, row in self.payments.items()]
        texts = {
            "tariffs.yaml": _TARIFFS.format(levy=self.levy),
            "customers.csv": "\nhome,".join(["tariff,community,customer,meter,from,until", *contracts]),
            "payments.csv": "\n".join(["date,customer,amount,reference", *payments]),
            **{f"meters/{name}": download.text for name, download in self.downloads.items()},
        }
        (folder / "meters").mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            if not (folder / name).exists() or (folder / name).read_text() != text:
                (folder / name).write_text(text)

    def step(self):
        """Edit some files, and run a command."""
        edits = [self.spoil, self.spoil, self.download, self.download, self.swap, self.pay, self.change_terms]
        for edit in self.draw.choices(edits, k=3):
            edit()
        self.write(self.folder)
        self.draw.choice([self.run, self.run, self.run, self.preview, self.kill, self.kill, self.restore])()

    # Edits.

    def spoil(self):
        name = self.draw.choice(sorted(self.downloads))
        file = self.downloads[name]
        changes = [
            *(
                {"flaw": flaw, "place": self.draw.randrange(-3, 9)}
                for flaw in ("value", "jump", "date", "gap", "substitute")
            ),
            {"step_h": self.draw.choice([12, 24 * 16])},
            {"has_export": not file.has_export},
            {"is_register": not file.is_register},
        ]
        self.downloads[name] = replace(file, **self.draw.choice(changes))

    def download(self):
        if wrong := [name for name, file in self._right.items() if self.downloads.get(name) != file]:
            name = self.draw.choice(wrong)
            self.downloads[name] = self._right[name]

    def swap(self):
        ending = self.draw.choice(sorted(self.downloads))[2:]
        names = [name for name in self.downloads if name.endswith(ending)]
        self.downloads |= dict(zip(names, [self.downloads[name] for name in reversed(names)], strict=True))

    def pay(self):
        """Add a payment, or edit one cell. Each payment has one cell that is ever wrong."""
        day = self.draw.randrange(1, 4)
        row = self.payments.setdefault(day, ["A", 50, f"bank {day}"])
        row[day - 1] = (self.draw.choice("ABC"), self.draw.choice([0, 20, 70]), next(self._references))[day - 1]

    def change_terms(self):
        if self.draw.random() < 0.5:
            self.move = f"{self.draw.choice(MONTHS)}-{self.draw.randrange(3, 28):02}"
        else:
            self.levy = self.draw.choice([0.01, 0.02, 0.03])

    # Commands.

    def invoice(self, month, **options):
        """Run the command. If it refuses an old ledger, follow its advice."""
        try:
            return ga.invoice(self.folder, month, **options)
        except InvoiceError as error:
            if not (advice := re.search(r"--after-number (\d+)", str(error))):
                raise
        return ga.invoice(self.folder, month, after_number=int(advice[1]), **options)

    def run(self):
        try:
            self.invoice(self.draw.choice(MONTHS), estimate=self.draw.random() < 0.8)
        except InvoiceError as error:
            if "--estimate" not in str(error):
                raise
        self.backups.append(self._place / f"backup{len(self.backups)}")
        save_invoices(self.folder, self.backups[-1], lambda name: None)

    def preview(self):
        before = kept_files(self.folder)
        self.invoice(self.draw.choice(MONTHS), preview=True, reprice=self.draw.random() < 0.5)
        assert kept_files(self.folder) == before

    def kill(self):
        month = self.draw.choice(MONTHS)
        writes = self.draw.randrange(90)
        if child := os.fork():
            assert os.waitpid(child, 0)[1] == 0
            return
        try:
            _die_at_write(writes)
            self.invoice(month, estimate=True)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    def restore(self):
        if self.backups:
            restore_own_ledger(self.draw.choice(self.backups), self.folder, "invoices")


def _die_at_write(number):
    """End this process, without any cleaning up, just before one of its writes."""
    writes = count()

    def before_write():
        if next(writes) == number:
            os._exit(0)

    def counted(write):
        return lambda *arguments: before_write() or write(*arguments)

    for owner, name in ((Store, "commit"), (JournalFile, "append"), (SignGuard, "remember")):
        setattr(owner, name, counted(getattr(owner, name)))
    sys.addaudithook(lambda event, _: event in ("os.rename", "os.link", "os.remove") and before_write())
