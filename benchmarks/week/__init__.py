"""Does a consortium run a bad week unattended, and is every bill fair?

    python -m benchmarks.week [--seed 3] [--days 7] [--interval-h 6] [--keep DIR]

The nodes and gateways of the example `unattended` run in one process, under the terms of the founding guide. Seed 0 is
a calm week; others draw deviations and mishaps.

global_clock  puts gateways and commands on the simulated clock too
consortium    starts, stops and kills the nodes and gateways
disks         backs up, loses and recovers their disks
mishaps       draws what goes wrong
running       runs a week
books         reads bills and balances from the ledgers
incomes       calculates each owner's income from meters and prices
oracle        judges a week
"""
