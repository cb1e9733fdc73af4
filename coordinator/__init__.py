"""Ledgers and market rules with which regions clear one electricity market without trusting each other.

Each package imports only the packages listed above it.

consensus/   agreement on the order of blocks, even if some validators are Byzantine
ledger/      blocks, the state that follows from them, storage, proofs and audits
market/      offers, clearing, and the coupling of regions
commitment/  the day-ahead stage: which units run, and what they may offer
escrow/      payments between chains: either all parts of a payment happen, or none
interval/    one market interval, from offers to bills
day_ahead/   the day-ahead stage on chains: rounds, plans, fitted offers and side payments
economy/     contracts between participants, with payments computed from bills
treasury/    debts, bank payments, and the surplus of neutral accounts
format2/     reads the chains of the first release, and carries their books over
simulation/  simulated chains with random faults, reproducible from a seed
node/        the process that an organization runs, with its gRPC services
"""

from gridaccord_base import aliases

aliases.install()
