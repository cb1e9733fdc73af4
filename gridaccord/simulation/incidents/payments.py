"""Notes payments that follow the rules, but that their payers would not expect. Studies and runs share these."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from coordinator.commitment.pricing.blocks import TOLERANCE_W
from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from gridaccord.simulation.commitment import Uplift
from gridaccord.simulation.incidents.facts import ClearedInterval
from gridaccord.simulation.incidents.log import Kind
from gridaccord.simulation.incidents.monitor import Monitor
from topology.arrays import FloatArray
from topology.units import W_PER_MW

_CENT = 0.01
_TOLERATED_SHARE_OF_GAIN = 0.05
_SURPLUS_TOLERANCE = 0.2
"""With true marginal losses, prices collect twice the cost of losses. The surplus may miss that cost by this share."""


def note_uplift(monitor: Monitor, cleared: ClearedInterval, days: Sequence[Uplift]) -> None:
    """Note the uplift that exceeds its payers' energy bill or lowers a store's gain, with its day's last interval."""
    for uplift in (uplift for uplift in days if uplift.amount > max(uplift.energy_bill, 0) + _CENT):
        causes = {
            "a region's own consumers cover the losses of {}": [*map(monitor.shown, uplift.units)],
            "their energy costs {}": [f"{uplift.energy_bill:,.2f} in {uplift.region}"],
        }
        monitor.log.add(Kind.UPLIFT, cleared.interval, {uplift.region: uplift.amount}, causes)
    shares = {
        monitor.shown(name): share
        for uplift in days
        for name, (share, gain) in uplift.traders.items()
        # A store that has spent much more than it has earned keeps that energy for a later day.
        if monitor.is_store(name) and share > _TOLERATED_SHARE_OF_GAIN * abs(gain) + _CENT
    }
    cause = "a store pays a share for the energy that it charges, and its plan does not expect that"
    monitor.log.add(Kind.STORE_UPLIFT, cleared.interval, shares, {cause: []})


def note_losses(monitor: Monitor, cleared: ClearedInterval, losses: Losses, flow_w: FloatArray, refund: float) -> None:
    """Note the zones whose surplus from losses does not fit their flows, or is not in the `refund` of all regions."""
    worth_per_w = -from_fixed(losses.shadow_price, PRICE_BITS) / MICRO / W_PER_MW * cleared.interval.hours
    cost = worth_per_w * losses.true_w(np.rint(flow_w).astype(np.int64))
    surplus = worth_per_w * losses.limit_w

    def by_bus(amounts: FloatArray) -> dict[str, float]:
        zones = np.flatnonzero(amounts > _CENT)
        return {cleared.network.bus_ids[np.argmax(losses.zone == zone)]: amounts.item(zone) for zone in zones}

    error = np.abs(surplus - cost)
    cause = "a linear market jumps between offers that differ by less than their marginal losses, or finds a limit late"
    sizes = by_bus(error * (error > _SURPLUS_TOLERANCE * np.abs(cost)))
    monitor.log.add(Kind.LOSS_PRICE, cleared.interval, sizes, {cause: []})
    if np.maximum(surplus, 0).sum() > refund + _CENT:
        consumers = cleared.site[(cleared.power_w < 0) & (cleared.site < len(losses.zone))]
        sizes = by_bus(surplus * ~np.isin(np.arange(len(losses)), losses.zone[consumers]))
        monitor.log.add(Kind.LOSS_SURPLUS, cleared.interval, sizes, {"the region has no consumers to refund": []})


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
