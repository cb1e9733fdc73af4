"""The encodings of everything that is signed, hashed or stored, and the hash trees over them.

Each receipt and each record of the state has exactly one valid encoding. Decoders refuse all other encodings.

sizes          the limits of transactions, blocks and plans in each protocol version
codec          turns records into bytes and back
messages       strict decoding of protobuf messages
envelope       signed messages
transaction    signed requests to the ledger
merkle         Merkle trees as in RFC 6962, with proofs for sets of leaves
history        the tree over all headers of a chain
state_tree     the state: keys and values under one root hash
receipt        the outcome of a transaction, and its events
block          a header and its payload of transactions
records        records of the state, with their keys
column         a meter's reading, and the column of readings that a device signs
column_arrays  many columns as arrays
meter_batch    the columns of many devices under one hash
"""
