"""Resource adequacy: how often and how much demand goes unserved, by sequential Monte Carlo sampling.

draws      the random outages and the weather year of each sample
stores     the levels of stores, which hold their energy for a shortage
year       the demand, the supply and the grid of a weather year, as arrays
inputs     turns a scenario into weather years
networks   the network that remains after outages
screen     proves for most intervals that all demand can be served
shedding   the linear program for the least unserved power, and its shares
result     the estimates with their standard errors, and the differences between variants
sample     goes through the intervals of a sample, with and without tie-lines
folder     keeps the samples in a folder
sampling   runs the samples as tasks
"""
