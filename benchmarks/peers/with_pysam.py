"""Print PySAM's monthly bills for a tariff and a house, which `benchmarks.tariffs` writes to the standard input.

It needs the package `nrel-pysam`. PySAM's own converter reads the tariff, apart from two keys that the database has
renamed. If PySAM refuses the tariff, this prints the reason instead.
"""

import copy
import json
import sys

from PySAM import Utilityrate5, UtilityRateTools

tariff, net_kwh = json.load(sys.stdin)
try:
    rates = UtilityRateTools.URDBv8_to_ElectricityRates(copy.deepcopy(tariff))
    rates["ur_monthly_fixed_charge"] = tariff.get("fixedmonthlycharge", 0)
    rates["ur_monthly_min_charge"] = tariff.get("minmonthlycharge", 0)
    model = Utilityrate5.new()
    model.ElectricityRates.assign(rates | {"rate_escalation": [0], "ur_nm_yearend_sell_rate": 0})
    model.Lifetime.assign({"analysis_period": 1, "inflation_rate": 0, "system_use_lifetime_output": 0})
    model.SystemOutput.assign({"gen": [max(0, -kwh) for kwh in net_kwh], "degradation": [0]})
    model.Load.load = [max(0, kwh) for kwh in net_kwh]
    model.execute()
    print(json.dumps(model.Outputs.year1_monthly_utility_bill_w_sys))
except Exception as error:  # PySAM raises the base class.
    print(json.dumps(repr(error)))
