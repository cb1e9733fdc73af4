"""The files of a node. They survive a crash at any moment, and any damage is reported when they are read.

files           creates and replaces small files atomically
tokens          keys that stay in a PKCS#11 token
keys            private keys
sign_guard      remembers the votes of a key, so that the key never signs conflicting ones
journal_file    the journal: votes and blocks that a validator needs again after a restart
database        the SQLite file of a ledger
index_file      an index beside a ledger, which begins again if it is damaged
reading_sheets  the readings of many meters for one interval, in one row
reading_store   meter readings, which can be pruned
page_hashes     the hashes of the state's pages, for a quick start
state_pages     keeps the entries that pile up with time on disk instead of in memory
store           finalized blocks, receipts and the state
snapshot        ledgers that begin with a certified state instead of genesis
"""
