"""The ledger modules for intervals on the hub and on regions: they check statements and apply their consequences.

These modules do not know the grids. The computations that need a grid are in `party/`.

hub_state       tracks which step the current interval has reached on the hub
exchange        rules for metered exchange over tie-lines
hub_outages     the hub's records of tie-lines that are out of service
hub_grids       the hub's records of regions whose grids have changed
hub_rules       the hub's marks of the market rules under which an interval began
hub_books       the hub's records of intervals
hub_claims      repayments between a region and the hub, after a netting was settled without that region
hub_totals      compares the sums of a region's bills with the meters of its tie-lines
hub_exchange    the settlement of metered exchange
hub_shipments   forwards money and certificates between regions
hub_genesis     reads the rules for intervals from the hub's genesis document
hub_agreement   reserves collateral, checks and settles an agreement, and ends the interval
region_records  a region's records: resources, schedules, bills
region_ties     a region's ends of tie-lines, and their meters
region_outages  outages that the owners of breakers announce on the region's chain
region_grids    changes that the operator announces for the region's grid
region/         a region's transactions: offers, schedules, bills
suspension/     settles the energy that flowed beyond what a coupling paid for
tree/           the steps of an interval on the hubs of a tree of groups
hub_pools       evens out the regions' uplift, reserve and surplus of losses
terms           the hub's change that lets regions join or leave, and changes the tie-lines
hub             the hub's transactions, and the rules that run at the end of each block
"""
