"""How long does it take to read a year of series, or a day of meter values, and how much memory does it need?

The series are those of the RTS-GMLC example, repeated with noise so that few values are equal. Each file is read in a
new process, and compared with a file that has a tenth of its rows.
"""

from __future__ import annotations

import resource
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated

import numpy as np
import typer

from benchmarks.cases import Criterion, conclude
from gridaccord.inputs.meter_files.reader import read_meter_file
from gridaccord.inputs.meter_files.series import MeterFormat
from topology.case_files import read_case

EXAMPLE = Path(__file__).resolve().parents[1] / "examples" / "rts_gmlc" / "2020-01-27"
START = datetime(2020, 1, 1, tzinfo=UTC)
MOST_S, MOST_MB, MOST_GROWTH = 10, 1000, 12


def series_lines(hours: int, *, wide: bool) -> Iterator[str]:
    columns, noise = read_case(EXAMPLE).table.columns, np.random.default_rng(0)
    pattern = np.array(list(columns.values())).T
    yield ",".join(["time", *map(":".join, columns)]) if wide else "time,element,id,value_mw"
    for hour in range(hours):
        start = (START + timedelta(hours=hour)).isoformat()
        cells = [f"{value:.6f}" for value in pattern[hour % len(pattern)] * noise.uniform(0.9, 1)]
        if wide:
            yield ",".join([start, *cells])
        else:
            yield from (",".join([start, *key, cell]) for key, cell in zip(columns, cells, strict=True))


def meter_lines(meters: int) -> Iterator[str]:
    noise = np.random.default_rng(0)
    registers_kwh = noise.uniform(0, 50_000, meters)
    yield "time;meter;register (kWh)"
    for quarter in range(96):
        registers_kwh += noise.uniform(0, 1, meters)
        local = f"{START + timedelta(minutes=15 * quarter):%d.%m.%Y %H:%M}"
        yield from (f"{local};m{meter};" + f"{kwh:.3f}".replace(".", ",") for meter, kwh in enumerate(registers_kwh))


def _read(path: Path) -> tuple[int, float, float]:
    began_s = time.process_time()
    if path.is_dir():
        values = len(read_case(path).series)
    else:
        values = sum(len(one.end_s) for one in read_meter_file(path, MeterFormat(time_zone="Europe/Berlin")).series)
    peak_bytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return values, time.process_time() - began_s, peak_bytes / 1e6


def measured(name: str, path: Path) -> tuple[float, Criterion]:
    """Print a row. Return the seconds of CPU, and whether time and memory are within their targets."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        values, seconds, peak_mb = pool.submit(_read, path).result()
    print(f"{name:12} {values:12,} values {seconds:7.2f} s of CPU {peak_mb:6.0f} MB", flush=True)
    is_within = seconds < MOST_S and peak_mb < MOST_MB
    claim = f"{name} in under {MOST_S} s and {MOST_MB:,} MB"
    return seconds, Criterion(claim, is_within, f"{seconds:.1f} s, {peak_mb:.0f} MB")


def main(
    hours: Annotated[int, typer.Option(min=10)] = 8784,
    meters: Annotated[int, typer.Option(min=10)] = 10_000,
    rts_gmlc: Annotated[Path | None, typer.Option(help="Also read this copy of RTS-GMLC's repository.")] = None,
) -> None:
    """Exit with 1 if a file needs 10 s or 1 GB, or if ten times the rows take more than twelve times as long."""
    criteria = [] if rts_gmlc is None else [measured("RTS-GMLC", rts_gmlc)[1]]
    with TemporaryDirectory() as folder:
        case = Path(shutil.copytree(EXAMPLE, Path(folder, "case"), ignore=shutil.ignore_patterns("commitment")))
        kinds: tuple[tuple[str, Callable[[int], Iterator[str]], int, Path], ...] = (
            ("long series", partial(series_lines, wide=False), hours, case),
            ("wide series", partial(series_lines, wide=True), hours, case),
            ("meters", meter_lines, meters, Path(folder, "meters.csv")),
        )
        for name, lines, size, path in kinds:
            found = []
            for part in (size // 10, size):
                with (path / "series.csv" if path.is_dir() else path).open("w", encoding="utf-8") as stream:
                    stream.writelines(f"{line}\n" for line in lines(part))
                found.append(measured(name, path))
            (tenth_s, _), (whole_s, within) = found
            claim = f"{name}: ten times the rows take at most {MOST_GROWTH} times as long"
            criteria += [within, Criterion(claim, whole_s <= MOST_GROWTH * tenth_s, f"{whole_s / tenth_s:.1f}")]
    conclude(criteria)


if __name__ == "__main__":
    typer.run(main)
