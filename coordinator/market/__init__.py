"""The market of one interval: offers, clearing, prices, and the integer certificate that lets anyone check them.

errors             one class for each kind of failure
fixed_point        exact arithmetic on 64-bit integers
quadratic          the true curve of a quadratic cost, and where to cut it into steps
near_bounds        the tolerance within which the pricing run counts a bound as reached
offers             offers, and the order book of an interval
sites              where offers are placed: buses, and converters between buses of different carriers
costs              converts the cost curves of units into offers
limits             the class of every kind of limit on a weighted sum of flows
pickup             the flows after an outage that takes power from an island
outages            limits that hold after the outage of a line, a unit or a link
last_mw            the rule that chooses among optimal prices
linear_program     calls the solver HiGHS and checks its answer
feeder_dispatch    the power in each feeder at a dispatch
voltages           the limits on the voltages and currents of feeders
feeder_losses      the AC losses of the lines in feeders
losses             the losses of lines, as one more row for each zone
curved_losses      Newton's method, which finds the optimum with true losses
clearing           the clearing problem, and its outcome in integers
component_balance  the constraints that balance supply and demand in each AC component
leftovers          the watts that rounding leaves over at a link with a minimum flow
link_directions    closes one direction of a link with losses that would carry power both ways
flowgate_program   the clearing problem with constraints only for the line limits that matter
quadratic_program  calls the solver Clarabel, and makes its answer exact
couplers           scales the angles of a quadratic program across bus couplers
row_costs          a flowgate program in which some rows have a quadratic cost
prices_before_v7   the price rules of protocol versions up to 6
flowgate_prices    solves the flowgate program, and chooses its prices
certificate        proves that a clearing is feasible and nearly optimal
central_solution   the result of a central clearing in floats, and its rounding to integers
angle_program      the linear program of one interval in bus angles
central            central clearing with full information, the reference for the coupling
central_flowgates  central clearing by the method of the coupling
direct/            clearing without rounds: of many intervals for studies, and of a region alone
coupling/          clearing by regions that keep their networks and offers private
tree/              coupling in groups of regions, for grids with very many regions
feeders/           the curve that a feeder bids in its parent region, and the dispatch that follows
"""
