"""Money between the chains and the bank: debts, their payment, and the surplus of neutral accounts.

balances  the balance of each party on a chain, and the closing of each day
bank      records payments that were made at a bank
surplus   pays out the surplus of a neutral account
judgements  which kinds of transactions and signals need the approvers of an organization, and why
orders    the order in a transaction, with its amount
module    the ledger module
cover     debts and free money, and whether a limit is near
"""
