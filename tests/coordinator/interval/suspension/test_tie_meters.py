"""Tie meters on a sheet: which reading counts, and whether a region's bills fit them. The price is 50 EUR/MWh."""

import pytest

from coordinator.interval.chain.hub_totals import unbilled_in
from coordinator.interval.statements.schedules import Metered, TieMeters
from coordinator.interval.statements.topics import Step, Topic
from tests.coordinator.interval.suspension.valley import Valley, hour
from tests.gridaccord.results.run_folders import TIE_METERS

pytestmark = pytest.mark.slow


def metered(folder, sent_kwh, received_kwh, disagreement="schedule", **settings):
    """Return a valley after an hour in which 400 kWh were scheduled. A reading of None is missing."""
    valley = Valley(
        folder, tie_meters=TIE_METERS | {"disagreement": disagreement, "unbilled_per_mille": 80}, **settings
    )
    readings = {"upland": sent_kwh and -sent_kwh, "town": received_kwh}

    def rows(number, interval):
        energy_kwh = readings[valley.names[number]] if interval == hour(0) else None
        return None if energy_kwh is None else (Metered("tie-town", 1000 * energy_kwh),)

    valley.net.tie_rows = rows
    valley.trade(0)
    return valley


def unbilled_kwh(valley):
    found = unbilled_in(receipt for block in valley.net.hub.blocks for receipt in block.applied.receipts)
    return [(one.region, one.missing_wh and one.missing_wh // 1000) for one in found if one.interval == hour(0)]


@pytest.mark.parametrize(
    ("sent_kwh", "received_kwh", "disagreement", "counted_kwh"),
    [
        pytest.param(602, 598, "schedule", 600, id="within 1 %"),
        pytest.param(600, 700, "schedule", 500, id="the bills decide"),
        pytest.param(600, 700, "mean", 650, id="mean"),
        pytest.param(600, 700, "smaller", 600, id="smaller"),
        pytest.param(600, 700, "to_end", 700, id="to_end"),
        pytest.param(600, None, "schedule", 600, id="one meter"),
        pytest.param(2_000_000, 600, "larger", 600, id="beyond the line's limit"),
    ],
)
def test_the_energy_that_counts(tmp_path, sent_kwh, received_kwh, disagreement, counted_kwh):
    valley = metered(tmp_path, sent_kwh, received_kwh, disagreement)
    valley.bill(0, hydro=500, square=-500)
    assert valley.settle(1) == {"upland": counted_kwh / 20, "town": -counted_kwh / 20}


def test_a_region_that_never_bills_pays_by_its_neighbours_meter(tmp_path):
    assert metered(tmp_path, 600, None).settle(1) == {"upland": 30, "town": -30}


def test_readings_count_once_and_only_for_the_regions_own_lines(tmp_path):
    valley = metered(tmp_path, 600, 600)
    town = valley.chain("town")

    def code(version, name, interval=None):
        message = TieMeters((Metered(name, 1),)).encode()
        return town.block(town.statement(Topic(interval or hour(0), Step.TIES, 0, version), message))[0]

    assert [code(1, "tie-town"), code(3, "tie-town"), code(1, "tie-town", hour(1))] == ["unexpected"] * 3
    assert [code(2, "tie-village"), code(2, "tie-town")] == ["malformed", ""]


@pytest.mark.parametrize(
    ("billed_kwh", "missing"), [(600, []), (570, []), (300, [("town", 300)]), (700, [("town", -100)])]
)
def test_bills_must_fit_the_imported_energy_within_losses(tmp_path, billed_kwh, missing):
    valley = metered(tmp_path, 600, 600)
    valley.bill(0, hydro=600, square=-billed_kwh)
    assert unbilled_kwh(valley) == missing


def test_a_neighbour_cannot_accuse_an_honest_region_with_a_false_meter(tmp_path):
    valley = metered(tmp_path, 1500, 600)
    valley.bill(0, square=-600)
    assert unbilled_kwh(valley) == []


@pytest.mark.heavy
def test_a_region_that_hides_its_readings_or_its_bills_is_named_after_two_days(tmp_path):
    valley = metered(tmp_path, 600, None)
    valley.bill(0, square=-300)
    valley.trade(24)
    assert unbilled_kwh(valley) == []
    valley.trade(49)
    assert unbilled_kwh(valley) == [("upland", None), ("town", 300)]
