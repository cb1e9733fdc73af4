"""The table `settlements`, the report, the figures and `gridaccord bills` explain what the chains have paid."""

import pandas as pd
import pyarrow as pa
import pytest

from coordinator.interval.statements.changes import CouplingChange
from coordinator.market.offers import MICRO
from gridaccord.audit.run_ledgers import reading, stored_view
from gridaccord.cli.accounts.bills import _rows, _show
from gridaccord.report.settlements import settlement_figures
from gridaccord.results.tables import FIGURE_VALUES, SETTLEMENTS
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, signal
from tests.support.run_records import table_rows


def frame(rows, table):
    return pd.DataFrame(rows[table.name], columns=[column.name for column in table.columns], dtype=object)


def page_data(settlements, regions):
    dated = settlements.assign(interval=pd.to_datetime(settlements["interval"].astype(int), unit="ms", utc=True))
    return settlement_figures(pa.Table.from_pylist(dated.to_dict("records")), regions)


@pytest.fixture(scope="module")
def corrected(tmp_path_factory):
    """The town takes 100 kWh beyond its schedule, at 50 EUR/MWh. A correction, which nobody collects, adds 20."""
    valley = Valley(tmp_path_factory.mktemp("valley"))
    valley.trade(0)
    valley.bill(0, hydro=500)
    valley.bill(0, square=-500)
    valley.settle(1)
    valley.bill(0, hydro=520)
    valley.bill(0, square=-520)
    return valley.record()


def test_each_version_has_its_cause_and_only_the_difference(corrected):
    town = frame(table_rows(corrected), SETTLEMENTS).query("party == 'town' and reason == 'deviation'")
    assert town[["version", "cause", "declared_by", "energy_mwh", "amount_eur"]].to_numpy().tolist() == [
        [1, "bills", "town", -0.1, -5.0],
        [2, "correction", "town", -0.02, -1.0],
    ]


def test_the_parts_add_up_to_what_is_paid_and_owed(corrected):
    data = page_data(frame(table_rows(corrected), SETTLEMENTS), ["upland", "town"])
    town = {reason: amount / MICRO for reason, amount in data["transfers"]["town"].items() if amount}
    assert town == {"energy": -20, "deviation": -6, "settled": -25, "owed": -1}
    assert [(one["cause"], one["received"]["upland"] / MICRO) for one in data["versions"]["causes"]] == [
        ("bills", 5),
        ("correction", 1),
    ]


def test_an_owner_sees_each_version_of_its_bill(corrected, capsys):
    (chain,) = (chain for chain in corrected.folder.regions if chain.name == "town")
    with reading(chain.path) as connection:
        rows = _rows(stored_view(connection), "town", "alice", 24, connection)
    (bill,) = (row for row in rows if row.resource == "square" and row.paid)
    assert [(one.cause, one.metered_mwh, one.paid) for one in bill.versions] == [
        ("readings", -0.5, -25),
        ("correction", -0.52, -1),
    ]
    assert bill.paid == -26
    _show(rows, is_small=False)
    assert "version 2: correction" in capsys.readouterr().out


@pytest.mark.parametrize("fallback", ["held", "zero_exchange"])
def test_the_figures_of_a_suspended_region_have_the_price_of_the_hub(tmp_path, fallback):
    """The town imports 400 kWh. The hub's price is 50 EUR/MWh, and no line is full, so nobody earns a rent."""
    valley = Valley(tmp_path, has_village=True, fallback=fallback)
    assert not any(signal(valley.net.hub, "coupling_rules", CouplingChange(suspension_price=80 * MICRO).encode()))
    valley.trade(0)
    valley.bill(0, hydro=500, square=-400, green=-100)
    valley.trade(1, cut_off=["town"], engine=sells(400, 60) if fallback == "zero_exchange" else None)
    valley.bill(1, hydro=500, square=-400, green=-100)
    valley.settle(2)
    assert valley.adjustment_eur("town") == 12
    rows = table_rows(valley.record())
    figures = frame(rows, FIGURE_VALUES).query(f"interval == {1000 * hour(1).start_s}").set_index(["figure", "region"])
    assert [*figures.loc["congestion_rent", "value"]] == pytest.approx([0, 0, 0], abs=1e-3)
    transfers = page_data(frame(rows, SETTLEMENTS), valley.names)["transfers"]
    paid = {region: (sums["settled"] / MICRO, sums["other"]) for region, sums in transfers.items()}
    assert paid == {"upland": (50, 0), "town": (-40, 0), "village": (-10, 0)}
    (adjustment,) = (row for row in _rows(valley.chain("town").state.view, "town", "alice", 24) if row.cause)
    assert (adjustment.reason, adjustment.paid) == ("adjustment", 12)
