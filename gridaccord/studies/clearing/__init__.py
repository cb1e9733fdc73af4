"""`gridaccord couple` and `clear`: the intervals of a case, coupled by the loop of `gridaccord.simulation`.

coupled     the tables of an interval, from the outcome of the loop
day_ahead   the plans of the day-ahead stage, and what units cost and earn under them
summary     sums over all intervals
output      the outcome as CSV files
true_costs  adds the decimals of costs that offers cannot hold
saved       the overloads at a saved operating point, and its redispatch
study       turns the options into a scenario, and the outcomes of the loop into results
documents   the outcome as JSON
display     the outcome on the screen
"""
