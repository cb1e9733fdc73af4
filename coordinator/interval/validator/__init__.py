"""A validator's role in an interval: it computes its messages, checks those of others, and decides what to sign.

Nothing here does I/O. The node passes in final blocks, and collects signatures for the messages.

transcript      collects the statements that the hub has accepted in the current interval
following       the attempt and protocol step that the hub has reached, and the seed of its prices
verdicts        what somebody who repeats the checks of a hub has found
sold_flows      the flows of the day-ahead market at the prices of real time
fallback        decides how much an excluded region exports or imports
borders         the ends of tie-lines and links, for the hub's sheets
dispatch        converts offers to a market problem, and the solution to a schedule
changed_public  the public network after regions have changed their grids
changed_grid    a region's grid after its operator's changes
added_sites     the load sites that a region's terms lack
suspension_terms  the suspension prices, and the room on the tie-lines
feeder_ties     lets the imports of a suspended region flow through its feeders
suspended_market  dispatch and prices on the terms of a suspension
border_losses   the losses of an excluded region on its ends of tie-lines, and those of transit
absence         the intervals that a region has missed, and those that it sits out
marks_before_v10  marks the bills with a gap or a deviation, in the intervals without a sheet
resumption      what a restored region must change to agree with the hub again
sealed_start    hides the result of a rehearsal from all but the region's validators
region_party    a region's messages and schedule
hub_party       a hub validator's proposals, and its checks of other proposals
rounds_before_v9  finds an interval that was in flight when its chains were lifted
hub_duty        finds the statements that a hub validator must sign next
rounding        compares messages, allowing for rounding differences between machines
patience        decides when a region stops waiting for the hub
own_grid        a region's grid in each interval, and its summary for the hub
region_duty     finds the statements that a region's validator must sign next
rehearsal       leaders go through the rounds without blocks, so that the chain needs only one
feeder_duty     the same for a feeder that bids in its parent region
tree/           the same duties in a tree of groups
"""
