"""The village runs on chains. The AC check finds the voltages that the market states, and the report draws them."""

import re
from functools import cache

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import minimize

import gridaccord as ga
from gridaccord.report.ac import read_ac_summary
from tests.examples.page_law import broken_laws, summary_of
from tests.examples.support import EXAMPLES, by_interval, proves, series, table, text_of
from tests.examples.surprises import surprises_in
from tests.gridaccord.test_report import in_a_browser, opened

pytestmark = pytest.mark.slow


WALK = ["examples/village/README"]
ANNOUNCED = {"capped at the unit's max_mw": "A warning names the capped roofs"}
TEXT = text_of(*WALK)
SERIES = series("village/grid")
SUN_MW = SERIES.filter(like="available:roof-").rename(columns=lambda name: name.removeprefix("available:roof-"))
HOUSES_MW = {time: mw.to_numpy() for time, mw in SERIES["demand:" + SUN_MW.columns].iterrows()}
LANES = pd.read_csv(EXAMPLES / "village/grid/branches.csv", index_col="to_bus").loc["pole":]


@pytest.fixture
def noon(walked):
    return walked / "results/village"


@cache
def impedance_pu():
    """Return the impedance that the paths of each two buses to the substation have in common."""
    is_on_path = np.eye(len(LANES))
    for bus, before in LANES.from_bus.iloc[1:].items():
        is_on_path[LANES.index.get_loc(bus)] += is_on_path[LANES.index.get_loc(before)]
    return is_on_path * (LANES.resistance_pu + 1j * LANES.reactance_pu).to_numpy() @ is_on_path.T


def voltages_pu(roofs_mw, time):
    """Solve the AC power flow of the feeder by iterating Ohm's law. The substation holds 1.03 pu.

    The houses follow the two buses of the transformer, and take a quarter of their power as reactive power.
    """
    power_pu = np.array([0, 0, *(roofs_mw - HOUSES_MW[time] * (1 + 0.25j))])
    shunt_pu = np.array([0.011j / 2 + 0.0006 / 2, 0.0006 / 2, *[0] * len(roofs_mw)])
    voltage_pu = np.full(len(LANES), 1.03 + 0j)
    for _ in range(8):
        voltage_pu = 1.03 + impedance_pu() @ (np.conj(power_pu / voltage_pu) - shunt_pu * voltage_pu)
    return abs(voltage_pu[2:])


@cache
def safe_mw(time):
    """Return the most solar power that keeps each house at 1.05 pu or below."""
    sun_kw = 1000 * SUN_MW.loc[time].to_numpy()
    headroom = {"type": "ineq", "fun": lambda kw: 1000 * (1.05 - voltages_pu(kw / 1000, time))}
    if headroom["fun"](sun_kw).min() >= 0:
        return sun_kw.sum() / 1000
    bounds = [(0, kw) for kw in sun_kw]
    return -minimize(lambda kw: -kw.sum(), sun_kw / 2, method="SLSQP", bounds=bounds, constraints=headroom).fun / 1000


@proves("village/day.yaml")
def test_the_market_delivers_the_most_that_the_voltages_allow(walked):
    sizes_mw = pd.Series({bus: {"mill": 0.014, "church": 0.010, "farm": 0.030}[bus[:-2]] for bus in SUN_MW})
    assert f"{len(sizes_mw)} roofs with {1000 * sizes_mw.sum():.0f} kW" in TEXT
    safe_kwh = 1000 * sum(map(safe_mw, SERIES.index))
    assert f"cap at 100%: {1000 * SUN_MW.to_numpy().sum():.0f} kWh, safe: {safe_kwh:.0f} kWh" in TEXT
    for share, is_safe in ((0.45, True), (0.46, False)):
        capped_mw = SUN_MW.clip(upper=share * sizes_mw, axis=1)
        assert is_safe == all(voltages_pu(mw.to_numpy(), time).max() <= 1.05 for time, mw in capped_mw.iterrows())
    capped_kwh = 1000 * SUN_MW.clip(upper=0.45 * sizes_mw, axis=1).to_numpy().sum()
    assert f"cap at 45%: {capped_kwh:.0f} kWh" in TEXT
    assert f"delivers {safe_kwh - capped_kwh:.0f} kWh more" in TEXT


@proves("village/noon.yaml")
def test_at_noon_the_ends_of_the_lanes_are_curtailed_and_earn_nothing(noon):
    bills = table(noon, "bills")
    roofs_mwh = by_interval(bills, "metered_mwh").filter(like="roof-").sum(axis=1)
    assert list(roofs_mwh) == pytest.approx(list(map(safe_mw, roofs_mwh.index)), abs=1e-4)
    assert f"curtailed {SUN_MW.iloc[12:14].to_numpy().sum() - roofs_mwh.sum():.2f} MWh" in TEXT
    paid_eur = bills.groupby("resource").credit_eur.sum()
    assert paid_eur[["unit-roof-farm-3", "unit-roof-farm-4"]].tolist() == pytest.approx([0, 0], abs=1e-4)
    assert paid_eur["unit-wind"] == pytest.approx(2 * 7 * 90)


def test_the_check_of_the_whole_grid_agrees_with_the_market(noon):
    tables = ga.read_tables(noon)
    stated, checked = (
        {row["bus"]: row["voltage_pu"] for row in tables[name].to_pylist()} for name in ("voltages", "ac_buses")
    )
    assert (len(stated), max(stated.values())) == (21, pytest.approx(1.05, abs=1e-4))
    assert stated == pytest.approx({bus: checked[bus] for bus in stated}, abs=1e-5)
    assert read_ac_summary(noon)["within_limits"]


@in_a_browser
def test_the_report_draws_each_bus_and_names_who_was_curtailed(noon, tmp_path):
    text, complaints = opened(noon / "report.html", tmp_path)
    assert (complaints, text.count(" data-feeder-bus=")) == ([], 21)
    shown_mwh = float(re.search(r'data-figure="feeders_curtailed_mwh" data-value="(.*?)"', text)[1])
    assert shown_mwh == pytest.approx(ga.read_tables(noon)["intervals"]["curtailed_mw"].to_numpy().sum())
    assert shown_mwh > 0.05
    assert "<td>roof-farm-4</td><td>farm-4</td>" in text
    assert "<td>roof-church" not in text
    assert "peak 22 MW<" in text
    assert 'data-figure="congested_h" data-value="2"' in text
    assert re.search(r"\d voltage limits? bind", text)


@in_a_browser
def test_the_report_of_a_small_grid_uses_kilowatts(tmp_path):
    tables = {
        "buses": "id,area,demand_mw\nmill,a,0\nfarm,b,0.2",
        "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n1,mill,farm,0,0.1,1",
        "units": "id,bus,kind,min_mw,max_mw\nwheel,mill,hydro,0,0.5",
        "cost_polynomials": "unit,c0,c1\nwheel,0,50",
        "system": "key,value\nbase_mva,1",
    }
    (tmp_path / "grid").mkdir()
    for name, rows in tables.items():
        (tmp_path / "grid" / f"{name}.csv").write_text(rows + "\n")
    (tmp_path / "mill.yaml").write_text(
        "name: mill\ncase: grid\nintervals: 1\ndevices: {meters: 2, flexible_share: 0}\n"
    )
    text, complaints = opened(
        ga.run(tmp_path / "mill.yaml", tmp_path / "run", in_process=True).folder / "report.html", tmp_path
    )
    assert complaints == []
    assert re.search(r"peak [1-9][\d.]* kW<", text)
    assert not re.search(r"\d MW<", text)


@proves("village/cars.yaml")
def test_cars_and_roofs_deliver_on_chains_what_they_sold_a_day_ahead(tmp_path):
    """The vans must charge in the two sunny hours before they leave."""
    file = EXAMPLES / "village/cars.yaml"
    study = ga.Study(file, start="2030-06-21T15:00:00+02:00", intervals=3, organizations=1)
    result = ga.run(study.scenario, tmp_path / "run", in_process=True, ac=True)
    assert result.verified, [*result.verification.failures]
    assert read_ac_summary(result.folder)["within_limits"]
    assert surprises_in(tmp_path) == []
    sold = study.simulate().positions
    for kind in ("roof", "vehicle"):
        given_mw, sold_mw = (list(frame.filter(like=kind).sum(axis=1)) for frame in (result.dispatch, sold))
        assert given_mw == pytest.approx(sold_mw, abs=0.002)
    assert sum(given_mw) < -0.07
    assert broken_laws(tmp_path, summary_of(result)) == []


@in_a_browser
def test_the_pages_keep_the_law(walked):
    assert broken_laws(walked) == []
