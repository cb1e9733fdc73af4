"""The actors of a run, on Ray or in one process: validators, gateways and device fleets.

fleet/    devices of a region: offers, dispatch, readings
look_ahead/  one linear program that plans all stores together
cluster/  the actors, on Ray or in one process
"""

from gridaccord_base import aliases

aliases.install()
