"""The folder of a study: the results of a simulation as Parquet, which `report`, `compare` and pandas read.

part         the results of consecutive intervals, and how they join
cost_errors  how far a cost, or the difference of two, can be from that of the optimum
parquet      converts frames to Parquet and back
folder       writes, checks and reads the files
outline      the places, lines and names of the case, for the report
overview     the figures for reports and comparisons
"""
