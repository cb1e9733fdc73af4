"""Statements: messages about an interval that a quorum of a chain's validators has signed.

moment     measures waiting times by a chain's blocks
topics     the subject of a statement: interval, protocol step, attempt and round
signed     a message with the signatures of a quorum
connection_limits  the export and import limits that come with a schedule
positions  what regions have sold each other a day ahead
pools      the rule that shares uplift, reserve and the surplus of losses between regions
sheets     what a member declares to its hub about an interval, and the result
grids      changes of a region's grid, and their public summary
sites      the carriers at the buses and converters of a region
voltages   the voltages that a schedule causes in a region's feeders
suspension  the terms on which a region goes on while it is not coupled
schedules  statements of a region on its own chain: offers, schedules and metered energy
responders  the units of a region that pick up lost power
sealed     offers that stay secret until the gate is closed
decisions  statements of the hub's validators
groups     statements in a tree of groups
outages    statements about tie-lines that are out of service
shipments  money and certificates of origin on their way to another region
letters    curves, instructions and shipments between a bidding feeder and its parent region
changes    the rules that a quorum can change after genesis
"""
