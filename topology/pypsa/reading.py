"""Turns a PyPSA network into a case whose cost of operation is the one that PyPSA finds.

Capital costs are no part of that cost. They count only for candidates (see `topology.pypsa.candidates`).
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Container
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np

from gridaccord_base.diagnostics import Code, Diagnostic
from topology import codes
from topology.arrays import FloatArray
from topology.budgets import budget_doubt
from topology.composites import BACK, circuits_of
from topology.errors import GridError
from topology.expansion import ExtendableSizes
from topology.grid import (
    LINK_LOSSES,
    Branch,
    Budget,
    Bus,
    Case,
    ControllableLink,
    Converter,
    CostRow,
    Grid,
    InvestmentPeriod,
    Output,
    Ratings,
    Resource,
    StoreRow,
)
from topology.pypsa.account import account_of
from topology.pypsa.auxiliary import angle_limits_deg, directed_ratings_mw, interfaces_of
from topology.pypsa.budgets import BudgetReader
from topology.pypsa.buses import read_buses
from topology.pypsa.candidates import CandidateReader, Parts, store_kind
from topology.pypsa.commitment import CommitmentReader, has_rules
from topology.pypsa.dropped import dropped_rules
from topology.pypsa.edits import has_edited_budgets, has_edited_costs
from topology.pypsa.elements import BRANCHES, CONVERTERS, STORES, Element, Elements, compact, lacks_circuits
from topology.pypsa.emissions import EmissionReader
from topology.pypsa.operation import Operation, operation_of
from topology.pypsa.periods import network_of_period
from topology.pypsa.plan import NEW_PLAN, Following, Plan, Reasons, reasons_to_plan, with_results
from topology.pypsa.power_flow import as_in_power_flow, is_for_power_flow
from topology.pypsa.rare import is_rare_limit, rare_reasons, without_slack_rules
from topology.pypsa.reactive import ReactiveReader
from topology.pypsa.sizes import Sizes
from topology.pypsa.snapshots import Snapshots
from topology.pypsa.stores import Stores, is_unbuilt
from topology.validation import store_remedy, validate
from topology.varying import CO2, COSTS, EFFICIENCIES, FIXED_CO2, STORE_CO2

BASE_MVA = 100.0
NETCDF = ".nc"
_UNCHECKED = "[element has|elements have] a saved plan, which may be out of date if a cost was edited since"
_EXPANDED = "[capacity is|capacities are] taken from the saved results, without capital costs"
_RESIZED = "[capacity is|capacities are] moved into [its|their] limits, because the network has changed since its solve"
_REMOVED = "existing [capacity is|capacities are] left out, because the saved results have none"
_NOT_EXPANDED = "extendable [element keeps its|elements keep their] existing capacity, as the network is not solved"


def is_pypsa(path: Path) -> bool:
    """Return whether a path is a netCDF file, or a folder for PyPSA. A hand-made one may lack network.csv."""
    tables = {file.stem.lower() for file in path.glob("*.csv")}
    is_hand_made = {"buses", "generators", "loads"} <= tables and tables.isdisjoint(("units", "branches"))
    return path.suffix == NETCDF or (("network" in tables or is_hand_made) and "system" not in tables)


def pypsa_library(source: str) -> Any:
    """Import PyPSA. Raises GridError, which names `source`, if PyPSA is not installed."""
    try:
        library = import_module("pypsa")
    except ModuleNotFoundError as error:
        remedy = "install it with `pip install pypsa`"
        raise GridError(source, "", f"PyPSA networks need the library {error.name}", remedy) from None
    library.options.general.allow_network_requests = False
    library.options.api.legacy_string_dtype = True  # The default setting triggers a warning.
    logging.getLogger("pypsa").setLevel(logging.WARNING)
    return library


def read_pypsa(path: Path, *, plan: Following = False, sizes: ExtendableSizes = None) -> Case:
    """Read the network at `path`. For `plan` and `sizes`, see `case_of_network`."""
    network, warnings = _loaded(path)
    case = case_of_network(network, str(path), plan=plan, sizes=sizes)
    return with_each_period(case, lambda read: replace(read, warnings=(*dict.fromkeys(warnings), *read.warnings)))


def with_each_period(case: Case, change: Callable[[Case], Case]) -> Case:
    """Apply a change to a case, and to the cases of its investment periods."""
    periods = tuple(period._replace(case=period.case and change(period.case)) for period in case.investment_periods)
    return change(replace(case, investment_periods=periods) if periods else case)


def _loaded(path: Path) -> tuple[Any, list[Diagnostic]]:
    library = pypsa_library(str(path))
    from topology.pypsa.csv_importer import FolderNetwork  # It needs PyPSA, which is optional.

    try:
        if not path.is_dir():
            return library.Network(path), []
        network = FolderNetwork()
        return network, network.import_from_tables(path)
    except GridError:
        raise
    except (OSError, ValueError, KeyError, TypeError, IndexError) as error:
        problem = f"PyPSA cannot read it ({' '.join(str(error).split())})"
        raise GridError(str(path), "", problem, "give a network that PyPSA wrote") from None


def case_of_network(network: Any, source: str, *, plan: Following = False, sizes: ExtendableSizes = None) -> Case:
    """Return the case of a `pypsa.Network`. `source` is its name in errors.

    `plan` chooses the elements whose decisions are fixed in the case (see `topology.pypsa.plan`). If there are such
    elements, PyPSA solves a copy of the network, unless `plan` is True and the saved results fit.
    With `sizes`, the extendable elements become candidates. A plan is then made anew for these sizes, and a search for
    sizes follows none.
    """
    entries = account_of(network, source).entries
    elements = Elements(source, network, has_candidates=sizes is not None)
    candidates = None if sizes is None else CandidateReader(elements, sizes)
    if candidates:
        plan = "never" if plan == "never" or sizes == "largest" else False

    def case_of(elements: Elements, candidates: CandidateReader | None) -> Case:
        reader = _Reader(elements, plan, is_for_search=sizes == "largest")
        case = reader.case(Path(source).stem).with_account(entries)
        return replace(case, expansion=candidates.expansion(reader.parts)) if candidates else case

    case = case_of(elements, candidates)
    if not (candidates and candidates.has_periods):
        return case
    periods = []
    for year, weight, years in network.investment_period_weightings[["objective", "years"]].itertuples():
        living = Elements(source, network_of_period(network, year), has_candidates=True)
        of_period = case_of(living, CandidateReader(living, "largest", whole=candidates))
        start_s = next((period.start_s for period in case.investment_periods if period.year == year), 0)
        periods.append(InvestmentPeriod(start_s, int(year), float(weight), float(years), of_period))
    return replace(case, investment_periods=tuple(periods))


class _Reader:
    """Collects the parts of a case."""

    def __init__(self, elements: Elements, plan: Following, *, is_for_search: bool) -> None:
        self._is_for_power_flow = is_for_power_flow(elements)
        if self._is_for_power_flow:
            elements = Elements(elements.source, as_in_power_flow(elements.network))
            plan = "never"
        self._snapshots = Snapshots(elements.network)
        if not self._snapshots.times and EmissionReader(elements, self._snapshots).needs_series():
            self._snapshots = Snapshots(elements.network, needs_times=True)
        self._stores = Stores(elements, self._snapshots)
        self._named = defaultdict[tuple[Code, str], list[str]](list)
        self._expansion = _expansion_warnings(elements)
        self._plans_all = plan in (True, "new")
        # A search for sizes keeps each rare rule, or refuses it.
        self._rare = {} if is_for_search else rare_reasons(elements, self._stores)
        self._reasons: Reasons = {}
        self._plan: Plan | None = None
        self._origin = ""
        elements = self._with_plan(elements, plan)
        self._elements = elements
        sizes = Sizes(elements)
        demand_mw = sizes.demand_mw
        for bus, at_bus_mw in demand_mw.items():
            self._snapshots.add("demand", bus, at_bus_mw)
        self._buses, self._warnings = read_buses(elements, {bus: fmean(one) for bus, one in demand_mw.items()})
        self._most_mw = sizes.most_mw
        self._ample_mw = sizes.ample_mw
        self._units: dict[str, Resource] = {}
        self._links: dict[str, ControllableLink] = {}
        self._converters: list[Converter] = []
        self._costs: list[CostRow] = []
        self._at_buses: dict[str, Element] = {}
        self._bidding: dict[str, Element] = {}
        self.parts: dict[Element, Parts] = {}
        self._emissions = EmissionReader(elements, self._snapshots)
        self._commitment = CommitmentReader(self._snapshots)

    def _with_plan(self, elements: Elements, plan: Following) -> Elements:
        """Make the plan if an element needs one, and return the elements with its results. Raises GridError."""
        reasons = reasons_to_plan(elements, self._stores) if self._plans_all else self._rare
        if reasons and plan != "never":
            may_use_saved = plan is True and not self._is_edited(elements)
            elements, self._origin = with_results(elements, reasons, may_use_saved=may_use_saved)
            self._rare = without_slack_rules(self._rare, elements)
            self._reasons = reasons if self._plans_all else self._rare
            self._plan = Plan(elements, self._snapshots.cost_hours)
            return elements
        for (_, name), rule in reasons.items():
            problem = f"[element ignores its|elements ignore their] rules of {rule}, because PyPSA's plan is not used"
            self._named[codes.RARE_RULE_IGNORED, problem].append(name)
        return elements

    def _is_edited(self, elements: Elements) -> bool:
        if not elements.network.is_solved:
            return False
        has_other_costs = has_edited_costs(elements, self._snapshots, self._stores)
        return has_other_costs or has_edited_budgets(elements, self._snapshots)

    def case(self, name: str) -> Case:
        """Return the case, with its warnings."""
        for one in self._elements.of("generators"):
            unit = self._add_at_bus(one, self._operation(one), "generator")
            self.parts[one] = "unit", (unit,)
            if self._units[unit].sheds_load:
                problem = "[generator stands|generators stand] for load shedding, which is not reported as shed demand"
                self._named[codes.SHEDDING_GENERATOR, problem].append(unit)
            if has_rules(one) and (one.kind, one.name) not in self._reasons:
                self._commitment.add(one, self._units[unit])
        for one in self._elements.of(*CONVERTERS):
            self._add_link(one)
        bidding = [one for one in self._elements.of(*STORES) if not self._add_store_as_unit(one)]
        branches: dict[str, Element] = {}
        for one in self._elements.of(*BRANCHES):
            if lacks_circuits(one.row):
                self._add_line_as_link(one)
            else:
                branches[_unique(one.name, "transformer", branches)] = one
        self.parts |= {branch: ("line", (branch_id,)) for branch_id, branch in branches.items()}
        grid = Grid(
            name,
            BASE_MVA,
            tuple(self._buses.values()),
            tuple(map(self._branch, branches.values(), branches)),
            tuple(self._units.values()),
            tuple(self._links.values()),
            tuple(self._converters),
            convention="matpower",
            interfaces=tuple(interfaces_of(branches, self._elements)),
        )
        found, stores = validate(grid, any_converter=True), self._bidding_stores(bidding, grid)
        rules = () if self._plans_all else dropped_rules(self._elements, self._stores, self._rare)
        budgets = () if self._plans_all else self._budgets()
        dropped = (*map(budget_doubt, dict.fromkeys(budget.subject for budget in budgets)), *rules)
        if self._is_for_power_flow:
            self._warnings.append(codes.FORMAT_CONVENTION("as in `pf()`, units keep their p_set, and 0 is no limit"))
        named = (code.counted(problem, names) for (code, problem), names in self._named.items())
        warnings = (*self._snapshots.notes, *self._warnings, *self._expansion, *dropped, *named, *found)
        warnings = (*warnings, *self._emissions.warnings())
        reader = ReactiveReader(self._elements, self._snapshots, self._is_for_power_flow)
        reactive = reader.read(self._at_buses, self._bidding, branches, BASE_MVA)
        grid = _with_first_slacks(grid)
        series = self._snapshots.series()
        case = Case(grid, self._all_costs(), series, warnings, stores, self._commitment.found, reactive)
        derived = {store_id: self._stores.derived_powers(store) for store_id, store in self._bidding.items()}
        case = replace(case, usable_shares=self._usable_shares(), derived_powers=derived, budgets=budgets)
        planned = tuple(element for _, element in self._reasons)
        case = replace(case, planned_by_pypsa=planned)
        bridges_gaps = bool(stores) and not self._elements.network.has_scenarios
        case = replace(case, stores_bridge_gaps=bridges_gaps, investment_periods=tuple(self._snapshots.periods))
        return case.with_account(reader.account.entries)

    def _all_costs(self) -> tuple[CostRow, ...]:
        """PyPSA saves no `marginal_cost` of 0. So a unit without a cost is free, unless the whole network has none."""
        has_costs = self._costs or any(store["marginal_cost"].any() for store in self._bidding.values())
        if not (has_costs or self._elements.has_candidates):
            return tuple(self._costs)
        priced = {cost.resource for cost in self._costs}
        return (*self._costs, *(CostRow(name, (0.0, 0.0)) for name in self._at_buses if name not in priced))

    def _budgets(self) -> tuple[Budget, ...]:
        elements = self._elements
        reader = BudgetReader(elements, self._snapshots, self._at_buses, self._bidding)
        limits = elements.of("global_constraints")
        common = (limit for limit in limits if not is_rare_limit(limit, elements, self._stores))
        return (*reader.of_limits(common), *reader.of_units())

    def _usable_shares(self) -> dict[str, float]:
        shares = {
            f"{kind} {element.name}": float(element["s_max_pu" if kind == "line" else "p_max_pu"].max())
            for table, kind in (("generators", "unit"), ("links", "link"), ("lines", "line"), ("transformers", "line"))
            for element in self._elements.of(table)
        }
        return {name: share for name, share in shares.items() if share > 0 and round(share, 2) != 1}

    def _reason(self, element: Element) -> str:
        """Return why an element follows the plan, if it does, and tell the user."""
        reason = self._reasons.get((element.kind, element.name), "")
        if reason:
            problem = f"[element follows|elements follow] {self._origin}, because of {reason}"
            self._named[codes.PYPSA_RESULTS_USED, problem].append(element.name)
            if self._origin != NEW_PLAN:
                self._named[codes.SAVED_PLAN_UNCHECKED, _UNCHECKED].append(element.name)
        return reason

    def _operation(self, element: Element) -> Operation:
        reason = self._reason(element)
        return self._plan.operation(element, reason) if reason and self._plan else operation_of(element)

    def _in_mw(self, operation: Operation, factor: FloatArray) -> Operation:
        """Return an operation in terms of the power at a bus, with finite limits."""
        scaled = operation.scaled(factor)
        if scaled.low.min() <= -self._ample_mw:
            # An offer counts its cost from its lowest power, so rounding its price later would change the total.
            scaled = scaled._replace(linear=scaled.linear.round(6))
        return scaled._replace(low=self._finite(scaled.low), high=self._finite(scaled.high))

    def _finite(self, limit_mw: FloatArray) -> FloatArray:
        return np.clip(
            np.nan_to_num(limit_mw, posinf=self._ample_mw, neginf=-self._ample_mw), -self._most_mw, self._most_mw
        )

    def _add_at_bus(self, element: Element, operation: Operation, kind: str) -> str:
        bus, name = self._buses[element.text("bus")], _unique(element.name, kind, self._units)
        unit = Resource(name, bus.id, 0.0, 0.0, bus.carrier, element.text("carrier") or kind)
        unit = replace(unit, saved_mw=_saved_mw(element, element["sign"]), slack=element.text("control") == "Slack")
        emission = self._emissions.of_unit(element, operation, is_planned=(element.kind, element.name) in self._reasons)
        operation = self._in_mw(operation, element["sign"])
        has_fixed_co2 = bool(emission.t_per_h.any())
        has_withdrawal_cost = has_fixed_co2 or operation.has_withdrawal_cost
        unit = replace(unit, has_withdrawal_cost=has_withdrawal_cost, part_load_co2=emission.part_load)
        self._add_unit(unit, operation)
        self._add_emission(name, emission.t_per_mwh)
        if has_fixed_co2:
            self._snapshots.add(FIXED_CO2, name, emission.t_per_h)
            # A price of CO2 turns this emission into a fixed cost, which must also count at 0 MW.
            self._snapshots.add("committed", name, np.ones(1))
        self._at_buses[name] = element
        return name

    def _add_emission(self, unit: str, t_per_mwh: FloatArray) -> None:
        if t_per_mwh.any():
            self._units[unit] = replace(self._units[unit], co2_t_per_mwh=self._snapshots.vary(CO2, unit, t_per_mwh))

    def _add_unit(self, unit: Resource, operation: Operation) -> None:
        """Add a unit with the limits and costs of an operation.

        In a case with time series, the market lets units run below `min_mw`, and an idle unit costs nothing. The series
        `must_take` and `committed` say that this does not apply.
        """
        snapshots, low, high = self._snapshots, operation.low, operation.high
        strict = compact(np.minimum(low, 0.0) if operation.may_stop else low)
        lowest_mw = float(low.min())
        if snapshots.times and (len(strict) > 1 or strict[0] > 0):
            snapshots.add("must_take", unit.id, strict)
            lowest_mw = min(lowest_mw, 0.0)
        self._units[unit.id] = replace(unit, min_mw=lowest_mw, max_mw=snapshots.vary("available", unit.id, high))
        if operation.fixed.any() or (operation.points and not operation.may_stop):
            snapshots.add("committed", unit.id, np.ones(1))
        if operation.points:
            self._costs.append(CostRow(unit.id, points=operation.points))
        elif operation.has_cost:
            costs = [
                snapshots.vary(cost, unit.id, one) for cost, one in zip(COSTS, operation.coefficients, strict=True)
            ]
            self._costs.append(CostRow(unit.id, tuple(costs if costs[2] else costs[:2])))

    def _add_link(self, element: Element) -> None:
        """Add a link or process: a controllable link within a carrier, and otherwise a converter."""
        (first, drawn), *others = element.ports
        if not drawn.all() or len(others) > len(EFFICIENCIES):
            remedy = f"give it a rate0 other than 0, and at most {len(EFFICIENCIES)} further buses"
            raise element.error("it cannot be a converter", remedy)
        operation = self._in_mw(self._operation(element), -drawn)
        tail, outputs = self._buses[first], [(self._buses[bus], ratio / -drawn) for bus, ratio in others]
        head, efficiency = outputs[0]
        if operation.low.min() < 0 and efficiency.min() < 1:
            problem = "[link gains|links gain] energy when [it runs|they run] backwards, as in PyPSA"
            self._named[codes.LINK_GAINS_ENERGY, problem].append(element.name)
        co2_t_per_mwh = self._elements.link_co2_t_per_mwh.get(element, np.zeros(1))
        if len(outputs) > 1 or head.carrier != tail.carrier or co2_t_per_mwh.any():
            name = _unique(element.name, "link", self._units, self._buses)
            self._add_converter(name, element.text("carrier") or "converter", tail, outputs, operation)
            self._add_emission(name, co2_t_per_mwh)
            if name + BACK in self._units:
                self._add_emission(name + BACK, -co2_t_per_mwh / efficiency)
            self.parts[element] = "unit", (name, name + BACK) if name + BACK in self._units else (name,)
            return
        name = _unique(element.name, "process", self._links)
        self.parts[element] = "link", (name,)
        low, high = np.minimum(operation.low, 0.0) if operation.may_stop else operation.low, operation.high
        if operation.has_cost or (efficiency != 1).any():
            # As in `topology.composites.lossy_link`, except that one link serves both directions.
            head = self._buses[f"{name}:end"] = Bus(f"{name}:end", area=head.area, carrier=head.carrier)
            wider = self._finite(2 * np.array([[min(low.min(), 0.0)], [max(high.max(), 0.0)]]))
            losses = operation._replace(low=wider[0], high=wider[1])
            self._add_converter(f"{name}:losses", LINK_LOSSES, head, outputs, losses)
        works = (low != 0) | (high != 0)
        if works.any():
            self._snapshots.vary("link_in_service", name, works.astype(np.float64))
            low, high = (np.where(works, one, np.resize(one, len(works))[works.argmax()]) for one in (low, high))
        self._snapshots.vary("link_min", name, low)
        limits_mw = float(low.min()), self._snapshots.vary("link_max", name, high)
        self._links[name] = ControllableLink(name, tail.id, head.id, *limits_mw, saved_mw=_saved_mw(element, -drawn))

    def _add_line_as_link(self, line: Element) -> None:
        """PyPSA may expand a line without circuits. It then uses that capacity, free of Kirchhoff's voltage law."""
        name = _unique(line.name, "line", self._links)
        self.parts[line] = "link", (name,)
        limit_mw = self._finite(line.limit("s_max_pu"))
        self._snapshots.vary("link_min", name, -limit_mw)
        most_mw = self._snapshots.vary("link_max", name, limit_mw)
        self._links[name] = ControllableLink(name, line.text("bus0"), line.text("bus1"), -most_mw, most_mw)
        problem = "[line has|lines have] a capacity but no circuits, and [becomes a link|become links]"
        self._named[codes.FORMAT_CONVENTION, problem].append(name)

    def _add_converter(
        self, name: str, kind: str, tail: Bus, outputs: list[tuple[Bus, FloatArray]], operation: Operation
    ) -> None:
        """Add a converter. Devices and chains run converters only forwards, so they get one for each direction."""
        (head, efficiency), *others = outputs
        if not self._plans_all and operation.low.min() < 0 < efficiency.min():
            back = operation._replace(low=operation.low.clip(max=0), high=operation.high.clip(max=0))
            back = back._replace(fixed=np.zeros(1))
            fed = [(tail, 1 / efficiency), *((bus, -ratio / efficiency) for bus, ratio in others)]
            self._add_in_area(head.area, name + BACK, "converter", head, fed, back.scaled(-efficiency))
            operation = operation._replace(low=operation.low.clip(min=0), high=operation.high.clip(min=0))
        self._add_in_area(head.area, name, kind, tail, outputs, operation)

    def _add_in_area(
        self, area: str, name: str, kind: str, tail: Bus, outputs: list[tuple[Bus, FloatArray]], operation: Operation
    ) -> None:
        most_mw = max(-float(operation.low.min()), float(operation.high.max()))
        ends = tuple(
            Output(self._near(bus, area, most_mw * float(np.abs(one).max())), self._snapshots.vary(series, name, one))
            for (bus, one), series in zip(outputs, EFFICIENCIES, strict=False)
        )
        self._converters.append(Converter(name, self._near(tail, area, most_mw), ends))
        self._add_unit(Resource(name, name, 0.0, 0.0, tail.carrier, kind), operation)

    def _near(self, bus: Bus, area: str, most_mw: float) -> str:
        """Return a bus in the area of a converter. A bus elsewhere gets an extension, joined by an ample link."""
        if bus.area == area:
            return bus.id
        name = f"{bus.id}:{area}"
        self._buses[name] = Bus(name, area=area, carrier=bus.carrier)
        limit_mw = min(self._most_mw, 2 * most_mw + (self._links[name].max_mw if name in self._links else 0.0))
        self._links[name] = ControllableLink(name, bus.id, name, -limit_mw, limit_mw)
        return name

    def _add_store_as_unit(self, store: Element) -> bool:
        """Add a store that follows a plan or needs none. Return False if the store has to bid for itself."""
        reason = self._reason(store)
        operation = self._plan.operation(store, reason) if reason and self._plan else self._stores.as_unit(store)
        if operation is not None:
            self._add_at_bus(store, operation, "store")
        return operation is not None

    def _bidding_stores(self, stores: list[Element], grid: Grid) -> tuple[StoreRow, ...]:
        rows: dict[str, StoreRow] = {}
        for store in stores:
            row, fields = self._stores.with_rules(store, _unique(store.name, "store", rows))
            if remedy := store_remedy(row, grid):
                # A built store gets here only if PyPSA's plan is missing or not wanted.
                code = codes.UNUSED_RECORD if is_unbuilt(row) else codes.RARE_RULE_IGNORED
                self._named[code, f"[store is|stores are] left out; {remedy}"].append(row.id)
                continue
            rows[row.id] = row
            self._bidding[row.id] = store
            self.parts[store] = store_kind(store), (row.id,)
            if (rate := self._emissions.of_content(store)).any():
                fields[STORE_CO2] = rate
            for field, values in fields.items():
                self._snapshots.add(field, row.id, values)
        return tuple(rows.values())

    def _branch(self, element: Element, name: str) -> Branch:
        vary, is_transformer = self._snapshots.vary, element.kind == "transformers"
        is_direct = self._elements.buses[element.text("bus0")].text("carrier") == "DC"
        rating_mw = element.limit("s_max_pu")
        rating_mw = np.where(element.active > 0, rating_mw, rating_mw.max())
        forward_mw, reverse_mw = directed_ratings_mw(element, rating_mw, self._elements)
        angle_min_deg, angle_max_deg = angle_limits_deg(element, self._elements)
        shift_min_deg = max(float(element["phase_shift_min"][0]), -360.0)
        shift_max_deg = min(float(element["phase_shift_max"][0]), 360.0)
        has_range = shift_min_deg < shift_max_deg
        vary("branch_in_service", name, element.active)
        return Branch(
            id=name,
            from_bus=element.text("bus0"),
            to_bus=element.text("bus1"),
            resistance_pu=float(element["r_pu_eff"][0]) * BASE_MVA,
            reactance_pu=vary("reactance", name, element["r_pu_eff" if is_direct else "x_pu_eff"] * BASE_MVA),
            shift_deg=vary("shift", name, element["phase_shift"]),
            shift_min_deg=shift_min_deg if has_range else None,
            shift_max_deg=shift_max_deg if has_range else None,
            ratings=self._ratings("rating", name, forward_mw),
            reverse=self._ratings("reverse_rating", name, reverse_mw) if (forward_mw != reverse_mw).any() else None,
            angle_min_deg=angle_min_deg,
            angle_max_deg=angle_max_deg,
            transformer=is_transformer,
            circuits=circuits_of(element.row["num_parallel"]),
        )

    def _ratings(self, quantity: str, name: str, limit_mw: FloatArray) -> Ratings:
        is_unlimited = np.isinf(limit_mw).all()
        return Ratings(None if is_unlimited else self._snapshots.vary(quantity, name, self._finite(limit_mw)))


def _expansion_warnings(elements: Elements) -> list[Diagnostic]:
    if elements.has_candidates or not (names := [element.name for element in elements.extendable]):
        return []
    if elements.is_expanded:
        resized = [element.name for element in elements.resized]
        findings = (
            (codes.PYPSA_RESULTS_USED, _EXPANDED, [name for name in names if name not in resized]),
            (codes.SAVED_CAPACITY_DIFFERS, _RESIZED, resized),
            (codes.SAVED_CAPACITY_DIFFERS, _REMOVED, [unit.name for unit in elements.extendable if unit.is_removed]),
        )
        return [code.counted(problem, subjects) for code, problem, subjects in findings if subjects]
    return [codes.NETWORK_NOT_EXPANDED.counted(_NOT_EXPANDED, names, codes.NETWORK_NOT_EXPANDED.remedy)]


def _with_first_slacks(grid: Grid) -> Grid:
    """Return the grid with one slack in each island. PyPSA's power flows take the first."""
    slacks = [unit for unit in grid.resources if unit.slack]
    further = {name for island in grid.islands for name in [unit.id for unit in slacks if unit.bus in island][1:]}
    units = tuple(replace(unit, slack=False) if unit.id in further else unit for unit in grid.resources)
    return replace(grid, resources=units) if further else grid


def _saved_mw(element: Element, factor: FloatArray) -> float | None:
    """Return the power in the first snapshot: the saved result, or else the set point."""
    for attribute in ("p0" if element.kind == "links" else "p", "p_set"):
        is_given = attribute == "p_set" or (element.name, attribute) in element.tables[0].series
        if is_given and np.isfinite(power := element.optional(attribute)[0]):
            return float(power * factor[0])
    return None


def _unique(name: str, prefix: str, *taken: Container[str]) -> str:
    """Return an id that is not taken. In PyPSA, elements of different kinds may share a name."""
    while any(name in names for names in taken):
        name = f"{prefix} {name}"
    return name
