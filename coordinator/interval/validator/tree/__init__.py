"""A validator's duties in a tree of groups. `coordinator.interval.chain.tree` lists the steps.

rounding     compares the messages of a tree, allowing for rounding differences between machines
member_duty  the statements of a region in a group
round        what a hub can conclude from the statements on its chain so far
top_duty     the statements of the top hub
group_duty   the statements of a group, on its own chain and on the hub above it
audit        checks the agreements of all hubs, and joins them to that of the whole grid
watch        checks the statements of one hub, for its members and for audits
"""
