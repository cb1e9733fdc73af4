"""`gridaccord contract`: write terms, try them on a past run, agree on them, and see what they have paid."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from textwrap import shorten
from typing import Annotated
from zoneinfo import available_timezones

import typer
from rich.table import Table

from coordinator.escrow.chain.registration import is_hub
from coordinator.extensions.contracts.baseline import baseline_wh
from coordinator.extensions.contracts.chain import END, Contract, End, RegionContracts, id_of, signer_for
from coordinator.extensions.contracts.chain.beginning import needed_parties
from coordinator.extensions.contracts.chain.grants import new_standing, sides_of
from coordinator.extensions.contracts.claims import (
    Grant,
    Role,
    claims_of,
    granted,
    granted_part,
    sale_micro,
    seen_by_share,
    sold_ahead,
)
from coordinator.extensions.contracts.flows import Piece
from coordinator.extensions.contracts.formula import FormulaError
from coordinator.extensions.contracts.positions import covers_positions, for_positions_micro
from coordinator.extensions.contracts.prices import Prices, bus_prices
from coordinator.extensions.contracts.pseudonyms import NEW_PSEUDONYM, NewPseudonym
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, RENT, Contracts, Terms, gross_of, month_of, payment
from coordinator.extensions.retail.module import SET_CONNECTIONS, Connections
from coordinator.extensions.retail.records import FOREVER_S, Supply
from coordinator.interval.chain.hub_books import NAME as HUB_MODULE
from coordinator.interval.chain.region import CONNECTION, RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.interval.chain.region.sites import site_of_resource
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.metering.energy import meters_by_owner, meters_of_owners
from coordinator.interval.statements.shipments import is_address
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine.agreements import Accepted, Agreement, proposals
from coordinator.ledger.machine.approvals import ORDER, Order, order_in
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import ACCEPT, PROPOSE
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MICRO
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.parties.remote import ALL_INTERVALS
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.settings.contract_file import ContractFile, ContractTerms, runs_as_typed
from gridaccord.audit.errors import RunError
from gridaccord.audit.orders import order_state, order_text
from gridaccord.audit.run_ledgers import region_files
from gridaccord.cli.accounts import codes
from gridaccord.cli.accounts.contract_text import described_for_party
from gridaccord.cli.accounts.party import OwnFolder, own_region, read_excerpt
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.cli.consortium.serve import (
    Address,
    AsJson,
    ChainName,
    HomePath,
    carry_out,
    check_bus,
    view_of,
    with_client,
)
from gridaccord.report.plot import plot_payments
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, Strict, echo, show_caution, show_diagnostics, table_console
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import read_settings
from gridaccord_base.text import printable, suggestion
from topology.units import W_PER_MW


def contract() -> None:
    """Agree on contracts, such as tariffs and power purchase agreements. Their payments are computed from bills."""


commands = typer.Typer(callback=contract, no_args_is_help=True, add_completion=False)

TermsFile = Annotated[Path, typer.Argument(metavar="TERMS", help="A YAML file; `contract new NAME --pays` writes one.")]
ContractId = Annotated[str, typer.Argument(metavar="ID", help="The first digits of the contract's or proposal's id.")]
_OPEN = timedelta(days=30)
_BAR = 24
_ORDER_CHARACTERS = 60
_Grants = dict[tuple[Interval, bool], list[Grant]]
"""A contract's energy in each interval. True marks that of day-ahead positions."""


@commands.command()
def new(
    template: Annotated[str, typer.Argument(help=f"One of {', '.join(TEMPLATES)}.")] = "",
    pays: Annotated[bool, typer.Option("--pays", help="Write `pays` with units, instead of micro-units.")] = False,
) -> None:
    """Print a template for a common kind of contract, for you to fill in."""
    if not template:
        for name, one in TEMPLATES.items():
            echo(f"{name:<22} {one.purpose}")
        return
    if template not in TEMPLATES:
        raise ConfigurationError(f"there is no template {template}{suggestion(template, TEMPLATES)}")
    found = TEMPLATES[template]
    keys = {
        "payer": f"alpha           # {found.payer}",
        "payee": f"beta            # {found.payee}",
        "resources": "[load-101]  # payments depend on this meter",
        "begins": "2030-01-01T00:00:00+00:00",
        "ends": "2031-01-01T00:00:00+00:00",
        **found.keys,
        **({"baseline_days": f"{found.baseline_days}  # days in the baseline"} if found.baseline_days else {}),
        "zone": "UTC",
        "covers_percent": found.covers_ppm * 100 // PPM,
    }
    echo(f"# {found.purpose}")
    if pays:
        keys["pays"] = f">-\n      {found.pays}"
        echo("# Give each value its unit. Hours and days are those of `zone`, such as Europe/Rome.")
    else:
        # Scripts replace the numbers of this draft. With other numbers, a sample price would stay without a word.
        keys["formula"] = f">-\n      {found.formula}"
        echo("# Money and prices are in micro-units: 30 EUR/MWh is 30000000. Add --pays for a draft with units.")
    values = found.quantities if pays else found.values
    echo(f"contracts:\n  - name: {template}")
    echo("".join(f"    {key}: {text}\n" for key, text in keys.items()) + "    values:")
    echo("\n".join(f"      {name}: {value}" for name, value in values.items()))


@commands.command(name="try")
def try_(
    file: TermsFile,
    run: Annotated[Path, typer.Option(metavar="RUN", help="The folder of a finished run, or of a node.")],
    plot: Annotated[Path | None, typer.Option(metavar="FILE", help="Draw the payments in this SVG file.")] = None,
    as_json: AsJson = False,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Show what contracts would have paid in a past run, interval by interval, before anybody agrees to them."""
    strictness = strictness_of(strict, accept)
    views = [chain.view() for chain in region_files(run)]
    diagnostics: list[Diagnostic] = []
    contracts = read_settings(file, ContractFile, warn=diagnostics.append).contracts
    trials = [
        _tried(written, views, grants) for written, grants in zip(contracts, _granted(contracts, views), strict=True)
    ]
    diagnostics += [diagnostic for _, _, of_contract in trials for diagnostic in of_contract]
    show_diagnostics(diagnostics, in_full=True)
    strictness.check(diagnostics)
    if not as_json:
        show_caution(diagnostics)
    document, charts = [], []
    for terms, rows, of_contract in trials:
        total = sum(amount for _, amount in rows)
        document.append(
            {"contract": terms.name, "total": total / MICRO, "payments": _values(rows), **diagnostics_json(of_contract)}
        )
        title = f"{terms.name}: {terms.payer} pays {terms.payee} {total / MICRO:,.2f}"
        charts.append((printable(title), _values(rows)))
        if not as_json:
            _show(title, rows)
    if plot is not None:
        plot.write_text(plot_payments(charts), encoding="utf-8")
    if as_json:
        echo(json_text(document, indent=2))


def _in_run(one: ContractTerms, views: list[View]) -> tuple[RegionIntervals, list[Interval], Terms]:
    """Return the region of a contract, its intervals, and the terms for their period."""
    books = next((found for found in map(RegionIntervals.of, views) if found.resource(one.resources[0])), None)
    intervals = [] if books is None else [one for one in books.scheduled() if not books.is_settled(one)]
    if books is None or not intervals:
        raise RunError(f"contract {one.name}: no region has a schedule for resource {one.resources[0]}")
    _check_in_region(one, books)
    period = {
        "begins": _start(intervals[0]),
        "ends": _start(intervals[-1]) + timedelta(seconds=intervals[-1].duration_s),
    }
    return books, intervals, (one if one.baseline_days else one.model_copy(update=period)).terms()


def _net_piece(books: RegionIntervals, terms: Terms, interval: Interval) -> Piece:
    positions = {name: row for name in terms.resources if (row := books.position(interval, name))}
    return Piece(interval, positions, {name: gross_of(row) for name, row in positions.items()})


def _granted(contracts: Sequence[ContractTerms], views: list[View]) -> list[_Grants]:
    """Divide the energy among the contracts of a file, as a chain without other contracts would."""
    placed = [_in_run(written, views) for written in contracts]
    standings = [new_standing(books, terms) for books, _, terms in placed]
    traded = {meter for standing in standings for meter in (standing.seller, standing.buyer)}
    wanted = defaultdict[tuple[Interval, bool], list[tuple[int, Grant]]](list)
    for place, (books, intervals, terms) in enumerate(placed):
        view = books.context.view
        owners = {name: resource.owner for name in terms.resources if (resource := books.resource(name))}
        rank = 0 if standings[place].role is Role.FIRM else 1 + int(contracts[place].begins.timestamp())
        for interval in intervals if traded.intersection(terms.resources) else ():
            parts = {False: _net_piece(books, terms, interval)}
            if sales := RegionContracts.of(view).sales(interval):
                parts[True] = sold_ahead(parts[False], sales)
            for is_ahead, part in parts.items():
                for entry in claims_of(terms, standings[place], sides_of(view, terms, owners), part):
                    wanted[interval, is_ahead].append((place, replace(entry, claim=replace(entry.claim, rank=rank))))
    grants: list[_Grants] = [{} for _ in contracts]
    for when, claims in wanted.items():
        for (place, _), entry in zip(claims, granted([entry for _, entry in claims]), strict=True):
            if standings[place].role is not Role.FIRM:
                grants[place].setdefault(when, []).append(entry)
    return grants


def _tried(
    one: ContractTerms, views: list[View], grants: _Grants | None = None
) -> tuple[Terms, list[tuple[Interval, int]], list[Diagnostic]]:
    """Apply a contract to a past run. Return its terms, its payment in each interval, and its diagnostics."""
    books, intervals, terms = _in_run(one, views)
    is_sale = new_standing(books, terms).role is Role.SALE
    grants = grants or {}
    rows = []
    month_wh: dict[int, tuple[int, int]] = {}
    for interval in intervals:
        if not terms.from_s <= interval.start_s < terms.until_s:
            continue
        expected_wh = baseline_wh(terms, interval, books, ()) if terms.baseline_days else 0
        metered = _net_piece(books, terms, interval)
        of_meters = grants.get((interval, False), [])
        part = metered if is_sale else seen_by_share(terms, metered, of_meters)
        positions = part.positions
        month = month_of(terms.offsets, interval.start_s)
        earlier_wh = month_wh.get(month, (0, 0))
        try:
            prices, at_buses = _prices(books, terms, interval)
            pays = partial(
                payment, terms, interval, positions, prices, at_buses, expected_wh, earlier_wh, NEWEST_VERSION
            )
            amount = sale_micro(pays, part, of_meters if is_sale else ())
        except FormulaError as error:
            raise RunError(f"contract {terms.name}: {_time(interval)}: {error}") from None
        if covers_positions(terms) and (sales := RegionContracts.of(books.context.view).sales(interval)):
            try:
                ahead_micro = for_positions_micro(terms, interval, positions, prices, at_buses, earlier_wh, sales)
                amount += granted_part(ahead_micro, grants.get((interval, True), ()))
            except FormulaError as error:
                raise RunError(f"contract {terms.name}: {_time(interval)}: day-ahead positions: {error}") from None
        rows.append((interval, amount))
        injected_wh, withdrawn_wh = part.gross_wh.get(terms.resources[0], (0, 0))
        month_wh[month] = (earlier_wh[0] + injected_wh, earlier_wh[1] + withdrawn_wh)
    if not rows:
        raise RunError(f"contract {terms.name}: the run has no interval between `begins` and `ends`")
    return terms, rows, one.warnings()


def _check_in_region(written: ContractTerms, books: RegionIntervals) -> None:
    """Raise ConfigurationError unless a contract fits the resources and the currency of a region."""
    owners = []
    for name in written.resources:
        resource = books.resource(name)
        if resource is None:
            problem = f"the region has no resource {name}{suggestion(name, books.resources())}"
            raise ConfigurationError(f"contract {written.name}: {problem}")
        owners.append(resource.owner)
    asset = books.parameters.asset
    if written.pays and written.currency not in ("", asset):
        raise ConfigurationError(f"contract {written.name}: the region pays in {asset}; give the values in {asset}")
    written.check_resources(partial(site_of_resource, books), owners[0])


def _prices(books: RegionIntervals, terms: Terms, interval: Interval) -> tuple[Prices, dict[str, int]]:
    """Return the prices of a past interval.

    All transmission rights are paid from the interval's congestion rent. `Prices.wanted` is the amount needed to pay
    all rights in full. If `terms` describe a new right, this function adds that right's payment to `wanted`.
    """
    prices = RegionContracts.of(books.context.view).prices(interval)
    if prices is None:
        raise RunError(f"contract {terms.name}: the chain has no prices for {_time(interval)}; use a newer run")
    at_buses = bus_prices(books, interval, books.positions(interval)) if terms.buses else {}
    more = max(0, payment(terms, interval, {}, Prices(prices.mean), at_buses)) if terms.payer == RENT else 0
    return replace(prices, wanted=prices.wanted + more), at_buses


@commands.command()
def propose(
    home: HomePath,
    file: TermsFile,
    chain: ChainName = "",
    address: Address = "",
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Propose contracts, also between others. All parties must accept within 30 days.

    If TERMS is a folder of invoices, propose the supply of its customers with a `market_party`.
    """
    if file.is_dir():
        asyncio.run(_propose_supply(home, file, chain))
        return
    strictness = strictness_of(strict, accept)
    diagnostics: list[Diagnostic] = []
    given = read_settings(file, ContractFile, warn=diagnostics.append).contracts
    opened = Home(home)
    contracts = tuple(one.terms() for one in given)
    name = own_region(opened, chain)
    books = RegionIntervals.of(view_of(opened, name))
    for one in given:
        one.check_places({found.bus for found in books.resources().values()}, _known_homes(opened, one))
        if one.pays:
            _check_in_region(one, books)
        diagnostics += one.warnings()
        diagnostics += one.home_warnings(partial(_is_registered, opened))
    show_diagnostics(diagnostics, in_full=True)
    strictness.check(diagnostics)
    parties = {party for terms in contracts for party in needed_parties(books, terms)}
    _propose(home, address, name, "contracts", {signer_for(books, party) for party in parties}, Contracts(contracts))


async def _propose_supply(home: Path, folder: Path, chain: str) -> None:
    from gridaccord.retail.invoices import ledger, month, tariffs, terms

    prices = tariffs.read_tariffs(folder)
    ledger.use_node(folder, home, chain)
    async with ledger.open_ledger(folder) as opened:
        books = opened.books
        customers = month.customers_of(folder, opened, prices)
        terms.check_leading_zeros(books, opened.supplier, customers)
        changed = [
            connection
            for connection in terms.changed_connections(books, opened.supplier, customers)
            if any(supply.party for supply in (*connection.supplies, *books.connection(connection.meter).supplies))
        ]
        for agreement in await terms.propose_connections(opened, changed, prices):
            _show_waiting(home, agreement)
        echo(f"new or changed meters with a market_party: {len(changed)}")


def _is_registered(home: Home, party: str, region: str) -> bool:
    """Return whether this node knows that a region has a participant."""
    has_chain = region in (one.name for one in (*home.settings.chains, *home.settings.follows))
    return has_chain and participant_of(view_of(home, region), party) is not None


def _propose(path: Path, address: str, chain: str, kind: str, parties: Collection[str], content: Record) -> None:
    """Submit a proposal, and print the parties that still have to accept it."""
    until_ms = int((time.time() + _OPEN.total_seconds()) * 1000)
    agreement = Agreement(tuple(sorted(parties)), until_ms, kind, content.encode())
    _submit(path, address, chain, PROPOSE, agreement.encode())
    _show_waiting(path, agreement)


def _show_waiting(path: Path, agreement: Agreement) -> None:
    others, number = sorted({*agreement.parties} - {Home(path).settings.organization}), _ids(agreement)[0].hex()
    echo(number)
    if others:
        echo(f"{', '.join(others)} must accept it: gridaccord contract accept HOME {number[:12]}")


def _ids(agreement: Agreement) -> list[bytes]:
    """Return the ids by which users know a proposal: those that its contracts will keep, and then its own."""
    return [*map(id_of, _contracts(agreement)), agreement.id]


def _contracts(agreement: Agreement) -> tuple[Terms, ...]:
    return Contracts.decode(agreement.content).contracts if agreement.kind == "contracts" else ()


def _binding(agreement: Agreement) -> Agreement:
    """Return the agreement to which an order for approvers would bind their organization, or else this agreement."""
    if agreement.kind != ORDER or (order := Order.decode(agreement.content)).kind != ACCEPT:
        return agreement
    return replace(Agreement.decode(order.content), content=order.attachment)


def _proposal(number: bytes, view: View) -> Agreement:
    """Return the open proposal with an id. Raises ConfigurationError if different ones have a contract with this id."""
    found = [one for one in proposals(view).values() if number in _ids(one.agreement)]
    if len({one.agreement.content for one in found}) > 1:
        choices = " or ".join(one.agreement.id.hex()[:12] for one in found)
        raise ConfigurationError(f"{number.hex()[:12]}: different proposals have this contract; choose {choices}")
    return min(found, key=lambda one: len(one.agreement.parties) - len(one.accepted)).agreement


def _proposed_ids(view: View) -> set[bytes]:
    return {number for one in proposals(view).values() for number in _ids(one.agreement)}


@commands.command()
def connect(
    home: HomePath,
    resource: Annotated[str, typer.Argument(help="Name of the unit, load or battery.")],
    bus: Annotated[str, typer.Option(help="Bus of the region's grid.")],
    kind: Annotated[str, typer.Option(help="load, battery, wind, ... Default: load.")] = "",
    owner: Annotated[str, typer.Option(help="Participant that gets its bills. Default: your organization.")] = "",
    withdraws_mw: Annotated[float | None, typer.Option(min=0, help="The most power that it may withdraw.")] = None,
    injects_mw: Annotated[float | None, typer.Option(min=0, help="The most power that it may inject.")] = None,
    chain: ChainName = "",
    address: Address = "",
) -> None:
    """Propose to connect a resource to the grid, or to change its owner or limits. The grid's operator must agree.

    If the resource exists already, omitted options keep their values. Setting both limits to 0 takes the resource out
    of service.
    """
    opened = Home(home)
    name = own_region(opened, chain)
    books = RegionIntervals.of(view_of(opened, name))
    before = books.resource(resource)
    old = before or Resource(bus, opened.settings.organization, "load", 0, 0)
    who = owner or old.owner
    check_bus(opened, name, bus)
    lowest_w = old.lowest_w if withdraws_mw is None else -round(withdraws_mw * W_PER_MW)
    highest_w = old.highest_w if injects_mw is None else round(injects_mw * W_PER_MW)
    parties = {who, books.parameters.operator, before.owner if before else who} - {""}
    agent = old.agent if who == old.owner else ""
    wanted = NamedResource(resource, Resource(bus, who, kind or old.kind, lowest_w, highest_w, agent))
    if who != old.owner:
        show_diagnostics([*_outlasting(books, resource), *_lost_meters(books, resource, old.owner, who)], in_full=True)
    _propose(home, address, name, CONNECTION, parties, wanted)


def _outlasting(books: RegionIntervals, resource: str) -> Iterator[Diagnostic]:
    """Yield a warning for each contract that would still count the meter of a resource after its sale."""
    for number, found in RegionContracts.of(books.context.view).all().items():
        standing = RegionContracts.of(books.context.view).standing(number)
        if (
            resource in {*found.terms.resources[1:]} - {standing.seller, standing.buyer}
            and found.until_s > books.first_open_s
        ):
            remedy = f"a party can end it with `gridaccord contract end HOME {number.hex()[:12]}`"
            problem = f"contract {found.terms.name} will still count the energy of {resource} after its sale"
            yield codes.CONTRACT_OUTLASTS_SALE(problem, [found.terms.name], remedy)


def _lost_meters(books: RegionIntervals, resource: str, seller: str, buyer: str) -> Iterator[Diagnostic]:
    """Yield a warning if a sale leaves a metered resource without a meter that counts."""
    found = meters_by_owner(books.context.view)
    if meters_of_owners(books, found, {resource: seller}) and not meters_of_owners(books, found, {resource: buyer}):
        yield codes.SALE_WITHOUT_METER(
            f"after the sale, the meters and offers of {seller} no longer count for {resource}, so its energy goes"
            " unbilled",
            [resource],
            f"as soon as all have accepted, {buyer} must start its gateway with an offer and a new metering"
            " point, such as `withdrawn.new` or `injected.new`",
        )


@commands.command()
def accept(home: OwnFolder, wanted: ContractId, chain: ChainName = "", address: Address = "") -> None:
    """Accept a proposal, or approve an order of your organization. Read it first with `gridaccord contract show`."""
    view = _read(home, chain, address)
    found = _one(wanted, _proposed_ids(view))
    agreement = _proposal(found, view)
    for terms in _contracts(_binding(agreement)):
        if terms.pays and not runs_as_typed(terms):
            problem = "its `pays`, `values` and `zone` do not give the formula and the local times that the chain runs"
            raise ConfigurationError(f"contract {printable(terms.name)}: {problem}; ask for a new proposal")
    _submit(home, address, chain, ACCEPT, Accepted(agreement.id).encode())
    echo(f"accepted {found.hex()}")


@commands.command(name="list")
def list_(home: OwnFolder, chain: ChainName = "", as_json: AsJson = False, address: Address = "") -> None:
    """List the contracts in force, and the proposals that are still waiting to be accepted."""
    view = _read(home, chain, address)
    now_s = RegionIntervals.of(view).first_open_s if any(view.items(PARAMETERS_PREFIX)) else 0
    rows = [_row(number, one, now_s) for number, one in RegionContracts.of(view).all().items()]
    for number, proposal in proposals(view).items():
        missing = sorted({*proposal.agreement.parties} - {*proposal.accepted})
        state = f"waits for {', '.join(missing)}"
        empty = dict.fromkeys(("payer", "payee", "ends"), "")
        if proposal.agreement.kind == ORDER:
            name = shorten(order_text(order_in(proposal)), _ORDER_CHARACTERS)
            rows.append({"id": number.hex(), "name": name, **empty, "meter": "", "state": order_state(proposal)})
        if proposal.agreement.kind in (CONNECTION, SET_CONNECTIONS):
            meter = _meters_of(proposal.agreement)
            rows.append({"id": number.hex(), "name": "connection", **empty, "meter": meter, "state": state})
        for terms in _contracts(proposal.agreement):
            rows.append({**_row(id_of(terms), Contract(terms, terms.until_s, 0), now_s), "state": state})
    if as_json:
        echo(json_text(rows, indent=2))
        return
    table = Table(box=None, pad_edge=False)
    for name in ("id", "name", "payer", "payee", "meter", "ends", "state"):
        table.add_column(name, no_wrap=True)
    for row in rows:
        texts = (row[name] for name in ("name", "payer", "payee", "meter", "ends", "state"))
        table.add_row(row["id"][:12], *map(printable, texts))
    table_console(160).print(table)


@commands.command()
def show(
    home: OwnFolder, wanted: ContractId, chain: ChainName = "", as_json: AsJson = False, address: Address = ""
) -> None:
    """Show the terms of a contract or a proposal, and what the contract has paid."""
    view = _read(home, chain, address, ALL_INTERVALS)
    books = RegionContracts.of(view)
    number = _one(wanted, {*books.all(), *_proposed_ids(view)})
    if (found := books.find(number)) is None:
        text = _proposed(_proposal(number, view))
        echo(json_text({"id": number.hex(), "proposal": text}, indent=2) if as_json else text)
        return
    now_s = RegionIntervals.of(view).first_open_s
    rows = books.payments(number)
    if as_json:
        echo(json_text({**_row(number, found, now_s), "payments": _values(rows)}, indent=2))
        return
    echo(described_for_party(found.terms))
    # The chain deletes its record of a payment once late readings can no longer change the amount.
    kept = [*RegionIntervals.of(view).scheduled(), *dict(rows)]
    since = f" since {_time(min(kept))}" if kept else ""
    total = sum(amount for _, amount in rows) / MICRO
    _show(f"{_row(number, found, now_s)['state']}; paid {total:,.2f}{since}", rows)


@commands.command()
def end(
    home: OwnFolder,
    wanted: ContractId,
    at: Annotated[datetime, typer.Option(help="The start of the first interval without the contract, in UTC.")],
    chain: ChainName = "",
    address: Address = "",
) -> None:
    """End a contract early, observing the notice period in its terms."""
    number = _one(wanted, list(RegionContracts.of(_read(home, chain, address)).all()))
    _submit(home, address, chain, END, End(number, int(at.replace(tzinfo=UTC).timestamp())).encode())
    echo(f"ends at {at.isoformat()}")


def _known_homes(home: Home, contract: ContractTerms) -> list[str]:
    """Return the regions, and those addresses of a contract that this node cannot refute.

    The hub knows no feeders, and a feeder's node knows no hub.
    """
    regions = _all_regions(home)
    addresses = filter(is_address, (contract.payer_region, contract.payee_region))
    return [*regions, *(one for one in addresses if not regions or one.partition("/")[0] in regions)]


def _all_regions(home: Home) -> list[str]:
    """Return the names of the consortium's regions, from the genesis of the hub."""
    found = (home.genesis(one.name).content["modules"] for one in (*home.settings.chains, *home.settings.follows))
    return [name for one in found if isinstance(one, dict) and HUB_MODULE in one for name in one[HUB_MODULE]["regions"]]


def _read(path: Path, chain: str, address: str, last: int = 0) -> View:
    """Return a region's state from the node's folder. A party without a seat gets only its own part, from a node."""
    if remote := remote_region(path, chain, address):
        return read_excerpt(remote, last, needs_market=False).view
    home = Home(path)
    name = _chain(home, chain)
    view = view_of(home, name)
    asyncio.run(await_mirror(path, name))
    return view


def _chain(home: Home, chain: str) -> str:
    """Return the chain with the node's contracts: its region, or else a chain without a market.

    A hub has only orders for approvers, so it counts only by its name.
    """
    try:
        return own_region(home, chain)
    except ConfigurationError:
        seats = [one.name for one in home.settings.chains]
        names = [name for name in seats if (name == chain if chain else not is_hub(home.genesis(name)))]
        if len(names) > 1:
            raise ConfigurationError(f"{home.path}: choose {' or '.join(names)} with --chain") from None
        if not names:
            raise
        return names[0]


def _one(wanted: str, known: Collection[bytes]) -> bytes:
    """Return the only id that begins with these digits."""
    found = [number for number in known if number.hex().startswith(wanted)]
    if len(found) != 1:
        problem = f"{len(found) or 'no'} contracts or proposals have an id that begins with these digits"
        raise ConfigurationError(f"{wanted}: {problem}; see `gridaccord contract list`")
    return found[0]


def _submit(path: Path, address: str, chain: str, kind: str, content: bytes) -> None:
    remote = remote_region(path, chain, address)
    if remote is None:
        with_client(
            path, address, "gateway", lambda node, home: carry_out(node, home, _chain(home, chain), kind, content)
        )
    elif (receipt := asyncio.run(remote.submit(kind, content))).code:
        raise CallFailed(
            printable(f"the chain refused the transaction of kind {kind}: {receipt.code}: {receipt.detail}")
        )


def _row(number: bytes, found: Contract, now_s: int) -> dict[str, str]:
    """Return a contract as a row of the list. `now_s` is the start of the first interval still open for offers."""
    terms = found.terms
    problems = {
        "formula": "ended: its formula failed",
        "price": "ended: one of its buses had no price",
        "unpaid": "ended: a debt was not paid",
        "owner": "ended: its meter has changed owner",
    }
    state = "ended" if found.until_s <= now_s else "in force" if terms.from_s <= now_s else "not begun"
    debt = (
        f"; {abs(found.owed) / MICRO:,.2f} owed by {terms.payer if found.owed > 0 else terms.payee}"
        if found.owed
        else ""
    )
    return {
        "id": number.hex(),
        "name": terms.name,
        "payer": terms.payer,
        "payee": terms.payee,
        "meter": terms.resources[0],
        "ends": datetime.fromtimestamp(found.until_s, UTC).isoformat(),
        "state": problems.get(found.problem, state) + debt,
    }


def _proposed(agreement: Agreement) -> str:
    """Describe a proposal."""
    if agreement.kind == ORDER:
        order = Order.decode(agreement.content)
        details = _proposed(_binding(agreement)) if order.kind == ACCEPT else order.attachment.hex()
        return f"{order_text(order)}\n{details}".rstrip()
    if agreement.kind == NEW_PSEUDONYM:
        names = NewPseudonym.decode(agreement.content)
        return printable(f"{names.new} takes over the account, the debts and the score of {names.old}")
    if agreement.kind == SET_CONNECTIONS:
        proposal = Connections.decode(agreement.content)
        connections = proposal.connections
        lines = [
            _supply_text(one.meter, supply) + _quoted(proposal, supply)
            for one in connections
            for supply in one.supplies
        ]
        return "\n".join(lines + [printable(f"{one.meter}: no supply") for one in connections if not one.supplies])
    if agreement.kind != CONNECTION:
        return "\n".join(described_for_party(terms) for terms in Contracts.decode(agreement.content).contracts)
    named = NamedResource.decode(agreement.content)
    found = named.resource
    limits = f"withdraws up to {-found.lowest_w / W_PER_MW:g} MW, injects up to {found.highest_w / W_PER_MW:g} MW"
    agent = f"; {found.agent} makes its offers" if found.agent else ""
    return printable(f"connection of {named.name}: {found.kind} of {found.owner} at bus {found.bus}, {limits}{agent}")


def _meters_of(agreement: Agreement) -> str:
    if agreement.kind == CONNECTION:
        return NamedResource.decode(agreement.content).name
    first, *others = Connections.decode(agreement.content).connections
    return f"{first.meter} and {len(others)} more" if others else first.meter


def _supply_text(meter: str, supply: Supply) -> str:
    begins, ends = (datetime.fromtimestamp(at_s, UTC).isoformat() for at_s in (supply.from_s, supply.until_s))
    period = f"from {begins}" if supply.until_s == FOREVER_S else f"{begins} to {ends}"
    member = f", in the community {supply.community} with a share of {supply.share_ppm * 100 / PPM:g} %"
    parties = f"{supply.supplier} supplies {supply.customer}, and {supply.operator} delivers the readings"
    bills = (
        supply.party and f"; the supplier pays and receives for {supply.party} on the market, and invoices its tariff"
    )
    return printable(f"{meter}: {parties}, {period}{member if supply.community else ''}{bills}")


def _quoted(proposal: Connections, supply: Supply) -> str:
    """Return further lines with the prices that a party is offered."""
    from gridaccord.web.tariffs import prices_in_words

    quote = proposal.quote
    if not supply.party:
        return ""
    if quote is None or quote.time_zone not in available_timezones():
        return "\n  The proposal states no prices; ask the supplier for them before you accept."
    sentences = prices_in_words(quote, None, supply, max(quote.from_s, supply.from_s))
    return "".join(f"\n  {printable(text)}" for text in (*sentences, "The supplier can change these prices."))


def _values(rows: list[tuple[Interval, int]]) -> dict[str, float]:
    return {_time(interval): amount / MICRO for interval, amount in rows}


def _start(interval: Interval) -> datetime:
    return datetime.fromtimestamp(interval.start_s, UTC)


def _time(interval: Interval) -> str:
    return _start(interval).isoformat().removesuffix("+00:00")


def _show(title: str, rows: list[tuple[Interval, int]]) -> None:
    """Print the payments as a bar chart."""
    echo(title)
    largest = max((abs(amount) for _, amount in rows), default=0) or 1
    places = 4 if largest < MICRO else 2
    for interval, amount in rows:
        bar = ("+" if amount > 0 else "-") * round(_BAR * abs(amount) / largest)
        echo(f"  {_time(interval)}  {amount / MICRO:>14,.{places}f}  {bar}")
