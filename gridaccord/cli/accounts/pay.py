"""`gridaccord pay` pays between regions and feeders. `gridaccord outcome` looks up any transaction.

A payment between two regions uses the hub's escrow. The hub knows no feeders, so their payments go from chain to chain.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated, Any

import typer

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.approving import payment_order
from coordinator.escrow.chain.registration import is_hub
from coordinator.escrow.protocol.types import SettlementId
from coordinator.extensions.contracts.remittances import REMIT, Remittance
from coordinator.interval.chain.region import NAME as REGION_MODULE
from coordinator.interval.chain.region.feeder_books import PARENT
from coordinator.interval.statements.shipments import ADDRESS_BYTES_MAX, is_address
from coordinator.ledger.machine.agreements import Proposal, proposals
from coordinator.ledger.machine.approvals import ORDER, instructions
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.storage.keys import load_key
from coordinator.node.cross_chain.paying import Payment, hub_of, is_done, payment, refusal, settlements_in, sign_payment
from coordinator.node.network.client import Client
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.services.proving import verify_receipt
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from gridaccord.audit.orders import missing_signatures
from gridaccord.audit.run_ledgers import LEDGER, open_view
from gridaccord.cli.accounts import codes
from gridaccord.cli.accounts.amount import amount_micro, currency_in
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.cli.consortium.sending import Expiring, outcome_command, refuse_used_key, submit_once
from gridaccord.cli.consortium.serve import (
    Address,
    AsJson,
    HomePath,
    SubmitKey,
    chain_of,
    has_approvers,
    show_outcome,
    with_client,
)
from gridaccord.cli.strict_check import stop_if_refused
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, Strict, echo, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from protos.gridaccord.v1 import service_pb2 as pb

_POLL_S = 0.2


def pay(
    home: HomePath,
    source: Annotated[
        str, typer.Option("--from", metavar="REGION", help="The region or feeder with the organization's account.")
    ],
    target: Annotated[
        str,
        typer.Option(
            "--to",
            metavar="REGION:ACCOUNT",
            help="The account to pay, and its region, or its feeder like south/village.",
        ),
    ],
    asset: Annotated[
        str, typer.Option(help="The currency. Default: the one in --amount.", default_factory=str, show_default=False)
    ],
    amount: Annotated[str, typer.Option(help="The amount, such as 12.50EUR. A plain number is in micro-units.")],
    wait: Annotated[
        bool,
        typer.Option("--wait", help="Wait until the payment is applied in both regions, or refused. Not for feeders."),
    ] = False,
    key: SubmitKey = "",
    address: Address = "",
    as_json: AsJson = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Pay from the organization's account in one region to an account in another, either in full or not at all."""
    asset = asset or currency_in(amount)
    if not asset:
        remedy = "write it like 1250.40EUR, or give --asset"
        raise typer.BadParameter(f"{amount!r:.60} is no amount with a currency; {remedy}", param_hint="--amount")
    paid_micro = amount_micro(amount, asset)
    diagnostics: list[Diagnostic] = []
    if re.fullmatch(r"[+\d_\s]+", amount):
        problem = f"--amount {paid_micro} means {paid_micro} millionths of one {asset}"
        remedy = f"write {paid_micro}{asset} for whole units"
        diagnostics.append(codes.AMOUNT_WITHOUT_CURRENCY(problem, [amount], remedy))
    stop_if_refused(strictness_of(strict, accept), diagnostics)

    async def work(client: Client, opened: Home) -> None:
        wanted = payment(opened.settings.organization, source, target, asset, paid_micro)
        if "/" in wanted.source + wanted.target or _is_feeder(opened, source):
            await _remit(client, opened, wanted, key, wait=wait, as_json=as_json)
            return
        hub = hub_of(opened, source)
        if any(chain.name == source for chain in (*opened.settings.chains, *opened.settings.follows)):
            await refuse_used_key(client, opened, opened.genesis(source), key)
        # Without its mirror, the region would not vote, and the payment would fail only at its deadline.
        await await_mirror(home, source, before_order=True)
        digest = await _open(client, opened, hub, wanted, key)
        check = outcome_command(client, opened, hub.name, digest)
        advice = f"the hub has the payment, so do not pay again; check it with `{check}`"
        try:
            (sid,) = await _settlements(client, hub, digest)
            reply = await _settlement(client, hub, sid, wait=wait or has_approvers(opened, source))
        except CallFailed as error:
            raise CallFailed(f"{advice} ({error})") from None
        except asyncio.CancelledError:
            echo(advice, err=True)
            raise
        is_refused = any((vote.region, vote.verdict) == (source, "no") for vote in reply.participants)
        remedy = await _approval_remedy(opened, wanted, key) if is_refused else ""
        _show_settlement(sid, reply, as_json, diagnostics, remedy + ", with a new --key" * bool(remedy and key))

    with_client(home, address, "gateway", work)
    show_diagnostics(diagnostics)


def outcome(
    home: HomePath,
    digest: Annotated[str, typer.Argument(metavar="DIGEST", help="The digest, as printed by `submit` or `pay`.")],
    chain: Annotated[str, typer.Option(help="Name of the chain. Default: all chains of the folder.")] = "",
    address: Address = "",
    as_json: AsJson = False,
) -> None:
    """Show whether a transaction is final. The exit code is 0 only if the chain has carried it out.

    For a payment between regions, the exit code is 0 only if the hub has decided that the payment goes through.
    """
    if not re.fullmatch("[0-9a-fA-F]{64}", digest):
        raise ConfigurationError(f"{digest[:70]} is not a digest; give all 64 digits that `submit` or `pay` printed")

    async def ask(client: Client, opened: Home) -> None:
        genesis, final = await _find(client, opened, chain, bytes.fromhex(digest))
        sids = await _settlements(client, genesis, final.digest) if is_hub(genesis) else []
        if not sids:
            show_outcome(final, as_json)
        for sid in sids:
            reply = await _settlement(client, genesis, sid, wait=False)
            _show_settlement(sid, reply, as_json)
            if reply.state == "open":
                raise CallFailed("the hub has not decided yet; do not pay again, but ask again later")

    with_client(home, address, "gateway", ask)


async def _find(client: Client, home: Home, chain: str, digest: bytes) -> tuple[Genesis, pb.SubmitReply]:
    """Return a transaction's chain and outcome. Raises CallFailed unless the node knows that it is final."""
    known = [one.name for one in (*home.settings.chains, *home.settings.follows)]
    names, failures = [chain_of(home, chain)] if chain else known, []
    for genesis in map(home.genesis, names):
        try:
            if reply := await client.outcome(genesis.chain_id, digest, may_be_old=True):
                return genesis, reply
        except CallFailed as error:
            failures.append(f"no answer for chain {genesis.name}: {error}")
    if failures:
        remedy = "give the transaction's chain with --chain, and one of its validators with --address"
        raise CallFailed(f"the outcome is unknown, so do not pay again; {remedy} ({failures[0]})")
    raise CallFailed(
        f"transaction {digest.hex()} is not final on this node; unless it has expired, it may still become final"
    )


def _is_feeder(home: Home, name: str) -> bool:
    if all(chain.name != name for chain in home.settings.chains):
        return False
    sections: Any = home.genesis(name).content["modules"]
    return PARENT in sections.get(REGION_MODULE, {})


async def _approval_remedy(home: Home, wanted: Payment, key: str) -> str:
    """Return what to do if the paying region has queued a payment for approvers. Its vote does not say so."""
    ledger = home.chain_folder(wanted.source) / LEDGER
    queued: dict[bytes, Proposal] = {}
    if ledger.exists():
        with open_view(ledger) as view:
            queued = proposals(view)
    elif remote := remote_region(home.path, wanted.source, ""):
        with suppress(CallFailed):
            queued = proposals((await remote.read()).view)
    content = payment_order(wanted.source, wanted.owner, wanted.legs).encode()
    for proposal in queued.values():
        if (proposal.agreement.kind, proposal.agreement.content) == (ORDER, content):
            # A repeated --key gives the outcome of the earlier attempt.
            is_outdated = key and not missing_signatures(proposal)
            return "the order has been approved since; repeat the command" if is_outdated else instructions(proposal)
    return ""


async def _remit(client: Client, home: Home, wanted: Payment, key: str, *, wait: bool, as_json: bool) -> None:
    """Submit a payment to the payer's own chain, which passes it on."""
    if wait:
        raise ConfigurationError("--wait: no chain sees the whole way of a feeder's payment; remove this option")
    if not is_address(wanted.target):
        remedy = f"give a region, or a feeder like south/village, in at most {ADDRESS_BYTES_MAX} bytes"
        raise ConfigurationError(f"--to: {wanted.target[:70]!r} is no address; {remedy}")
    genesis = home.genesis(chain_of(home, wanted.source.rpartition("/")[2]))
    content = Remittance(wanted.target, wanted.account, wanted.asset, wanted.amount).encode()
    show_outcome(await submit_once(client, home, genesis, REMIT, content, key), as_json)
    echo(f"The money is on its way to {wanted.target}. If it cannot be delivered, it returns in full.", err=True)


async def _open(client: Client, home: Home, hub: Genesis, wanted: Payment, key: str) -> bytes:
    """Sign and submit a payment. Return the digest of its transaction once that is final."""
    signer = load_key(home.path / "keys" / "participant.key")
    # The hub keeps the hash of this text with each key, so the text must stay the same in every release.
    content = Expiring(repr(wanted).encode(), lambda height: sign_payment(wanted, hub, height, signer).encoded)
    reply = await submit_once(client, home, hub, "escrow_open", content, key)
    if reply.code:
        raise CallFailed(f"the hub refused the payment: {reply.code}: {reply.detail}")
    return reply.digest


async def _settlements(client: Client, hub: Genesis, digest: bytes) -> list[SettlementId]:
    """Verify the hub's receipt of a transaction, and return the settlements that the transaction started."""
    proof = await client.call("GetTransaction", pb.TransactionRequest(chain_id=hub.chain_id, digest=digest))
    return settlements_in(verify_receipt(proof, digest, hub, Ed25519Scheme())[1])


async def _settlement(client: Client, hub: Genesis, sid: SettlementId, *, wait: bool) -> pb.SettlementReply:
    request = pb.SettlementRequest(chain_id=hub.chain_id, height=sid.height, index=sid.index)
    while True:
        reply: pb.SettlementReply = await client.call("GetSettlement", request)
        if not wait or is_done(reply):
            return reply
        await asyncio.sleep(_POLL_S)


def _show_settlement(
    sid: SettlementId,
    reply: pb.SettlementReply,
    as_json: bool,
    diagnostics: Sequence[Diagnostic] = (),
    remedy: str = "",
) -> None:
    """Print the state of a payment. Raises CallFailed if the payment was aborted."""
    document = {"sid": str(sid), "state": reply.state, "reason": reply.reason, "deadline": reply.deadline_height}
    echo(json_text(document | diagnostics_json(diagnostics)) if as_json else f"{sid}  {reply.state}")
    if reply.state == "abort":
        raise CallFailed(f"not paid: {refusal(reply)}; {remedy}".removesuffix("; "))
