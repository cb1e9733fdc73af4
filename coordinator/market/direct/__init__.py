"""Clearing by one solver that knows a whole network, without rounds and messages.

fair_shares  how equal offers share what is accepted of them, in every way of clearing
program      a linear program that stays in the solver from one interval to the next
active_set   solves a small quadratic program from a start near its optimum
loss_guide   the quadratic program of a pass of Newton's method for losses
clearing     the fast clearing of many intervals, for studies
loss_clearing  that clearing with losses, in passes of Newton's method
least_shifts  turns phase shifters back as far as a dispatch allows
step_grid    the steps of many quadratic costs, as arrays
refinement   places the steps of quadratic costs where the optimum lies
objectives   the optimal cost of a market, also without each of some outages
alone        the certified clearing of a single region without the others
"""
