"""Plans a day in a consortium. The command `plan` and the gateway share it.

resampling  gives a forecast the steps of the market
sites      the buses of a plan, which may come or go during it
new_lines  the lines that new terms add, rebuild or remove
feeders    the region's bidding feeders: their buses in a forecast, and what they have registered
forecast   a case as the forecast of a day, and what a region brings to the plan by it
terms      the terms of each interval, and the parts into which new terms divide a day
course     what a region's chain knows of the time before a day
states     the levels of stores and the states of units as a day begins
trade      the trade that a region expects if others miss the plan
interchange  the power that a look-ahead expects on lines to a newcomer, and on other coming lines
day        the calculations for one day
rest_of_day  the calculations for the rest of a day that has its plan
feeder_day  the calculations with which a feeder registers in its parent's plan
kept_diagnostics  keeps the diagnostics of the latest plans
kept_prices  keeps the prices that the latest plans expect after their day
planner    registers an owner's resources, and plans the day with the other regions
feeder_planner  registers a feeder's resources, and sends them to its parent
timetable  the days that a gateway plans, and when
daily      plans each day by the clock
new_plans  plans the rest of a day again after a failure or a change of the grid
"""
