"""Made-up values in the layouts of public portals."""

ENTSOE_HEADER = '"Time (CET/CEST)","Day-ahead Total Load Forecast [MW] - BZN|XX","Actual Total Load [MW] - BZN|XX"\n'
SMARD_HEADER = (
    "\ufeffDatum von;Datum bis;Netzlast [MWh] Originalauflösungen;Netzlast inkl. Pumpen [MWh] Originalauflösungen\n"
)
EIA = """"Region Code","Timestamp (Hour Ending)","Demand (MWh)"
XX,"11/2/2025 12 a.m. PDT",20001
XX,"11/2/2025 1 a.m. PDT",20002
XX,"11/2/2025 1 a.m. PST",20003
XX,"11/2/2025 2 a.m. PST",20004
"""
NINJA = """# Wind - 50.000, 10.000
# Units: time in UTC, local_time in Europe/Berlin, electricity in kW, wind_speed in m/s
# {"units": {"time": "UTC", "local_time": "Europe/Berlin"}, "params": {"lat": "50", "lon": "10", "raw": true}}
time,local_time,electricity,wind_speed
2025-06-13 10:00,2025-06-13 12:00,30.125,7.5
2025-06-13 11:00,2025-06-13 13:00,36,8.1
"""
PVGIS = """Latitude (decimal degrees):\t50.000
Nominal power (kWp):\t1.0

time,P,G(i),T2m
20230613:1010,700.0,850.0,20.0
20230613:1110,600.0,750.0,21.0
20230613:1210,500.0,650.0,22.0

P: power (W)
G(i): irradiance (W/m2)

Made up, 2001-2025"""
ENTSOE_BY_TYPE = """"MTU (CET/CEST)","Production Type","Generation (MW)"
"26/10/2025 02:45:00 (CEST) - 26/10/2025 02:00:00 (CET)","Wind","7.5"
"26/10/2025 02:00:00 (CET) - 26/10/2025 02:15:00 (CET)","Wind","8"
"26/10/2025 02:45:00 (CEST) - 26/10/2025 02:00:00 (CET)","Solar","0"
"""


def entsoe(day, hours, loads_mw):
    rows = zip(hours, loads_mw, strict=True)
    return ENTSOE_HEADER + "".join(f'"{day} {at:02}:00 - {day} {at + 1:02}:00","9","{mw}"\n' for at, mw in rows)


def plain(header, rows):
    """Return a table whose rows are separated by spaces, and begin with a time of 13 June 2025."""
    return "\n".join([header, *(f"2025-06-13 {row}" for row in rows.split())])
