"""Chooses the sizes of candidates with the least expected cost over weather years, by Benders decomposition.

As in Antares-Xpansion, a master program proposes sizes, and each year answers with its cost and a cut.

layouts    the limits of a grid with candidate lines, in its intact state and after outages
overloads  the rows of those limits that a dispatch breaks
outline    a small program that stands for a year while the master program chooses circuits
year       the program of one weather year, whose bounds follow the sizes
periods    gives each period of a plan its scenario and its weight
decisions  the variables of the master program, and the sizes that they give to each period
rules      the rows of budgets, ratios and choices between candidates
variables  the decisions as arrays, with their costs and limits
inputs     turns a scenario into weather years, and refuses what the search cannot follow
master     the cuts so far, their lower bound, and the next sizes to try
search     the rounds of the level method
alternatives  the least and the most of some sizes in nearly optimal plans
workers    keeps the years in this process or in Ray actors
journal    keeps the rounds in a folder, so that a search can resume
pathway    the tables of the sizes and costs in each period
result     the chosen sizes, with their costs and incomes
choosing   runs a whole search
"""
