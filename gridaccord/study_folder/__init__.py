"""The folder of a study: the results of a simulation as Parquet, which `report`, `compare` and pandas read.

part      the results of consecutive intervals, and how they join
folder    writes, checks and reads the files
overview  the figures for reports and comparisons
"""
