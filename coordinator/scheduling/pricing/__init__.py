"""Day-ahead prices and positions: the optimum of a linear program in which it is decided when units run.

Only the last seven modules need a solver.

result       what a region offers, and what it gets
blocks       the variables and constraints of one resource, in integers
feeder_sales  a bidding feeder as one bid in its parent's result
last_resort  the steps that shed fixed demand and curtail fixed injection
certificate  proves the optimum: each resource does its best at the prices, and only limits that bind have a price
awards       keeps reserve free in real time until the market calls it
availability  the reserve that holders could not deliver in real time
settlement   the payments that follow
sharing      what a plan says about the charges that its regions share
sold_power   the power of the positions, against which real time settles the room of responders
closed_links  the directions that links with losses may not use
solving      finds the optimum for all regions
step         a region's part in the last round of the stage
planned      the prices of a day and its look-ahead, from the program that has planned them
refinement   places the steps of quadratic costs at the positions
borders      the flows between regions that the positions cause, and their worth
sold_losses  the flows and losses of a region's positions
"""
