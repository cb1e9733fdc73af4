"""The AC power flow of a dispatch. No market result depends on it.

reactive    reads the data that only an AC power flow needs, apart from a case
circuit     the admittances of a connected part of a grid
newton      solves a circuit, and gives the slopes of its voltages and currents
powsybl     solves one island with PowSyBl Open Load Flow
power_flow  the voltages and flows of a grid at a dispatch
"""
