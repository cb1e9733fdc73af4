"""`gridaccord bank`: the statement of who owes whom at the bank, and the record of these payments."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import asdict, replace
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table
from rich.text import Text

from coordinator.escrow.chain.registration import is_hub, member_section
from coordinator.extensions.treasury.balances import HUB_ACCOUNT
from coordinator.extensions.treasury.bank import (
    ALREADY_RECORDED,
    BANK_PAYMENT,
    GROUP_ACCOUNT,
    ISSUER,
    REFERENCE_BYTES_MAX,
    BankPayment,
    payment_key,
)
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX, RegionIntervals
from coordinator.ledger.machine.accounts import QUORUM, asset_of
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.market.offers import CENT_MICRO, MICRO
from coordinator.node.network.client import Client
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.parties.remote import RemoteRegion
from coordinator.node.services.member_alerts import dispute_alerts
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.mirror_files import check_not_replaced
from gridaccord.audit.run_ledgers import ChainFile, chain_files, open_view
from gridaccord.cli.accounts.amount import amount_micro, currency_in
from gridaccord.cli.accounts.party import OwnFolder
from gridaccord.cli.accounts.statement import Statement, read_statement, still_to_pay
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.cli.consortium.sending import submit_once
from gridaccord.cli.consortium.serve import Address, AsJson, HomePath
from gridaccord.terminal import echo, table_console
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.text import printable
from protos.gridaccord.v1 import service_pb2 as pb


def bank() -> None:
    """Show who owes whom at the bank, and record these payments."""


commands = typer.Typer(callback=bank, no_args_is_help=True, add_completion=False)
_DAY = ["%Y-%m-%d"]
_RECORDED = "recorded"
_WAITING = "waiting"
_RESULTS = {
    _RECORDED: "recorded",
    ALREADY_RECORDED: "already recorded, so nothing has changed",
    _WAITING: "confirmed; it counts once a quorum of the payee's validators has run the same command",
}


@commands.command()
def statement(
    home: HomePath,
    first: Annotated[
        datetime | None, typer.Option("--from", formats=_DAY, metavar="DAY", help="The first day. Default: genesis.")
    ] = None,
    end: Annotated[
        datetime | None,
        typer.Option("--until", formats=_DAY, metavar="DAY", help="The day after the last. Default: now."),
    ] = None,
    chain: Annotated[str, typer.Option(help="One hub or region. Default: all that the node has.")] = "",
    as_json: AsJson = False,
) -> None:
    """Show who owes whom for a period: between all regions, and between your regions and their owners.

    A day, such as 2030-02-01, begins at midnight UTC. An amount belongs to the day on which its chain booked it.
    """
    if first and end and first >= end:
        raise ConfigurationError("--until is the day after the period, so it must be later than --from")
    chains = _chains(home)
    days = [None if day is None else day.date() for day in (first, end)]
    statements = [read_statement(file, *days) for file in ([_named(chains, chain)] if chain else chains.values())]
    for part in statements:
        asyncio.run(await_mirror(home, part.chain))
    disputes = [alert.text for file in chains.values() for alert in dispute_alerts(file.path.parent)]
    if as_json:
        echo(json_text({"statements": [asdict(part) for part in statements], "disputes": disputes}, indent=2))
    else:
        for dispute in disputes:
            echo(printable(f"OPEN DISPUTE, so these amounts may be wrong: {dispute}") + "\n")
        for part in statements:
            _show(part, str(days[0] or "genesis"))


@commands.command()
def record(
    home: OwnFolder,
    payer: Annotated[str, typer.Option("--from", metavar="PARTY", help="The payer: REGION or REGION:OWNER.")],
    payee: Annotated[str, typer.Option("--to", metavar="PARTY", help="The payee, for which you speak.")],
    amount: Annotated[str, typer.Option(metavar="UNITS", help="The amount as at the bank, such as 1250.40.")],
    reference: Annotated[str, typer.Option(help="The transfer's reference. It counts once for these two parties.")],
    asset: Annotated[
        str, typer.Option(help="The currency. Default: the one in --amount, the only one in use, or else EUR.")
    ] = "",
    deposit: Annotated[bool, typer.Option("--deposit", help="The money is a deposit, or pays one back.")] = False,
    force: Annotated[bool, typer.Option("--force", help="Record more than is owed now.")] = False,
    address: Address = "",
    as_json: AsJson = False,
) -> None:
    """Confirm that a payment has reached your bank account. It is safe to repeat this command."""
    region, _, owner = payee.partition(":")
    remote = remote_region(home, region, address) if owner and payer == region else None
    asset = asset or _usual_asset(home, remote, currency_in(amount))
    paid_micro = amount_micro(amount, asset, is_at_bank=True)
    named = BankPayment(payer, payee, _reference(reference), asset, paid_micro, deposit)
    if remote:
        receipt = asyncio.run(remote.submit(BANK_PAYMENT, replace(named, payer=ISSUER, payee=owner).encode()))
        result = _refusal(receipt.code, receipt.detail) or _RECORDED
    else:
        chain, payment = _on_chain(_chains(home), named)
        with open_view(chain.path) as view:
            is_known = view.get(payment_key(payment)) is not None
        if not (is_known or deposit or force):
            _check_owed(chain, named)
        result = asyncio.run(_confirm(Home(home), chain, payment, address))
    text = f"{_decimal(named.amount)} {asset} from {payer} to {payee}: {_RESULTS[result]}"
    echo(json_text({"result": result, "reference": named.reference, "amount_micro": named.amount}) if as_json else text)


def _usual_asset(folder: Path, remote: RemoteRegion | None, stated: str = "") -> str:
    """Return `stated` if a node's chains have this currency, else their only currency, or else EUR.

    A party has no chains, so it asks its region.
    """
    names: set[str] = set()
    for path in folder.glob("chains/*/genesis.json"):
        assets: Any = Home(folder).genesis(path.parent.name).content.get("assets", ())
        names.update(asset["name"] for asset in assets)
    if stated in names:
        return stated
    if remote and not names:
        view = asyncio.run(remote.read()).view
        return RegionIntervals.of(view).parameters.asset if view.get(PARAMETERS_PREFIX) else stated or "EUR"
    return names.pop() if len(names) == 1 else "EUR"


def _reference(text: str) -> str:
    """Return a reference without spaces and capitals, because banks change both."""
    reference = "".join(text.split()).casefold()
    if not reference.isprintable() or not 0 < len(reference.encode()) <= REFERENCE_BYTES_MAX:
        raise ConfigurationError(f"--reference: give 1 to {REFERENCE_BYTES_MAX} printable characters")
    return reference


def _chains(home: Path) -> dict[str, ChainFile]:
    """Return the ledgers of a node's hubs, and then those of its regions."""
    files = [file for file in chain_files(home, "").values() if not file.is_format_2]
    chains = {file.name: file for file in files if is_hub(file.genesis)}
    chains |= {file.name: file for file in files if member_section(file.genesis)}
    if not chains:
        raise ConfigurationError(f"{home}: there is no ledger of a hub or region; give the folder of a started node")
    return chains


def _named(chains: dict[str, ChainFile], name: str) -> ChainFile:
    if name not in chains:
        raise ConfigurationError(f"this node has no ledger of {name}; it has {', '.join(chains)}")
    return chains[name]


def _on_chain(chains: dict[str, ChainFile], named: BankPayment) -> tuple[ChainFile, BankPayment]:
    """Return the chain that knows both parties, and the payment with that chain's names for them."""
    for chain in chains.values():
        payer = _party(chain, named.payer)
        payee = _party(chain, named.payee)
        if payer is not None and payee is not None:
            return chain, replace(named, payer=payer, payee=payee)
    remedy = "copy both names from one line of `gridaccord bank statement`, on the payee's node"
    raise ConfigurationError(f"no chain of this node settles between {named.payer} and {named.payee}; {remedy}")


def _party(chain: ChainFile, name: str) -> str | None:
    place, _, account = name.partition(":")
    if not is_hub(chain.genesis):
        return (account or ISSUER) if place == chain.name else None
    if place == chain.name:
        return HUB_ACCOUNT + account if account else GROUP_ACCOUNT
    with open_view(chain.path) as view:
        return name if HubIntervals.of(view).escrow.region(name) else None


def _check_owed(chain: ChainFile, named: BankPayment) -> None:
    """Catch a slip of the pen, swapped parties, and a payment that was recorded under another reference."""
    now = read_statement(chain)
    parties = (named.payer, named.payee, named.asset)
    # A month's statement stays due, even if the market has lowered the debt while the money was on its way.
    for listed in (*now.to_pay, *still_to_pay(chain, named.reference)):
        if (listed.payer, listed.payee, listed.asset) == parties and named.amount <= listed.amount_micro:
            return
    balances = {line.party: line.closing_micro for line in now.lines if line.asset == named.asset}
    for party, sign, verb in ((named.payer, -1, "owes"), (named.payee, 1, "is owed")):
        due = max(0, sign * balances.get(party, 0))
        if (is_hub(chain.genesis) or party != now.chain) and named.amount >= due + CENT_MICRO:
            remedy = "look for this payment in `gridaccord bank statement`; if it is new and right, add --force"
            raise ConfigurationError(f"{party} {verb} only {_decimal(due)} {named.asset} now; {remedy}")


async def _confirm(home: Home, chain: ChainFile, payment: BankPayment, address: str) -> str:
    """Submit the payment to the first validator of its chain that answers."""
    check_not_replaced(home.path)
    with open_view(chain.path) as view:
        keys = committee(view, CURRENT).public_keys
        by_validator = is_hub(chain.genesis) or (
            payment.payee == ISSUER and asset_of(view, payment.asset).issuer == QUORUM
        )
    if address or any(seat.name == chain.name for seat in home.settings.chains):
        addresses = [address or home.settings.listen]
    else:
        addresses = [peer.address for peer in home.settings.peers if peer.is_among(keys)]
    failure = CallFailed(f"no peer of this node validates {chain.name}; give a validator with --address")
    for node in addresses:
        try:
            async with Client(node, home.credentials("gateway")) as client:
                return await _submit(client, home, chain, payment, by_validator)
        except CallFailed as error:
            if not error.is_transient:
                raise
            failure = error
    raise failure


async def _submit(client: Client, home: Home, chain: ChainFile, payment: BankPayment, by_validator: bool) -> str:
    genesis = chain.genesis
    reply = await submit_once(client, home, genesis, BANK_PAYMENT, payment.encode(), by_validator=by_validator)
    if code := _refusal(reply.code, reply.detail):
        return code
    page = await client.call("ListEntries", pb.EntriesRequest(chain_id=genesis.chain_id, prefix=payment_key(payment)))
    return _RECORDED if page.keys else _WAITING


def _refusal(code: str, detail: str) -> str:
    """Return the code of a receipt if it is harmless. Raises CallFailed."""
    if code not in ("", ALREADY_RECORDED):
        raise CallFailed(f"not recorded: {code}: {detail}")
    return code


def _decimal(micro: int) -> str:
    return f"{Decimal(micro) / MICRO:z.2f}"


def _show(part: Statement, since: str) -> None:
    echo(f"{part.chain}, from {since} to height {part.height}, {part.time}")
    rows = []
    for line in part.lines:
        amounts = (line.opening_micro, line.booked_micro, line.paid_micro, line.closing_micro)
        rows.append((line.party, line.asset, *map(_decimal, amounts)))
    if rows:
        _print_table(rows)
    for text in (*(entry.text for entry in part.approvers), *(entry.text for entry in part.approved)):
        echo(text)
    for stray in part.suspense:
        echo(stray.text)
    for transfers, verb in ((part.recorded, "has paid"), (part.to_pay, "owes")):
        for transfer in transfers:
            money = f"{_decimal(transfer.amount_micro)} {transfer.asset}{' of deposit' * transfer.is_deposit}"
            echo(printable(f"{transfer.payer} {verb} {transfer.payee} {money}, reference {transfer.reference}"))
    echo("" if part.to_pay else "nothing is left to pay\n")


def _print_table(rows: Sequence[Sequence[str]]) -> None:
    table = Table("party", "asset", box=None, pad_edge=False)
    for name in ("opening", "booked", "paid at the bank", "closing"):
        table.add_column(name, justify="right", no_wrap=True)
    for row in rows:
        table.add_row(*(Text(printable(cell)) for cell in row))
    table_console(160).print(table)
