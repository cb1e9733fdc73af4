"""Reads the ledgers of runs and nodes, for all products. `proof.js` is the browser's twin of `verify.py`.

errors          the exception for a folder that does not hold a readable run
run_ledgers     finds the ledgers of a run
ledger_blocks   the blocks of a ledger
settled_bills   reads the bills and versions that have left a region's state
feeder_gaps     reads the gaps that bidding feeders have signed
joint_optimum   proves the joint optimum from the ledgers of hubs
market_audit    audits the ledgers of a node together with its grid files
node_ledger     reads resources, devices and final readings from a node's ledger
reconciliation  compares the ledgers of a region and its hub
changes         the forms of the changes that validators signal, and their text
orders          an order for approvers as text, and the orders that wait
meter_keys      the keys of meters that cannot sign
verify          checks a proof file. It imports nothing of GridAccord, and visitors download it
proofs          calls `verify` for the commands and servers that make or check proofs
"""
