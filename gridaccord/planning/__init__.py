"""Plans the stores and the days of a scenario, and gives its market with these plans.

storage_plans/  plans all stores together, over a horizon of any length
schedules/      the day-ahead stage of a case: its inputs, and its plans
stated_rules    chooses the stages that keep a case's minimums, rules of commitment and reserves
allotment       the offers with which units keep limits on CO2 and energy
market_checks   refuses keys that do not fit the case, and warns of those without effect
feeder_workers  feeders as the unit of parallel work
upper_market    the market of the hub's regions, in which each bidding feeder is one resource
market_model    a market as data: grid, regions, intervals, offers, and what stores expect
market_stages   plans the days of a market, and relates its forecast to real time
new_plans       plans the rest of a day again after an outage, in a market without positions
feeder_plans    plans the stores of many feeders from their answers to prices
store_time      moves the intervals to the time in which the stores of a PyPSA network fill and empty
market          makes the market of a scenario
"""
