"""A node does not keep the transactions of final blocks in memory."""

from coordinator.node.hosting.execution import Execution, Payloads
from tests.coordinator.ledger.support import Chain


def test_only_the_payload_of_empty_blocks_stays_in_memory():
    chain, payloads = Chain(real=False), Payloads(lambda digest: b"from the disk")
    execution = Execution(chain.machine, chain.state, payloads)
    full, empty = chain.make(chain.pay("alice", "bob", 1)).block, chain.make().block
    for block in (full, empty):
        payloads.put(block.header.payload_digest, block.payload)
        assert execution.deliver(block.header)[0] == block
    assert payloads.get(full.header.payload_digest) == b"from the disk"
    assert payloads.get(empty.header.payload_digest) == empty.payload
