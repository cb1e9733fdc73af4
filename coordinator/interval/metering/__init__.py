"""Computes energy and bills from meter readings after an interval.

energy            the energy of each resource and tie-line in an interval
sieve             sorts out the readings that the chain would refuse, before they are sent
recent_registers  keeps the newest registers in memory
counting          the energy that each meter counted in a period, across gaps and the events in its log
flows             import and export apart, and for each interval without a schedule, where contracts need them
state_estimate    weighted least squares, and the test for readings that do not fit
recent_theft      uses a feeder's recent intervals to estimate the energy that slow meters hide
grid_check        checks that the readings of one interval are consistent with each other
witness           decides when a validator runs `grid_check`
slow_meters       finds meters that show too little, by comparing them with the feeder meter of their bus
suspicion         runs `slow_meters` once a day, and estimates how much energy to bill for a suspected meter
balance           tells a stuck register from a resource that has really stopped
standstills       follows a stuck register until it counts again, and shares the energy with which it catches up
validation        replaces the readings of stuck registers before they are billed
billing           finds and computes a region's next bill
"""
