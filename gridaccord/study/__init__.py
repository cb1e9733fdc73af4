"""`gridaccord couple` and `clear`: the intervals of a case, cleared in this process without chains or devices.

coupled     the outcome of an interval, in MW and money per MWh
reading     builds that outcome from the market's integer results
day_ahead   the plans of the day-ahead stage, and what units cost and earn under them
summary     sums over all intervals
output      the outcome as CSV files
money       a larger unit of money, for coupling very high prices
market      the market of all regions in one process; sweeps use it too
true_costs  adds the decimals of costs that offers cannot hold
study       couples the intervals of a case
display     the outcome on the screen, or as JSON
command     the commands for a case, with their options
"""
