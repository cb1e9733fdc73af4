"""Connections between nodes, and from clients to nodes, over gRPC with mutual TLS.

waiting         waits for the first of several events
keepalive       connects without a web proxy, and notices silent connections
sockets         opens channels and servers, with TLS
frames          packs consensus messages into the frames of a stream
traffic         counts the messages that a node sends
access          decides who may call which method, how often and for how long
transport       one stream between each pair of nodes, for all chains
revocations     passes the lists of revoked certificates on to peers
client          calls the API of a node
mirror_calls    lets a command that reads the ledger wait for the node's mirror
node_calls      a gateway's calls to nodes, with failover if a node does not answer
day_ahead_calls  the calls of owners and operators in the day-ahead stage
reading_intake  filters out the readings of broken meters
"""
