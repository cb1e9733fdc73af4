"""Readers that several products share. The readers of grids are in `topology`.

meter_files/   reads files of meter readings
series_files/  reads values by time from files as portals export them
variants/      adds, changes and removes elements of a case
"""
