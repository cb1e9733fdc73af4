"""`gridaccord amend`: the command that gives a running consortium new terms."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from coordinator.interval.chain.region.books import NEW_ENDS
from coordinator.interval.chain.region.sites import NEW_SITES
from coordinator.interval.chain.terms import TERMS
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.network.client import Client
from coordinator.node.setup.founding.amendment import Amendment
from coordinator.node.setup.founding.exchange import check_latest, keep_parts, own_member, read_parts
from coordinator.node.setup.founding.folders import add_terms, amend_settings, changed_files
from coordinator.node.setup.founding.running import Views
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import validator_of
from gridaccord.audit.run_ledgers import node_views
from gridaccord.cli.consortium.serve import Address, AsJson, HomePath, carry_out, register_keys, view_of, with_client
from gridaccord.terminal import echo, show_diagnostics
from gridaccord_base.diagnostics import diagnostics_json
from gridaccord_base.json_text import json_text
from gridaccord_base.text import printable, utc_text
from topology.units import UNLIMITED_W, W_PER_MW


def amend(
    home: HomePath,
    parts: Annotated[
        list[Path] | None, typer.Argument(metavar="PART...", help="The files that the members have prepared.")
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the new terms, and change nothing.")] = False,
    address: Address = "",
    as_json: AsJson = False,
) -> None:
    """Agree to new terms: a region joins or leaves, or tie-lines, links and tie meters change.

    Every member runs this command with the parts of all members, before the terms begin. It is safe to repeat.
    A newcomer starts its node afterwards. The other nodes keep running.
    """
    me = own_member(home).name
    parts = parts or []
    amendment = Amendment(*read_parts(home, parts))
    views = node_views(home)
    hub = amendment.hub.name
    is_agreed = hub in views and amendment.agreed_from_s(views[hub]) is not None
    if not is_agreed:
        check_latest(home, parts)
    is_missing = bool(changed_files(home, amendment, me))
    diagnostics = amendment.check(views, {name: Home(home).genesis(name) for name in views})
    show_diagnostics(diagnostics, in_full=True)
    if not dry_run:
        # A repetition must not trust an organization again that the operator has shut out meanwhile.
        members = amendment.members_with_keys(views.get(hub)) if is_missing or not is_agreed else []
        if amendment.terms is not None and members:
            keep_parts(home, parts, amendment.terms.files)
        add_terms(home, amendment, me, members, datetime.datetime.now(datetime.UTC))
        if seats := _seats(amendment, views, me):
            with_client(home, address, "gateway", lambda client, opened: _signal(client, opened, amendment, seats))
        amend_settings(home, amendment, me)
    agreed_s = amendment.agreed_from_s(view_of(Home(home), hub)) if hub in views else None
    if as_json:
        echo(json_text(_summary(amendment, agreed_s) | diagnostics_json(diagnostics), indent=2))
        return
    for line in _described(amendment):
        echo(printable(line))
    if agreed_s is not None:
        echo(f"a quorum agrees; the terms apply from {utc_text(agreed_s)}")
    elif dry_run:
        echo("Compare the fingerprint with every other member. Then repeat the command without --dry-run.")
    elif hub not in views:
        echo(f"Start your node with `gridaccord serve {home}`.")
    elif amendment.terms is not None:
        quorum = committee(views[hub], CURRENT).quorum
        begin = utc_text(amendment.terms.from_s)
        echo(f"the terms apply from {begin} if {quorum} validators of the hub run this command")


def _seats(amendment: Amendment, views: Views, me: str) -> list[str]:
    """Return the running chains on which a member votes. The hub comes last, so that the regions are ready first."""
    names = [name for name in (*amendment.charter.terms.regions, amendment.hub.name) if name in views]
    return [name for name in names if validator_of(me) in committee(views[name], CURRENT).names]


async def _signal(client: Client, home: Home, amendment: Amendment, seats: list[str]) -> None:
    hub = view_of(home, amendment.hub.name)
    keys = {name: key for member in amendment.charter.members for name, key in member.keys.items()}
    for chain in (name for name in seats if name not in amendment.joining):
        view = view_of(home, chain)
        await register_keys(client, home, chain, keys)
        if ends := amendment.new_ends(chain, view):
            await carry_out(client, home, chain, SIGNAL, Change(NEW_ENDS, ends.encode()).encode())
        if sites := amendment.new_sites(chain, view, hub):
            await carry_out(client, home, chain, SIGNAL, Change(NEW_SITES, sites.encode()).encode())
        if chain == amendment.hub.name and amendment.terms is not None and amendment.agreed_from_s(view) is None:
            await carry_out(client, home, chain, SIGNAL, Change(TERMS, amendment.terms.encode()).encode())


def _summary(amendment: Amendment, agreed_s: int | None) -> dict[str, object]:
    terms = amendment.terms
    return {
        "fingerprint": amendment.documents.fingerprint,
        "regions": [*amendment.charter.terms.regions],
        "joining": amendment.joining,
        "departed": terms.departed if terms else (),
        "ties": [line.name for line in terms.ties] if terms else [],
        "links": [line.name for line in terms.links] if terms else [],
        "from_s": terms.from_s if terms and agreed_s is None else agreed_s,
        "agreed": agreed_s is not None,
    }


def _described(amendment: Amendment) -> Iterator[str]:
    terms = amendment.terms
    for name in amendment.charter.terms.regions:
        yield f"region {name} {'joins' if name in amendment.joining else 'trades'}"
    for name in terms.departed if terms else ():
        yield f"region {name} no longer trades"
    limits = _limits(amendment)
    for line in (*terms.ties, *terms.links) if terms else ():
        yield f"{line.name} joins {line.from_region} and {line.to_region}{limits.get(line.name, '')}"
    if terms and terms.tie_meters:
        yield "the tie-lines get new rules for their meters"
    yield f"fingerprint {amendment.documents.fingerprint}"


def _limits(amendment: Amendment) -> dict[str, str]:
    """Return the rating of each tie-line that has one, as the end of a sentence."""
    if amendment.documents.market is None:
        return {}
    public = amendment.documents.market.interconnection
    ratings_w = zip(public.tie_names, public.tie_flow_max_w.tolist(), strict=True)
    return {name: f", with {most_w / W_PER_MW:,.6g} MW" for name, most_w in ratings_w if most_w < UNLIMITED_W}
