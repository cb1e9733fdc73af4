"""Small cases for rules of security."""

LINES = "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,rating_c_mw\n"
HVDC = {
    "buses": "id,demand_mw\nnorth,0\nsouth,500",
    "branches": LINES + "one,north,south,0,0.1,150,180\ntwo,north,south,0,0.1,150,180",
    "links": "id,from_bus,to_bus,min_mw,max_mw\nhvdc,north,south,-400,400",
    "units": "id,bus,min_mw,max_mw\nhydro,north,0,900\ngas,south,0,300",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60",
}
TOWER = {
    "buses": "id,area,demand_mw\na,west,0\nb,west,0\nc,east,150",
    "branches": LINES + "\n".join(f"{line},{line[0]},{line[1]},0,0.1,100,120" for line in ("ab", "bc", "ac1", "ac2")),
    "contingencies": "id,kind,element\ntower,branch,ab\ntower,branch,ac1",
    "units": "id,bus,min_mw,max_mw\ncoal,a,0,300\ngas,c,0,300",
    "cost_polynomials": "unit,c0,c1\ncoal,0,10\ngas,0,60",
}
"""Without the tower, one line carries 120 MW of coal at 10. Gas supplies the other 30 MW at 60."""


def written(folder, tables):
    folder.mkdir()
    for name, text in (tables | {"system": "key,value\nbase_mva,100\nconvention,matpower"}).items():
        (folder / f"{name}.csv").write_text(text + "\n")
    return folder
