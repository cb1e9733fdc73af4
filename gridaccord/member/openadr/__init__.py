"""`gridaccord openadr`: an OpenADR 3.1 server beside a node. Devices read prices there, and report their usage.

The specification calls such a server a virtual top node (VTN), and its clients virtual end nodes (VENs).

requests  the format of the clients' requests, and of error replies
prices    presents a region's prices as an OpenADR program with events
limits    presents the limits of a connection as an event
journal   stores the clients' reports, VENs and resources as JSON lines
clients   the clients' secrets and access tokens
vtn       answers each request of a client
server    checks access tokens, and connects the VTN to HTTP
"""
