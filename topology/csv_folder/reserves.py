"""The files of `commitment` that say which reserves the day-ahead market buys, and who offers them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topology.csv_folder.layout import Layout
from topology.csv_folder.rows import Row
from topology.grid import ELECTRICITY, RESERVE, Case, ReserveOffer, ReserveRow, load_name

RESERVES, OFFERS = "reserves.csv", "reserve_offers.csv"
RESERVE_LAYOUTS = {
    RESERVES: Layout(("id", "direction", "required_mw", "area", "unit"), frozenset({"id"})),
    OFFERS: Layout(ReserveOffer._fields, frozenset({"id"})),
}
LARGEST = 1e9
_UP, _DOWN = "up", "down"


def reserves_of(rows: Sequence[Row], case: Case) -> tuple[ReserveRow, ...]:
    """Return the reserves of a case, with those of these rows in their place. Raises GridError."""
    found: dict[str, ReserveRow] = {}
    areas, first_values = {bus.area for bus in case.grid.buses}, dict[tuple[str, str], object]()
    for row in rows:
        name = row.text("id")
        direction = row.choice("direction", (_UP, _DOWN)) if row.text("direction", "") else None
        for column, value in (("direction", direction), ("required_mw", _amount(row, "required_mw"))):
            if value is not None and first_values.setdefault((name, column), value) != value:
                raise row.error(f"the rows of reserve {name} differ in {column}", "give it once, or the same in each")
        known = found.get(name, ReserveRow(name))
        found[name] = one = ReserveRow(
            name,
            known.is_down or direction == _DOWN,
            _amount(row, "required_mw") or known.required_mw,
            (*known.areas, row.known("area", areas)) if row.text("area", "") else known.areas,
            (*known.units, _holder(row, "unit", case)) if row.text("unit", "") else known.units,
        )
        if name == RESERVE[1] and (one.is_down or one.areas or one.units):
            raise row.error(f"{name} is the upward reserve of the whole grid", "give this reserve another id")
    return tuple(({one.id: one for one in case.commitment.reserves} | found).values())


def offers_of(rows: Sequence[Row], case: Case) -> tuple[ReserveOffer, ...]:
    """Return the offers of reserve of a case, with those of these rows in their place. Raises GridError."""
    found: dict[str, ReserveOffer] = {}
    for row in rows:
        if (name := _holder(row, "id", case)) in found:
            raise row.error(f"{name} is given twice", "keep one of the two rows")
        prices = (_amount(row, column) or 0.0 for column in ("up_price", "down_price"))
        found[name] = ReserveOffer(name, _amount(row, "up_mw"), _amount(row, "down_mw"), *prices)
    return tuple(({one.id: one for one in case.commitment.reserve_offers} | found).values())


def _holder(row: Row, column: str, case: Case) -> str:
    bus_of = {load_name(one.id): one.id for one in case.grid.buses} | {one.id: one.bus for one in case.stores}
    bus_of |= {one.id: one.bus for one in case.grid.resources}
    bus = bus_of[name := row.known(column, bus_of)]
    if bus not in case.grid.bus_position or case.grid.carrier_of[bus] != ELECTRICITY:
        raise row.error(
            f"{name} is a converter, or has another carrier than electricity", "it holds no reserve; remove it"
        )
    return name


def _amount(row: Row, column: str) -> float | None:
    value = row.optional(column)
    if value is not None and not 0 <= value <= LARGEST:
        raise row.error(f"{column} is {value:g}", f"give 0 to {LARGEST:,.0f}")
    return value


def reserve_rows(reserves: Sequence[ReserveRow]) -> Iterator[Sequence[str | float | None]]:
    """Yield the rows of `reserves.csv`: one for each area and unit."""
    for one in reserves:
        members = [*((area, None) for area in one.areas), *((None, unit) for unit in one.units)]
        for member in members or [(None, None)]:
            yield one.id, _DOWN if one.is_down else _UP, one.required_mw, *member
