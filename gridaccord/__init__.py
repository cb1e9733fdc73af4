"""Regions that do not trust each other clear one electricity market.

scenario/  turns a scenario file into a market and a consortium
study/     couples the regions of a case, without chains or devices
runner/    runs a scenario, interval after interval
results/   tables and checks from the ledgers of a run
report/    the report of a run, as a web page
sweep/     runs a scenario with many combinations of parameters
gateway/   connects meters and devices to a node
openadr/   serves prices to devices, and receives their usage reports
cli/       the command `gridaccord`
"""

from gridaccord_base import aliases

aliases.install()
