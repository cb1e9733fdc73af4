"""A node shows a region's data only to its validators and readers. `network/test_privacy.py` tries this over TLS."""

import asyncio
from concurrent.futures import Future
from types import SimpleNamespace

import grpc
import pytest

from coordinator.node.hosting.mirror_copy import MirrorCopy
from coordinator.node.hosting.witnessed import Witnessed
from coordinator.node.services.server import LedgerService
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.interval.test_interval_region import region

CHAIN = region()
ANSWER = "the data"


class Aborted(Exception):
    pass


class Call:
    """The context of a call, whose certificate has an organization's name and the key of a participant."""

    def __init__(self, organization, key_of):
        self.identity = SimpleNamespace(name="auditor", organization=organization, keys=(CHAIN.key(key_of),))

    def auth_context(self):
        return self.identity

    async def abort(self, code, reason):
        assert code is grpc.StatusCode.PERMISSION_DENIED
        raise Aborted(reason)


def answered(*_):
    future = Future()
    future.set_result(ANSWER)
    return future


def ask(method, request, organization, key_of=None):
    """Call Alice's node, which names Bob as a reader. Return its answer, or its reason for refusing."""
    settings = SimpleNamespace(organization="alice", chains=[SimpleNamespace(name=CHAIN.name, readers=("bob",))])
    host = SimpleNamespace(genesis=CHAIN.genesis, durable_state=CHAIN.state, is_region=True, followers=[])
    host.loss = ""
    host.is_sole_validator = False
    host.mirror_copy = MirrorCopy(host)
    host.witnessed = Witnessed()
    hosts = {CHAIN.chain_id: host}
    queries = {CHAIN.chain_id: SimpleNamespace(submit=answered, keep_latest=None, **{method: None})}
    service = LedgerService(settings, b"", hosts, {}, queries, {}, {}, SimpleNamespace(links={}), list, lambda one: one)
    try:
        return asyncio.run(getattr(service, method)(request, Call(organization, key_of or organization)))
    except Aborted as refusal:
        return str(refusal)


@pytest.mark.parametrize(
    ("method", "request_"),
    [
        ("block", pb.BlockRequest(chain_id=CHAIN.chain_id, height=1)),
        ("entries", pb.EntriesRequest(chain_id=CHAIN.chain_id)),
        ("account", pb.AccountRequest(chain_id=CHAIN.chain_id, owner="alice", asset="EUR")),
    ],
)
def test_only_validators_and_readers_with_their_own_keys_get_a_regions_data(method, request_):
    assert ask(method, request_, "alice") == ask(method, request_, "bob") == ANSWER
    assert "to its validators only, not to carol" in ask(method, request_, "carol")
    assert "is not registered to bob" in ask(method, request_, "bob", key_of="carol")


def test_everybody_gets_its_own_account():
    assert ask("account", pb.AccountRequest(chain_id=CHAIN.chain_id, owner="carol", asset="EUR"), "carol") == ANSWER
