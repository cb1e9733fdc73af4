"""The look-ahead: one linear program that plans all stores together, within the limits of the grid.

It only advises. Each store bids from its `Target`s, and the market of each interval decides.

targets     turns planned powers and prices into the targets of a store
terminal    the value of the energy that is left when a window or a day's plan ends
bound       a cost that no plan is below
coarse      a coarse pass over a long horizon, which gives water values
outlook     plans a horizon of any length, window by window
feeder      the sketch, the answers and the targets of one feeder
inventory   the value that results give to a change of stored energy
"""
