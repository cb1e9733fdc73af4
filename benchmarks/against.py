"""Run the same work with this source tree and with an earlier commit, one after the other, and compare them.

Each tree runs its own command `gridaccord run`, from the start to the verified report. Prices and bills must be equal.
Each tree also runs its own `benchmarks.service`, for transactions per second and finality.
"""

from __future__ import annotations

import json
import os
import shutil
import statistics
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import yaml

from benchmarks.cases import Column, Criterion, Row, progress
from benchmarks.measured_run import CASE, Config
from benchmarks.service import raw_verification

KIND = "against"
_ROOT = Path(__file__).resolve().parent.parent
_CONNECTION = ("actors/cluster/address.py", "actors/cluster/connection.py")
_ERROR_CHARACTERS = 600
_SAMPLES = 5
_PRICE_STEP = 1e-12
_WHOLE = "s to the report"
_LOOPBACK = """
import pathlib, sys, tempfile
from benchmarks import cases, service
with tempfile.TemporaryDirectory() as folder:
    service.on_loopback(pathlib.Path(folder), False, cases.RowFile(("name",), pathlib.Path(sys.argv[1]), None))
"""
_COMPARED = {
    "prices": ("interval", "bus", "lmp_eur_per_mwh"),
    "bills": ("interval", "resource", "version", "metered_mwh", "credit_micro"),
}

COLUMNS = (
    Column("work", "name"),
    Column("measured", "measured"),
    Column("before", "before", ",.2f"),
    Column("now", "now", ",.2f"),
    Column("times as good", "ratio", ".2f"),
    Column("aim", "aim", ".1f"),
)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The figures of a run, and its prices and bills."""

    figures: Mapping[str, float]
    results: Mapping[str, list[tuple[Any, ...]]]


def checked_out(commit: str, folder: Path) -> Path:
    """Write the source tree of a commit to a new folder. Raises RuntimeError."""
    folder.mkdir()
    archive = folder.with_suffix(".tar")
    _call(_ROOT, ["git", "archive", "--output", str(archive), commit])
    _call(folder, ["tar", "-xf", str(archive)])
    # Earlier releases let Ray ask cloud services about the machine. Start Ray in the same way for both trees.
    for file in _CONNECTION:
        shutil.copy(_ROOT / file, folder / file)
    return folder


def _call(tree: Path, command: Sequence[str]) -> None:
    environment = os.environ | {"PYTHONPATH": str(tree)}
    done = subprocess.run(command, capture_output=True, text=True, cwd=tree, env=environment, check=False)
    if done.returncode:
        raise RuntimeError(f"{tree}: {' '.join(command)}: {(done.stderr or done.stdout)[-_ERROR_CHARACTERS:]}")


def verified_run(scenario: Mapping[str, Any], folder: Path, tree: Path = _ROOT) -> dict[str, float]:
    """Run a scenario in `folder/run` with the command of a source tree, and return its figures.

    Raises RuntimeError unless the run ends and is verified.
    """
    file, run = folder / "scenario.yaml", folder / "run"
    file.write_text(yaml.safe_dump(dict(scenario)), encoding="utf-8")
    project = tomllib.loads((tree / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    module, function = project["scripts"]["gridaccord"].split(":")
    started = time.perf_counter()
    _call(tree, [sys.executable, "-c", f"import {module} as cli; cli.{function}()", "run", str(file), "-o", str(run)])
    seconds = time.perf_counter() - started
    events = [json.loads(line) for line in (run / "events.jsonl").read_text(encoding="utf-8").splitlines()]
    # Intervals can overlap, so their pace is the time from the end of one to the end of the next.
    ends_s = [one["elapsed_s"] for one in events if one["kind"] == "interval_ended"]
    if len(ends_s) > 2:
        ends_s.pop()  # The last readings have the machine to themselves.
    elif len(ends_s) == 1:
        ends_s.insert(0, next(one["elapsed_s"] for one in events if one["kind"] == "interval_opened"))
    return {
        _WHOLE: seconds,
        "s per interval": statistics.median(later - earlier for earlier, later in pairwise(ends_s)),
        "MB on disk": sum(path.stat().st_size for path in run.rglob("*") if path.is_file()) / 1e6,
    }


def _run(tree: Path, scenario: Mapping[str, Any], folder: Path) -> Outcome:
    figures, run = verified_run(scenario, folder, tree), folder / "run"
    results = {
        name: sorted(
            tuple(row.values())
            for row in pq.read_table(run / "tables" / f"{name}.parquet", columns=[*columns]).to_pylist()
        )
        for name, columns in _COMPARED.items()
    }
    shutil.rmtree(run)
    return Outcome(figures, results)


def _are_equal(before: Sequence[tuple[Any, ...]], now: Sequence[tuple[Any, ...]], table: str) -> bool:
    """Bills must be identical. A price may differ in the last digit of its fixed-point number."""
    if table != "prices" or len(before) != len(now):
        return before == now
    return all(
        old == new
        or (old[:-1] == new[:-1] and None not in (old[-1], new[-1]) and abs(old[-1] - new[-1]) <= _PRICE_STEP)
        for old, new in zip(before, now, strict=True)
    )


def _rows(name: str, before: Outcome, now: Outcome, aims: Mapping[str, float]) -> Iterator[Row]:
    different = [table for table in _COMPARED if not _are_equal(before.results[table], now.results[table], table)]
    for measured, value in now.figures.items():
        row = _row(name, measured, before.figures[measured], value, aims.get(measured))
        yield row | {"different": " and ".join(different)}


def _row(name: str, measured: str, before: float, now: float, aim: float | None, is_rate: bool = False) -> Row:
    values = {"before": before, "now": now, "ratio": now / before if is_rate else before / now, "aim": aim}
    return {"kind": KIND, "name": name, "measured": measured, **values}


def compare_day(earlier: Path, folder: Path) -> Iterator[Row]:
    """Compare the runs of `examples/rts_gmlc/day.yaml`."""
    day = yaml.safe_load(CASE.with_name("day.yaml").read_text(encoding="utf-8")) | {"case": str(CASE)}
    progress("day.yaml: running")
    before, now = (_run(tree, day, folder) for tree in (earlier, _ROOT))
    yield from _rows("day.yaml", before, now, {_WHOLE: 1, "MB on disk": 1})


def compare_config(config: Config, earlier: Path, folder: Path) -> Iterator[Row]:
    """Compare the runs of a configuration. With three regions, this tree also runs it with gateway batches."""
    scenario = config.scenario.model_dump(mode="json", exclude_unset=True, by_alias=True)
    progress(f"{config.name}: running")
    before = _run(earlier, scenario, folder)
    first_s, now, last_s = _signature_s(), _run(_ROOT, scenario, folder), _signature_s()
    yield from _rows(config.name, before, now, {"s per interval": 1})
    bare_s = config.devices * len(config.scenario.organizations) * (first_s + last_s) / 2
    aim = 1 / 1.5 if config.devices >= 100_000 else None
    yield _row(config.name, "s per interval, against bare signatures", bare_s, now.figures["s per interval"], aim)
    if config.regions == 3:
        now = _run(_ROOT, scenario | {"devices": scenario["devices"] | {"gateway_batches": True}}, folder)
        yield from _rows(f"{config.name}, gateway batches", before, now, {})


def _signature_s() -> float:
    """Return the machine's time for one signature check while all cores do nothing else."""
    cores = os.cpu_count() or 1
    with ProcessPoolExecutor(cores) as pool:
        rows = [pool.submit(raw_verification) for _ in range(_SAMPLES * cores)]
        return statistics.mean(1 / (row.result().per_s or 1) for row in rows) / cores


def compare_service(earlier: Path, folder: Path) -> Iterator[Row]:
    """Compare the throughput and the finality of four validators. The trees take turns, and medians count."""
    progress("transactions: running")
    found: dict[Path, list[tuple[float, float]]] = {earlier: [], _ROOT: []}
    for tree in [*found] * 3:
        file = folder / "service.jsonl"
        _call(tree, [sys.executable, "-c", _LOOPBACK, str(file)])
        rows = {row["name"]: row for row in map(json.loads, file.read_text(encoding="utf-8").splitlines())}
        found[tree].append(
            (rows["final transactions, three signers"]["per_s"], rows["finality, 4 validators"]["p50_s"])
        )
    (rate_before, finality_before_s), (rate, finality_s) = (
        map(statistics.median, zip(*pairs, strict=True)) for pairs in found.values()
    )
    yield _row("4 validators", "transactions per s", rate_before, rate, 1, is_rate=True)
    yield _row("4 validators", "ms to finality", 1000 * finality_before_s, 1000 * finality_s, 1)


def verdicts(rows: Sequence[Row]) -> Iterator[Criterion]:
    """Yield the criteria for these rows. Ratios are only aims, because the machine may be shared."""
    for name, different in {row["name"]: row["different"] for row in rows if "different" in row}.items():
        yield Criterion(f"{name}: verified, with equal results", not different, f"{different or 'no'} rows differ")
    for row in rows:
        if row["aim"] is not None:
            ratio, aim = float(str(row["ratio"])), float(str(row["aim"]))
            yield Criterion(f"{row['name']}: {row['measured']}", ratio >= aim, f"x {ratio:.2f}, aim x {aim:g}", True)
