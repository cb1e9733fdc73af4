"""Do real tariffs give the same monthly bills as NREL's PySAM?

    python -m benchmarks.tariffs TARIFFS.zip PYTHON [--count 300] [--seed 1] [--having KEY]

The archive has a JSON file for each tariff of OpenEI's Utility Rate Database, as `resources/tariffs.zip` in the
repository powskier/OpenStudio-BEopt does. It has 4,605 residential tariffs of January 2018. PYTHON needs the package
`nrel-pysam`, which has builds up to Python 3.13.

A drawn house has solar panels if its tariff has net metering. Its readings are imported once. The chain's own handlers
then issue twelve invoices for each tariff on a scratch ledger. A tariff that either side refuses counts as a miss.
Neither side gets the rare keys for ratchets, yearly minimums, and coincident or reactive demand.
"""

from __future__ import annotations

import asyncio
import json
import random
import subprocess
import tempfile
from pathlib import Path
from typing import Annotated
from zipfile import ZipFile

import numpy as np
import typer

import gridaccord
from benchmarks.cases import Criterion, conclude
from benchmarks.openei import IncompleteTariffError, Keys, components_of
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.retail.books import RUN
from coordinator.extensions.retail.module import INVOICES, SUPPLY, Confirmed, new_run
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import BlockContext, Context
from coordinator.market.offers import MICRO
from gridaccord.retail.invoices.ledger import Ledger, preview_ledger
from gridaccord.retail.invoices.outdated import due_documents
from gridaccord.retail.invoices.prices import price_changes
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord_base.errors import GridAccordError
from gridaccord_base.settings import validated
from topology.arrays import FloatArray

_PEER = Path(__file__).parent / "peers" / "with_pysam.py"
_YEAR = 2018
"""It begins on a Monday, as PySAM's year does."""
_HEAD = {"currency": "USD", "time_zone": "UTC", "vat_percent": 0, "pages": {"pdf": False}}
_TOLERANCE_USD = 0.02
_LEAST_SHARE = 0.95


def draw_houses(seed: int) -> dict[str, FloatArray]:
    """Return the net use in kWh of each hour. The solar house has a surplus in spring, which it uses up later."""
    draw = np.random.default_rng(seed)
    days = np.arange(8760) / 24
    use_kwh = draw.gamma(4, 0.35, len(days)) * (1 + 0.5 * np.cos(4 * np.pi * (days - 20) / 365))
    solar_kwh = np.maximum(0, -np.cos(2 * np.pi * days)) * (3 - np.cos(2 * np.pi * days / 365))
    return {"plain": use_kwh.round(3), "solar": (use_kwh - solar_kwh).round(3)}


def import_houses(folder: Path, houses: dict[str, FloatArray]) -> None:
    """Give a folder's ledger the houses' readings, by invoicing an idle day before the year."""
    (folder / "meters").mkdir()
    (folder / "tariffs.yaml").write_text(json.dumps(_HEAD | {"tariffs": {"home": {"per_kwh": 0}}}))
    rows = (f"{house},{house},home,{_YEAR - 1}-12-31" for house in houses)
    (folder / "customers.csv").write_text("\n".join(["customer,meter,tariff,from", *rows]))
    starts = np.datetime64(f"{_YEAR}-01-01T00") + np.arange(-24, 8760) * np.timedelta64(1, "h")
    for house, net_kwh in houses.items():
        hours = zip(starts, np.pad(net_kwh, (24, 0)), strict=True)
        rows = (f"{start}:00Z,{max(0, kwh):.4f},{max(0, -kwh):.4f}" for start, kwh in hours)
        (folder / f"meters/{house}.csv").write_text("\n".join(["start,import usage kWh,export usage kWh", *rows]))
    gridaccord.invoice(folder, month=f"{_YEAR - 1}-12")


async def our_bills(folder: Path, scratch: Ledger, tariff: Keys, house: str) -> list[float]:
    settings = validated(TariffFile, _HEAD | {"tariffs": {"home": components_of(tariff)}})
    supplier = scratch.supplier
    block = BlockContext(scratch.genesis.chain_id, 0, 0, 0, NEWEST_VERSION, Ed25519Scheme())
    context = Context(scratch.view, block, scratch.books.records, supplier)
    for month in (settings.month(f"{_YEAR}-{number:02}") for number in range(1, 13)):
        await scratch.submit(price_changes(scratch.books, supplier, folder, settings, {}, month)[0])
        _, usage = due_documents(scratch, month, (house,))
        context.records.put(RUN, new_run(scratch.view, supplier, month, height=0, until_ms=1).encode())
        SUPPLY.changes[INVOICES](context, Confirmed(supplier, month.name, 0, tuple(usage.usages), True).encode())
    return [invoice.total / MICRO for invoice in scratch.books.invoices(supplier, house)[1:]]


def peer_bills(python: str, tariff: Keys, net_kwh: FloatArray) -> list[float] | str:
    """Return PySAM's bills, or its reason to refuse the tariff."""
    given = json.dumps([tariff, net_kwh.tolist()])
    printed = subprocess.run([python, _PEER], input=given, text=True, check=True, stdout=subprocess.PIPE).stdout
    bills: list[float] | str = json.loads(printed.splitlines()[-1])
    return bills


async def difference(python: str, folder: Path, scratch: Ledger, tariff: Keys, houses: dict[str, FloatArray]) -> str:
    """Return how a tariff's bills differ, or an empty text."""
    house = "solar" if tariff.get("usenetmetering") else "plain"
    try:
        ours = await our_bills(folder, scratch, tariff, house)
    except IncompleteTariffError as error:
        return f"the record is incomplete: {error}"
    except GridAccordError as error:
        return f"GridAccord refuses it: {error}"
    theirs = peer_bills(python, tariff, houses[house])
    if isinstance(theirs, str):
        return f"PySAM refuses it: {theirs:.200}"
    misses = np.abs(np.subtract(ours, theirs))
    return (
        f"{house} house, {misses.max():.3f} USD in month {misses.argmax() + 1}" if misses.max() > _TOLERANCE_USD else ""
    )


async def count_equal(python: str, folder: Path, tariffs: list[Keys], houses: dict[str, FloatArray]) -> int:
    equal = 0
    async with preview_ledger(folder) as ledger:
        for tariff in tariffs:
            with ledger.scratch() as scratch:
                if text := await difference(python, folder, scratch, tariff, houses):
                    print(f"{tariff['label']}: {text}")
                equal += not text
    return equal


def main(
    archive: Annotated[Path, typer.Argument(exists=True, help="The ZIP archive of tariffs.")],
    python: Annotated[str, typer.Argument(help="The Python of an environment with PySAM.")],
    count: Annotated[int, typer.Option(min=1)] = 300,
    seed: int = 1,
    having: Annotated[
        str, typer.Option(help="Draw only tariffs with this key, such as demandratestructure.")
    ] = "label",
) -> None:
    """Compare a year of monthly invoices under drawn residential tariffs with PySAM."""
    with ZipFile(archive) as files:
        listed = (tariff for name in sorted(files.namelist()) for tariff in json.loads(files.read(name))["items"])
        priced = [
            tariff
            for tariff in listed
            if tariff["sector"] == "Residential" and {"energyratestructure", having} <= tariff.keys()
        ]
    drawn = random.Random(seed).sample(priced, min(count, len(priced)))
    houses = draw_houses(seed)
    with tempfile.TemporaryDirectory() as folder:
        import_houses(Path(folder), houses)
        equal = asyncio.run(count_equal(python, Path(folder), drawn, houses))
    detail = f"{equal} of {len(drawn)}, drawn from {len(priced):,}"
    name = f"{_LEAST_SHARE:.0%} of the tariffs equal PySAM within 2 cents in each month"
    conclude([Criterion(name, equal >= _LEAST_SHARE * len(drawn) > 0, detail)])


if __name__ == "__main__":
    typer.run(main)
