"""The escrow protocol on a ledger: its transactions, and its data (the books) as entries of the state.

money           reads and writes amounts of money in the state
hub_index       finds the settlements to decide or close at the end of a block
chains          light clients of other chains, kept in the state
books           the books of hub and region
approving       the approvers of a payment between regions
region_section  reads the escrow settings in a region's genesis document
handlers        the transactions of hub and region
registration    the transaction that registers a region on the hub
finalized       the books in a finalized state, for reading only
missing         events that one chain has and the other still needs
"""
