"""Random markets of several days, and the properties that their results must have.

`python -m tests.gridaccord.markets.commitment.days SEED` shows one market with its result.
"""
