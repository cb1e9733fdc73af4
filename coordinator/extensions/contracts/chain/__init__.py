"""The ledger module for contracts: payments between participants, computed from a region's bills.

books      the entries and their keys
grants     stores the claims of contracts, and the energy that they are granted
beginning  checks and stores new contracts
debts      moves money, and keeps what cannot be paid
ending     ends contracts, and deletes what is final
pricing    stores the prices of each schedule
payments   pays the contracts of billed intervals
module     lists all transactions and events; genesis and invariants
"""

from coordinator.extensions.contracts.chain.beginning import RESOURCE_CONTRACTS_MAX
from coordinator.extensions.contracts.chain.books import (
    END,
    NAME,
    PAID_EVENT,
    PAY_DEBT,
    Contract,
    Debt,
    End,
    RegionContracts,
    id_of,
    signer_for,
)
from coordinator.extensions.contracts.chain.module import CONTRACTS, DUE_PREFIXES, blocks_to_pay, has_payments_due

__all__ = [
    "CONTRACTS",
    "DUE_PREFIXES",
    "END",
    "NAME",
    "PAID_EVENT",
    "PAY_DEBT",
    "RESOURCE_CONTRACTS_MAX",
    "Contract",
    "Debt",
    "End",
    "RegionContracts",
    "blocks_to_pay",
    "has_payments_due",
    "id_of",
    "signer_for",
]
