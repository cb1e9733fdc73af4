"""Reads the fixed zonal reserves of a case file, `mpc.reserves` (MATPOWER manual, section 7.6.1)."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from topology.arrays import FloatArray
from topology.csv_folder.reserves import LARGEST
from topology.errors import GridError
from topology.grid import Grid, ReserveOffer, ReserveRow
from topology.matpower.tables import RESERVE_FIELDS, Table


def read_reserves(
    numbers: Mapping[str, FloatArray], gen: Table, grid: Grid
) -> tuple[tuple[ReserveRow, ...], tuple[ReserveOffer, ...]]:
    """Return a reserve for each zone, and the offers of their units. Raises GridError."""
    given = {name.removeprefix("reserves."): numbers[name] for name in RESERVE_FIELDS if name in numbers}
    if not given:
        return (), ()

    def field(name: str, sizes: tuple[int, ...] = (), default: FloatArray | None = None) -> FloatArray:
        values = given.get(name, default)
        if values is None:
            raise GridError(gen.source, f"mpc.reserves.{name}", "is missing", "add it, or remove mpc.reserves")
        if sizes and values.size not in sizes:
            remedy = f"give {' or '.join(map(str, dict.fromkeys(sizes)))}"
            raise GridError(gen.source, f"mpc.reserves.{name}", f"has {values.size} values", remedy)
        if not ((values >= 0) & ((values <= LARGEST) | (name == "qty"))).all():
            raise GridError(gen.source, f"mpc.reserves.{name}", "has a wrong value", f"give 0 to {LARGEST:,.0f}")
        return values.ravel()

    required_mw = field("req")
    zones = field("zones", (len(required_mw) * len(gen),), None if required_mw.size > 1 else np.ones(len(gen)))
    if "zones" in given and len(given["zones"]) != len(required_mw):
        raise GridError(gen.source, "mpc.reserves.zones", "has the wrong shape", "give a row for each value of req")
    belongs = zones.reshape(len(required_mw), len(gen)) != 0
    rows = np.flatnonzero(belongs.any(axis=0))
    prices, most_mw = (
        values[rows] if len(values) == len(gen) else values
        for name, default in (("cost", None), ("qty", np.full(len(gen), np.inf)))
        for values in [field(name, (len(gen), len(rows)), default)]
    )
    ramps_mw, kept = gen.optional("RAMP_10"), {unit.id for unit in grid.resources}
    offers = (
        ReserveOffer(f"gen{row + 1}", up_mw if up_mw <= LARGEST else None, None, price)
        for row, price, offered_mw in zip(rows.tolist(), prices.tolist(), most_mw.tolist(), strict=True)
        for up_mw in [min(offered_mw, abs(ramps_mw[row] or np.inf))]
    )
    reserves = []
    for number, (least_mw, own) in enumerate(zip(required_mw.tolist(), belongs, strict=True), start=1):
        units = tuple(name for row in np.flatnonzero(own) if (name := f"gen{row + 1}") in kept)
        if not units:
            raise GridError(gen.source, f"mpc.reserves.zones row {number}", "has no generator", "add one, or remove it")
        reserves.append(ReserveRow(f"zone{number}", False, least_mw, (), units))
    return tuple(reserves), tuple(one for one in offers if one.id in kept)
