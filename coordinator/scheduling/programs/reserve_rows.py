"""The awards and requirements of reserves in the program that decides which units run. Power is in MW."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.scheduling.disclosure import Disclosure
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Unit
from coordinator.scheduling.programs.formulation import Formulation, Terms, times
from coordinator.scheduling.programs.store_rows import StoreColumns
from coordinator.scheduling.programs.unit_rows import UnitColumns
from coordinator.scheduling.reserves import Side

AwardTerms = tuple[Terms, Terms]
"""The upward and the downward award. Each has one column or none."""


def add_awards(
    program: Formulation,
    disclosure: Disclosure,
    units: Sequence[UnitColumns],
    stores: StoreColumns,
    step_columns: Sequence[Sequence[int]],
) -> dict[int, list[AwardTerms]]:
    """Add the awards of a region's holders. Return them by the holder's number, and by interval."""
    of_holders: dict[int, list[AwardTerms]] = {}
    assets, hours = disclosure.assets, disclosure.assets.duration_s / SECONDS_PER_HOUR
    for name, sides in disclosure.reserves.sides().items() if disclosure.reserves else ():
        place = int(name)
        for number, period in enumerate(disclosure.periods):
            if place < len(units):
                awards = awards_of_unit(program, assets.units[place], units[place], number, sides)
            elif (store := place - len(units)) < len(assets.stores):
                awards = awards_of_store(program, stores, store, number, sides, assets.stores[store].at(number).min_wh)
            else:
                steps = zip(period.steps, step_columns[number], strict=True)
                own = [(column, width_w) for (site, width_w, _), column in steps if site == store - len(assets.stores)]
                awards = awards_within(program, [(column, 1) for column, _ in own], 0, sum(w for _, w in own), sides)
            for side, award in zip(sides, awards, strict=True):
                for column, _ in award:
                    program.add_cost(column, side.price * hours * period.weight / MILLION)
            of_holders.setdefault(place, []).append(awards)
    return of_holders


def _award(program: Formulation, side: Side) -> Terms:
    return [(program.column(0, side.most_w / MILLION), 1)] if side.most_w else []


def awards_within(program: Formulation, power: Terms, low_w: int, high_w: int, sides: tuple[Side, Side]) -> AwardTerms:
    up, down = (_award(program, side) for side in sides)
    if up:
        program.row([*power, *up], high=high_w / MILLION)
    if down:
        program.row([*power, *times(-1, down)], low=low_w / MILLION)
    return up, down


def awards_of_unit(
    program: Formulation, unit: Unit, columns: UnitColumns, number: int, sides: tuple[Side, Side]
) -> AwardTerms:
    output = unit.output(number)
    if output is None or not columns.most[number] or output.min_w == output.max_w:
        return [], []
    on, power, range_w = columns.on[number], columns.power[number], output.max_w - output.min_w
    up: Terms = [(columns.reserve[number], 1)] if sides[0].most_w else []
    if up and sides[0].most_w < min(unit.max_reserve_w, range_w):
        program.row(up, high=sides[0].most_w / MILLION)
    if down := _award(program, sides[1]):
        lowest = [*power, *times(-1, down)]
        program.row([*lowest, (on, -output.min_w / MILLION)], low=0)
        before = unit.output(number - 1) if number else None
        if before and unit.ramp_down_w < before.max_w - output.min_w:
            fall = [*columns.power[number - 1], *times(-1, lowest)]
            fall.append((on, (before.max_w - unit.ramp_down_w) / MILLION))
            program.row(fall, high=before.max_w / MILLION, is_lazy=True)
        elif not number and unit.before.on and unit.before.power_w:
            program.row([*lowest, (on, min(unit.ramp_down_w - unit.before.power_w[1], 0) / MILLION)], low=0)
    return up, down


def awards_of_store(
    program: Formulation, stores: StoreColumns, place: int, number: int, sides: tuple[Side, Side], least_wh: float
) -> AwardTerms:
    if stores.limits.burns_fuel[number, place]:
        return [], []
    up, down = (_award(program, side) for side in sides)
    for award, is_down in ((up, False), (down, True)):
        limits = stores.room_for_reserve(number, place, least_wh, is_down=is_down) if award else []
        # A reservoir makes room by spilling.
        for terms, most_mw in limits[:1] if is_down and stores.limits.used_wh[:, place].min() < 0 else limits:
            program.row([*terms, *award], high=most_mw)
    return up, down
