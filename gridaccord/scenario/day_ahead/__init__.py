"""The day-ahead stage of a case. Studies, sweeps and runs share it.

inputs      the units, stores and expected offers of each region, day by day
look_ahead  the hours after a day, and the value of what stores have left then
planning    plans all days in this process
"""
