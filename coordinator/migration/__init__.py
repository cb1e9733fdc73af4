"""Reads the chains of the first release (ledger format 2), and carries their books over to new chains.

Signatures cover the ids and roots of these chains, so nothing can be converted in place. Their rules are gone, too:
nothing here executes a block. Instead, their records are translated on the fly, and today's readers do the rest.

codes        the codes of diagnostics
state        entries of the state in today's encodings
blocks       transactions and events in today's encodings
coupling     the public outcome of each coupling, from the messages on the hub's chain
predecessor  the section of a genesis document that opens a chain with the books of an earlier one
closing      the books of a chain after its open settlements have been brought to an end
successor    the genesis document of the chain that takes over
"""
