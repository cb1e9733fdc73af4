"""`gridaccord run` plays a scenario on real chains, and keeps everything that is needed to resume it later.

codes          the codes of the diagnostics that only a run has
workers        hands the work before and after trading to the processes of the nodes
events         the events of a run, one JSON object per line
run_folder     the folder of a run
stored_diagnostics  keeps the diagnostics of a run in its folder
run_market     stores the case and the market of a run, and rebuilds them
groups         the tree of groups that a scenario's regions form
committees     the validators of each chain
partitions     the chains that go on during a partition, and the regions that lose their hub
run_facts      puts the run's files and faults under the hub's ledger
network        delays and cuts the links between organizations
grid_changes   the changes of the grid that regions announce in a run, and that its plans learn of
rehearsed_strategies  what strategies have earned in the rehearsal, and the units that have answered them
real_time      the rehearsal of a run with two stages, and what its devices take from it
feeder_results  divides the result of a day-ahead market among the chains of regions and feeders
day_ahead      makes and keeps the day-ahead plans of a run
daily_plans    plans each day while the day before trades
audit_worker   a process that audits the ledgers of a run, also while they grow
agreements     the contracts of households, communities and events
consortium     the chains, and the organizations that validate them
losses         goes on without lost feeders
merit_order    balances real power with the cheapest free units
congested_balance  chooses other units if the cheapest ones would overload a branch
grid_control   the real powers and flows if devices deviate, or if schedules do not add up
turns          the order in which regions and their bidding feeders trade an interval
driver         runs the intervals one after another, and causes the faults
simulated      puts a run on the simulated computer and network
seams          divides a run into parts, and refuses what cannot pass from one to the next
prepare        creates the consortium and the fleets
parts          the plans, the first state and the chains of each part
"""
