"""The results of an organization that has the hub's ledger, but only those of some regions.

flows  the flows in a region, from its schedule and the angles that the hub has agreed
rows   the rows of prices and flows that such an organization knows
"""
