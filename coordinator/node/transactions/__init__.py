"""Transactions on a node: from their arrival to their place in a final block.

signatures         verifies each signature once
old_chains         the few transactions that a chain takes while its nodes lift it
mempool            transactions that wait for a block
lingering          briefly delays some transactions, so that they can share a block
idleness           decides when a chain can rest between empty blocks
outcomes           callers that wait for a transaction to become final
signing_again      when a client signs again, because its sequence number is taken
transaction_index  finds a final transaction by its digest
"""
