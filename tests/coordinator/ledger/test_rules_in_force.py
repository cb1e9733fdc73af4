"""New rules begin with the first block of their protocol version, and earlier blocks do not notice them."""

from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import SIGNAL, Machine, Module
from coordinator.ledger.machine.versions import VERSION_2, in_force
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import VALIDATORS, Chain, change


def greet(context, content):
    context.emit("greeted", content)


def test_a_new_kind_is_unknown_until_its_version_begins():
    added = Module("added", {"greet": greet}, changes={"greet": greet}, since={"greet": VERSION_2})
    chain = Chain(epoch_length=3, version=1, modules=(CORE, added))
    earlier_release = Machine([CORE], chain.machine.scheme, versions=(1,))
    chain.add(*(chain.transaction(name, SIGNAL, change("version", pb.Version(version=2))) for name in VALIDATORS))
    while not in_force(chain.state.view, VERSION_2):
        sent = [
            chain.transaction("alice", "greet", b""),
            chain.transaction("bob", SIGNAL, change("greet", pb.Version())),
        ]
        block, applied = chain.machine.build(chain.state, sent, chain.state.header.time_ms + 1)
        assert earlier_release.apply(chain.state, block).state.header == applied.state.header
        assert "must first signal version 2" in applied.receipts[0].detail
        chain.add(*sent)
    assert chain.state.header.height == 6
    sent = [chain.transaction("alice", "greet", b"")]
    block, applied = chain.machine.build(chain.state, sent, chain.state.header.time_ms + 1)
    assert (block.header.version, applied.receipts[0].events[0].kind) == (2, "greeted")
