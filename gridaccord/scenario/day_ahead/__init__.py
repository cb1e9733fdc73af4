"""The day-ahead stage of a case. Studies, sweeps and runs share it."""
