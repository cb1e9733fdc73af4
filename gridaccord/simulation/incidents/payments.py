"""Notes payments that follow the rules, but that their payers would not expect. Studies and runs share these."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from coordinator.commitment.pricing.blocks import TOLERANCE_W
from gridaccord.simulation.commitment import Uplift
from gridaccord.simulation.incidents.facts import ClearedInterval
from gridaccord.simulation.incidents.log import Kind
from gridaccord.simulation.incidents.monitor import Monitor
from topology.units import W_PER_MW

_CENT = 0.01


def note_uplift(monitor: Monitor, cleared: ClearedInterval, days: Sequence[Uplift]) -> None:
    """Note the uplift that exceeds its payers' energy bill, with the last interval of its day."""
    for uplift in (uplift for uplift in days if uplift.amount > max(uplift.energy_bill, 0) + _CENT):
        causes = {
            "a region's own consumers cover the losses of {}": [*map(monitor.shown, uplift.units)],
            "their energy costs {}": [f"{uplift.energy_bill:,.2f} in {uplift.region}"],
        }
        monitor.log.add(Kind.UPLIFT, cleared.interval, {uplift.region: uplift.amount}, causes)


def note_missing_reserve(monitor: Monitor, cleared: ClearedInterval, missing_w: Mapping[str, int]) -> None:
    """Note the awards that their holders could not deliver."""
    sizes = {monitor.shown(name): power_w / W_PER_MW for name, power_w in missing_w.items() if power_w}
    cause = "their holders offer too little power in real time, and are not paid for this part"
    monitor.log.add(Kind.RESERVE, cleared.interval, sizes, {cause: []})


def deficits(cleared: ClearedInterval, rents: Mapping[str, float], loss_refund: float) -> dict[str, float]:
    """Return the deficit of each region that has one. Rounding, and other losses than a day ahead, do not count."""
    rounding = TOLERANCE_W / W_PER_MW * cleared.interval.hours * np.abs(np.nan_to_num(cleared.lmp)).max()
    return {region: -rent for region, rent in rents.items() if -rent > loss_refund + rounding + _CENT}


def note_deficits(
    monitor: Monitor, cleared: ClearedInterval, amounts: Mapping[str, float], covered: Sequence[str] = ()
) -> None:
    """Note the deficits of an interval with two stages. `covered` says who has covered them on chains."""
    causes: dict[str, Sequence[str]] = {
        "positions are bought back for more than the lines earn, as after the loss of a line's capacity": [],
        "on chains, a region's owners cover by their energy what its earlier surplus does not": [],
    }
    monitor.log.add(
        Kind.DEFICIT, cleared.interval, dict(amounts), causes | ({"they have paid {}": covered} if covered else {})
    )
