"""The state machine of a chain: (state, block) -> (state, receipts), as a pure function.

The packages `escrow` and `interval` add modules with their own transactions and end-of-block rules.

view             how transactions read and write the state
registry         participants, devices, keys and validators
versions         the protocol version whose rules are in force
accounts         money: accounts, escrows, minting and burning
suspense         the account for stray money
agreements       actions that need the consent of several participants
approvals        dual control: orders that need two approvers of an organization
order_keys       idempotency keys: an order runs once, however often it is signed
invariants       checks after each block that all money adds up
state            applies blocks
meter_log        installations, exchanges, rollovers, corrections and removals of meters
readings         the checks that meter readings must pass
gateway_batches  batches that a gateway signs once, so that validators need not verify each device
misconduct       evidence against validators, and the penalty
file_digests     the digests by which a chain binds files, such as a grid
handlers         the transactions that every chain has
block_readings   checks the batches of readings whose hashes are in a block
genesis_section  reads a module's section of a genesis document
genesis          the document that a chain starts from
boundary         the last block of an epoch, which proves who the next validators are
"""
