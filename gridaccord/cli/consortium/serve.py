"""`gridaccord serve`, `status` and `submit`: the commands for nodes.

gRPC is imported only where a command needs it, so that other commands start fast.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from google.protobuf.message import Message

from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.region import NAME as REGION_MODULE
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.conduct.scores import BEST
from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.sealed import SealedOffers, with_salt
from coordinator.ledger.machine.approvals import APPROVERS, NEEDS_APPROVAL, control_of
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.order_keys import DUPLICATE, DUPLICATE_DETAIL
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.files import require_posix
from coordinator.ledger.storage.keys import load_key
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Level, Log, log_all
from coordinator.node.setup.mirror_files import check_not_replaced
from gridaccord.audit.orders import waiting_orders
from gridaccord.audit.run_ledgers import LEDGER, latest_grid_file, open_view, read_ledger, scores_of
from gridaccord.cli.consortium.feeder_status import bidding_lines, bidding_of
from gridaccord.cli.consortium.safeguards import missing_safeguards
from gridaccord.cli.consortium.sending import refuse_used_key, submit_once
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.text import printable, suggestion, utc_text
from protos.gridaccord.v1 import service_pb2 as pb
from protos.gridaccord.v1.ledger_pb2 import NewParticipant

if TYPE_CHECKING:
    from coordinator.node.network.client import Client
    from coordinator.node.setup.metrics import NodeMetrics

_IN_MARKET_ASSET = ("surplus", "sealing_rules", "allow_debits")
"""The contents of these kinds name no asset, because their money is in the currency of the region's market."""

HomePath = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node.")]
Output = Annotated[Path, typer.Option("-o", "--output", metavar="DIR", help="A new folder.")]
ChainName = Annotated[str, typer.Option("--chain", help="Name of the chain. Default: the first chain of the node.")]
Address = Annotated[str, typer.Option(help="HOST:PORT of the node to call. Default: the node of the folder.")]
AsJson = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
Force = Annotated[bool, typer.Option("--force", help="Change seats, keys or trust even if this would stop a chain.")]
SubmitKey = Annotated[
    str,
    typer.Option(
        "--key",
        metavar="NAME",
        help="A name of your choice that makes retries safe. Commands with the same --key take effect only once.",
    ),
]


def serve(
    home: HomePath,
    rejoin: Annotated[
        bool,
        typer.Option("--rejoin", help="Use once after losing a disk or restoring a backup. Prevents double votes."),
    ] = False,
    log_level: Annotated[
        Level, typer.Option(help="Leave out events below this level. Alerts are warnings.")
    ] = Level.INFO,
) -> None:
    """Run a node until it is stopped. Logs go to standard error, one JSON object a line."""
    require_posix()
    from coordinator.node.node import serve_folder

    log = Log().from_level(log_level)
    log_all(log)

    async def run() -> None:
        try:
            await serve_folder(home, log, rejoin, _show_grid)
        except Exception:
            raise typer.Exit(1) from None

    asyncio.run(run())


def _show_grid(metrics: NodeMetrics, home: Home) -> None:
    """Add the grid to a node's metrics. A node without them need not load the readers of the web pages."""
    from gridaccord.web.grid import show_grid

    show_grid(metrics, home)


def status(
    home: HomePath,
    address: Address = "",
    watch: Annotated[bool, typer.Option("--watch", help="Show the status every second.")] = False,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait", help="First wait until the node has caught up, can vote, and has its regions on the hub."
        ),
    ] = False,
    as_json: AsJson = False,
) -> None:
    """Show the status of a node: heights, peers, finality latency, debts, free collateral and its own scores."""

    async def show(client: Client, opened: Home) -> None:
        if wait:
            await _ready(client, opened)
        while True:
            reply = await client.call("GetStatus", pb.StatusRequest())
            # A halted chain may have a damaged ledger, whose error must not hide the alert.
            has_halted = any(details.kind == "halted" for details in reply.alert_details)
            scores = {} if has_halted else scores_of(opened, opened.settings.organization)
            feeders = [] if has_halted else bidding_of(opened)
            document = {**status_document(reply), "scores": scores, **({"feeders": feeders} if feeders else {})}
            orders = [] if has_halted else waiting_orders(opened)
            document |= {"orders": orders} if orders else {}
            queue = (f"  order {one['id'][:12]} on {one['chain']}: {one['text']}; {one['state']}" for one in orders)
            missing = {} if address or has_halted else missing_safeguards(opened, reply)
            document |= {"unsafe": missing} if missing else {}
            remarks = (f"  unsafe: {remark}" for remark in missing.values())
            text = "\n".join((_shown(reply, scores), *bidding_lines(feeders), *queue, *remarks))
            echo(json_text(document, indent=None if watch else 2) if as_json else text)
            if not watch:
                return
            await asyncio.sleep(1.0)

    with_client(home, address, "auditor", show)


async def _ready(client: Client, home: Home) -> None:
    """Wait until a node is ready. Print the reason for waiting to standard error whenever it changes."""
    shown = ""
    while True:
        try:
            reason = _reason_to_wait(await client.call("GetStatus", pb.StatusRequest()), home)
        except CallFailed as error:
            if not error.is_transient:
                raise
            if client.address == home.settings.listen:
                check_not_replaced(home.path)
            reason = str(error)
        if not reason:
            return
        if reason != shown:
            echo(f"waiting: {reason}", err=True)
            shown = reason
        await asyncio.sleep(0.5)


def _reason_to_wait(reply: pb.StatusReply, home: Home) -> str:
    """Return why a node is not ready, or an empty string."""
    from coordinator.node.cross_chain.registering import regions_of
    from coordinator.node.setup.founding.outlines import read_outlines

    for chain in reply.chains:
        if chain.seat_height and (chain.healthy or chain.awaits_seat) and not chain.followed:
            # The advice has the remaining time, and would be printed again with each block.
            return (
                f"{chain.name}: this node's seat begins with block {chain.seat_height:,}; `status` estimates the time"
            )
        if not chain.healthy:
            return f"{chain.name}: no new blocks; {chain.advice or chain.fault}".removesuffix("; ")
        if not (chain.may_vote or chain.followed):
            return f"{chain.name}: this node does not vote yet"
        if chain.catching_up:
            return f"{chain.name}: {chain.advice or 'catching up'}"
        expected = {one.region for one in regions_of(home, chain.chain_id)}
        expected |= {one.region for one in read_outlines(home.chain_folder(chain.name))}
        missing = expected.difference(chain.regions, chain.frozen_regions)
        if missing:
            return f"{chain.name}: not yet registered: {', '.join(sorted(missing))}"
    return ""


def submit(
    home: HomePath,
    kind: Annotated[
        str, typer.Argument(metavar="KIND", help="Kind of the transaction: transfer, mint, burn, credit_limit, ...")
    ],
    content: Annotated[
        str,
        typer.Argument(
            metavar="JSON", help='A YAML file, or content such as {"to": "beta", "asset": "EUR", "amount": "5 EUR"}'
        ),
    ],
    key: SubmitKey = "",
    chain: ChainName = "",
    address: Address = "",
    as_json: AsJson = False,
    force: Force = False,
) -> None:
    """Sign a transaction, such as a payment on one chain, submit it, and wait until it is final.

    The command normally signs with the organization's key. For transactions that only validators may submit, it uses
    the validator's key.
    """
    from gridaccord.cli.consortium.contents import SEALED_KINDS, encode_content
    from gridaccord.cli.consortium.remote import remote_region

    encoded = encode_content(kind, content, implied_asset(home, chain, kind))

    async def send(client: Client, opened: Home) -> None:
        genesis = opened.genesis(chain_of(opened, chain))
        if kind == "transfer" and key:
            others = (opened.genesis(one.name) for one in (*opened.settings.chains, *opened.settings.follows))
            for hub in (other for other in others if is_hub(other) and other.name != genesis.name):
                await refuse_used_key(client, opened, hub, key)
        whole = _sealed(kind, encoded, opened, genesis) if kind in SEALED_KINDS else encoded
        show_outcome(await submit_once(client, opened, genesis, kind, whole, key, force=force), as_json)

    # An organization may keep money in a region in which it has no seat.
    if kind == APPROVERS and (remote := remote_region(home, chain, address)):
        if key:
            raise ConfigurationError("--key works only on the chains of your own node; leave it out")
        receipt = asyncio.run(remote.submit(kind, encoded))
        reply = pb.SubmitReply(
            digest=receipt.transaction, height=receipt.height, code=receipt.code, detail=receipt.detail
        )
        show_outcome(reply, as_json)
    else:
        with_client(home, address, "gateway", send)
    if kind == APPROVERS:
        echo(
            "This holds only on this chain. Repeat it with --chain wherever else you keep money, and on the hub.",
            err=True,
        )


def show_outcome(reply: pb.SubmitReply, as_json: bool) -> None:
    """Print the outcome of a final transaction. Exit with code 1 if the chain has refused it."""
    shown = {"digest": reply.digest.hex(), "height": reply.height, "code": reply.code, "detail": reply.detail}
    result = "refused" if reply.code else "final"
    echo(json_text(shown) if as_json else f"{reply.digest.hex()}  {result} at height {reply.height}")
    if reply.code:
        # A proven receipt has no detail, and nobody must take a duplicate for an unpaid order.
        detail = DUPLICATE_DETAIL if reply.code == DUPLICATE else reply.detail
        echo(f"error: not carried out: {reply.code}: {detail}".removesuffix(": "), err=True)
        raise typer.Exit(1)


async def carry_out(
    client: Client, home: Home, chain: str, kind: str, content: bytes, harmless: str = "", *, force: bool = False
) -> None:
    """Submit a transaction, and wait until it is final. Raises CallFailed for any refusal code except `harmless`."""
    reply = await submit_once(client, home, home.genesis(chain), kind, content, force=force)
    if reply.code not in ("", harmless):
        raise CallFailed(f"chain {chain} refused the transaction of kind {kind}: {reply.code}: {reply.detail}")


async def register_keys(client: Client, home: Home, chain: str, keys: Mapping[str, tuple[bytes, bytes]]) -> None:
    """Register those participants that a chain lacks. `keys` has each one's key and proof. Raises CallFailed.

    An order that waits does not stop the others, so that the approvers find all orders at once.
    """
    with open_view(home.chain_folder(chain) / LEDGER) as view:
        names = [name for name in keys if participant_of(view, name) is None]
    refusals = []
    for name in names:
        key, proof = keys[name]
        new = NewParticipant(participant=name, public_key=key, possession=proof).SerializeToString()
        try:
            # Another member may register the same key at the same time.
            await carry_out(client, home, chain, "register_participant", new, "name_taken")
        except CallFailed as error:
            if NEEDS_APPROVAL not in str(error):
                raise
            refusals.append(error)
    if len(refusals) > 1:
        raise CallFailed(f"{refusals[0]}; `gridaccord contract list` shows all {len(refusals)} orders")
    if refusals:
        raise refusals[0]


def _sealed(kind: str, offers: bytes, home: Home, genesis: Genesis) -> bytes:
    """Add a salt to the offers. Return their hash for `sealed_offers`, or the salted offers for `open_offers`."""
    owner = load_key(home.path / "keys" / "participant.key")
    opened = with_salt(Offers.decode(offers), owner, genesis.chain_id)
    sealed = SealedOffers(opened.offers.interval, (opened.hash,))
    return opened.encode() if kind == "open_offers" else sealed.encode()


def with_client(path: Path, address: str, role: str, work: Callable[[Client, Home], Awaitable[None]]) -> None:
    """Connect to a node and call `work` with the connection. The certificate for `role` comes from the folder `path`.

    If `address` is empty, connect to the node of this folder.
    """
    from coordinator.node.network.client import Client

    async def run() -> None:
        opened = Home(path)
        if not address:
            check_not_replaced(path)
        async with Client(address or opened.settings.listen, opened.credentials(role)) as client:
            await work(client, opened)

    try:
        asyncio.run(run())
    except KeyboardInterrupt:
        raise typer.Exit(130) from None


def chain_of(home: Home, name: str) -> str:
    """Return `name` if the node has this chain, or the name of its first chain if `name` is empty.

    Raises ConfigurationError.
    """
    names = [chain.name for chain in (*home.settings.chains, *home.settings.follows)]
    if not names or (name and name not in names):
        raise ConfigurationError(f"{home.path}: there is no chain {name!r}; the node has {', '.join(names) or 'none'}")
    return name or names[0]


def implied_asset(path: Path, chain: str, kind: str) -> str | None:
    """Return the currency of a content that names none, or None for other kinds and without the region's ledger."""
    if kind not in _IN_MARKET_ASSET:
        return None

    home = Home(path)
    name = chain_of(home, chain)
    if not ((home.chain_folder(name) / LEDGER).exists() and home.genesis(name).has_module(REGION_MODULE)):
        return None
    return RegionIntervals.of(view_of(home, name)).parameters.asset


def check_bus(home: Home, chain: str, bus: str) -> None:
    """Raise ConfigurationError unless a region has this bus or converter, or has announced it.

    The chain itself does not know the grid.
    """
    from topology.region_files import read_region

    path = latest_grid_file(home, chain)
    if not path.exists():
        raise ConfigurationError(f"{home.path} has no grid of {chain}; use --chain to name a region that you validate")
    has_started = (home.chain_folder(chain) / LEDGER).exists()
    planned = RegionIntervals.of(view_of(home, chain)).grids.planned() if has_started else ()
    changes = {one.change.name: one.change for one in planned}
    sites = (*read_region(path).network.site_ids, *(bus for one in changes.values() for bus in one.buses))
    if bus not in sites:
        raise ConfigurationError(f"region {chain} has no bus {bus}{suggestion(bus, sites)}")


def view_of(home: Home, chain: str) -> View:
    """Return the latest state of a chain, from the node's folder."""
    return read_ledger(home.chain_folder(chain) / LEDGER)


def has_approvers(home: Home, chain: str) -> bool:
    """Return whether the node's folder has a chain on which its organization has approvers."""
    ledger = home.chain_folder(chain) / LEDGER
    if not ledger.exists():
        return False
    with open_view(ledger) as view:
        return control_of(view, home.settings.organization) is not None


def status_document(reply: pb.StatusReply) -> dict[str, object]:
    """Convert a node's status to a dictionary that can be written as JSON."""

    def plain(message: Message) -> dict[str, object]:
        found: dict[str, object] = {}
        for field in message.DESCRIPTOR.fields:
            value = getattr(message, field.name)
            if field.is_repeated:
                found[field.name] = [plain(item) if isinstance(item, Message) else item for item in value]
            else:
                found[field.name] = value.hex() if isinstance(value, bytes) else value
        return found

    return {name: value for name, value in plain(reply).items() if name != "uncleared"}


def _shown(reply: pb.StatusReply, scores: Mapping[str, int]) -> str:
    lines = [f"{reply.node}  {reply.public_key.hex()[:16]}"]
    for alert, details in zip_longest(reply.alerts, reply.alert_details):
        lines.append(f"  ALERT: {alert}")
        if details is not None:
            lines.append(f"    {'CRITICAL ' * (details.rank == 'critical')}since {utc_text(details.since_ms / 1000)}")
    for chain in reply.chains:
        place = f"  {chain.name:<12} height {chain.height:,}  {utc_text(chain.time_ms / 1000)}  epoch {chain.epoch}"
        lines.append(
            f"{place}  {_following(chain)}"
            if chain.followed
            else f"{place}  view {chain.view}  {_progress(chain)}"
            f"{'' if chain.may_vote else '  does not vote yet'}  {chain.waiting_transactions:,} waiting"
            f"  finality p50 {chain.finality_p50_us / 1000:.1f} ms"
        )
        if chain.protocol_version:
            lines[-1] += f"  protocol {chain.protocol_version}"
        if chain.advice:
            lines.append(f"    {chain.advice}")
        lines += _settlement_lines(chain)
        lines += _money_lines(chain)
    lines += [
        f"  peer {peer.name:<12} {'connected' if peer.connected else 'NOT connected: ' + peer.reason}"
        for peer in reply.peers
    ]
    lines += [f"  {printable(reply.mirror)}"] if reply.mirror else []
    lines += [f"  score {score:,} of {BEST:,} in {region}" for region, score in scores.items()]
    return "\n".join(lines)


def _progress(chain: pb.ChainStatus) -> str:
    if chain.healthy:
        return "healthy"
    return "waits for its seat" if chain.awaits_seat else "NOT FINALIZING"


def _following(chain: pb.ChainStatus) -> str:
    if chain.fault:
        return f"NOT FOLLOWED any more: {chain.fault}"
    state = "healthy" if chain.healthy else "NOT ADVANCING"
    return f"followed from {', '.join(chain.sources) or 'nobody'}  {state}"


def _settlement_lines(chain: pb.ChainStatus) -> list[str]:
    counts = [f"{item.count:,} {item.state}" for item in chain.settlements if item.count]
    lines = [f"    regions      {', '.join(chain.regions)}"] if chain.regions else []
    lines += [f"    settlements  {', '.join(counts)}"] if counts else []
    for item in chain.in_doubt:
        lines.append(
            f"    in doubt     {item.sid} since height {item.since_height:,}, {utc_text(item.since_ms / 1000)}"
        )
    if chain.in_doubt_total > len(chain.in_doubt):
        lines.append(f"    in doubt     {chain.in_doubt_total - len(chain.in_doubt):,} more")
    return lines


def _money_lines(chain: pb.ChainStatus) -> list[str]:
    def units(micro: int) -> str:
        return f"{micro / 1e6:z,.2f}"

    lines = []
    for region in chain.collateral:
        debt = f"{'is owed' if region.debt_micro < 0 else 'owes'} {units(abs(region.debt_micro))} {region.asset}"
        limit = f"limit {units(region.limit_micro)}, {units(region.reserved_micro)} reserved"
        free = f"{units(region.free_micro)} free{'  LOW' * region.low}"
        lines.append(f"    collateral   {region.region} {debt}, {limit}, {free}")
    for account in chain.accounts:
        balance = f"{printable(account.owner)} has {units(account.balance_micro)} {printable(account.asset)}"
        debt = f", owes {units(account.debt_micro)} in unpaid bills" if account.debt_micro else ""
        lines.append(f"    account      {balance}{debt}, {units(account.free_micro)} free{'  LOW' * account.low}")
    if chain.more_short_accounts:
        lines.append(f"    account      {chain.more_short_accounts:,} more are LOW; see `gridaccord bank statement`")
    if chain.unsettled_micro:
        direction = "expected from" if chain.unsettled_micro > 0 else "held for"
        lines.append(f"    suspension   {units(abs(chain.unsettled_micro))} {direction} other regions")
    if chain.surplus_micro:
        lines.append(
            f"    surplus      {units(chain.surplus_micro)} can be paid out ({chain.surplus_micro} micro-units)"
        )
    return lines
