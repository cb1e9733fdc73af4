"""A small case with three regions in which a unit must start, and cannot cover its costs."""

from __future__ import annotations

from pathlib import Path

import yaml

DEMAND_MW = (60, 150, 190, 70)
TIMES = [f"2030-01-01T{hour:02}:00:00+00:00" for hour in range(len(DEMAND_MW))]
FILES = {
    "system.csv": "key,value\nbase_mva,100\n",
    "buses.csv": "id,area\nw,west\ne,east\nn,north\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "one,w,e,0.01,0.1,60\ntwo,w,e,0.01,0.1,60\nthree,n,e,0.01,0.1,50\n",
    "units.csv": "id,bus,min_mw,max_mw,ramp_mw_per_h\ncoal,w,20,200,100\ngas,e,30,100,60\noil,e,0,200,\npeat,n,5,20,\n",
    "cost_polynomials.csv": "unit,c0,c1\ncoal,0,10\ngas,100,30\noil,0,45\npeat,0,60\n",
    "series.csv": "time,demand:e\n" + "".join(f"{at},{mw}\n" for at, mw in zip(TIMES, DEMAND_MW, strict=True)),
    "commitment/units.csv": "id,min_up_h,on_before\ngas,3,false\n",
    "commitment/starts.csv": "unit,cost\ngas,200\n",
    "commitment/series.csv": "time,reserve\n" + "".join(f"{at},10\n" for at in TIMES),
}


def scenario_file(folder: Path, **changes: object) -> Path:
    """Write the case into `case`, and a scenario with a day-ahead stage. Return the scenario's path."""
    (folder / "case" / "commitment").mkdir(parents=True)
    for name, text in FILES.items():
        (folder / "case" / name).write_text(text, encoding="utf-8")
    devices, pace = {"meters": 12, "flexible_share": 0}, {"delay_ms": 200, "heartbeat_ms": 300}
    content = {"name": "planned", "case": "case", "commitment": True, "devices": devices, "pace": pace}
    content |= {"market": {"step_s": 300}, **changes}
    (folder / "scenario.yaml").write_text(yaml.safe_dump(content), encoding="utf-8")
    return folder / "scenario.yaml"
