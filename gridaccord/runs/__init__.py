"""Runs: `gridaccord run` plays a scenario on real chains, and verifies the results from the ledgers.

codes     the codes of the diagnostics that only a run has
runner/   runs a scenario, interval after interval
results/  tables and checks from the ledgers of a run
"""
