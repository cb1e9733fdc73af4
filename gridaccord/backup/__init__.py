"""Backs up a node's folder while the node runs, and restores it so that the node cannot vote twice.

codes            the codes of diagnostics
folder           the content of a backup, and how to write and check it
saving           makes a backup
restoring        restores a node's folder, or one of its ledgers
invoice_folders  does both for a folder of invoices
snapshots        makes snapshots for a new member, and checks them
report_files     the signed files that members exchange after a disaster
stopped_chain    reads and changes the files of a chain for a recovery
followers        fetches the blocks that a recovering hub lacks from its followers
other_copies     asks the witnesses and the mirror before a recovery drops blocks
losses           says in money what a recovery drops
promotion        lets a mirror take over from its node
"""
