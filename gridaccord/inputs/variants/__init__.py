"""A variant of a case: the buses, lines, links, units and stores that a scenario adds, changes or removes.

codes     the codes of this package's diagnostics
keys      an entry of the scenario's `changes`
columns   copies, scales and drops the series of one element
elements  steps that all kinds of elements share
lines     adds and changes lines
links     adds and changes links, also those with losses or a cost
units     adds and changes units, with their costs and rules
stores    adds, changes and removes stores
cases     applies all entries to a case, and checks the result
demand    multiplies all demand by one factor
co2_limit  turns a yearly limit on CO2 into a budget
candidates  entries whose sizes a study chooses
pathways  the periods of a plan, the rules between its candidates, and its alternatives
"""
