"""The actors of a run: validators, regional gateways and device fleets, on Ray or in one process.

Nodes use gRPC for votes and for all messages between regions, so consensus does not depend on Ray. Ray only carries
offers, dispatch orders and readings between a fleet and its gateway.

settings    the machines on which the actors run
sources     packs the source code for Ray's workers, and computes its hash
connection  the connection to a Ray cluster
machines/   places actors in processes, and on machines that share no folder
restarts    retries a call if its actor was killed and restarted
"""
