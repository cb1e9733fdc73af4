"""A program that was written against a release keeps working: its names, parameters, flags, keys and columns exist."""

import lzma
from pathlib import Path
from types import SimpleNamespace

import pyarrow as pa
import pytest

from tests.gridaccord.markets.support.markets import HOURS, drawn_market
from tests.releases.stored import RELEASES
from tests.releases.surface import problem

HERE = Path(__file__).parent


def problems(release):
    lines = lzma.decompress((HERE / f"{release}.surface.xz").read_bytes()).decode().splitlines()
    assert len(lines) > 1000
    return {line: found for line in lines if (found := problem(line))}


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES[1:])
def test_the_whole_surface_of_a_release_works(release):
    broken = "\n".join(f"{line} {found}" for line, found in problems(release).items())
    assert not broken, f"list moved names in gridaccord_base/moved.py; put new parameters last, with defaults\n{broken}"


@pytest.mark.slow
def test_only_the_listed_parts_of_d7f4712_are_lost():
    """docs/guides/upgrade.md gives the reasons. The list must never grow."""
    listed = (HERE / "d7f4712.lost.txt").read_text(encoding="utf-8").splitlines()
    assert list(problems("d7f4712")) == listed


def test_old_names_work_as_they_did():
    from actors.scenario import Market
    from coordinator.ledger.receipt import Receipt, decode_receipt
    from coordinator.service import errors
    from protos.gridaccord.v1.coupling_pb2 import IntervalResult

    receipt = Receipt(bytes(32), 1, 0, bytes(32), "", ())
    assert decode_receipt(receipt.encode()) == receipt
    assert errors.CallFailed("", is_passing=True).is_passing
    assert IntervalResult(priced_gate=[3]).priced_gate == IntervalResult(priced_flowgate=[3]).priced_gate == [3]
    assert Market(step_blocks=60, absent_blocks=21) == Market(step_s=15, absent_s=6)


@pytest.mark.slow
def test_internal_names_of_0_5_work_in_the_modules_of_earlier_releases():
    from gridaccord.readings.importing import market_interval_s
    from gridaccord.report.lines import congested_intervals
    from gridaccord.scenario.market import market_of, pricing_warnings
    from gridaccord.study.coupled import SMALLEST_SHADOW_PRICE

    study = drawn_market(0, "day_ahead").with_keys(look_ahead_h=3).study()
    market = market_of(study.scenario, study.case, on_chains=False)
    assert (market.look_ahead_h, market.is_priced, market.ahead.is_priced) == (3, False, True)
    assert market.has_long_plans is False
    assert len(list(market.books())) == HOURS
    assert [len(day.intervals) for day in market.ahead.planned_days()] == [HOURS]
    assert market.outages_before(0) == {}
    assert "demand:c" in market.forecast_and_actual()[1]
    assert "pricing: zonal" in pricing_warnings(["borders.csv"])[0]
    assert SMALLEST_SHADOW_PRICE == 1e-6
    assert market_interval_s(SimpleNamespace(ledger=SimpleNamespace(has_market=False))) == 900
    flows = pa.table({"interval": [1, 2, 3], "binding": [True, False, False]})
    assert congested_intervals({"flows": flows, "limits": pa.table({"interval": [3]})}) == {1, 3}


def sample(first, second=0, *, third=0):
    """Stands for a function of today."""


@pytest.mark.parametrize(
    ("released", "works"),
    [
        ("sample (first)", True),
        ("sample (first,*second=,*third)", True),
        ("sample ()", False),
        ("sample (first=)", False),
        ("sample (second,first)", False),
        ("sample (first,second,third)", False),
        ("sample (first,*fourth=)", False),
        ("other (first)", False),
    ],
)
def test_a_changed_signature_is_noticed(released, works):
    assert (not problem(f"python {__name__}:{released}")) == works
