"""Scenario files, and the market that they describe: the case, its intervals, and the fleets. `planning` adds plans.

codes          the codes of this package's diagnostics
packing        turns the numbers and classes of a Python program into values of a scenario
clock          the local time of each interval, and the entry that it has in the lists of devices
parties        the YAML keys for households, communities and events
building       the temperature of a building, as a store of heat or of cold
stores         the YAML keys for batteries, vehicles, heat pumps and other devices that plan ahead
pypsa_plan     warns if a market differs from the one for which PyPSA has planned
feeder_keys    the YAML keys of the feeders that a scenario attaches, and the names of their copies
feeder_profiles  brings the profiles of a feeder's file to the days and intervals of a case
feeders        hangs the copies of these files on a case
sections       the YAML keys of `devices`, `load_profile`, `forecast_errors`, `strategies` and `market`
faults         the kinds of faults, and their YAML keys
case_hashes    the hashes that identify a case, in files or in memory
scenario       the keys of a scenario file
reading        reads a scenario's file, and resolves its paths
owners         the organizations that own each region's resources, and that validate feeders
cases          the intervals of a case, with the demand and the offers in each
horizon        fits the intervals of a case to devices and to chains, and gives the network of each
saved          the operating point that a file has saved, as a market for the smallest redispatch
units          the offers of units, with the steps of quadratic costs, and within the price cap
forecast       the prices that stores can expect
store_sites    the stores that follow the look-ahead, and their limits as arrays
case_plan      derives each region's devices and their offers from the case
shares         the shares in the pick-up of lost power outside a plan, and their networks
households     the offers and batteries of households with accounts of their own
"""
