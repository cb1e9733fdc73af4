"""The node process that each organization runs: its validators, the services between chains, and an API for clients.

The other packages of `coordinator` contain the rules. This package connects them to the network, clock and disk.

setup/         the folder of a node: settings, keys, certificates, genesis documents
network/       streams between nodes, and who may call what
transactions/  waiting transactions and their outcomes
readings/      meter readings, which nodes exchange off-chain
chain/         one chain: the consensus core, its disk and its application
between/       services between chains: relays, payments, intervals
api/           the API for clients, auditors and gateways
parties/       access by key alone, for households and members without a seat
node           combines all of this in one process
"""

import os

# gRPC reads both variables when it is imported, so they are set before any module of this package imports it.
# The first variable enforces TLS 1.3 indirectly. It restricts TLS 1.2 to a cipher suite that needs an RSA certificate.
# The consortium's certificates use P-256, so every TLS 1.2 handshake fails. TLS 1.3 is not affected.
os.environ["GRPC_SSL_CIPHER_SUITES"] = "ECDHE-RSA-AES256-GCM-SHA384"
# Without the second variable, gRPC logs every failed handshake, so strangers could flood the log.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
