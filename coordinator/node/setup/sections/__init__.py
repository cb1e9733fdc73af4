"""The sections of the genesis documents that only some markets have.

day_ahead  the day-ahead stage
tree       a tree of groups
"""
