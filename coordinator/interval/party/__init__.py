"""A validator's role in an interval: it computes its messages, checks those of others, and finds the statements due.

Nothing here does I/O. The node passes in final blocks, and collects signatures for the messages.

following     the attempt and step that the hub has reached
transcript    the statements on the hub about the interval under way
fallback      the exchange of an excluded region
dispatch      converts offers to a market problem, and the solution to a schedule
region_party  a region's messages and schedule
hub_party     a hub validator's proposals, and its checks of other proposals
hub_duty      the statements that are due from a hub validator
rounding      compares messages of machines that round floats differently
region_duty   the statements that are due from a region's validator
"""
