"""The folder of a study: the results of a simulation as Parquet, which `report`, `compare` and pandas read.

part      the results of consecutive intervals, and how they join
folder    writes, checks and reads the files
outline   the places, lines and names of the case, for the report
overview  the figures for reports and comparisons
"""
