"""The day-ahead stage of a case. Studies, sweeps and runs share it.

inputs    the units, stores and expected offers of each region, day by day
planning  plans all days in this process
"""
