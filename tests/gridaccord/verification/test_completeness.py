"""The verdict refuses a finished run with gaps, and names what it could not check."""

import json
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from coordinator.interval.chain.region import Paid
from coordinator.interval.chain.region.sealing import UNOPENED_EVENT
from coordinator.ledger.formats.receipt import Event
from gridaccord.audit.ledger_blocks import read_blocks
from gridaccord.audit.run_ledgers import organizations
from gridaccord.verification import completeness
from gridaccord.verification.ledgers import LedgerChecks, _stored
from tests.gridaccord.support import gridaccord
from tests.support.run_records import read_run

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def record(small_run):
    return read_run(small_run)


def checked(record, folder, state="complete"):
    (folder / "manifest.json").write_text(json.dumps({"state": state}))
    found = completeness.Completeness(replace(record, folder=replace(record.folder, path=folder)))
    found.run()
    return found


def with_gap(record, gap):
    region, last = record.regions[0], record.hub.ended[-1].interval
    if gap == "the hub has not ended":
        return replace(record, hub=replace(record.hub, ended=record.hub.ended[:-1]))
    *earlier, (_, found) = region.schedules.items()
    empty = replace(found, schedule=replace(found.schedule, rows=()))
    changes = {
        "without a schedule": {"schedules": dict(earlier)},
        "never reached the market": {"schedules": region.schedules | {last: empty}},
        "without a bill": {"bills": [bill for bill in region.bills if bill.interval != last]},
    }
    return replace(record, regions=(replace(region, **changes[gap]), *record.regions[1:]))


@pytest.mark.parametrize(
    "gap", ["the hub has not ended", "without a schedule", "never reached the market", "without a bill"]
)
def test_a_gap_fails_a_finished_run_and_limits_the_verdict_on_another(record, tmp_path, gap):
    (failure,) = checked(with_gap(record, gap), tmp_path).check.failures
    assert gap in failure.problem
    assert failure.interval == record.hub.ended[-1].interval
    going_on = checked(with_gap(record, gap), tmp_path, "running")
    assert not going_on.check.failures
    assert any(gap in line for line in going_on.unchecked)


def test_offers_that_stayed_sealed_are_a_gap_even_if_others_were_opened(record, tmp_path):
    first, block = record.hub.ended[0].interval, next(read_blocks(record.folder.regions[0]))
    receipt = replace(block.receipts[-1], events=(Event(UNOPENED_EVENT, Paid(first, 0).encode()),))
    regions = tuple(replace(region, unopened=set()) for region in record.regions)
    for region in regions:
        region.add_block(replace(block, receipts=(receipt,)))
    failures = checked(replace(record, regions=regions), tmp_path).check.failures
    assert [failure.interval for failure in failures] == [first] * 3


@pytest.mark.heavy
def test_the_report_shows_no_totals_of_a_part_and_names_short_and_missing_ledgers(small_run, tmp_path):
    run = shutil.copytree(small_run, tmp_path / "run")
    (run / "manifest.json").write_text('{"state": "complete"}')
    start = "2031-01-01T00:00:00+00:00"
    with (run / "events.jsonl").open("r+") as stream:
        rest = stream.read()
        stream.seek(0)
        stream.write(json.dumps({"at": start, "kind": "interval_opened", "interval": start}) + "\n" + rest)
    with closing(sqlite3.connect(run / "consortium/beta/chains/1/ledger.sqlite")) as ledger, ledger:
        ledger.execute("DELETE FROM blocks WHERE height > 17")
    (run / "consortium/gamma/chains/1").mkdir(parents=True)
    for name in ("genesis.json", "grid.json"):
        (run / "consortium/gamma/chains/1" / name).touch()

    result = gridaccord("report", run, "--quiet")
    shown = " ".join(result.out.split())
    assert result.code == 1
    assert f"complete: {start}: the run has an interval that no ledger has" in result.err
    for text in (
        "shed demand unknown",
        "NOT verified",
        "complete NO",
        "beta: 1 ends at block 17 of",
        "gamma: 1 is missing",
    ):
        assert text in shown


def test_blocks_that_a_node_adds_during_the_report_are_no_gap(record):
    grown = record.folder.regions[0]
    checks = LedgerChecks(record.folder, {})
    audited = replace(grown, height=10)
    copies = dict.fromkeys(organizations(record.folder.path), replace(grown, height=12))
    checks._note_gaps(audited, _stored((audited, (), True))._replace(copies=copies))
    assert checks.unchecked == []
