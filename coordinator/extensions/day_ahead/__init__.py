"""The day-ahead stage on chains. Solvers run at the regions' operators; the chains carry, check and pay.

books     a region's entries, transactions and events
results   the hub accepts the shared result of the day-ahead market
board     the hub's module: rounds in which regions exchange their messages
registering  accepts the models of units and stores
joint_plans  divides a plan that has resources of feeders into one for each chain
feeder_positions  turns a feeder's part of a sold plan into the positions of its resources
reserve   keeps awarded reserve free, and notes the available power of its holders
shares    tells the validators which units pick up lost power
planning  accepts the region's plan, releases and instructions
feeder_days  takes a feeder's units into its parent's plan, and the plan back
reserve_charges  who pays for each reserve, also for studies
settling  pays positions and reserves
feeder_reserve  takes the sums for reserve of the feeders with positions of their own
pooling   passes on the hub's transfers for uplift and reserve
calls     the market's calls of units on standby
fitting   fits the offers of each interval to the plan
uplift    the credits and debits at the end of a day, also for studies
paying    collects what uplift needs, and pays it
module    the region's module
day_grids  the grid of each planned interval, with announced changes
stand_ins  offers in place of the regions that miss a plan
talking   an operator's side of the rounds. It needs a solver
selling   turns registered bids into an operator's day. It needs a solver too
history   all plans and side payments, from a region's blocks
"""
