"""The rules of escrow between chains, H1 to H5 and P1 to P5, as pure functions: they read books and return changes.

The docstring of `coordinator.escrow` specifies the rules. "Books" are the state of the hub or of a region.

errors         the protocol's errors, which say which rule was violated
types          the messages between chains about a settlement
proofs         proofs that another chain has emitted an event, or has forked
records        the data that the hub and a region store about a settlement
books          the interfaces through which the rules read the state
guards         the conditions of the rules, one function each
netting        all payments of an interval as one settlement
renetting      replaces an aborted netting, leaving out the regions at fault
admission      H1: which settlements the hub opens
hub_record     H1 to H5: the hub's side
region_record  P1 to P5: a region's side
"""
