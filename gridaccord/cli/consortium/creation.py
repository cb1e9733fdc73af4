"""`gridaccord init`: the command that creates a consortium."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from gridaccord.cli.consortium.serve import Output
from gridaccord.terminal import echo
from gridaccord_base.text import printable

if TYPE_CHECKING:
    from coordinator.node.setup.interval_genesis import IntervalSettings

ConsortiumFile = Annotated[Path, typer.Argument(metavar="CONSORTIUM", help="The YAML file of the consortium.")]


def init(consortium: ConsortiumFile, output: Output) -> None:
    """Create a consortium: a folder with keys, certificates and genesis files for each organization."""
    from coordinator.node.setup.consortium import Consortium, create_consortium
    from coordinator.node.setup.home import Home, read_settings

    settings = read_settings(consortium, Consortium)
    created = create_consortium(settings, output, datetime.datetime.now(datetime.UTC), consortium.parent)
    for organization in created.organizations:
        echo(f"{output / organization.name}  listens on {organization.listen or organization.address}")
    for chain in created.chains:
        genesis = Home(output / created.seats(chain)[0]).genesis(chain.name)
        echo(f"chain {chain.name}  {genesis.chain_id.hex()}")
    unused = _unused_parts(settings.intervals, consortium.parent) if settings.intervals else ()
    for warning in (*created.warnings, *unused):
        echo(f"warning: {warning}", err=True)


def _unused_parts(intervals: IntervalSettings, base: Path) -> list[str]:
    """Return warnings about the grid's files, and about what they hold that the chains lack."""
    from gridaccord.scenario.day_ahead.inputs import store_name
    from gridaccord.scenario.market import pricing_warnings
    from topology.case_files import case_files, read_case
    from topology.csv_folder.layout import BORDERS, SHIFT_KEYS
    from topology.plausibility import voltage_warnings
    from topology.validation import counted

    case = read_case(base / intervals.grid, allow_unread=intervals.allow_unread)
    case = case.operated_with(intervals.security, intervals.losses, intervals.voltage)
    for_zones = sorted({file.name.lower() for file in case_files(base / intervals.grid)} & {BORDERS, SHIFT_KEYS})
    listed = {one.name for one in intervals.resources} | {store.resource for store in case.unit_stores}
    stores = [f"{store_name(one)} at bus {one.bus}" for one in case.stores if store_name(one) not in listed]
    problem = "stores that the chains lack, because `intervals.resources` does not list them"
    parts = [*case.reactive.parts] if intervals.voltage and not intervals.split_loads else []
    merged = "batteries and roofs that share the power factor of a load (`intervals.split_loads` keeps them apart)"
    return [
        *case.warnings,
        *voltage_warnings(case),
        *pricing_warnings(for_zones),
        *([printable(counted(problem, stores))] if stores else ()),
        *([printable(counted(merged, parts))] if parts else ()),
    ]
