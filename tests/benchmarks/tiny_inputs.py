"""Writes tiny inputs for the benchmarks that read files. Each function gets an empty folder, and returns a path."""

import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pandas as pd

from benchmarks.cases import case_path
from benchmarks.processes import ROOT
from tests.support.programs import program
from tests.topology.imports.raw_files import raw
from topology.pypsa.reading import pypsa_library

FEEDER = Path(__file__).parent / "feeder"
_LOAD_MW, _WIND_MW = 100, 20
_COAL_PER_H = 1600
"""Coal serves the 80 MW that wind leaves, at 20 per MWh."""
_RTS_TABLES = {
    "bus": "Bus ID,BaseKV,MW Load,Area\n1,220,20,1\n2,220,80,1\n",
    "branch": "UID,From Bus,To Bus,R,X,Cont Rating\nline,1,2,0,0.1,200\n",
    "gen": "GEN UID,Bus ID,Category,PMax MW,PMin MW,Min Down Time Hr,Min Up Time Hr,Ramp Rate MW/Min,"
    "Fuel Price $/MMBTU,Output_pct_0,Output_pct_1,HR_avg_0,HR_incr_1,Pump Load MW,Storage Roundtrip Efficiency\n"
    "coal,1,Coal,200,40,4,8,2,2,0.2,1,10000,10000,0,0\n"
    "wind,2,Wind,50,0,0,0,50,0,0,0,0,0,0,0\n"
    "battery,2,Storage,10,0,0,0,10,0,0,0,0,0,10,81\n",
    "storage": "GEN UID,Storage,Max Volume GWh,Initial Volume GWh,position\nbattery,head,0.02,0,head\n",
    "reserves": "Reserve Product,Timeframe (sec),Requirement (MW),Eligible Device SubCategories,Direction\n"
    'Spin,600,5,"(Coal)",Up\nLower,600,5,"(Coal)",Down\n',
    "simulation_objects": "Simulation_Parameters,Description,DAY_AHEAD,REAL_TIME\nPeriod_Resolution,s,3600,300\n",
    "timeseries_pointers": "Simulation,Category,Object,Parameter,Scaling Factor,Data File\n"
    "DAY_AHEAD,Area,1,MW Load,100,../timeseries_data_files/Load/DAY_AHEAD_load.csv\n"
    "DAY_AHEAD,Generator,wind,PMax MW,50,../timeseries_data_files/WIND/DAY_AHEAD_wind.csv\n",
}
_RECORDED_PANDAPOWER = """
import sys, pathlib, pandas
recorded = pathlib.Path(sys.argv[1])
ours, checked = map(pandas.read_csv, (sys.argv[-1], recorded / "grid.dispatch"))
pandas.testing.assert_frame_equal(ours, checked, atol=2e-5)
print((recorded / "check.out").read_text())
"""


def _written(file: Path, text: str) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")
    return file


def rts_gmlc(folder: Path) -> Path:
    """Write 2020 for two buses in the layout of RTS-GMLC, with a battery, reserves and a solution in PLEXOS's place."""
    data = folder / "RTS_Data"
    for name, text in _RTS_TABLES.items():
        _written(data / "SourceData" / f"{name}.csv", text)
    hours = pd.date_range("2020-01-01", periods=366 * 24, freq="h")
    times = pd.DataFrame({"Year": hours.year, "Month": hours.month, "Day": hours.day, "Period": hours.hour + 1})
    series = {"Load/DAY_AHEAD_load.csv": {"1": _LOAD_MW}, "WIND/DAY_AHEAD_wind.csv": {"wind": _WIND_MW}}
    for name, columns in series.items():
        _written(data / "timeseries_data_files" / name, times.assign(**columns).to_csv(index=False))
    solution = data / "FormattedData/PLEXOS/PLEXOS_Solution/DAY_AHEAD Solution Files/allTX"
    for name, value in {"commitment": 1, "generation": _LOAD_MW - _WIND_MW, "cost": _COAL_PER_H}.items():
        rows = "".join(f"{hour},{value}\n" for hour in range(72))
        _written(solution / f"PLEXOS_DA_solution_{name}.csv", f"time,coal\n{rows}")
    return folder


def prescient_markets(folder: Path) -> Path:
    """Write a day of `rts_gmlc` in Prescient's place. Coal sets the price, and its headroom makes reserve free."""

    def hourly(**values: float) -> dict[str, dict[str, list[float]]]:
        return {key: {"values": [value] * 36} for key, value in values.items()}

    coal = {
        **{"bus": "west", "area": "1", "p_max": 200, "initial_status": 168, "initial_p_output": 80},
        **{"fuel_cost": 2, "p_fuel": {"values": [[40, 400], [200, 2000]]}},
        **hourly(commitment=1, pg=_LOAD_MW - _WIND_MW, spinning_reserve_supplied=5, production_cost=_COAL_PER_H),
    }
    wind = {"bus": "east", "area": "1", **hourly(pg=_WIND_MW)}
    market = {
        "elements": {"generator": {"coal": coal, "wind": wind}, "bus": {"west": {"id": "1"}, "east": {"id": "2"}}},
        "prices": {"west": [20.0] * 36, "east": [20.0] * 36},
        "reserve_prices": [{"region_name": "1", "prices": [0.0] * 36}],
    }
    return _written(folder / "market-2020-07-05.json", json.dumps(market)).parent


def empty(folder: Path) -> Path:
    return folder


def matpower_folder(folder: Path) -> Path:
    """Copy an installed case of PGLib-OPF with quadratic costs and minimum outputs."""
    shutil.copy(case_path("30_as"), folder / "case30.m")
    return folder


def raw_file(folder: Path) -> Path:
    return _written(folder / "three.raw", raw(version=33))


def pypsa_network(folder: Path) -> Path:
    from benchmarks.seasonal import seasonal_network  # PyPSA takes seconds to import.

    seasonal_network(1, days=1, step_h=6, buses=3).export_to_netcdf(folder / "day.nc")
    return folder / "day.nc"


def pypsa_towns(folder: Path) -> Path:
    """Write two days in which wind is curtailed behind a line, and a cyclic reservoir gets its water late."""
    network = pypsa_library("towns").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=8, freq="6h"))
    network.snapshot_weightings.loc[:, :] = 6.0
    network.add("Bus", ["coast", "town"], v_nom=380, country=["north", "south"])
    network.add("Line", "tie", bus0="coast", bus1="town", x=10, s_nom=40)
    network.add("Load", "homes", bus="town", p_set=100)
    network.add("Generator", "wind", bus="coast", carrier="onwind", p_nom=90, p_max_pu=[1, 0.1] * 4)
    network.add("Generator", "gas", bus="town", p_nom=200, marginal_cost=50)
    dam = {"p_nom": 30, "p_min_pu": 0, "max_hours": 20, "inflow": [0] * 6 + [40] * 2, "cyclic_state_of_charge": True}
    network.add("StorageUnit", "dam", bus="town", **dam)
    network.export_to_netcdf(folder / "towns.nc")
    return folder / "towns.nc"


def pypsa_candidates(folder: Path) -> Path:
    """Write two days in which a wind farm can grow, to save gas."""
    network = pypsa_library("candidates").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=4, freq="12h"))
    network.snapshot_weightings.loc[:, :] = 12.0
    network.add("Carrier", ["wind", "gas"], co2_emissions=[0, 0.2])
    network.add("Bus", "town")
    network.add("Load", "homes", bus="town", p_set=[100, 80, 120, 90])
    wind = {"p_nom_extendable": True, "p_nom_max": 500, "capital_cost": 800, "p_max_pu": [1, 0.1, 0.6, 0.3]}
    network.add("Generator", "wind", bus="town", carrier="wind", **wind)
    network.add("Generator", "gas", bus="town", carrier="gas", p_nom=200, marginal_cost=50)
    network.export_to_netcdf(folder / "town.nc")
    return folder / "town.nc"


def feeders(folder: Path) -> Path:
    """Copy the tiny feeder and the power flows that pandapower found for it, into the subfolder `tiny`."""
    shutil.copytree(FEEDER, folder / "tiny", ignore=shutil.ignore_patterns("*.dispatch"))
    return folder


def recorded_pandapower(folder: Path) -> Path:
    """Write a program that repeats pandapower's findings on the tiny feeder. It fails for any other dispatch."""
    command = shlex.join([sys.executable, "-c", _RECORDED_PANDAPOWER, str(FEEDER)])
    script = _written(folder / "python", f'#!/bin/sh\nexec {command} "$@"\n')
    script.chmod(0o700)
    return script


def recorded_outages(folder: Path) -> Path:
    """Write a program that repeats the outages that pandapower finds failing in `four_substations`."""
    answer = '{"failed": ["trafo_6", "trafo_7"], "lowest_pu": {}, "cpu_s": 1}'
    script = _written(folder / "python", f"#!/bin/sh\necho '[{answer}, {answer}]'\n")
    script.chmod(0o700)
    return script


def scenario(folder: Path) -> Path:
    """Write a scenario of two hours with five buses."""
    grid = ROOT / "examples/five_buses/grid"
    return _written(folder / "tiny.yaml", f"name: tiny\ncase: {grid}\nintervals: 2\ndevices: {{meters: 20}}\n")


def repository(folder: Path) -> Path:
    """Write a git repository whose `make run` installs nothing, and plans and runs two hours."""
    _written(folder / "day.yaml", scenario(folder).read_text(encoding="utf-8") + "commitment: true\n")
    _written(folder / "Makefile", f"run:\n\t{Path(sys.executable).with_name('gridaccord')} run day.yaml --strict\n")
    git = [program("git"), "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["add", "."], ["commit", "--message", "Run two hours"]):
        subprocess.run([*git, *arguments], cwd=folder, check=True, capture_output=True)
    return folder
