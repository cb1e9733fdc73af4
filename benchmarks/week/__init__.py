"""Does a consortium run a bad week unattended, with fair bills? Does a year of upkeep leave its market alone?

    python -m benchmarks.week [--seed 3] [--days 7] [--interval-h 6] [--keep DIR]
    python -m benchmarks.week --days 400 [--retain-days 92]

The nodes and gateways of the example `unattended` run in one process, in the layout of the founding guide. Seed 0 is
a calm week; others draw deviations and mishaps. More than seven days have the calendar of upkeep instead.

Each mishap must raise its alert. Each owner's money is calculated from the true meters, and an account may differ by
over 1 EUR only if an alert names that amount. Penalties are checked only against bounds. The grid has no losses.

global_clock   puts gateways and commands on the simulated clock too
commands       runs commands, and edits files
mishaps        draws what goes wrong
founding       founds the market
consortium     starts, stops and kills the nodes and gateways
disks          backs up, loses and recovers their disks
running        runs a week
books          reads bills and balances from the ledgers
sheets         settles an interval between the regions
incomes        calculates each owner's income from meters and prices
oracle         judges a week
noon_grid      the grid for intervals of a day
operators      lets commands work on the running consortium
node_upkeep    the tasks for nodes, certificates, keys and seats
market_upkeep  the tasks for money, meters, forecasts and the grid
upkeep         the calendar of these tasks
retention      measures and searches the disks of nodes with `retain_days`
year           runs and judges a year
"""
