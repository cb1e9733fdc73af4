"""The ledger modules for intervals on the hub and on regions: they check statements and apply their consequences.

These modules do not know the grids. The computations that need a grid are in `validator/`.

hub_state       tracks which step the current interval has reached on the hub
hub_outages     the hub's records of tie-lines that are out of service
hub_grids       the hub's records of regions whose grids have changed
hub_rules       the hub's marks of the market rules under which an interval began
hub_books       the hub's records of intervals
hub_fallback    whether excluded regions keep their day-ahead schedules
hub_claims      repayments between a region and the hub, after a netting was settled without that region
hub_debts       the debts between regions, and their payment from free collateral
hub_ties        the rules for the meters of tie-lines
hub_totals      compares the sums of a region's bills with the meters of its tie-lines
totals_before_v10  awaits these sums in the intervals without a sheet
exchange_before_v10  settles metered exchange in those intervals
hub_shipments   forwards money and certificates between regions
hub_genesis     reads the rules for intervals from the hub's genesis document
hub_agreement   reserves collateral, checks and settles an agreement, and ends the interval
region_records  a region's records: resources, schedules, bills
region_ties     a region's ends of tie-lines, and their meters
region_outages  outages that the owners of breakers announce on the region's chain
region_grids    changes that the operator announces for the region's grid
region/         a region's transactions: offers, schedules, bills
sheets/         settles what has really flowed, and the shared costs
before_v10/     settles suspensions, deviations and shared costs in the intervals without a sheet
tree/           the steps of an interval on the hubs of a tree of groups
terms           the hub's change that lets regions join or leave, and changes the tie-lines
hub             the hub's transactions, and the rules that run at the end of each block
"""
