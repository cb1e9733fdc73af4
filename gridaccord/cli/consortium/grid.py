"""`gridaccord grid`: the operator of a region changes its grid while the market runs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.interval.chain.hub_books import NAME as HUB
from coordinator.interval.chain.region import GRID_CHANGE, RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.statements.grids import FOREVER_S, Announced, GridChange, Limits, Planned, changes_at
from coordinator.interval.validator.changed_grid import ChangedGrid, changed_grid
from coordinator.interval.validator.own_grid import Version, without_secret
from coordinator.ledger.machine.versions import Rule
from coordinator.node.setup.home import GRID, Home
from coordinator.node.setup.interval_files import feeder_knowledge, files_of_region, read_own_grid, read_terms
from coordinator.node.setup.trading import check_trading
from gridaccord.audit.run_ledgers import latest_grid_file
from gridaccord.cli.consortium import codes
from gridaccord.cli.consortium.grid_file import ChangeFile
from gridaccord.cli.consortium.serve import Address, AsJson, HomePath, carry_out, view_of, with_client
from gridaccord.member.codes import GRID_CHANGE_SKIPPED
from gridaccord.runs.codes import PLAN_IGNORES_GRID_CHANGE
from gridaccord.terminal import echo, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.errors import ConfigurationError, refused_at
from gridaccord_base.json_text import json_text
from gridaccord_base.settings import read_settings
from gridaccord_base.text import some_of, suggestion
from topology.feeder_model import PER_POSITION, PU_BITS
from topology.region_files import read_region
from topology.units import RATIO_BITS, UNLIMITED_W, W_PER_MW

_BUSES_SHOWN = 5


def grid() -> None:
    """Change a region's grid while the market runs: outages, ratings, new lines and new buses."""


commands = typer.Typer(callback=grid, no_args_is_help=True, add_completion=False)
RegionName = Annotated[str, typer.Option("--chain", help="The region. Default: the only one whose grid you operate.")]


@commands.command()
def change(
    home: HomePath,
    file: Annotated[Path, typer.Argument(metavar="CHANGE", help="A YAML file with buses, branches or links.")],
    replace: Annotated[bool, typer.Option("--replace", help="Replace the change that has the same name.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Only check the change, and show what it would do.")] = False,
    chain: RegionName = "",
    address: Address = "",
) -> None:
    """Announce a change to the region's validators. Other regions learn only its effect at the boundary."""
    given, region = read_settings(file, ChangeFile), _Region(Home(home), chain)
    with refused_at(file, ConfigurationError, DecodeError):
        if (given.name in region.names) != replace:
            remedy = "leave out --replace" if replace else "choose another name, or add --replace"
            raise ConfigurationError(f"name: there is {'no' if replace else 'already a'} change {given.name}; {remedy}")
        wanted = region.change_of(given)
        warnings = region.check(wanted)
    if not check:
        warnings += region.announce(wanted, address)
    echo("\n".join(_described(wanted)))
    show_diagnostics(warnings, in_full=True)


@commands.command()
def withdraw(
    home: HomePath,
    name: Annotated[str, typer.Argument(metavar="NAME", help="The name of a change.")],
    chain: RegionName = "",
    address: Address = "",
) -> None:
    """End or cancel a change, in all intervals whose gate is still open."""
    region = _Region(Home(home), chain)
    if name not in region.names:
        raise ConfigurationError(f"region {region.name} has no change {name}{suggestion(name, region.names)}")
    nothing = GridChange(name, region.open_s)
    warnings = region.check(nothing)
    warnings += region.announce(nothing, address)
    echo(f"{name}: withdrawn from {_time(nothing.from_s)}")
    show_diagnostics(warnings, in_full=True)


@commands.command()
def show(home: HomePath, chain: RegionName = "", as_json: AsJson = False) -> None:
    """Show the changes that are in force or planned, and those that the validators will skip."""
    region = _Region(Home(home), chain)
    changes = list(region.names.values())
    skipped = list(
        dict.fromkeys(one for at_s in region.moments(region.planned) for one in region.version(at_s).skipped)
    )
    diagnostics = [GRID_CHANGE_SKIPPED(f"the validators skip {reason}", [region.name]) for reason in skipped]
    if as_json:
        rows = [asdict(one) | {"until_s": None if one.until_s == FOREVER_S else one.until_s} for one in changes]
        summary = {"region": region.name, "open_s": region.open_s, "changes": rows, "skipped": skipped}
        echo(json_text(summary | diagnostics_json(diagnostics)))
        return
    lines = [f"region {region.name}: the first open interval starts at {_time(region.open_s)}"]
    lines += [line for one in changes for line in _described(one)] or ["no changes"]
    echo("\n".join(lines))
    show_diagnostics(diagnostics, err=False, in_full=True)


class _Region:
    """A region's grid and its changes, from the folder of one of its validators."""

    def __init__(self, home: Home, chain: str) -> None:
        """Raises ConfigurationError, GridError."""
        self._home, self.name = home, _region_name(home, chain)
        chains = (one.name for one in (*home.settings.chains, *home.settings.follows))
        hub = next((name for name in chains if home.genesis(name).has_module(HUB)), None)
        own = view_of(home, self.name)
        self._views = {self.name: own}
        self._books = books = RegionIntervals.of(own)
        if parent_of(books) is not None:
            known = feeder_knowledge(own, home.chain_folder(self.name))
            self._public = known.public
            self._first = known.grid
        elif hub is None:
            raise ConfigurationError(f"{home.path}: the node neither validates nor follows the hub; use another node")
        else:
            self._views[hub] = view_of(home, hub)
            files = files_of_region(self._views[hub], self.name, own, books.first_open_s)
            self._public = read_terms(home.chain_folder(hub), self._views[hub], files)
            self._first = read_own_grid(home.chain_folder(self.name), own, files, self._public)
        self._own = without_secret(self._first, self._public, books.parameters.asset)
        self.open_s, self.planned = books.first_open_s, books.grids.planned()
        latest = {one.change.name: one.change for one in self.planned}
        self.names = {name: one for name, one in latest.items() if one.until_s > self.open_s and not one.is_empty}
        """The changes that are in force or planned."""

    def moments(self, planned: Sequence[Planned]) -> list[int]:
        """Return the times at which the grid can change, from the first open interval on."""
        times_s = {time_s for one in planned for time_s in (one.change.from_s, one.change.until_s)}
        return [self.open_s, *sorted(time_s for time_s in times_s if self.open_s < time_s < FOREVER_S)]

    def version(self, start_s: int, planned: Sequence[Planned] | None = None) -> Version:
        """Return the grid of an interval as the validators derive it."""
        return self._own.version(changes_at(self.planned if planned is None else planned, start_s))

    def change_of(self, given: ChangeFile) -> GridChange:
        """Return the change in a file. Raises ConfigurationError, GridError, DecodeError."""
        from_s = self.open_s if given.start is None else self._start_s("from", given.start)
        until_s = FOREVER_S if given.until is None else self._start_s("until", given.until)
        if from_s < self.open_s and given.name not in self.names:
            raise ConfigurationError(f"from: that interval's gate is closed; give {_time(self.open_s)} or later")
        from_s = max(from_s, self.open_s)
        if until_s <= from_s:
            raise ConfigurationError(
                f"until: the change would be over before it begins; give a time after {_time(from_s)}"
            )
        others = [one for one in changes_at(self.planned, from_s) if one.name != given.name]
        before = changed_grid(self._first, self._public.interconnection, others)
        self._check_names(given, before)
        branches = given.branch_changes(before, self._public.interconnection)
        links = tuple((one.id, one.limits) for one in given.links)
        reactive = tuple(entry.change for entry in given.reactive)
        heads = tuple(entry.change for entry in given.heads)
        taps = tuple(entry.change for entry in given.taps)
        return GridChange(given.name, from_s, until_s, given.buses, branches, links, reactive, heads, taps)

    def _start_s(self, key: str, time: datetime) -> int:
        parameters = self._books.parameters
        if late_s := (time.timestamp() - parameters.opens_s) % parameters.duration_s:
            before_s = round(time.timestamp() - late_s)
            remedy = f"give {_time(before_s)} or {_time(before_s + parameters.duration_s)}"
            raise ConfigurationError(f"{key}: no interval starts at this time; {remedy}")
        return round(time.timestamp())

    def _check_names(self, given: ChangeFile, before: ChangedGrid) -> None:
        """Raise ConfigurationError if another region of this node has a new name. One report must show both."""
        new_branches = {one.id for one in given.branches if one.from_bus is not None}
        for other in {*_regions(self._home)} - {self.name}:
            network = read_region(latest_grid_file(self._home, other)).network
            changes = [one.change for one in RegionIntervals.of(view_of(self._home, other)).grids.planned()]
            buses = {*network.site_ids, *(bus for one in changes for bus in one.buses)}
            branches = {*network.branch_ids, *(branch.id for one in changes for branch in one.branches if branch.model)}
            for kind, taken in (("bus", buses & {*given.buses}), ("branch", branches & new_branches - {*before.lines})):
                if taken:
                    raise ConfigurationError(f"region {other} has a {kind} {min(taken)} too; choose another name")

    def check(self, wanted: GridChange) -> list[Diagnostic]:
        """Return warnings about a change. Raises ConfigurationError if validators would skip it, or another one."""
        operator, me = self._books.parameters.operator, self._home.settings.organization
        if operator != me:
            raise ConfigurationError(f"{operator or 'nobody'} operates the grid of {self.name}; only it can change it")
        for name, view in self._views.items():
            check_trading(view, name)
        planned = (*self.planned, Planned(Announced(0, self.open_s), wanted))
        by_cause: dict[tuple[str, ...], Diagnostic] = {}
        for at_s in self.moments(planned):
            before, after = self.version(at_s), self.version(at_s, planned)
            for reason in (one for one in after.skipped if one not in before.skipped):
                raise ConfigurationError(f"from {_time(at_s)}: {reason}")
            old_causes = {(warning.code, *warning.subjects) for warning in self._cut_off(before)}
            for warning in self._cut_off(after):
                if (cause := (warning.code, *warning.subjects)) not in old_causes:
                    by_cause.setdefault(cause, warning.changed(message=f"from {_time(at_s)}, {warning.message}"))
        ties = {*self._public.interconnection.tie_ids}
        both = [
            codes.TIE_RATING_OF_BOTH_ENDS(f"tie-line {branch.id} gets the lower rating of its two ends", [branch.id])
            for branch in wanted.branches
            if branch.id in ties
        ]
        return [*by_cause.values(), *both, *self._outdated_plans(wanted)]

    def _outdated_plans(self, wanted: GridChange) -> Iterator[Diagnostic]:
        """Yield a note if a change concerns days that have their plan, and gateways cannot plan them again yet."""
        if all(map(Rule.NEW_PLANS.applies, self._views.values())):
            return
        changes = [one for one in (wanted, self.names.get(wanted.name)) if one and not one.is_empty]
        days = [
            _time(day.start_s)
            for day in DayAhead.of(self._views[self.name]).days()
            if any(max(one.from_s, self.open_s, day.start_s) < min(one.until_s, day.end_s) for one in changes)
        ]
        if days:
            problem = f"the plan from {some_of(days)} stays as it is, so the cost may be too high"
            yield PLAN_IGNORES_GRID_CHANGE(problem, days, "before a day's first gate closes, run `plan --again`")

    def _cut_off(self, version: Version) -> Iterator[Diagnostic]:
        """Describe each island, and the resources without a bus."""
        own, network = version.known.grid, version.known.grid.network
        for reference in own.boundary[len(self._first.boundary) :]:
            buses = [
                bus
                for bus, part in zip(network.bus_ids, network.components, strict=True)
                if part == network.components[reference]
            ]
            shown = ", ".join(buses[:_BUSES_SHOWN]) + (", ..." if len(buses) > _BUSES_SHOWN else "")
            effect = f"this island must balance itself, and the hub learns the name {buses[0]}"
            yield codes.CHANGE_MAKES_ISLAND(f"no line leads to {shown}; {effect}", sorted(buses))
        sites = {*network.site_ids}
        for name, resource in self._books.resources().items():
            if resource.bus not in sites:
                yield codes.CHANGE_REMOVES_BUS(f"{name} has no bus {resource.bus}, so its schedule is 0", [name])

    def announce(self, wanted: GridChange, address: str) -> list[Diagnostic]:
        """Submit a change. Return a warning if a gate has closed meanwhile. Raises CallFailed."""
        send = partial(carry_out, chain=self.name, kind=GRID_CHANGE, content=wanted.encode())
        with_client(self._home.path, address, "gateway", send)
        planned = RegionIntervals.of(view_of(self._home, self.name)).grids.planned()
        open_s = max((one.announced.open_s for one in planned if one.change == wanted), default=0)
        problem = f"a gate has closed meanwhile; nothing changes before {_time(open_s)}"
        return [codes.CHANGE_BEGINS_LATE(problem, [wanted.name])] if open_s > wanted.from_s else []


def _regions(home: Home) -> list[str]:
    return [chain.name for chain in home.settings.chains if (home.chain_folder(chain.name) / GRID).exists()]


def _region_name(home: Home, chain: str) -> str:
    regions, me = _regions(home), home.settings.organization
    if chain and chain not in regions:
        raise ConfigurationError(f"{home.path}: the node validates no region {chain}{suggestion(chain, regions)}")
    if chain or len(regions) == 1:
        return chain or regions[0]
    operated = [name for name in regions if RegionIntervals.of(view_of(home, name)).parameters.operator == me]
    if len(operated) != 1:
        raise ConfigurationError(
            f"{home.path}: name a region with --chain; the node has {', '.join(regions) or 'none'}"
        )
    return operated[0]


def _time(time_s: int) -> str:
    try:
        return datetime.fromtimestamp(time_s, UTC).isoformat().replace("+00:00", "Z")
    except OverflowError, ValueError, OSError:
        return f"{time_s} s"


def _described(one: GridChange) -> Iterator[str]:
    yield f"{one.name}: from {_time(one.from_s)}" + ("" if one.until_s == FOREVER_S else f" until {_time(one.until_s)}")
    yield from (f"  bus {bus}: new" for bus in one.buses)
    for branch in one.branches:
        model, facts = branch.model, []
        if branch.in_service is not None:
            facts.append("in service" if branch.in_service else "out of service")
        if model is not None:
            facts.append(f"{model.from_bus} to {model.to_bus}, {model.susceptance_w_per_rad / W_PER_MW:,.0f} MW/rad")
        if branch.rating_va is not None and branch.rating_va < UNLIMITED_W:
            facts.append(f"{branch.rating_va / W_PER_MW:g} MVA")
        elif branch.limits:
            facts.append(_range(branch.limits))
        yield f"  branch {branch.id}: {', '.join(facts)}"
    yield from (f"  link {name}: {_range(limits)}" for name, limits in one.links)
    for entry in one.reactive:
        per_mw = entry.var_per_w / (1 << RATIO_BITS)
        yield f"  bus {entry.bus}: takes {-entry.fixed_var / W_PER_MW:g} Mvar, and {per_mw:g} for each MW of its loads"
    yield from (f"  head {bus}: {voltage_pu / (1 << PU_BITS):g} pu" for bus, voltage_pu in one.heads)
    yield from (f"  tap of {branch}: begins at position {at / PER_POSITION:g}" for branch, at in one.taps)
    if one.lost_w:
        head, least_w, most_w = one.lost_w
        yield f"  bus {head}: an outage in a feeder can take {least_w / W_PER_MW:g} to {most_w / W_PER_MW:g} MW"


def _range(limits: Limits) -> str:
    ends_w = limits.min_w, limits.max_w, limits.emergency_min_w, limits.emergency_max_w
    low, high, *after = ("unlimited" if abs(end) >= UNLIMITED_W else f"{end / W_PER_MW:,g}" for end in ends_w)
    return f"{low} to {high} MW" + ("" if after == [low, high] else f" ({after[0]} to {after[1]} after an outage)")
