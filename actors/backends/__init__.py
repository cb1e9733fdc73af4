"""Starts and stops all actors of a run, on Ray or in one process.

Nodes use gRPC for votes and for all messages between regions, so consensus does not depend on Ray. Ray only carries
offers, dispatch orders and readings between a fleet and its gateway.

backend        the interface to start and stop all actors of a run
local_backend  runs all actors in this process
ray_backend    runs all actors on a Ray cluster
"""
