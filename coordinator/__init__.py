"""Ledgers and market rules with which regions clear one electricity market without trusting each other.

Each package imports only the packages listed above it.

runtime      the clock, randomness and threads of a real or simulated computer
consensus/   agreement on the order of blocks, even if some validators are Byzantine
ledger/      blocks, the state that follows from them, storage, proofs and audits
market/      offers, clearing, and the coupling of regions
scheduling/  unit commitment, the plans of stores, and day-ahead prices
escrow/      payments between chains: either all parts of a payment happen, or none
interval/    one market interval, from offers to bills
extensions/  optional ledger modules: the day-ahead stage, contracts, retail and the treasury
settings/    the settings of chains that scenarios and consortium files share
migration/   reads the chains of the first release, and carries their books over
node/        the process that an organization runs, with its gRPC services
"""

import os

# gRPC reads both variables when it is imported, so they are set before any module of this package imports it.
# The first variable enforces TLS 1.3 indirectly. It restricts TLS 1.2 to a cipher suite that needs an RSA certificate.
# The consortium's certificates use P-256, so every TLS 1.2 handshake fails. TLS 1.3 is not affected.
os.environ["GRPC_SSL_CIPHER_SUITES"] = "ECDHE-RSA-AES256-GCM-SHA384"
# Without the second variable, gRPC logs every failed handshake, so strangers could flood the log.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
