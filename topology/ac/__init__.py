"""The AC power flow, for the AC check and for the market's limits of voltages and currents.

reactive    reads the data that only an AC power flow needs, apart from a case
circuit     the admittances of a connected part of a grid
newton      solves a circuit, and gives the slopes of its voltages and currents
power_flow  the voltages and flows of a grid at a dispatch
"""
