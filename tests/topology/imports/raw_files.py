"""Small RAW files: a unit at bus 1 serves 100 MW at bus 3, over the lines 1-2 and 1-3."""

SECTIONS = (
    *("BUS", "LOAD", "FIXED SHUNT", "VOLTAGE DROOP CONTROL", "GENERATOR", "SWITCHING DEVICE RATING SET", "BRANCH"),
    *("SYSTEM SWITCHING DEVICE", "TRANSFORMER", "AREA", "TWO-TERMINAL DC", "VSC DC LINE", "IMPEDANCE CORRECTION"),
    *("MULTI-TERMINAL DC", "MULTI-SECTION LINE", "ZONE", "INTER-AREA TRANSFER", "OWNER", "FACTS DEVICE"),
    *("SWITCHED SHUNT", "GNE", "INDUCTION MACHINE", "SUBSTATION"),
)
SINCE = {
    "VOLTAGE DROOP CONTROL": 36,
    "SWITCHING DEVICE RATING SET": 36,
    "SYSTEM SWITCHING DEVICE": 34,
    "SUBSTATION": 34,
}


def line(tail, head, reactance, ratings="300,0,0", version=35):
    rates = ratings if version < 34 else f"'',{ratings}" + ",0" * 9
    return f"{tail},{head},'1',0,{reactance},0.02,{rates},0,0,0,0,1"


def raw(changes=(), version=35, *, titles=True):
    """Return a file in which `changes` replaces or adds whole sections."""
    records = {
        "BUS": "1,'WEST',230,3,1,1,1,1.02,0,1.06,0.94\n2,'MID',230,1\n3,'EAST',230,1",
        "LOAD": "3,'1',1,1,1,100,20",
        "GENERATOR": f"1,'1',100,0,60,-40,1.02,0,{'0,' * (version > 34)}500,0,1,0,0,1,1,100,400,10",
        "BRANCH": f"{line(1, 2, 0.1, version=version)}\n{line(1, 3, 0.2, version=version)}",
    } | dict(changes)
    lines = [f"0, 100.0, {version}, 0, 1, 50.0", "A small case", ""]
    for name in (name for name in dict.fromkeys([*SECTIONS, *records]) if SINCE.get(name, 0) <= version):
        if name != "BUS" or version >= 34:
            lines.append(f"0 / BEGIN {name} DATA" if titles else "0")
        lines += records.get(name, "").splitlines()
    return "\n".join([*lines, "0", "Q", ""])
