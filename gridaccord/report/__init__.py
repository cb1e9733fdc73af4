"""`gridaccord report`: the results of a run or a study on one HTML page that needs no network. The browser draws it.

totals     the totals, as the command prints them
limits     the table of the limits that bind, in the intact grid or after an outage, and its rows for a run
lines      the figures of outages and losses
faults     the faults of a run, with their intervals and their cost
links      a link with losses as one link between real buses
claims     where a run falls short of what its passed checks suggest
areas      counts each bidding feeder in its area
settlements  the parts and the later versions of the payments between areas
figures    the data for the charts, from the tables of a run
diagnostics  the data for the top of any page: how far its result can be trusted
ac         the findings of the AC check
security   the verdict of the security check
day_ahead  the figures of the day-ahead stage
layout     the positions of buses in a drawing
network    the data for the drawing of the grid
feeders    the voltage along each feeder, and who was curtailed
steps      longer steps for the charts of many intervals
ranking    ranks the bidding feeders of a run or a study by congestion
households  the bill and the contracts of each household
bidding    the results of the feeders that bid in their parents
stores     the level, the spill and the value of energy of each store
payments   the warnings about uplift, reserve and deficits
contracts  the warnings about contracts and communities
incidents  the diagnostics of a run, with those about its results from the ledgers
answers    the answers of the verification, as the command prints them
page       the page with its style, scripts and data
study_feeders  the bidding feeders of a study
study_limits  the limits of a study at which more room would have saved most
study      the data for the same page, from the folder of a study
plot       the payments of contracts as an SVG file
day_tasks  verifies the days of a long run as Ray tasks
parts      joins the verdicts and tables of a run's parts
kept_tables  keeps the stored tables of a run of another release
command    the command `gridaccord report`
compare/   the results of several runs, side by side
"""
