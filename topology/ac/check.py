"""The AC check of dispatches: their voltages, loadings and losses in the whole grid, and a verdict.

Runs and studies in memory share it. It looks beyond the limits that the market promises.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from math import inf
from typing import Any, NamedTuple

from gridaccord_base.diagnostics import Diagnostic, records
from gridaccord_base.errors import GridAccordError
from gridaccord_base.text import count_of
from gridaccord_base.verdicts import Reason, finding_line, findings_json
from topology import codes
from topology.ac.newton import NoSolutionError
from topology.ac.outages import AcOutage, with_emergency_ratings
from topology.ac.power_flow import AcFlow, Dispatch, ac_flow
from topology.contingencies import monitored_branches
from topology.grid import Case, Grid, ReactiveData, VoltageBand
from topology.labels import Labels
from topology.units import W_PER_MW
from topology.varying import Values, is_off, varied_grid, varied_reactive

_TOLERANCE, _CURRENT_TOLERANCE = 1e-4, 1e-3
"""A voltage and a loading may exceed their limits by this much, per unit."""
_WIDEST_BAND_PU = 0.85, 1.15
"""No grid code allows a lasting voltage beyond this band. Within it, a guessed limit cannot fail a check."""
_INTERVALS = "[interval|intervals]"
_NO_VERDICT = "no verdict, because data is missing"
_GUESSES = (codes.REACTIVE_DATA_GUESSED.name, codes.VOLTAGE_DATA_UNMODELLED.name)
_METHOD = "ratings limit the current, {taps}, and the slack or the units that hold a voltage supply the losses"


class _BusRow(NamedTuple):
    bus: str
    voltage_pu: float
    min_voltage_pu: float
    max_voltage_pu: float
    supplied_mvar: float
    violated: bool


class _BranchRow(NamedTuple):
    branch: str
    from_bus: str
    to_bus: str
    flow_mw: float
    flow_mvar: float
    loss_mw: float
    apparent_mva: float
    loading: float | None
    violated: bool


class _OutageRow(NamedTuple):
    outage: str
    violated: bool
    description: str
    lowest_voltage_pu: float | None = None
    highest_voltage_pu: float | None = None
    highest_loading: float | None = None


_BUSES_PER_PROGRESS = 100_000
"""Power flows with this many buses in all take a few seconds."""
_OUTAGES_SHOWN = 5
_ELEMENTS_SHOWN = 3
_TOTALS = ("loss_mw", "lowest_voltage_pu", "highest_voltage_pu", "highest_loading")
COLUMNS = {
    "ac_intervals": ("converged", "problem", *_TOTALS, "violated_buses", "violated_branches", "doubtful_buses"),
    "ac_buses": _BusRow._fields,
    "ac_branches": _BranchRow._fields,
    "ac_outages": _OutageRow._fields,
}
"""The tables of the check, without the column of the interval."""
Rows = Mapping[str, Sequence[tuple[Any, ...]]]
"""The rows of one interval in each table."""


class AcCheck:
    """Checks the intervals of a case in order. `assumptions` has a line for each so far, and if it is a guess."""

    def __init__(self, case: Case, say: Callable[[str], None] = lambda _: None) -> None:
        """`say` gets the progress of long checks. Raises GridAccordError if the reactive data is unusable."""
        if case.reactive.error:
            raise GridAccordError(case.reactive.error)
        self._case = case
        self._say = say
        self._outage_flows = 0
        self._labels = Labels(case.grid)
        self.assumptions: dict[Diagnostic, bool] = {}
        self.tap_positions: dict[str, float] = {}
        """The tap changers that the market does not state, and that have left their saved positions."""

    def rows(
        self,
        values: Values,
        demand_mw: Mapping[str, float],
        closed: Container[str],
        dispatch: Dispatch,
        outages: Sequence[AcOutage] = (),
    ) -> Rows:
        """Solve an interval, given the values of its series, and its branches in service. Then solve `outages`."""
        grid = varied_grid(self._case.grid, values)
        data = varied_reactive(self._case.reactive, values, demand_mw)
        self.assumptions = self.assumptions or _assumptions(self._case, data)
        switched = replace(
            grid,
            branches=tuple(replace(branch, in_service=branch.id in closed) for branch in grid.branches),
            resources=tuple(unit for unit in grid.resources if not is_off(unit.id, values)),
        )
        stated = dispatch.tap_positions
        dispatch = dispatch._replace(tap_positions={**self.tap_positions, **stated})
        try:
            flow = ac_flow(switched, data, dispatch, self._note_guess)
        except NoSolutionError as error:
            return {table: [] for table in COLUMNS} | {"ac_intervals": [(False, str(error), *[None] * 7)]}
        self.tap_positions = {
            branch: position
            for branch, position in {**self.tap_positions, **flow.tap_positions}.items()
            if branch not in stated and position != data.taps[branch].position
        }
        buses = list(_bus_rows(data, flow))
        branches = list(_branch_rows(grid, flow))
        settled = dispatch._replace(tap_positions=flow.tap_positions)
        return {
            "ac_intervals": [(True, None, *_totals(buses, branches), sum(_is_doubtful(data, row) for row in buses))],
            "ac_buses": buses,
            "ac_branches": branches,
            "ac_outages": [*self._outage_rows(switched, data, settled, outages)] if outages else [],
        }

    def _outage_rows(
        self, grid: Grid, data: ReactiveData, dispatch: Dispatch, outages: Sequence[AcOutage]
    ) -> Iterator[_OutageRow]:
        """Solve the steady state after each outage. Emergency ratings and emergency limits of voltages apply."""
        rated = with_emergency_ratings(grid)
        for number, outage in enumerate(outages, start=1):
            self._outage_flows += 1
            if self._outage_flows % (1 + _BUSES_PER_PROGRESS // len(grid.buses)) == 0:
                self._say(
                    f"AC power flow {self._outage_flows:,}: outage {number:,} of {len(outages):,} in its interval"
                )
            name = outage.elements.id
            when = f"after the outage of {self._labels.outage(name)}"
            try:
                if outage.lacks_power:
                    raise NoSolutionError("The running units cannot pick up the lost power")
                flow = ac_flow(outage.grid_after(grid), data, outage.dispatch_after(dispatch), self._note_guess)
            except NoSolutionError as error:
                yield _OutageRow(name, True, f"{when}, the power flow has no solution ({error})")
                continue
            buses = list(_bus_rows(data, flow, data.emergency_bands))
            branches = list(_branch_rows(rated, flow))
            doubtful = {row.bus: row for row in buses if _is_doubtful(data, row)}
            broken = " and ".join(self._worst_violations([row for row in buses if row.bus not in doubtful], branches))
            doubts = [f"{text}, beyond a guessed limit" for text in self._worst_violations([*doubtful.values()], [])]
            finding = broken or "".join(doubts) or "all limits hold"
            yield _OutageRow(name, bool(broken), f"{when}, {finding}", *_totals(buses, branches)[1:4])

    def _worst_violations(self, buses: Sequence[_BusRow], branches: Sequence[_BranchRow]) -> Iterator[str]:
        if overloaded := [row for row in branches if row.violated]:
            line = max(overloaded, key=lambda row: row.loading or 0.0)
            load = f"{100 * line.loading:.1f} % of its emergency rating" if line.loading else "power, but is rated at 0"
            yield f"branch {self._labels.branch(line.branch, line.from_bus, line.to_bus)} carries {load}"
        if outside := [row for row in buses if row.violated]:
            bus = max(
                outside, key=lambda row: max(row.min_voltage_pu - row.voltage_pu, row.voltage_pu - row.max_voltage_pu)
            )
            yield f"bus {self._labels.bus(bus.bus)} has {bus.voltage_pu:.3f} pu"

    def _note_guess(self, guess: Diagnostic) -> None:
        self.assumptions.setdefault(guess, True)


class Violations:
    """The worst value of each bus and branch that has broken a limit in the intact grid."""

    def __init__(self) -> None:
        self._worst: dict[str, dict[str, tuple[float, str]]] = {"bus": {}, "branch": {}}

    def add(self, rows: Iterable[Mapping[str, Any]]) -> None:
        """Add violated rows of `ac_buses` or `ac_branches`."""
        for row in rows:
            if "bus" in row:
                kind = "bus"
                excess_pu = max(row["min_voltage_pu"] - row["voltage_pu"], row["voltage_pu"] - row["max_voltage_pu"])
                value = f"{row['voltage_pu']:.3f} pu"
            else:
                kind = "branch"
                excess_pu = (row["loading"] or inf) - 1
                value = f"{100 * row['loading']:.1f} %" if row["loading"] else "rated at 0"
            finding = round(excess_pu, 6), f"{kind} {row[kind]} ({value})"
            self._worst[kind][row[kind]] = max(finding, self._worst[kind].get(row[kind], finding))

    def named(self, kind: str) -> str:
        """Return the end of a finding, with the worst elements of the kind `bus` or `branch`."""
        texts = [text for _, text in sorted(self._worst[kind].values(), reverse=True)]
        more = f" and {len(texts) - _ELEMENTS_SHOWN} more" if len(texts) > _ELEMENTS_SHOWN else ""
        return f": {', '.join(texts[:_ELEMENTS_SHOWN])}{more}" if texts else ""


def summary(
    checked: Sequence[Mapping[str, Any]],
    hours: Mapping[datetime, float],
    assumptions: Mapping[str, bool] | Mapping[Diagnostic, bool],
    outages: Sequence[Mapping[str, Any]] = (),
    violations: Violations | None = None,
) -> dict[str, Any]:
    """Return the verdict, the totals and the findings in words, given the rows of `ac_intervals` and `ac_outages`."""
    solved = [row for row in checked if row["converged"] and row["interval"] in hours]
    failed = [row for row in checked if not row["converged"]]
    loss_mwh = sum(row["loss_mw"] * hours[row["interval"]] for row in solved) if solved else None
    known = {name: [row[name] for row in checked if row[name] is not None] for name in _TOTALS}
    low = min(known["lowest_voltage_pu"], default=None)
    high = max(known["highest_voltage_pu"], default=None)
    loading = max(known["highest_loading"], default=None)
    outside, overloaded = (sum(row[name] > 0 for row in solved) for name in ("violated_buses", "violated_branches"))
    broken = sum(map(_breaks_stated_voltage, solved))
    findings = [f"the power flow converged in {len(solved):,} of {count_of(len(hours), _INTERVALS)}"]
    if failed:
        problem = (
            f"it did NOT converge in {len(failed)}, first at {failed[0]['interval']:%Y-%m-%d %H:%M} UTC"
            f" ({failed[0]['problem']}): the grid may be unable to carry this dispatch, or reactive data is wrong"
        )
        findings.append(Reason(problem))
    if len(hours) > len(checked):
        unchecked = count_of(len(hours) - len(checked), "[interval is|intervals are] not checked")
        findings.append(Reason(f"{unchecked}; repeat `report --ac` when the run has ended"))
    violations = violations or Violations()
    if low is not None:
        where = f"{outside:,} of {count_of(len(solved), _INTERVALS)}{violations.named('bus')}"
        limits = "guessed" if outside and not broken else "their"
        finding = f"voltages are {low:.3f} to {high:.3f} pu, and outside {limits} limits in {where}"
        findings.append(Reason(finding) if outside else finding)
    if loading is not None:
        where = f"{overloaded:,} of {count_of(len(solved), _INTERVALS)}{violations.named('branch')}"
        finding = f"loadings reach {100 * loading:.1f} %, and are above a rating in {where}"
        findings.append(Reason(finding) if overloaded else finding)
    if solved:
        findings.append(f"losses are {loss_mwh:z,.3f} MWh{' in the intervals that converged' if failed else ''}")
    harmful = failed_outages(outages)
    count = len({row["outage"] for row in outages})
    solved_outages = count_of(count, "[outage|outages]")
    if outages:
        flows = count_of(len(outages), "power [flow|flows]")
        finding = f"a limit is broken after {len(harmful):,} of {solved_outages} ({flows})"
        findings.append(Reason(finding) if harmful else finding)
        ranked = [*harmful.values()]
        findings += [*map(Reason, ranked[:1]), *ranked[1:_OUTAGES_SHOWN]]
    guesses = [str(line) for line, is_guess in assumptions.items() if is_guess]
    is_clean = 0 < len(solved) == len(hours) and not broken and not overloaded and not harmful
    diagnostics = [_with_code(line, is_guess) for line, is_guess in assumptions.items()]
    passed = _passed(diagnostics) + ", and after each critical outage" * bool(outages)
    verdict = _NO_VERDICT if is_clean and guesses else passed if is_clean else "NOT passed"
    return {
        "within_limits": is_clean and not guesses,
        "verdict": verdict,
        "statement": verdict.replace("each critical outage", solved_outages),
        "guesses": guesses,
        "converged": len(solved),
        "not_converged": len(failed),
        "loss_mwh": loss_mwh,
        "lowest_voltage_pu": low,
        "highest_voltage_pu": high,
        "highest_loading": loading,
        "intact_fails": intact_fails(checked),
        "solved_outages": count,
        "failed_outages": [*harmful],
        **findings_json(findings),
        "assumptions": [*map(str, assumptions)],
        "diagnostics": records(diagnostics),
    }


def intact_fails(rows: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether any row of `ac_intervals` has no solution, or a broken limit."""
    return any(not row["converged"] or _breaks_stated_voltage(row) or row["violated_branches"] for row in rows)


def _breaks_stated_voltage(row: Mapping[str, Any]) -> bool:
    """The tables of earlier releases have no doubtful buses."""
    return bool(row["violated_buses"] > (row.get("doubtful_buses") or 0))


def failed_outages(rows: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    """Describe the worst interval of each outage that breaks a limit. Outages without a solution come first."""
    violated = (row for row in rows if row["violated"])
    ranked = sorted(violated, key=lambda row: (bool(row["lowest_voltage_pu"]), -round(row["highest_loading"] or 0, 6)))
    worst: dict[str, str] = {}
    for row in ranked:
        worst.setdefault(row["outage"], row["description"])
    return worst


def _passed(assumptions: Sequence[Diagnostic]) -> str:
    """Return the verdict of a check without a finding. It claims no more than the check has covered."""
    gaps = {assumption.code for assumption in assumptions}
    limits = "all stated limits" if codes.LOADING_NOT_CHECKED.name in gaps else "all limits"
    return f"within {limits}{' of the intact grid' if codes.OUTAGES_NOT_CHECKED.name in gaps else ''}"


def _with_code(assumption: str, is_guess: bool) -> Diagnostic:
    """A stored table of assumptions has only the text of each, and whether it is a guess."""
    if isinstance(assumption, Diagnostic):
        return assumption
    return (codes.REACTIVE_DATA_GUESSED if is_guess else codes.AC_ASSUMPTION)(assumption)


def _assumptions(case: Case, data: ReactiveData) -> dict[Diagnostic, bool]:
    """Return what the case leaves open, and whether each line is a guess."""
    method = _METHOD.format(taps="only taps with a controller move" if data.taps else "taps stay fixed")
    unapplied = map(codes.VOLTAGE_DATA_NOT_APPLIED, data.beside_model)
    gaps = data.assumptions(case.grid, case.table.of_element("rating"))
    assumptions = [*gaps, *unapplied, codes.AC_ASSUMPTION(method)]
    if case.grid.security:
        monitored = monitored_branches(case.grid)
        if unmonitored := [line.id for line in case.grid.branches if line.in_service and line.id not in monitored]:
            problem = "[branch is|branches are] not monitored, and may carry any flow after an outage"
            assumptions.append(codes.LOADING_NOT_CHECKED.counted(problem, unmonitored))
        scope = "the AC check covers only the intact grid and the secured outages"
        assumptions.append(codes.OUTAGES_NOT_CHECKED(scope, ["security"]))
    return {assumption: assumption.code in _GUESSES for assumption in assumptions}


def _is_doubtful(data: ReactiveData, row: _BusRow) -> bool:
    """Return whether a bus breaks only a guessed limit. For example, 400 kV are normal in a grid of 380 kV."""
    if not row.violated or not _WIDEST_BAND_PU[0] <= row.voltage_pu <= _WIDEST_BAND_PU[1]:
        return False
    has_minimum, has_maximum = data.states_limits(row.bus)
    is_stated = has_minimum if row.voltage_pu < row.min_voltage_pu else has_maximum
    return not is_stated and (row.min_voltage_pu, row.max_voltage_pu) == data.bus(row.bus)[2:]


def _bus_rows(
    data: ReactiveData, flow: AcFlow, emergency_bands: Mapping[str, VoltageBand] | None = None
) -> Iterator[_BusRow]:
    for bus, phasor in flow.voltage_pu.items():
        low, high = data.bus(bus).min_voltage_pu, data.bus(bus).max_voltage_pu
        if emergency_bands and (band := emergency_bands.get(bus)):
            low = min(low, band.min_voltage_pu)
            high = max(high, band.max_voltage_pu)
        is_within = low - _TOLERANCE <= abs(phasor) <= high + _TOLERANCE
        yield _BusRow(bus, abs(phasor), low, high, flow.supplied_mvar[bus], not is_within)


def _branch_rows(grid: Grid, flow: AcFlow) -> Iterator[_BranchRow]:
    for one in grid.with_nameplate_ratings().branches:
        if one.id in flow.entering_mva:
            near, far = flow.entering_mva[one.id]
            rating_mva = (one.reverse if one.reverse and near.real < 0 else one.ratings).normal_mw
            mva = max(abs(near), abs(far))
            current_mva = max(abs(near / flow.voltage_pu[one.from_bus]), abs(far / flow.voltage_pu[one.to_bus]))
            loading = current_mva / rating_mva if rating_mva else None
            violated = rating_mva is not None and current_mva > rating_mva * (1 + _CURRENT_TOLERANCE) + 1 / W_PER_MW
            ends = one.id, one.from_bus, one.to_bus
            yield _BranchRow(*ends, near.real, near.imag, (near + far).real, mva, loading, violated)


def _totals(buses: list[_BusRow], branches: list[_BranchRow]) -> tuple[float | None, ...]:
    return (
        sum(row.loss_mw for row in branches),
        min((row.voltage_pu for row in buses), default=None),
        max((row.voltage_pu for row in buses), default=None),
        max((row.loading for row in branches if row.loading is not None), default=None),
        sum(row.violated for row in buses),
        sum(row.violated for row in branches),
    )


def summary_lines(checked: Mapping[str, Any]) -> Iterator[str]:
    """Yield a `summary` as lines for a terminal."""
    yield f"{'AC check':<16} {checked['statement']}:"
    for line in checked["findings"]:
        yield finding_line("found", line, is_reason=line in checked.get("reasons", ()))
    for line in checked["assumptions"]:
        yield f"  {'guessed' if line in checked['guesses'] else 'assumed':<14} {line}"
