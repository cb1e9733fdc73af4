"""The actors of a run, on Ray or in one process: devices, regions and validators.

codes        the codes of this package's diagnostics
fleet/       the model of a region's devices: offers, dispatch, readings
virtual_time/  a clock and a network for many nodes in one thread
cluster/     the machines and processes on which the actors run
devices/     the actors of devices, each with some fleets
regions/     the actors of regions, between their devices and their chain
validators/  the actors of validators, honest or Byzantine
backends/    start and stop all actors, on Ray or in one process
"""
