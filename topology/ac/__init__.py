"""The AC power flow of a dispatch. No market result depends on it.

reactive    the data that only an AC power flow needs, and the assumptions where a case lacks it
powsybl     solves one island with PowSyBl Open Load Flow
power_flow  the voltages and flows of a grid at a dispatch
"""
