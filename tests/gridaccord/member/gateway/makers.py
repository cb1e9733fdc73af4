"""Simulated batteries with the points that their makers implement, and with their reported behaviour.

A device with a maker's name has only values from a public scan, for the points that the gateway reads.
FranklinWH aGate X, firmware V10R01B04D00: the page `SUNSPEC_DEVICE_SNAPSHOT` of `david2069/franklinwh-modbus`.
Kostal PLENTICORE plus: issue 10912 of `evcc-io/evcc`. It has model 802, but we lack the values.

`HYBRID` is no real device, and its values are made up. Its points follow the register map of the Fronius Symo GEN24,
as the projects `libfronius`, `fronius_modbus` and `evcc` describe it.
"""

HYBRID = (
    {"ID": 103, "W": 6000, "W_SF": 0, "WH": 5000, "WH_SF": 0, "St": 4},
    {"ID": 120, "WRtg": 10_000, "WRtg_SF": 0},
    {"ID": 121, "WMax": 10_000, "WMax_SF": 0, "VArMaxQ1": 6000, "VArMaxQ4": -5000, "VArMax_SF": 0},
    {"ID": 123, "WMaxLimPct": 10_000, "WMaxLimPct_SF": -2, "WMaxLim_Ena": 0, "WMaxLimPct_RvrtTms": 0}
    | {"VArMaxPct": 0, "VArPct_SF": 0, "VArPct_Mod": 2, "VArPct_Ena": 0, "VArPct_RvrtTms": 0},
    {"ID": 124, "WChaMax": 5000, "WChaMax_SF": 0, "StorCtl_Mod": 0, "ChaState": 6000, "ChaState_SF": -2}
    | {"InWRte": 10_000, "OutWRte": 10_000, "InOutWRte_SF": -2, "InOutWRte_RvrtTms": 0, "ChaGriSet": 0},
)
FRANKLIN = (
    {"ID": 701, "InvSt": 3, "ConnSt": 1, "W": -2, "W_SF": 0}
    | {"TotWhInj": 4_614_656, "TotWhAbs": 1_463_431, "TotWh_SF": 0},
    {"ID": 702, "WMaxRtg": 0, "WMax": 0, "WChaRteMaxRtg": 5000, "WDisChaRteMaxRtg": 5000, "W_SF": 0},
    {"ID": 704, "WMaxLimPct": 1000, "WMaxLimPct_SF": -1, "WMaxLimPctEna": 0}
    | dict.fromkeys(("WSetEna", "WSetMod", "WSet", "WSetRvrt", "WSetPct", "WSetPctRvrt"), 0)
    | {"WSetEnaRvrt": 1, "WSetRvrtTms": 60, "WSet_SF": 0, "WSetPct_SF": -1}
    | {"VarSetEna": 0, "VarSetMod": 1, "VarSet": 0, "VarSet_SF": 0, "VarSetPct_SF": -1},
    {"ID": 713, "SoC": 550, "Pct_SF": -1, "Sta": 0},
)
FRANKLIN_IGNORES = ("WMaxLimPctEna", "VarSetEna")
"""It acknowledges a write to these points of model 704, and keeps the old value."""
KOSTAL = ({"ID": 103, "W": 47, "W_SF": 0, "WH": 37_325_890, "WH_SF": 0}, {"ID": 802})


def hybrid_window_w(server):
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
    return percent / 100 * 5000 if is_on and mode == 0 else None
