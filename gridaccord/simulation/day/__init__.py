"""The days of a simulation with `commitment` or `day_ahead`.

operating    the planned units in real time: when they run, and what power they can have
market_days  plans each day, and opens and closes its intervals
"""
