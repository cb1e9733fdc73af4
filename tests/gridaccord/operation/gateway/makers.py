"""Simulated batteries with the points that their makers implement, and with their reported behaviour.

Fronius Symo GEN24: the maker's register map for inverters with storage, as the projects `libfronius`, `fronius_modbus`
and `evcc` describe it. FranklinWH aGate: the maker's conformance statement (PICS), as the project `franklinwh-modbus`
lists it beside its tests of a real device. Kostal PLENTICORE plus: the models that a scan in `evcc` shows.
The ratings are made up.
"""

FRONIUS = (
    {"ID": 103, "W": 6000, "W_SF": 0, "WH": 5000, "WH_SF": 0, "St": 4},
    {"ID": 120, "WRtg": 10_000, "WRtg_SF": 0},
    {"ID": 121, "WMax": 10_000, "WMax_SF": 0, "VArMaxQ1": 6000, "VArMaxQ4": -5000, "VArMax_SF": 0},
    {"ID": 123, "WMaxLimPct": 10_000, "WMaxLimPct_SF": -2, "WMaxLim_Ena": 0, "WMaxLimPct_RvrtTms": 0}
    | {"VArMaxPct": 0, "VArPct_SF": 0, "VArPct_Mod": 2, "VArPct_Ena": 0, "VArPct_RvrtTms": 0},
    {"ID": 124, "WChaMax": 5000, "WChaMax_SF": 0, "StorCtl_Mod": 0, "ChaState": 6000, "ChaState_SF": -2}
    | {"InWRte": 10_000, "OutWRte": 10_000, "InOutWRte_SF": -2, "InOutWRte_RvrtTms": 0, "ChaGriSet": 0},
)
FRANKLIN = (
    {"ID": 701, "InvSt": 3, "ConnSt": 1},
    {"ID": 702, "WMaxRtg": 10_000, "WMax": 0, "W_SF": 0},
    {"ID": 704, "WMaxLimPct": 1000, "WMaxLimPct_SF": -1, "WMaxLimPctEna": 0}
    | dict.fromkeys(("WSetEna", "WSetMod", "WSet", "WSetRvrt", "WSetPct", "WSetPctRvrt", "WSetEnaRvrt"), 0)
    | {"WSetRvrtTms": 0, "WSet_SF": 0, "WSetPct_SF": -1}
    | {"VarSetEna": 0, "VarSetMod": 1, "VarSet": 0, "VarSet_SF": 0, "VarSetPct_SF": -1},
    {"ID": 713, "SoC": 500, "Pct_SF": -1, "Sta": 0},
)
FRANKLIN_IGNORES = ("WMaxLimPctEna", "VarSetEna")
"""It acknowledges a write to these points of model 704, and keeps the old value."""
KOSTAL = ({"ID": 103, "WH": 5000, "WH_SF": 0, "St": 4}, {"ID": 802, "SoC": 50, "SoC_SF": 0})


def fronius_window_w(server):
    """Return the least and the most power that the battery may discharge. It chooses freely between the two."""
    mode, charge, discharge, full_w, from_grid = server.points(
        124, "StorCtl_Mod", "InWRte", "OutWRte", "WChaMax", "ChaGriSet"
    )
    least_w = -charge * full_w / 100 if mode & 1 else -full_w
    most_w = discharge * full_w / 100 if mode & 2 else full_w
    return least_w, most_w if from_grid else max(most_w, 0)


def franklin_power_w(server):
    """Return the forced discharge, or None. The device lists `WSet`, but follows only the percentage."""
    is_on, mode, percent = server.points(704, "WSetEna", "WSetMod", "WSetPct")
    return percent * 100 if is_on and mode == 0 else None
