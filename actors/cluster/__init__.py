"""The actors of a run: validators, regional gateways and device fleets, on Ray or in one process.

Nodes use gRPC for votes and for all messages between regions, so consensus does not depend on Ray. Ray only carries
offers, dispatch orders and readings between a fleet and its gateway.

settings        the machines on which the actors run
sources         packs the source code for Ray's workers, and computes its hash
connection      the connection to a Ray cluster
machines/       places actors in processes, and on machines that share no folder
restarts        retries a call if its actor was killed and restarted
equivocator     validators that break the rules on purpose
node_thread     a node in a thread with its own event loop
fleet_handle    the interface of a fleet in this process or another one
reading_delivery  delivers the readings of a region's fleets to its chain
region_gateway  takes one region through an interval: offers, schedule, dispatch, readings
part            the folders and plans with which a region starts
remote_fleet    a fleet in another process
backend         the interface to start and stop all actors of a run
local_backend   runs all actors in this process
validator_host  the validators of an organization as a Ray actor
device_fleet    fleets as a Ray actor
region_actor    gateways as a Ray actor
ray_backend     runs all actors on a Ray cluster
"""
