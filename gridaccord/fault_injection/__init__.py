"""Simulates the consensus core and the escrow protocol in virtual time, with random faults.

A run is determined completely by one number, its seed: nothing depends on the machine, on real time or on
PYTHONHASHSEED. No code here iterates over a set, because the order could differ between runs.

errors       the failures that end a run
options      the settings drawn from a seed: sizes, timeouts, fault rates, behaviour of Byzantine nodes
trace        one line per event, and a hash to compare two runs
world        the clock, the event queue, and the only source of randomness
network      delay, loss, duplication, reordering, partitions, blocked links
disk         a node's disk, which can lose or damage data
application  the state machine of a chain: its validators, its epochs, and its application data
oracle       checks the safety rules after every event, independently of the production code
node         runs the real consensus core, and can crash between any two actions that the core asks for
byzantine    Byzantine nodes: the real core with altered messages
chain        one chain: its nodes, network, disks and random faults
simulation   runs one chain with faults, then checks that it recovers once the faults end
twins        short, exhaustive runs: every crash point, and every network partition while two nodes share a key
payments/    several chains with escrow between them, and a model checker of the protocol
"""
