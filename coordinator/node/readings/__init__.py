"""Keeps batches of meter readings off-chain. The chain stores only the hash (Merkle root) of each batch.

file      stores batches until their hashes are in a final block
exchange  fetches missing batches from other validators
serving   sends batches to validators that lack them
checks    decodes batches and verifies their signatures, in a thread
batches   the batches of one chain, and the blocks that need them
"""
