"""Computes the export and import limits of the connections in a region's feeders, from the region's schedule.

ratings    the most power that the connection of each unit of a case carries
sharing    the rule that shares the room of a feeder's bounds among the connections
worst_use  finds limits at which a feeder's AC power flow keeps its bounds, however the connections use them
limits     turns resources and their schedule into connections, and gives each its limits
"""
