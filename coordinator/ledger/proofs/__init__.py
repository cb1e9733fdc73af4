"""Verification without trust in any node: proofs of single events, and the audit of a whole ledger from its genesis.

checkpoint         signed checkpoints of a chain, for transparency logs
trusted            a checkpoint that names the validators in office
proofs             proofs that an event happened on a chain
proof_file         a file that proves a single fact to anyone who knows the chain's id
audit_readings     the audit of meter readings against their hashes on the chain
format_2_readings  audits the readings in a ledger of the first release
audit_report       the result of an audit
audit_file         the tables of a ledger file, with the checks that their rows fit together
audit_signed       the audit of blocks that cannot be executed again: format 2, and snapshots
audit              the audit of a ledger file
"""
