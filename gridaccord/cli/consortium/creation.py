"""`gridaccord init`, `prepare` and `assemble`: the commands that create a consortium."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.interval.chain.region import NAME
from coordinator.ledger.storage.files import create_private, replace_file
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.feeder_cards import REQUEST
from coordinator.node.setup.founding.choices import missing_choices
from coordinator.node.setup.founding.documents import Documents
from coordinator.node.setup.founding.exchange import check_latest, own_member, prepare_part, read_parts
from coordinator.node.setup.founding.folders import complete_home
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_genesis import market_case
from coordinator.node.setup.interval_settings import IntervalSettings
from gridaccord.audit.run_ledgers import node_views
from gridaccord.cli.consortium import codes
from gridaccord.cli.consortium.serve import AsJson, Output
from gridaccord.cli.strict_check import stop_if_refused
from gridaccord.refusals import IN_CONSORTIA
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, Strict, echo, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import read_settings
from gridaccord_base.text import counted, some_of
from topology.case_files import case_files
from topology.codes import NAMEPLATE_RATING_IGNORED
from topology.csv_folder.layout import BORDERS, SHIFT_KEYS
from topology.grid import Case
from topology.plausibility import cut_off_warnings, guessed_limit_warnings, voltage_warnings
from topology.shifters import fixed_shifter_warnings

ConsortiumFile = Annotated[Path, typer.Argument(metavar="CONSORTIUM", help="The YAML file of the consortium.")]
KeysFolder = Annotated[Path, typer.Argument(metavar="HOME", help="The folder that `gridaccord member keys` created.")]


def init(consortium: ConsortiumFile, output: Output, strict: Strict = False, accept: Accept = None) -> None:
    """Create a consortium: a folder with keys, certificates and genesis files for each organization."""
    strictness = strictness_of(strict, accept)
    diagnostics: list[Diagnostic] = []
    settings = read_settings(consortium, Consortium, warn=diagnostics.append)
    intervals = settings.intervals
    case: Case | None = None

    def approve(with_members: Consortium) -> None:
        nonlocal case
        diagnostics.extend(with_members.warnings)
        diagnostics.extend(missing_choices(with_members, {one.name: one for one in with_members.organizations}))
        if intervals:
            case = market_case(intervals, consortium.parent, can_import=bool(settings.parent_cards))
            diagnostics.extend(_grid_diagnostics(case, intervals, consortium.parent))
        stop_if_refused(strictness, diagnostics, IN_CONSORTIA)

    now = datetime.datetime.now(datetime.UTC)
    created = create_consortium(
        settings, output, now, consortium.parent, warn=diagnostics.append, approve=approve, has_gateway_keys=True
    )
    for organization in created.organizations:
        echo(f"{output / organization.name}  listens on {organization.listen or organization.address}")
    for chain in created.chains:
        genesis = Home(output / created.seats(chain)[0]).genesis(chain.name)
        echo(f"chain {chain.name}  {genesis.chain_id.hex()}")
    sections: dict[str, Any] = {}
    if intervals and case:
        for name, chain in created.regions.items():
            seats = created.seats(chain)
            sections[name] = Home(output / seats[0]).genesis(name).content["modules"]
            for member in seats:
                _write_gateway_file(output / member, member, name, case, sections[name], intervals)
    _propose_tie_meters(created, sections, "either repeat `init` with a new folder, or use `gridaccord amend` later")
    if settings.parent_cards:
        echo(f"{output / REQUEST}: send this file to the parent's validators, for `gridaccord member admit`")
    show_diagnostics(diagnostics, in_full=True)


def prepare(
    home: KeysFolder,
    terms: Annotated[Path, typer.Argument(metavar="TERMS", help="The consortium file on which all members agree.")],
    regions: Annotated[
        list[Path] | None, typer.Argument(metavar="REGION...", help="The YAML file of each region that you operate.")
    ] = None,
    output: Annotated[
        Path | None, typer.Option("-o", "--output", metavar="FILE", help="The file to write. Default: NAME.part.")
    ] = None,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Prepare your part of a new consortium or of new terms, and write one file for all other members.

    Only a region's validators can read its grid, resources and accounts in this file. A member without a region runs
    the command too. The owner of a region also gets a draft of its gateway's file.
    """
    prepared = prepare_part(
        home,
        terms,
        regions or (),
        datetime.datetime.now(datetime.UTC),
        node_views(home),
        diagnose_grid=_grid_diagnostics,
        approve=partial(stop_if_refused, strictness_of(strict, accept), codes=IN_CONSORTIA),
    )
    agreed = prepared.terms
    for name, part in prepared.parts.items():
        echo(f"region {name}: only {', '.join(agreed.seats(agreed.regions[name]))} can read its private part")
        if agreed.intervals is not None and part.case is not None:
            _write_gateway_file(home, prepared.member, name, part.case, part.trial_sections, agreed.intervals)
    sections = {name: part.trial_sections for name, part in prepared.parts.items() if part.case is not None}
    _propose_tie_meters(agreed, sections, "let all members prepare again")
    output = output or Path(f"{prepared.member}.part")
    replace_file(output, prepared.content)
    echo(f"{output}: send this file to all other members")
    show_diagnostics(prepared.diagnostics, in_full=True)


def assemble(
    home: KeysFolder,
    parts: Annotated[
        list[Path] | None, typer.Argument(metavar="PART...", help="The files that the members have prepared.")
    ] = None,
    as_json: AsJson = False,
) -> None:
    """Build the consortium from the parts of all members, and complete your node's folder.

    Before you start the node, compare the printed fingerprint with every other member, for example by telephone.
    """
    check_latest(home, parts or ())
    documents = Documents(*read_parts(home, parts or ()))
    complete_home(home, documents, own_member(home).name, datetime.datetime.now(datetime.UTC))
    chain_ids = {name: genesis.chain_id.hex() for name, genesis in documents.genesis.items()}
    diagnostics = documents.charter.terms.warnings
    if as_json:
        summary = {"fingerprint": documents.fingerprint, "chains": chain_ids, **diagnostics_json(diagnostics)}
        echo(json_text(summary, indent=2))
    else:
        for name, chain_id in chain_ids.items():
            echo(f"chain {name}  {chain_id}")
        echo(f"fingerprint {documents.fingerprint}")
        echo(f"Compare the fingerprint with every other member. Then run `gridaccord serve {home}`.")
    show_diagnostics(diagnostics)


def _write_gateway_file(
    home: Path, member: str, region: str, case: Case, sections: Mapping[str, Any], intervals: IntervalSettings
) -> None:
    """Draft the file of a member's gateway, unless it has one. `sections` are those of the region's genesis."""
    from gridaccord.member.gateway.draft import draft_gateway

    draft = draft_gateway(case, region, sections[NAME], member, has_tie_meters=intervals.tie_meters is not None)
    if not draft:
        return
    file = home / f"gateway-{region}.yaml"
    if not file.exists():
        create_private(file, draft.encode())
    if file.read_bytes() == draft.encode():
        echo(f"{file}: fill in your devices, for `gridaccord gateway`")
    else:
        echo(f"{file}: kept as it is; for a new draft from your grid, move it away and repeat the command")


def _propose_tie_meters(terms: Consortium, sections: Mapping[str, Any], next_step: str) -> None:
    """Propose tie meters to a market that could have them. `sections` are those of each region's genesis."""
    market = terms.intervals
    if market is None or market.tie_meters is not None or terms.has_tree:
        return
    ends = {region: ties for region, own in sections.items() if (ties := own.get(NAME, {}).get("ties"))}
    if ends:
        echo("Tie meters are advisable. Without them, the hub must believe what each region declares.")
        echo(f"Add `tie_meters: {{}}` to `intervals`, and {next_step}. Each end then needs a meter:")
    for region, ties in ends.items():
        lines = some_of([tie["name"] for tie in ties])
        echo(f"  in {region}, {ties[0]['owner']} registers LINE.injected and LINE.withdrawn for {lines}")


def _grid_diagnostics(case: Case, intervals: IntervalSettings, base: Path) -> list[Diagnostic]:
    """Return diagnostics about the grid's files, and about what they hold that the chains lack."""
    from gridaccord.planning.market_checks import pricing_warnings
    from gridaccord.planning.schedules.inputs import store_name

    assert intervals.grid is not None, "the grid has been read"
    for_zones = sorted({file.name.lower() for file in case_files(base / intervals.grid)} & {BORDERS, SHIFT_KEYS})
    listed = {one.name for one in intervals.resources} | {store.resource for store in case.unit_stores}
    stores = {name: f"{name} at bus {row.bus}" for row in case.stores if (name := store_name(row)) not in listed}
    problem = "[store is|stores are] not on the chains, because `intervals.resources` does not list [it|them]"
    parts = [*case.reactive.parts] if intervals.voltage and not intervals.split_loads else []
    merged = "[battery or rooftop plant shares|batteries or rooftop plants share] the power factor of a load"
    # Chains do not know nameplates, so no later result can show an overload.
    unrated = [line.id for line in case.grid.branches if line.in_service and line.id in case.grid.nameplates_mva]
    unchecked = "[branch has|branches have] only a nameplate rating, which the chains neither enforce nor check"
    return [
        *case.diagnostics,
        *voltage_warnings(case),
        *cut_off_warnings(case, (one.bus for one in intervals.resources)),
        *guessed_limit_warnings(case),
        *fixed_shifter_warnings(case.grid, None),
        *([NAMEPLATE_RATING_IGNORED.counted(unchecked, unrated)] if unrated else ()),
        *pricing_warnings(for_zones),
        *([codes.UNLISTED_STORE(counted(problem, [*stores.values()]), stores)] if stores else ()),
        *([codes.UNSPLIT_LOAD.counted(merged, parts)] if parts else ()),
    ]
