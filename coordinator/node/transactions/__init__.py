"""Transactions on a node: from their arrival to their place in a final block.

signatures         verifies each signature once
mempool            transactions that wait for a block
lingering          decides when waiting transactions need a block
outcomes           callers that wait for a transaction to become final
transaction_index  finds a final transaction by its digest
"""
