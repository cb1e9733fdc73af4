"""Schedules over many intervals: which units run, how stores fill and empty, and the prices of a whole day.

Validators need only the modules before `programs`, and most of `pricing`. These load no solver.

model        units, stores and their plan
storage      the energy in a store that follows a plan
costs        what a plan costs, and the side payments that keep units from a loss
check        checks that a plan keeps every limit
bands        the power that units may offer in each interval, given the plan
splice       replaces the rest of a day's plan
unit_steps   what a unit may do in its next interval, given its state
reserves     the reserves that a day-ahead market buys, and their holders
disclosure   what a region publishes, and how it reads its own plan from the last turn
horizon      joins a day and its look-ahead, and cuts a plan back to the day
rounding     turns the solver's powers into a plan in whole watts
programs/    the programs over time, and their rules
turn/        a region's turn: it decides about its own units
rehearsal/   couples the intervals of a day in advance, to find the limits and losses of the grid
pricing/     prices and positions, their certificate, and their payments
feeder_mix   plans a day from the answers of many feeders to its prices
outcome      what a region has when the stage ends
horizon_rehearsal  rehearses a consortium's plan with its look-ahead and its awards
sale         the rounds that sell a plan in the day-ahead market
stage        the steps of one region in a consortium
whole_day    the steps of all regions in one process
"""
