"""The constraints of a coupling besides its balances: lines, limits after outages, and weighted sums of flows.

lines         a region's commitment to the lines that can become flowgates
site_factors  the factors of a round's steps on all rows, stored once for each site and flowgate
infeeds       the limits after the loss of a unit or link, whose factors follow the shares of each interval
kept_outages  the last known outages of an excluded region
table         the constraints that are active, which everybody knows
sold_room     the limits on the room of responders, as they were sold a day ahead
own_infeeds   a region's view of lost units and links, and the bound for those of the others
screening     a region finds the outages that overload lines, although it sees only a part of the grid
own_rows      a region's part in the rows of one kind of limit
own_costs     the rows in which a region publishes the tolls and the curvature of its losses
own_losses    a region's rows for its losses
stated_rows   a region's rows of the limits that follow the dispatch
own_factors   the flow that each of a region's sites causes on each flowgate
"""
