"""The node process that each organization runs: its validators, the services between chains, and an API for clients.

The other packages of `coordinator` contain the rules. This package connects them to the network, clock and disk.

setup/         the folder of a node: settings, keys, certificates, genesis documents
network/       streams between nodes, and who may call what
transactions/  waiting transactions and their outcomes
readings/      meter readings, which nodes exchange off-chain
hosting/       one chain: the consensus core, its disk and its application
cross_chain/   services between chains: relays, payments, intervals
services/      the API for clients, auditors and gateways
parties/       access by key alone, for households and members without a seat
node           combines all of this in one process
"""
