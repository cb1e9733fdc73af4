"""`gridaccord pay`: pay from an account in one region to an account in another, through the hub's escrow."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Annotated

import typer

from actors.serve import Address, AsJson, HomePath, SubmitKey, submit_once, with_client

if TYPE_CHECKING:
    from coordinator.escrow.protocol.types import SettlementId
    from coordinator.ledger.machine.genesis import Genesis
    from coordinator.node.between.paying import Payment
    from coordinator.node.network.client import Client
    from coordinator.node.setup.home import Home
    from protos.gridaccord.v1 import service_pb2 as pb

_POLL_S = 0.2


def pay(
    home: HomePath,
    source: Annotated[
        str, typer.Option("--from", metavar="REGION", help="The region with the organization's account.")
    ],
    target: Annotated[str, typer.Option("--to", metavar="REGION:ACCOUNT", help="The account to pay, and its region.")],
    asset: Annotated[str, typer.Option(help="The currency, such as EUR.")],
    amount: Annotated[int, typer.Option(metavar="MICRO", help="The amount in micro-units.")],
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the payment is applied in both regions, or refused.")
    ] = False,
    key: SubmitKey = "",
    address: Address = "",
    as_json: AsJson = False,
) -> None:
    """Pay from the organization's account in one region to an account in another, either in full or not at all."""
    from coordinator.node.between.paying import hub_of, is_done, payment, refusal

    async def work(client: Client, opened: Home) -> None:
        hub = hub_of(opened)
        wanted = payment(opened.settings.organization, source, target, asset, amount)
        sid = await _open(client, opened, hub, wanted, key)
        reply = await _settlement(client, hub, sid)
        while wait and not is_done(reply):
            await asyncio.sleep(_POLL_S)
            reply = await _settlement(client, hub, sid)
        document = {"sid": str(sid), "state": reply.state, "reason": reply.reason, "deadline": reply.deadline_height}
        typer.echo(json.dumps(document) if as_json else f"{sid}  {reply.state}")
        if reply.state == "abort":
            typer.echo(f"error: not paid: {refusal(reply)}", err=True)
            raise typer.Exit(1)

    with_client(home, address, "gateway", work)


async def _open(client: Client, home: Home, hub: Genesis, wanted: Payment, key: str) -> SettlementId:
    """Sign and submit a payment. Verify the hub's receipt, and return the settlement id from it."""
    from coordinator.consensus.signing import Ed25519Scheme
    from coordinator.ledger.storage.keys import load_key
    from coordinator.node.api.proving import verify_receipt
    from coordinator.node.between.paying import opened_in, sign_payment
    from coordinator.node.setup.errors import CallFailed
    from protos.gridaccord.v1 import service_pb2 as pb

    signer, chain_id = load_key(home.path / "keys" / "participant.key"), hub.chain_id
    known = await client.call("GetParticipant", pb.ParticipantRequest(chain_id=chain_id, participant=wanted.owner))
    content = sign_payment(wanted, hub, known.height, signer).encoded
    reply = await submit_once(client, home, hub, "escrow_open", content, key, purpose=repr(wanted).encode())
    if reply.code:
        raise CallFailed(f"the hub refused the payment: {reply.code}: {reply.detail}")
    proof = await client.call("GetTransaction", pb.TransactionRequest(chain_id=chain_id, digest=reply.digest))
    return opened_in(verify_receipt(proof, reply.digest, hub, Ed25519Scheme())[1])


async def _settlement(client: Client, hub: Genesis, sid: SettlementId) -> pb.SettlementReply:
    from protos.gridaccord.v1 import service_pb2 as pb

    request = pb.SettlementRequest(chain_id=hub.chain_id, height=sid.height, index=sid.index)
    reply: pb.SettlementReply = await client.call("GetSettlement", request)
    return reply
