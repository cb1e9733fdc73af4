"""A study: a market that a program simulates in memory, gives to learning agents, or runs on chains."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from functools import cached_property, partial
from math import gcd, isclose
from os import PathLike
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT
from coordinator.market.tree.layout import Tree
from gridaccord.api.examples import EXAMPLES, example_folder
from gridaccord.api.files import AnyPath, new_results_folder, read_scenario
from gridaccord.api.sources import case_of, graph_source
from gridaccord.planning.market import MOST_UNDATED_HOURS, stores_of
from gridaccord.planning.market_checks import store_aliases
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.scenario.case_hashes import HeldCase
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.packing import plain
from gridaccord.scenario.reading import resolved_paths
from gridaccord.scenario.scenario import PACE_KEYS, STORE_KEYS, Scenario
from gridaccord.scenario.stores import OwnStore, Store
from gridaccord.simulation.pricing import PricingRule, nodal, pricing_rule, rule_name
from gridaccord.simulation.result import StudyInput, StudyResult, finished
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord.simulation.strategy_owners import Owner, named_strategies, units_of
from gridaccord.studies import codes
from gridaccord.studies.parts.accuracy import with_cost_errors
from gridaccord.studies.parts.inputs import Inputs, SentScenario
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.combinations import Option, check_combination
from gridaccord_base.diagnostics import (
    Diagnostic,
)
from gridaccord_base.errors import ConfigurationError, GridAccordError
from gridaccord_base.settings import validated
from gridaccord_base.text import suggestion
from gridaccord_base.verdicts import DiagnosticWarning, diagnostic_lines
from topology.csv_folder import write_csv_folder
from topology.csv_folder.layout import ACTUAL
from topology.grid import Case
from topology.series import Actual

if TYPE_CHECKING:
    from gridaccord.api.running import RunListener, RunResult
    from gridaccord.simulation.environment import Agents, MarketEnv
    from gridaccord.studies.adequacy.inputs import WeatherSource
    from gridaccord.studies.adequacy.result import Adequacy
    from gridaccord.studies.benefit.result import Benefit
    from gridaccord.studies.sizing.result import Sizing

_KEY_OF_STORE = {Scenario.model_fields[key].annotation.__args__[0]: key for key in STORE_KEYS}  # type: ignore[union-attr]
_ADDITIONS = ("changes", "feeders", "candidates")
_READ_SIZES = ("extendable", "sizes")
_TIMEOUTS = {"market": {"step_s", "absent_s"}} | {key: {"delay_ms", "heartbeat_ms"} for key in PACE_KEYS}
_TABLES_IN_MEMORY_BYTES = 64 << 20
"""Decoding a small table takes as long as writing it. Large ones are read again, so that they are not held twice."""


class StudyWarning(DiagnosticWarning):
    """A simulation leaves out or approximates a part of its input, or has a strange result such as shed demand."""


class Study:
    """A grid with its devices and intervals. `scenario` has all its settings, and `case` the grid."""

    def __init__(
        self, source: object, *, hours: float | None = None, stores: Sequence[Store] = (), **keys: Any
    ) -> None:
        """`source` is a path of a scenario or case, a `Scenario`, a `Case`, a PyPSA network, data frames, or a graph.

        The study covers the first `hours`. It adds `stores` to the devices. Any key of a scenario, such as `seed=2`,
        replaces the source's value. A case without series has one hour by default. Raises GridAccordError.
        """
        if isinstance(source, str | PathLike) and Path(source).suffix.lower() in (".yaml", ".yml"):
            source = read_scenario(source)
        source = graph_source(source, may_grow=any(map(keys.get, _ADDITIONS)))
        if "case" in keys:
            raise ConfigurationError("case: give the case as the first argument of Study")
        reading: dict[str, Any] = {
            key: keys.get(key, isinstance(source, Scenario) and getattr(source, key))
            for key in ("plan", "allow_unread")
        }
        reading["allow_unread"] = reading["allow_unread"] is True
        may_grow = any(keys.get(key, isinstance(source, Scenario) and getattr(source, key)) for key in _ADDITIONS)
        factor = keys.get("demand_factor", source.demand_factor if isinstance(source, Scenario) else 1)
        if reading["plan"] is True and (may_grow or factor != 1):
            reading["plan"] = False  # As in `Scenario.following`.
        sizing = {key: getattr(source, key) for key in _READ_SIZES} if isinstance(source, Scenario) else {}
        sizing |= plain({key: keys[key] for key in _READ_SIZES if key in keys})
        sized = validated(Scenario, {"name": "", "case": Path(), **sizing})
        if isinstance(source, Scenario):
            sizing = {key: getattr(sized, key) for key in _READ_SIZES}
            unchanged = {"series": (), "demand_factor": 1.0, **dict.fromkeys(_ADDITIONS, ())}
            bare = source.model_copy(update={**reading, **sizing, **unchanged})
            case = bare.with_extendable_sizes(bare.read_bare_case(may_grow=may_grow))
            document, held = _document_of(source), source.held_case and case
        else:
            case = case_of(source, **reading, sizes=sized.extendable_sizes, may_grow=may_grow)
            held = None if isinstance(source, str | PathLike) else case
            path = Path(source).resolve() if isinstance(source, str | PathLike) else Path(case.grid.name)
            document = {"name": case.grid.name, "case": path, "devices": {"flexible_share": 0.0}}
            document["market"] = {"round_limit": DEFAULT_ROUND_LIMIT}
        for key, value in plain(keys).items():
            is_section = isinstance(value, dict) and isinstance(document.get(key), dict)
            document[key] = document[key] | value if is_section else value
        for store in stores:
            key, entry = _store_entry(store)
            document[key] = [*document.get(key, ()), entry]
        scenario = resolved_paths(validated(Scenario, document), Path(), keys).holding(held)
        if isinstance(source, Scenario):
            scenario = scenario.with_file_warnings(source.file_warnings)
        self.case = scenario.completed(case, hours)
        self.scenario = _for_hours(scenario, self.case, hours)
        self._with_stages = keeping_rules(self.scenario, self.case)
        self._files_as_read = self._with_stages.file_states
        self._latest: Mapping[Owner, object] = {}

    def __repr__(self) -> str:
        grid = self.case.grid
        return f"<Study {self.scenario.name!r}: {len(grid.buses)} buses, {len(grid.resources)} units>"

    def simulate(
        self,
        strategies: Mapping[Any, object] | None = None,
        pricing: str | PricingRule | None = None,
        *,
        coupled: bool = False,
        groups: int | Tree | None = None,
        ac: bool = False,
        output: AnyPath | None = None,
        resume: bool = False,
        address: str | None = None,
        workers: int | None = None,
    ) -> StudyResult:
        """Simulate the market without chains, and return data frames. Raises GridAccordError.

        `strategies` maps the ids of units and the names of stores to objects or classes. Each one gets its own copy.
        A tuple of ids is a firm, whose units share one copy.
        `pricing` is `nodal`, `zonal`, `flow-based`, `pay-as-bid`, or a function from an `Auction` to a `Settlement`.
        By default, it is the scenario's key `pricing`.
        With `coupled`, the regions clear each interval as in a run. This is slower, and decides ties as a run does.
        With `groups`, they couple in a tree. Give the most members of a group, or nested lists of the regions' names.
        With `ac`, an AC power flow checks each dispatch. If an interval fails, the error has the `result` so far.

        With the key `part_days`, parts run side by side: on this machine, or on the Ray cluster at `address`, and at
        most `workers` at a time. The folder `output` keeps each finished part, and `resume` continues there.
        With any of these, the result may have no `strategies`, and an error no `result`.
        """
        given = named_strategies(strategies or {})
        if resume and output is None:
            raise ConfigurationError("resume needs `output`, the folder of the study to continue")
        for line in diagnostic_lines(self.scenario.devices.notes_on_defaults):
            _say_in_terminal(line)
        tasks = TaskOptions(_say_in_terminal, address, workers, resume)
        has_workers = (address, workers) != (None, None)
        if self.scenario.part_days or output is not None or (has_workers and not self.scenario.spreads_feeders):
            scenario = validated(Scenario, self._document_with(given)).holding(self.scenario)
            rule = None if pricing is None else self._rule(pricing)
            is_nodal = self._rule(pricing) is nodal
            scenario = keeping_rules(scenario, self.case, has_groups=groups is not None, is_nodal=is_nodal)
            inputs = Inputs(SentScenario(scenario), rule, groups, coupled=coupled, ac=ac)
            result = self._as_tasks(scenario, inputs, output, tasks)
        else:
            with _spreading(tasks) if has_workers else nullcontext():
                result = self._in_memory(given, pricing, groups, coupled=coupled, ac=ac)
        result = replace(result, _input=StudyInput(self.scenario, self.case))
        self._warn(result.diagnostics)
        self.scenario.strictness.check(result.diagnostics, result)
        self._latest = given
        return result

    def adequacy(
        self,
        samples: int = 100,
        *,
        weather: WeatherSource | None = None,
        screen: bool = True,
        output: AnyPath | None = None,
        resume: bool = False,
        address: str | None = None,
        workers: int | None = None,
    ) -> Adequacy:
        """Draw outages and weather, and estimate the loss of load with and without neighbours. Raises GridAccordError.

        `weather` is a YAML file of weather years, or maps the name of each to its `series`. Without `screen`, every
        interval is cleared. `output` keeps the samples in a folder, where `resume` continues or extends them.
        The samples run on the Ray cluster at `address`, or on this machine. With `workers=1`, they need no Ray.
        """
        from gridaccord.studies.adequacy.sampling import assess

        tasks = TaskOptions(_say_in_terminal, address, workers, resume)
        folder = None if output is None else Path(output)
        result = assess(self.scenario, self.case, samples, tasks, weather=weather, screen=screen, output=folder)
        self._warn(result.diagnostics)
        self.scenario.strictness.check(result.diagnostics, result)
        return result

    def size(
        self,
        *,
        weather: WeatherSource | None = None,
        output: AnyPath | None = None,
        resume: bool = False,
        address: str | None = None,
        workers: int | None = None,
    ) -> Sizing:
        """Choose the sizes of the candidates with the least expected cost. Raises GridAccordError.

        `weather` is as for `adequacy`, and may have `weights`. The years run in Ray actors at `address`, or on this
        machine. One year, or `workers=1`, needs no Ray. The folder `output` keeps each round, so that `resume` can
        continue there, and gets the page `plan.html`. `Study(result.scenario)` has the chosen sizes.
        """
        from gridaccord.studies.sizing.choosing import choose_sizes

        self._check_resumable(output, resume=resume)
        tasks = TaskOptions(_say_in_terminal, address, workers, resume)
        folder = None if output is None else Path(output)
        result = choose_sizes(self.scenario, self.case, folder, tasks, weather, _write_plan)
        self._warn(result.diagnostics)
        self.scenario.strictness.check(result.diagnostics, result)
        return result

    def benefit(
        self,
        *,
        weather: WeatherSource | None = None,
        investment: float | None = None,
        life_years: int | None = None,
        discount_rate: float | None = None,
        yearly_cost: float | None = None,
        take_out: bool = False,
        output: AnyPath | None = None,
        resume: bool = False,
        address: str | None = None,
        workers: int | None = None,
    ) -> Benefit:
        """Study the market without and with its `changes`, and return what they save. Raises GridAccordError.

        `weather` is as for `adequacy`. With an `investment`, the result has the net present value: by default over
        25 years, at a `discount_rate` of 0.04, and without a `yearly_cost`. The folder `output` gets all studies and
        the page `benefit.html`. With `take_out`, the case has the project, and the `changes` take it out.
        If the scenario has candidates without `sizes`, the project is to build the best sizes, which `size` explains.
        With `sizes` and without `changes`, it is to build these sizes.
        The other arguments are those of `simulate`.
        """
        from gridaccord.studies.benefit.appraisal import costs_of
        from gridaccord.studies.benefit.valuing import value_changes

        self._check_resumable(output, resume=resume)
        costs = costs_of(investment, life_years, discount_rate, yearly_cost)
        tasks = TaskOptions(_say_in_terminal, address, workers, resume)
        with TemporaryDirectory() if output is None else nullcontext(output) as path:
            result = value_changes(
                self.scenario,
                self.case,
                Path(path),
                tasks,
                weather=weather,
                costs=costs,
                take_out=take_out,
                write_page=None if output is None else _write_plan,
            )
        if output is not None:
            from gridaccord.report.compare.benefit import write_benefit

            write_benefit(result, Path(output))
        self._warn(result.diagnostics)
        self.scenario.strictness.check(result.diagnostics, result)
        return result

    def environment(
        self,
        agents: Agents | None = None,
        pricing: str | PricingRule | None = None,
        *,
        strategies: Mapping[Any, object] | None = None,
        max_mark_up: float = 100.0,
        daily: bool = False,
    ) -> MarketEnv:
        """Return a PettingZoo `ParallelEnv` whose `agents` are units, stores or regions. Raises GridAccordError.

        By default, each unit and store is an agent. An action is a mark-up per MWh, up to `max_mark_up` either way.
        A dictionary names firms, each with a list of what it owns.
        With `daily`, a step is a day, and an action has a row of mark-ups for each interval from midnight on.
        """
        if self.scenario.part_days:
            raise ConfigurationError("`part_days` does not work with an environment, whose agents learn; leave it out")
        try:
            from gridaccord.simulation.environment import MarketEnv, holdings
        except ModuleNotFoundError as error:
            remedy = "install it with `pip install 'gridaccord[learning]'`"
            raise ConfigurationError(f"an environment needs the library {error.name}; {remedy}") from None
        given, rule = named_strategies(strategies or {}), self._rule(pricing)
        owned = None if agents is None else [part for parts in holdings(agents).values() for part in parts]
        setting_of = partial(self._steered, units_of(given), owned, rule)
        environment = MarketEnv(setting_of, agents, given, rule, max_mark_up, self._warn, daily=daily)
        self._warn(environment.setting.warnings)
        return environment

    def run(
        self,
        strategies: Mapping[Any, object] | None = None,
        pricing: str | PricingRule | None = None,
        *,
        output: AnyPath | None = None,
        address: str | None = None,
        in_process: bool = False,
        listener: RunListener | None = None,
    ) -> RunResult:
        """Run the market on chains, with validators and meters, as `gridaccord.run` does. Raises GridAccordError.

        Without `strategies`, those of the latest `simulate` start anew; `{}` means none. `address="auto"` uses the Ray
        cluster that is running. If there is none, the run warns, and starts its own on this machine.
        """
        from gridaccord.api.running import run

        rule = self._rule(pricing)
        used = {Option.CHAINS: True, Option.OTHER_PRICING: rule is not nodal}
        check_combination(ConfigurationError, used, {Option.OTHER_PRICING: f"`pricing: {rule_name(rule)}`"})
        given = self._latest if strategies is None else named_strategies(strategies)
        document: dict[str, Any] = self._document_with(given) | {"pricing": "nodal"}
        address = None if address is None or in_process else _reachable(address)
        if address and not self.scenario.part_days:
            document["cluster"]["address"], address = address, None
        scenario = validated(Scenario, document).with_file_warnings(self.scenario.file_warnings)
        scenario = keeping_rules(scenario, self.case, on_chains=True)
        folder = new_results_folder(scenario.name) if output is None else Path(output)
        held = self.scenario.held_case or self.case
        held = _with_actual_file(held) if scenario.day_ahead else held
        with _stored_beside(held, folder) if self.scenario.held_case else nullcontext(scenario.case) as case:
            scenario = scenario.model_copy(update={"case": case})
            if self.scenario.held_case:
                # The files lack the budgets of the case, and the diagnostics of its reader.
                scenario = scenario.holding(HeldCase(held, scenario.case_hashes))
            return run(scenario, folder, in_process=in_process, listener=listener, address=address)

    def _check_resumable(self, output: AnyPath | None, *, resume: bool) -> None:
        if resume and output is None:
            raise ConfigurationError("resume needs `output`, the folder of the studies to continue")
        if self._with_stages.file_states != self._files_as_read:
            raise ConfigurationError(
                f"{self.scenario.name}: its files have changed since they were read; make a new Study"
            )

    def _document_with(self, strategies: Mapping[Owner, object]) -> dict[str, Any]:
        """Return the keys of the scenario, in which these strategies replace those of the same units."""
        document = _document_of(self.scenario)
        aliases = store_aliases(self.case, stores_of(self.scenario, self.case))
        replaced = {aliases.get(unit, unit) for unit in units_of(strategies)}
        for entry in document["strategies"]:
            entry["units"] = [unit for unit in entry["units"] if aliases.get(unit, unit) not in replaced]
        added = [
            {"units": units_of([owner]), "class": made, "firm": not isinstance(owner, str)}
            for owner, made in strategies.items()
        ]
        return document | {"strategies": [*(entry for entry in document["strategies"] if entry["units"]), *added]}

    def _in_memory(
        self,
        strategies: Mapping[Owner, object],
        pricing: str | PricingRule | None,
        groups: int | Tree | None,
        *,
        coupled: bool,
        ac: bool,
    ) -> StudyResult:
        units = units_of(strategies)
        setting = Setting(self.scenario, self.case, units, groups, rule=self._rule(pricing), say=_say_in_terminal)
        setting.check_strictly()
        try:
            simulation = Simulation(setting, strategies, coupled=coupled, say=setting.say)
            return with_cost_errors(finished(simulation, ac=ac, say=_say_in_terminal), simulation)
        except GridAccordError as error:
            self._warn(error.result.diagnostics if error.result else ())
            raise

    def _as_tasks(self, scenario: Scenario, inputs: Inputs, output: AnyPath | None, tasks: TaskOptions) -> StudyResult:
        from gridaccord.studies.parts.jobs import run_study
        from gridaccord.studies.study_folder.folder import StudyFolder

        made_from = {} if output is None else inputs.identity(scenario) | self._case_as_read
        with TemporaryDirectory() if output is None else nullcontext(output) as path:
            folder = StudyFolder(Path(path), memory_bytes=_TABLES_IN_MEMORY_BYTES)
            run_study(scenario, self.case, folder, inputs, made_from, tasks)
            return folder.result()

    @cached_property
    def _case_as_read(self) -> dict[str, Any]:
        """The entries of an identity that stand for `case`. A file may have changed since it was read."""
        identity = self._with_stages.identity
        if self._with_stages.file_states != self._files_as_read:
            identity["case"] = self._files_as_read
        return {key: identity[key] for key in ("case", "series") if key in identity}

    def _rule(self, pricing: str | PricingRule | None) -> PricingRule:
        return pricing_rule(self.scenario.pricing if pricing is None else pricing, self.scenario.min_margin)

    def _steered(
        self, strategic: Sequence[str], agents: Sequence[str] | None, rule: PricingRule, seed: int | None
    ) -> Setting:
        scenario = self.scenario if seed is None else self.scenario.model_copy(update={"seed": seed})
        return Setting(scenario, self.case, strategic, rule=rule, is_steered=True, agents=agents)

    def _warn(self, diagnostics: Sequence[Diagnostic]) -> None:
        StudyWarning.issue(self.scenario.name, diagnostics, stacklevel=3)


def _document_of(scenario: Scenario) -> dict[str, Any]:
    """Return the keys of a scenario, without the timeouts that it does not state. A run must choose those itself."""
    document = scenario.model_dump(mode="json")
    for key, timeouts in _TIMEOUTS.items():
        stated = getattr(scenario, key).model_fields_set if key in scenario.model_fields_set else set()
        for name in timeouts - stated:
            del document[key][name]
    return document


def _write_plan(sizing: Sizing, folder: Path) -> None:
    # Pages import the readers of ledgers, which takes longer than a small study.
    from gridaccord.report.compare.plan import write_plan

    write_plan(sizing, folder)


def _spreading(tasks: TaskOptions) -> AbstractContextManager[None]:
    from gridaccord.studies.tasks.feeders import spread_feeders

    return spread_feeders(tasks)


def example(name: str, **arguments: Any) -> Study:
    """Return the study of an example that comes with the package. `arguments` are those of `Study`.

    The first word of an example's name is enough, such as `rts`. Raises GridAccordError.
    """
    markets = [key for key, one in EXAMPLES.items() if one.command in ("run", "couple", "study")]
    found = [key for key in markets if name in (key, key.partition("_")[0])]
    if len(found) != 1:
        raise ConfigurationError(f"there is no example study {name}{suggestion(name, found or markets)}")
    return Study(example_folder(found[0]) / EXAMPLES[found[0]].file, **arguments)


def _store_entry(store: Store) -> tuple[str, dict[str, object]]:
    """Return the key of a scenario that lists such stores, and the entry of this one."""
    if not isinstance(store, Store):
        raise ConfigurationError(f"stores: {store!r} is not a Store; give an object such as Battery(name=..., bus=...)")
    if type(store) in _KEY_OF_STORE:
        return _KEY_OF_STORE[type(store)], store.model_dump(mode="json")
    return _KEY_OF_STORE[OwnStore], {**store.model_dump(include={*Store.model_fields}), "class": store}


def _for_hours(scenario: Scenario, case: Case, hours: float | None) -> Scenario:
    """Return the scenario with the intervals of its first hours. A case without series has a constant demand."""
    if hours is None:
        return scenario
    profile = scenario.load_profile
    length_s = 60 * profile.minutes if profile else gcd(*case.table.durations_s) or SECONDS_PER_HOUR
    most = len(profile.factors) if profile else sum(case.table.durations_s) // length_s or MOST_UNDATED_HOURS
    count = hours * SECONDS_PER_HOUR / length_s
    if not (1 <= count <= most and isclose(count, round(count))):
        remedy = f"give a multiple of {length_s / SECONDS_PER_HOUR:g}, up to {most * length_s / SECONDS_PER_HOUR:g}"
        raise ConfigurationError(f"hours: {scenario.name} does not have {hours:g} hours; {remedy}")
    return scenario.model_copy(update={"intervals": round(count)})


def _with_actual_file(case: Case) -> Case:
    """Return a case whose actual values are written with it, from whatever files they have come."""
    actual = case.actual
    return case if actual is None else replace(case, actual=Actual(ACTUAL, lambda: actual.content))


@contextmanager
def _stored_beside(case: Case, run_folder: Path) -> Iterator[Path]:
    """Write a case beside the folder of its run. Reports and resumed runs read it from there, if the run begins."""
    folder = run_folder.resolve().with_name(f"{run_folder.resolve().name}-case")
    for taken in (one for one in (run_folder, folder) if one.exists() and any(one.iterdir())):
        raise FileExistsError(f"{taken}: not empty; give another folder as `output`")
    try:
        write_csv_folder(case, folder)
        yield folder
    finally:
        if not (run_folder / "scenario.yaml").exists():
            shutil.rmtree(folder, ignore_errors=True)


def _reachable(address: str) -> str:
    """Return the address, or that of a new local cluster if `auto` finds none and RAY_ADDRESS names none."""
    from actors.cluster.address import OWN_CLUSTER
    from actors.cluster.connection import connected

    if address == "auto" and not os.environ.get("RAY_ADDRESS"):
        try:
            with connected(address):
                return address
        except ConnectionError:
            warning = codes.NO_CLUSTER("no Ray cluster is running, so the run starts one on this machine")
            StudyWarning.issue("address", [warning], stacklevel=3)
            return OWN_CLUSTER
    return address


def _say_in_terminal(line: str) -> None:
    if sys.stderr.isatty():
        sys.stderr.write(f"{line}\n")
