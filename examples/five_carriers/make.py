"""Writes the cases `winter` and `summer` beside this file. It needs `make install WITH="demandlib==0.2.2 pvlib"`.

The networks and plants are made up. Demand, wind and sun follow the public profiles that README.md names.
"""

from __future__ import annotations

from importlib import import_module
from importlib.resources import files
from pathlib import Path

import pandas as pd

YEAR = 2030
MONDAYS = {"winter": f"{YEAR}-01-07", "summer": f"{YEAR}-07-08"}
HOURS = pd.date_range(f"{YEAR}-01-01", periods=8760, freq="h")
UNITS = {"city-water": " m3/h", "town-water": " m3/h"}

TABLES = {
    "system": """key,value
base_mva,100
name,"City, town and valley in {season}"
""",
    "carriers": """carrier,unit,kwh_per_unit
water,m3,4
""",
    "buses": """id,area,carrier
harbour,city,electricity
centre,city,electricity
terminal,city,gas
city-cold,city,cold
city-water,city,water
market,town,electricity
town-gas,town,gas
town-heat,town,heat
suburb-heat,town,heat
town-water,town,water
works,valley,electricity
valley-gas,valley,gas
valley-heat,valley,heat
""",
    "branches": """id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw
quay,harbour,centre,0,0.03,300
coast-line,centre,market,0,0.10,90
hill-line,market,works,0,0.10,70
river-line,harbour,works,0,0.15,80
""",
    "pipes": """id,from_bus,to_bus,max_mw,loss_mw_per_k,inside_c,outside_c
gas-main,terminal,town-gas,420,,,
heat-main,valley-heat,town-heat,35,0.02,95,{outside_c:.1f}
suburb-main,town-heat,suburb-heat,90,0.015,80,{outside_c:.1f}
""",
    "links": """id,from_bus,to_bus,min_mw,max_mw,efficiency
valley-pipeline,town-gas,valley-gas,0,160,0.99
aqueduct,town-water,city-water,-1500 m3/h,1500 m3/h,0.95
""",
    "units": """id,bus,kind,min_mw,max_mw
offshore,harbour,wind,0,320
roofs,centre,solar,0,140
city-engines,centre,diesel,0,260
lng,terminal,gas import,0,900
sea-cooling,city-cold,sea water,0,15
rented-cooling,city-cold,rented cooling,0,130
tankers,city-water,water delivery,0,6000 m3/h
meadow,market,solar,0,60
town-engines,market,diesel,0,100
digester,town-gas,biomass,0,15
town-trucks,town-gas,gas delivery,0,80
wood,town-heat,biomass,0,25
town-oil,town-heat,oil,0,220
spring,town-water,spring,0,1400 m3/h
river,works,hydro,0,45
valley-engines,works,diesel,0,130
valley-trucks,valley-gas,gas delivery,0,100
furnace,valley-heat,waste heat,0,55
valley-oil,valley-heat,oil,0,40
""",
    "converters": """id,kind,from_bus,max_mw,to_bus,efficiency,to_bus_2,efficiency_2
combined-cycle,gas plant,terminal,220,harbour,0.56,,
turbine,gas plant,terminal,200,harbour,0.37,,
chillers,chiller,centre,16,city-cold,4.5,,
old-chillers,chiller,centre,14,city-cold,2.8,,
desalination,desalination,harbour,18,city-water,250 m3/MWh,,
chp,heat and power,town-gas,160,market,0.38,town-heat,0.48
chp,,,,market,0.47,,
boiler,boiler,town-gas,110,town-heat,0.92,,
heat-pump,heat pump,market,18,suburb-heat,{cop:.2f},,
wells,water pump,market,1,town-water,1400 m3/MWh,,
works-chp,heat and power,valley-gas,60,works,0.35,valley-heat,0.5
""",
    "cost_polynomials": """unit,c0,c1
offshore,0,1
city-engines,0,150
lng,0,{gas_price}
sea-cooling,0,3
rented-cooling,0,70
tankers,0,2.5 per m3
town-engines,0,155
digester,0,22
town-trucks,0,60
wood,0,27
town-oil,0,85
spring,0,0.02 per m3
river,0,4
valley-engines,0,160
valley-trucks,0,62
furnace,0,2
valley-oil,0,88
combined-cycle,0,2
turbine,0,3
desalination,0,50
wells,0,100
chp,0,1.5
""",
}


def weather(file: str) -> pd.DataFrame:
    """Return a typical year of a weather station."""
    table: pd.DataFrame = import_module("pvlib.iotools").read_tmy3(str(files("pvlib") / "data" / file))[0]
    return table.set_axis(HOURS)


def profiles(outside_c: pd.Series[float]) -> pd.DataFrame:
    """Return standard load profiles for electricity and heat. Each has a mean of 1 over the year."""
    bdew = import_module("demandlib.bdew")
    quarters = pd.date_range(HOURS[0], periods=4 * len(HOURS), freq="15min")
    table = pd.DataFrame({"homes": bdew.H25(quarters), "shops": bdew.G25(quarters)}).resample("h").mean()
    table["industry"] = 3 * table["shops"].mean() + table["shops"]
    for kind, age in (("EFH", 5), ("MFH", 5), ("GMK", 0)):
        building = bdew.HeatBuilding(
            HOURS, temperature=outside_c, shlp_type=kind, building_class=age, wind_class=0, annual_heat_demand=1
        )
        table[kind] = building.get_bdew_profile()
    return table / table.mean()


def series(land: pd.DataFrame, sea: pd.DataFrame) -> dict[tuple[str, str], pd.Series[float]]:
    """Return the series of a whole year by element and id, in MW or in the unit that `UNITS` names."""
    load, sun = profiles(land["temp_air"]), (0.85 * land["ghi"] / 1000).clip(upper=1)
    warmth_k = (land["temp_air"] - 18).clip(lower=0)
    # The wind at a height of 100 m follows the power law. Turbines start at 3 m/s, and reach full power at 12 m/s.
    speed = sea["wind_speed"].rolling(3, center=True, min_periods=1).mean() * 10 ** (1 / 7)
    return {
        ("demand", "centre"): 70 * load["homes"] + 60 * load["shops"],
        ("demand", "market"): 35 * load["homes"] + 10 * load["shops"],
        ("demand", "works"): 95 * load["industry"],
        ("demand", "terminal"): 35 * load["MFH"],
        ("demand", "town-gas"): 8 * load["EFH"],
        ("demand", "valley-gas"): 50 * load["industry"],
        ("demand", "town-heat"): 36 * load["MFH"],
        ("demand", "suburb-heat"): 15 * load["EFH"],
        ("demand", "valley-heat"): 18 * load["industry"] + 3 * load["GMK"],
        ("demand", "city-cold"): 14 * load["industry"] + 5 * warmth_k,
        ("demand", "city-water"): 1200 + 1500 * load["homes"] + 50 * warmth_k,
        ("demand", "town-water"): 300 + 400 * load["homes"] + 15 * warmth_k,
        ("available", "offshore"): 320 * ((speed**3 - 3**3) / (12**3 - 3**3)).clip(0, 1),
        ("available", "roofs"): 140 * sun,
        ("available", "meadow"): 60 * sun,
        ("available", "furnace"): 40 * load["industry"],
    }


def main() -> None:
    """Write both cases."""
    land = weather("723170TYA.CSV")
    year = series(land, weather("703165TY.csv"))
    for season, monday in MONDAYS.items():
        week, folder = pd.date_range(monday, periods=168, freq="h"), Path(__file__).parent / season
        outside_c = land["temp_air"][week].mean()
        # The heat pump delivers 80 degrees Celsius, and reaches 55% of Carnot's limit.
        cop, gas_price = 0.55 * (80 + 273.15) / (80 - outside_c), 36 if season == "winter" else 29
        folder.mkdir(exist_ok=True)
        for name, text in TABLES.items():
            filled = text.format(season=season, outside_c=outside_c, cop=cop, gas_price=gas_price)
            (folder / f"{name}.csv").write_text(filled, encoding="utf-8")
        rows = [
            f"{time.isoformat()}+00:00,{element},{name},{values[time]:.1f}{UNITS.get(name, '')}\n"
            for time in week
            for (element, name), values in year.items()
        ]
        (folder / "series.csv").write_text("time,element,id,value_mw\n" + "".join(rows), encoding="utf-8")


if __name__ == "__main__":
    main()
