"""The day-ahead stage: regions decide which units run, before the market clears each interval.

Validators need only the first five modules, which compute with integers and load no solver.

model     units, stores and their plan
costs     what a plan costs, and the side payments that keep units from a loss
storage   the energy in a store that follows a plan
check     checks that a plan keeps every limit
bands     the power that units may offer in each interval, given the plan
"""
