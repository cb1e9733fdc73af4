"""The verification of the day-ahead stage.

unit_rules    recomputes a unit's limits, cost and revenue, by the documented rules
plans         checks all plans, schedules and side payments of a run
market_rules  recomputes the payments for positions and reserves, by the documented rules
reserve_rules  recomputes the reserve that holders could deliver, and checks that it was free
grid          compares day-ahead prices, limits and flows with the whole grid
market        checks the positions, awards and prices of a run, and their payments
stores        do the schedules stay within the power and the energy of each store, with or without a plan?
"""
