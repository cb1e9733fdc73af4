"""The ledger: executes the blocks that consensus has ordered, stores them, and proves their results.

docs/model/trust.md explains it.

errors         the ledger's errors
formats/       encodings and hash trees: transactions, blocks, receipts, records
machine/       the state machine: accounts, participants, meter readings
storage/       files of a node: blocks, state, journal, keys
proofs/        proofs and audits, for anyone who does not trust the nodes
"""
