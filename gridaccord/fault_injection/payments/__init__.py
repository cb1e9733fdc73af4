"""Tests the escrow protocol in two ways: an exhaustive search of small worlds, and random runs of simulated chains.

memory      the state of the hub and of a region, in memory
invariants  I1 to I10: rules that must hold across all chains
world       a hub and its regions as immutable values
scenarios   the small worlds that are searched
model       searches every order, loss and duplication of messages, and every crash
books       escrow as the application of simulated chains
relay       carries proofs between simulated chains; during the phase of random faults, loses or delays some proofs
interchain  simulates a hub and its regions for one seed
"""
