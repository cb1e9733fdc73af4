"""Reads a column of values by time from a file as a portal exports it, for scenarios, tariffs and gateways.

codes     the codes of this package's diagnostics
keys      the YAML keys that say how to read a file, and which series it gives
layout    finds the table in a file, and what the file states about its columns
times     finds the times of the rows, and the period of each
column    reads one column with its periods
units     turns powers, energies and prices into MW, MWh and prices per MWh
forecast  the forecast of a gateway's device
curves    values over time, and their means in other intervals
cases     gives a case the series that a scenario takes from files
"""
