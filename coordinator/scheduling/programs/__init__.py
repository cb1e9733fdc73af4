"""The programs that plan over time. Each rule of a unit or a store stands once, and every program calls it.

formulation       the variables and constraints of a program
solver            solves a growing formulation, also with whole numbers
periods           the offers of each period, and the limits of stores as arrays
unit_rows         units: starts, minimum times and ramps
store_rows        stores: the balance of energy, costs, room for reserve, and terminal values
reserve_rows      the awards of reserves
soft_rows         the constraints that a day may miss at a high cost
lost_power        the outages that take power from an island, as arrays
pickup_rows       secures these with stated shares, while it is open which units run
award_rows        awards the shares instead
loss_passes       Newton's method for the losses of many periods
grid_rows         the limits of a known grid, which join a program when a solution exceeds them
feasibility       whether a unit or a store can keep its own rules
true_losses       the losses of an interval: their tangents, and cuts for their curvature
true_grid         the rows of a day's program where one process knows the whole grid
disclosed_pickup  the pick-up, from the shares, losses and limits that regions have disclosed
disclosed_rows    the rows of a day's program where regions have disclosed only their parts
day_program       any range of days: it commits the units, and then dispatches and prices them
shares            fixes the shares in the pick-up of lost power
clearings         the clearing of each period, as the optimum of a look-ahead has it
look_ahead        any range of periods, on a known grid
feeder_answers    the look-ahead of one feeder, which answers the prices at its head
feeder_sketch     the summed offers and stores of the feeders at one head, and their cuts
period_reserves   the reserves of a whole study
whole_period      the look-ahead of a whole study, with cycles, budgets and committed units
"""
