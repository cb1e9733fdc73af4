"""Asks other validators for facts that a node's own ledger cannot show for certain.

seats  notes in `node.yaml` that the node has gained or lost a seat
forks  reports to the hub that a region has two histories
"""
