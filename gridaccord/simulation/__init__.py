"""Simulates a market in memory, fast enough for years and for learning agents. Programs use it through `Study`.

Devices behave as in `gridaccord run`, but there are no chains, meters or folders.

book         the offers of an interval, as arrays
offers       the offers of all intervals: from tables, or from stores and strategies
program      a linear program that is solved again for each interval
clearing     the optimal dispatch and its LMPs
zones        the market of price zones, which ignores the lines inside them
pricing      the rules that turn a dispatch into payments
commitment   the day-ahead plans of units, and their side payments
simulation   offers, clearing and payments, one interval after another
result       the data frames of a simulation
environment  the simulation as a PettingZoo environment
"""
