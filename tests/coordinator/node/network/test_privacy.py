"""A region's data stays with its validators and the readers that they name. Other organizations try all ways to get it.

Epsilon alone validates the regions. The others have certificates of the consortium, and a seat on the hub.
"""

from __future__ import annotations

import asyncio
import datetime
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from coordinator.consensus.messages import GetRange, Hello, decode, encode
from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.storage.keys import load_key
from coordinator.node.network.access import CONNECT
from coordinator.node.network.client import Client
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.network.sockets import sockets
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Role, issue, load_authority, server_name
from protos.gridaccord.v1 import ledger_pb2
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import ASSET, HUB, ORGANIZATIONS, OWNED, REGIONS, Consortium
from tests.support.simulation import START_S, simulated

pytestmark = pytest.mark.slow

OWNER, REGION, READER = "epsilon", "north", "gamma"
LISTENS_S = 4.0


def key_of(consortium: Consortium, name: str) -> bytes:
    return load_key(consortium.home(name) / "keys" / "validator.key").public_key


def spies(consortium: Consortium) -> list[str]:
    """Return the organizations whose nodes dial the owner's node. The others wait to be dialed."""
    return [name for name in ORGANIZATIONS if key_of(consortium, name) < key_of(consortium, OWNER)]


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consortium]:
    seats = {HUB: ORGANIZATIONS, **dict.fromkeys(REGIONS, (OWNER,))}
    with simulated():
        while True:
            found = Consortium(tmp_path_factory.mktemp("spied"), organizations=(*ORGANIZATIONS, OWNER), seats=seats)
            if spies(found):
                break
        add_reader(found.home(OWNER) / "node.yaml")
        found.start(OWNER)
        asyncio.run(has_blocks(found))
        yield found


def add_reader(path: Path) -> None:
    settings = yaml.safe_load(path.read_text(encoding="utf-8"))
    next(chain for chain in settings["chains"] if chain["name"] == REGION)["readers"] = [READER]
    path.write_text(yaml.safe_dump(settings), encoding="utf-8")


async def has_blocks(consortium: Consortium) -> None:
    async def is_there() -> bool:
        found = await consortium.status(OWNER, REGION)
        return found is not None and found.height > 2

    await consortium.until("the region finalizes blocks", is_there)


def caller(consortium: Consortium, name: str, holder: str = "auditor") -> Client:
    """Return a client of the owner's node that has another organization's certificate."""
    return Client(f"127.0.0.1:{consortium.ports[OWNER]}", Home(consortium.home(name)).credentials(holder))


async def code_of(client: Client, method: str, request: pb.BlockRequest | pb.AccountRequest) -> str:
    """Return the text of the error with which the node refuses a call, or an empty string."""
    try:
        await client.call(method, request)
    except CallFailed as error:
        return str(error)
    return ""


def test_only_validators_and_named_readers_get_blocks_and_accounts(consortium: Consortium) -> None:
    region = consortium.genesis[REGION].chain_id

    async def refused(name: str) -> tuple[str, str, str]:
        async with caller(consortium, name) as client:
            block = await code_of(client, "GetBlock", pb.BlockRequest(chain_id=region, height=1))
            accounts = [pb.AccountRequest(chain_id=region, owner=owner, asset=ASSET) for owner in (OWNER, name)]
            foreign, own = [await code_of(client, "ProveAccount", request) for request in accounts]
            return block, foreign, own

    for name in (OWNER, READER):
        assert asyncio.run(refused(name)) == ("", "", "")
    block, foreign, own = asyncio.run(refused("beta"))
    assert "region north shows its data to its validators only, not to beta" in block
    assert "`readers` of north" in foreign
    assert not own, "everybody can read its own account"


def test_only_validators_and_named_readers_list_entries(consortium: Consortium) -> None:
    request = pb.EntriesRequest(chain_id=consortium.genesis[REGION].chain_id)

    async def refused(name: str) -> str:
        async with caller(consortium, name) as client:
            return await code_of(client, "ListEntries", request)

    assert asyncio.run(refused(READER)) == ""
    assert "shows its data to its validators only" in asyncio.run(refused("beta"))


def test_the_stream_of_blocks_is_refused(consortium: Consortium) -> None:
    async def stream() -> None:
        async with caller(consortium, "beta") as client:
            request = pb.StreamRequest(chain_id=consortium.genesis[REGION].chain_id, from_height=1)
            async for _ in client.stream(request):
                return

    with pytest.raises(CallFailed, match="to its validators only"):
        asyncio.run(stream())


def test_the_authority_cannot_read_in_the_name_of_a_validator(consortium: Consortium) -> None:
    """Regression: the name of an organization in a certificate was enough."""
    folder, now = consortium.folder / "authority", datetime.datetime.fromtimestamp(START_S, datetime.UTC)
    authority = load_authority((folder / "authority.key").read_bytes(), (folder / "authority.pem").read_bytes())
    region = consortium.genesis[REGION].chain_id

    async def refused(organization: str) -> str:
        forged = issue(authority, Ed25519Signer(bytes(32)), "mallory", organization, (Role.AUDITOR,), now, 1)
        async with Client(f"127.0.0.1:{consortium.ports[OWNER]}", forged) as client:
            return await code_of(client, "GetBlock", pb.BlockRequest(chain_id=region, height=1))

    assert f"is not registered to {OWNER} in north" in asyncio.run(refused(OWNER))
    assert "is not registered to" in asyncio.run(refused("")), "nobody has an empty name"


def test_a_node_without_a_seat_gets_no_transactions_blocks_or_readings(consortium: Consortium) -> None:
    """Regression: other nodes got offers as soon as they were submitted, and signed meter readings on request."""
    spy, region = spies(consortium)[0], consortium.genesis[REGION].chain_id
    frames: list[pb.Frame] = []

    async def listen() -> None:
        tls = sockets().channel_tls(Home(consortium.home(spy)).credentials("node"))
        options = (("grpc.ssl_target_name_override", server_name(key_of(consortium, OWNER))),)
        async with sockets().channel(f"127.0.0.1:{consortium.ports[OWNER]}", tls, options) as channel:
            call = channel.stream_stream(CONNECT, pb.Frame.SerializeToString, pb.Frame.FromString)()
            await call.write(pb.Frame(challenge=pb.Challenge(nonce=secrets.token_bytes(32))))
            first = await call.read()
            assert isinstance(first, pb.Frame)
            assert first.answer.signature
            wanted = pb.ChainMessage(chain_id=region, consensus=encode(GetRange(1)))
            await call.write(pb.Frame(messages=[wanted]))
            await call.write(pb.Frame(batch_request=pb.BatchRequest(chain_id=region, root=bytes(32), height=1)))
            payment = ledger_pb2.Transfer(to="beta", asset=ASSET, amount=5).SerializeToString()
            owner = NodeCalls(consortium.home(OWNER), REGION)
            paying = asyncio.create_task(owner.send("transfer", payment))
            try:
                async with asyncio.timeout(LISTENS_S):
                    while True:
                        frame = await call.read()
                        assert isinstance(frame, pb.Frame)
                        frames.append(frame)
            except TimeoutError:
                assert paying.result().code == ""
                await owner.close()

    asyncio.run(listen())
    messages = [message for frame in frames for message in frame.messages if message.chain_id == region]
    assert not any(frame.HasField("batch_part") for frame in frames)
    assert not any(message.transactions for message in messages)
    assert {type(decode(message.consensus)) for message in messages} <= {Hello}
    assert consortium.balance(OWNER, REGION, "beta") == OWNED + 5, "the payment was there to see"
