"""Simulates the consensus core and the escrow protocol in virtual time, with random faults.

A run is determined completely by one number, its seed: nothing depends on the machine, on real time or on
PYTHONHASHSEED. No code here iterates over a set, because the order could differ between runs.

errors       the failures that end a run
options      the settings drawn from a seed: sizes, timeouts, fault rates, behaviour of Byzantine nodes
trace        one line per event, and a hash to compare two runs
world        the clock, the event queue, and the only source of randomness
network      delay, loss, duplication, reordering, partitions, blocked links
disk         journal, payloads and a second copy of the votes, and the damage that can happen to them
application  the state machine of a chain: its validators, its epochs, and its application data
oracle       checks the safety rules after every event, independently of the production code
node         the real core and its host, which can crash between any two effects
byzantine    Byzantine nodes: the real core with altered messages
chain        one chain: its nodes, network, disks and random faults
simulation   runs one chain with faults, then checks that it recovers once the faults end
twins        short runs that try every network partition (with one validator duplicated) and every crash point
escrow/      several chains with escrow between them, and a model checker of the protocol
"""
