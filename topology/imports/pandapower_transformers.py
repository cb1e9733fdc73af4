"""Turns the nameplates of pandapower's transformers into branches.

A winding's voltage is a complex number here, so that a tap changer of any kind is one factor on it.
"""

from __future__ import annotations

import cmath
import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from topology.errors import GridError
from topology.grid import Branch, Bus, Ratings, TapChanger
from topology.imports.draft import BASE_MVA
from topology.imports.pandapower_tables import Element

SIDES = ("hv", "mv", "lv")


def at_its_tap(row: Element, characteristics: Iterable[Element]) -> Element:
    """Return a transformer with the values that a table gives for its tap position, if it has such a table."""
    if row.cells.get("tap_dependent_impedance"):
        raise row.error("its impedance follows a spline", "give it a trafo_characteristic_table in pandapower 3")
    if not row.cells.get("tap_dependency_table"):
        return row
    wanted = row.text("id_characteristic_table"), row.text("tap_pos")
    for step in characteristics:
        if (step.text("id_characteristic"), step.text("step")) == wanted:
            return replace(row, cells={**row.cells, **step.cells})
    raise row.error("its tap position is not in trafo_characteristic_table", "add the step")


def two_windings(row: Element, high: Bus, low: Bus) -> tuple[Branch, complex]:
    """Return the branch, and the admittance of its core per unit."""
    high_kv, low_kv = (row.positive(f"vn_{side}_kv") * _tap_factor(row, side) for side in ("hv", "lv"))
    rated_mva = row.positive("sn_mva")
    impedance = _with_core(row, _short_circuit(row, "") / rated_mva, rated_mva) / row.positive("parallel", 1)
    branch = _branch(row.id, (high, low), (high_kv, low_kv), impedance, row.number("shift_degree", 0))
    core_pu = _core_mva(row, rated_mva) * row.number("parallel", 1) / BASE_MVA * abs(low.base_kv / low_kv) ** 2
    return replace(
        branch, ratings=Ratings(row.rating_mw(rated_mva)), nameplate_mva=row.nameplate_mva(rated_mva)
    ), core_pu


def three_windings(row: Element, buses: Mapping[str, Bus], star: Bus) -> Iterator[tuple[Branch, complex]]:
    """Yield a branch between each of these sides and the star point, and the admittance of its core per unit."""
    rated_mva = {side: row.positive(f"sn_{side}_mva") for side in SIDES}
    following = dict(zip(SIDES, (*SIDES[1:], SIDES[0]), strict=True))
    # Each short-circuit voltage is measured between a side and the following one, at the lower of their ratings.
    pairs = {one: _short_circuit(row, f"_{one}") / min(rated_mva[one], rated_mva[following[one]]) for one in SIDES}
    for side, bus in buses.items():
        impedance = sum(pairs.values()) / 2 - pairs[following[side]]
        core_mva = 0j
        if side == row.text("loss_side", "hv"):
            impedance, core_mva = _with_core(row, impedance, rated_mva[side]), _core_mva(row, rated_mva[side])
        factor, outer_kv, inner_kv = _tap_factor(row, side), row.positive(f"vn_{side}_kv"), row.positive("vn_hv_kv")
        is_inside = row.cells.get("tap_at_star_point")
        outer, inner = (outer_kv, inner_kv / factor) if is_inside else (outer_kv * factor, inner_kv)
        ends, voltages = ((bus, star), (outer, inner)) if side == "hv" else ((star, bus), (inner, outer))
        branch = _branch(f"{row.id}:{side}", ends, voltages, impedance, row.number(f"shift_{side}_degree", 0))
        core_pu = core_mva / BASE_MVA * abs(ends[1].base_kv / voltages[1]) ** 2
        branch = replace(branch, nameplate_mva=row.nameplate_mva(rated_mva[side]))
        yield replace(branch, ratings=Ratings(row.rating_mw(rated_mva[side])), outage_group=row.id), core_pu


def with_shift_range(branch: Branch, row: Element, characteristics: Iterable[Element]) -> Branch:
    """Return a winding with the phase shifts between the ends of its tap changer, if these are known and differ."""
    side = row.text("tap_side")
    if row.kind == "trafo3w" and branch.id != f"{row.id}:{side}":
        return branch
    try:
        taps = (replace(row, cells={**row.cells, "tap_pos": row.number(f"tap_{at}")}) for at in ("pos", "min", "max"))
        factors = [_tap_factor(at_its_tap(tap, characteristics), side) for tap in taps]
    except GridError:
        return branch
    sign = 1 if side == "hv" else -1
    shifts_deg = [
        branch.shift_deg + sign * round(math.degrees(cmath.phase(factor / factors[0])), 9) for factor in factors
    ]
    if min(shifts_deg) == max(shifts_deg):
        return branch
    return replace(branch, shift_min_deg=min(shifts_deg), shift_max_deg=max(shifts_deg))


def tap_changer(row: Element, held_side: str, low_pu: float, high_pu: float) -> tuple[str, TapChanger]:
    """Return the id of the tapped branch, and its changer. Raises ValueError unless it has equal steps of the ratio."""
    side = row.text("tap_side")
    is_indirect = row.kind == "trafo3w" and (row.cells.get("tap_at_star_point") or side not in ("hv", held_side))
    if side not in SIDES or is_indirect or row.cells.get("tap_dependency_table"):
        raise ValueError("the tap changer is no ideal transformer at a bus")
    position = row.number("tap_pos", row.number("tap_neutral"))
    step = _changer(replace(row, cells={**row.cells, "tap_pos": position + 1}), "tap") / _changer(row, "tap") - 1
    if not cmath.isclose(step, step.real):
        raise ValueError("the tap changer shifts the phase")
    limits = row.number("tap_min"), row.number("tap_max")
    changer = TapChanger(
        row.text(f"{held_side}_bus"), low_pu, high_pu, round(step.real, 12), *limits, position, side != "hv"
    )
    return row.id if row.kind == "trafo" else f"{row.id}:{side}", changer


def _short_circuit(row: Element, side: str) -> complex:
    whole, real = row.number(f"vk{side}_percent") / 100, row.number(f"vkr{side}_percent", 0) / 100
    if abs(real) > abs(whole):
        raise row.error(f"vkr{side}_percent is above vk{side}_percent", "correct them")
    return complex(real, math.copysign(math.sqrt(whole**2 - real**2), whole))


def _core_mva(row: Element, rated_mva: float) -> complex:
    """Return the admittance of a transformer's core, on a base of 1 MVA."""
    loss_mw, idle_mva = row.number("pfe_kw", 0) / 1000, row.number("i0_percent", 0) / 100 * rated_mva
    return complex(loss_mw, -math.sqrt(max(idle_mva**2 - loss_mw**2, 0)))


def _with_core(row: Element, impedance: complex, rated_mva: float) -> complex:
    """Return the series impedance of the pi circuit that equals the transformer's T circuit, on a base of 1 MVA."""
    admittance = _core_mva(row, rated_mva)
    shares = [row.number(f"leakage_{part}_ratio_hv", 0.5) for part in ("resistance", "reactance")]
    before = complex(impedance.real * shares[0], impedance.imag * shares[1])
    return impedance + before * (impedance - before) * admittance


def _tap_factor(row: Element, side: str) -> complex:
    return math.prod((_changer(row, tap) for tap in ("tap", "tap2") if row.text(f"{tap}_side") == side), start=1 + 0j)


def _changer(row: Element, tap: str) -> complex:
    if row.cells.get(f"{tap}_dependency_table"):
        return cmath.rect(row.positive("voltage_ratio"), math.radians(row.number("angle_deg", 0)))
    if not {f"{tap}_pos", f"{tap}_neutral"} <= row.cells.keys():
        return 1
    steps = row.number(f"{tap}_pos") - row.number(f"{tap}_neutral")
    change = steps * row.number(f"{tap}_step_percent", 0) / 100
    angle = math.radians(row.number(f"{tap}_step_degree", 0))
    if f"{tap}_changer_type" in row.columns:
        kind = row.text(f"{tap}_changer_type")
    else:
        kind = "Ideal" if row.cells.get(f"{tap}_phase_shifter") else "Ratio"
    if kind == "Ideal":
        return cmath.rect(1, steps * angle if angle else 2 * math.asin(change / 2))
    return 1 + cmath.rect(change, angle) if kind in ("Ratio", "Symmetrical") else 1


def _branch(
    name: str, ends: tuple[Bus, Bus], windings_kv: tuple[complex, complex], impedance: complex, shift_deg: float
) -> Branch:
    """Return a branch. `impedance` is per unit on 1 MVA and the voltage of the second winding."""
    first, second = (winding_kv / bus.base_kv for winding_kv, bus in zip(windings_kv, ends, strict=True))
    tap, angle = cmath.polar(first / second)
    impedance *= BASE_MVA * abs(second) ** 2
    shift_deg += math.degrees(angle)
    return Branch(name, ends[0].id, ends[1].id, impedance.real, impedance.imag, tap, shift_deg, transformer=True)
