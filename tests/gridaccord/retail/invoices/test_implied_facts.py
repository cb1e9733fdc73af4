"""A file need not state a fact that its values or the contracts show. Any other open fact is still asked for."""

import pytest

from gridaccord import GridAccordError, invoice
from gridaccord.inputs.meter_files.columns import direction_in
from gridaccord.retail.invoices.components import RateSettings
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from tests.gridaccord.retail.invoices.priced import JANUARY, hours, table, write_folder, write_tariff

QUIET = "pages: {pdf: false}\nsupplier: {name: Example Energy}\n"
READINGS = "date,reading kWh\n2025-01-01,1000\n2025-02-01,1300\n"
TWO_DAYS = hours(until="2025-01-03")


def read(folder, text, name="M1.csv"):
    (folder / name).write_text(text, "utf-8")
    return FolderFiles(folder, ["M1"], "Europe/Vienna", {"M1": "withdrawn"}).read(name).series


def total(folder, **options):
    return invoice(folder, JANUARY, **options)["invoices"][0]["total"]


@pytest.mark.slow
def test_the_direction_follows_the_contract_and_its_corrections(tmp_path):
    write_folder(tmp_path, "{per_kwh: 30 ct/kWh}", QUIET, "0", M1=READINGS)
    assert total(tmp_path) == 90
    write_tariff(tmp_path, "{per_kwh: 30 ct/kWh, feed_in_per_kwh: 10 ct/kWh}", QUIET, "0")
    with pytest.raises(GridAccordError, match="counts withdrawal or injection"):
        total(tmp_path, preview=True)
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from,only_exports\nA,M1,home,2025-01-01,yes\n")
    assert total(tmp_path, preview=True, reprice=True) == -30


@pytest.mark.parametrize(("name", "column"), [("M1_export.csv", "reading"), ("M1.csv", "returned reading")])
def test_a_sign_of_an_export_keeps_the_direction_open(tmp_path, name, column):
    with pytest.raises(GridAccordError, match="counts withdrawal or injection"):
        read(tmp_path, READINGS.replace("reading", column), name)


@pytest.mark.slow
def test_a_plant_needs_a_price_for_imports_only_if_it_has_some(tmp_path):
    write_folder(tmp_path, "{feed_in_per_kwh: 68.50 EUR/MWh}", QUIET, customers=["P,M1,home,,2025-01-01"], M1=READINGS)
    assert total(tmp_path, preview=True) == -20.55  # 0.3 MWh
    (tmp_path / "meters/M1_own.csv").write_text(READINGS.replace("reading", "import reading"))
    with pytest.raises(GridAccordError, match="home has no price for the import of M1"):
        total(tmp_path)


@pytest.mark.slow
def test_a_reading_of_the_last_day_can_close_the_month(tmp_path):
    write_folder(tmp_path, "{per_kwh: 30 ct/kWh}", QUIET, "0", M1=READINGS.replace("02-01", "01-31"))
    assert "2025-01-31 closes that day" in str(invoice(tmp_path, JANUARY, preview=True)["diagnostics"])
    (tmp_path / "meters/M1.csv").write_text(READINGS.replace("02-01", "01-31 24:00"))
    assert total(tmp_path, preview=True) == 90


def test_values_that_rise_and_fall_are_energies_per_interval(tmp_path):
    # Each day has 1 + 2 + ... + 6 + ... + 2 + 1 = 36 kWh.
    text = table("import_kwh,feed_in_kwh", lambda at: f"0,{max(0, 6 - abs(at.hour - 12))}", TWO_DAYS)
    sums_wh = {device: (series.kind, series.energy_wh.sum()) for device, series in read(tmp_path, text).items()}
    assert sums_wh == {"M1.withdrawn": ("interval", 0), "M1.injected": ("interval", 72_000)}
    assert direction_in("feed-in tariff") is None


@pytest.mark.parametrize(
    "register",
    [lambda at: at.hour + 1, lambda at: (24 * at.day + at.hour) * (at.hour % 2), lambda at: 5000 + at.hour % 2],
    ids=["restarts daily", "drops to zero", "runs both ways"],
)
def test_a_register_that_falls_is_not_taken_for_energies(tmp_path, register):
    with pytest.raises(GridAccordError, match="may be registers or energies"):
        read(tmp_path, table("import kWh", register, TWO_DAYS))


@pytest.mark.parametrize(
    ("given", "days"),
    [("Mon-Fri", "mon tue wed thu fri"), ("sat", "sat"), (["sat-mon", "holiday"], "sat sun mon holiday")],
)
def test_a_range_has_all_its_days(given, days):
    assert RateSettings.model_validate({"price": 1, "days": given}).days == tuple(days.split())
