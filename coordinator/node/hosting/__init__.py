"""One chain of a node: runs the consensus core, and writes state to disk before sending messages that depend on it.

writer         writes to disk in separate threads
commits        delays each message until the data that it depends on is safely on disk
deliveries     final blocks that wait for their readings
old_blocks     takes the refusals of old blocks from their receipts, and waits for missing ones
execution      executes new blocks and caches the results
slow_blocks    gives a view more time for a large block
application    proposes blocks and checks those of others
alarms         the timers of the core
intake         bounded queues for messages from peers
accusations    faults of peers, and the evidence for them
attendance     which peers vote, and what their clocks show
clock_check    compares the clock with those of the peers, before a sole validator makes a block
ledger_watch   notices that the ledger file is deleted, replaced or damaged
mirror_copy    knows how much of the chain the mirror has, so that confirmations can wait for it
serve_store    sends stored headers to peers that are catching up
witness_notes  the signed note of a sole validator's last block
witnessed      lets a confirmation wait briefly for a witness
host           connects the consensus core to all of the above
invoicing      confirms the energy of the invoices that a supplier has asked for
final_chain    the interface through which relays and other services read final blocks
store_thread   reads the durable ledger in a separate thread
"""
