"""Notes payments that follow the rules, but that their payers would not expect. Studies and runs share these."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import partial

import numpy as np

from coordinator.market.curved_losses import PER_MWH, loss_error
from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from coordinator.market.sites import values_at_sites
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.result import Priced
from gridaccord.simulation.book import Columns
from gridaccord.simulation.commitment import Uplift
from gridaccord.simulation.incidents.facts import ClearedInterval
from gridaccord.simulation.incidents.log import Kind
from gridaccord.simulation.incidents.monitor import Monitor
from topology.arrays import FloatArray, to_whole
from topology.dc import RESISTANCE_BITS
from topology.units import W_PER_MW

_CENT = 0.01
_TOLERATED_SHARE_OF_GAIN = 0.05
_SURPLUS_TOLERANCE = 0.2
"""With true marginal losses, prices collect twice the cost of losses. The surplus may miss that cost by this share."""


def note_uplift(monitor: Monitor, cleared: ClearedInterval, days: Sequence[Uplift]) -> None:
    """Note the uplift that exceeds its payers' energy bill or lowers a store's gain, with its day's last interval."""
    for uplift in (uplift for uplift in days if uplift.amount > max(uplift.energy_bill, 0) + _CENT):
        causes = {
            "consumers cover the losses of {}": [*map(monitor.shown, uplift.units)],
            "their energy costs {}": [f"{uplift.energy_bill:,.2f} in region {uplift.region}"],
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


def note_loss_error(monitor: Monitor, cleared: ClearedInterval, losses: Losses, flow_w: FloatArray) -> None:
    """Note prices that miss the optimum with true losses, or that may belong to one of several optima."""
    lmp = np.nan_to_num(cleared.lmp)
    error = loss_error(losses, to_whole(flow_w), lmp[: len(losses.zone)] * PER_MWH, monitor.roster.rules)
    bus_ids = cleared.network.bus_ids
    if error.misses_prices and (amount := error.payment_per_h * cleared.interval.hours) > _CENT:
        cause = "the market has ended before its losses converged, or its groups lack protocol version 10"
        monitor.log.add(Kind.LOSS_PRICE, cleared.interval, {bus_ids[error.bus]: amount}, {cause: []})
    if not error.concavity:
        return
    steps = Columns.of(cleared.offers, monitor.roster.rules)
    site = cleared.site[steps.owner[steps.width_w > 0]]
    margin = steps.price_per_mwh[steps.width_w > 0] - values_at_sites(cleared.network, lmp)[site]
    if error.allows_other_optima(site, margin, len(cleared.network.link_ids), cleared.power_w.clip(min=0).sum()):
        cause = "losses earn money where prices are negative"
        monitor.log.add(Kind.LOSS_OPTIMA, cleared.interval, {bus_ids[lmp.argmin()]: abs(lmp.min())}, {cause: []})


def note_loss_prices(monitor: Monitor, cleared: ClearedInterval, losses: Losses, flow_w: FloatArray) -> None:
    """Note the zones whose surplus from losses does not fit their flows. Results before protocol version 8 get this."""
    worth_per_w = _loss_prices(losses) / W_PER_MW * cleared.interval.hours
    whole_flow_w = np.rint(flow_w).astype(np.int64)
    cost = worth_per_w * losses.gross_w(whole_flow_w)
    error = np.abs(worth_per_w * (losses.limit_w - losses.true_surplus_w(whole_flow_w)))
    cause = "a linear market jumps between offers that differ by less than their marginal losses, or finds a limit late"
    _note_zones(monitor, cleared, losses, Kind.LOSS_PRICE, error * (error > _SURPLUS_TOLERANCE * np.abs(cost)), cause)


def _note_zones(
    monitor: Monitor, cleared: ClearedInterval, losses: Losses, kind: Kind, amounts: FloatArray, cause: str
) -> None:
    zones = np.flatnonzero(amounts > _CENT)
    sizes = {cleared.network.bus_ids[np.argmax(losses.zone == zone)]: amounts.item(zone) for zone in zones}
    monitor.log.add(kind, cleared.interval, sizes, {cause: []})


def note_losses(
    monitor: Monitor,
    cleared: ClearedInterval,
    losses: Losses,
    flow_w: FloatArray,
    refund: float,
    of_positions: FloatArray | float = 0.0,
) -> None:
    """Like `note_loss_prices`, for ledgers from before protocol version 6. Their `refund` may miss the surplus.

    `of_positions` is the `surplus_of_positions`.
    """
    note_loss_prices(monitor, cleared, losses, flow_w)
    note = partial(_note_zones, monitor, cleared, losses)
    worth_per_w = _loss_prices(losses) / W_PER_MW * cleared.interval.hours
    surplus = worth_per_w * losses.limit_w
    is_kept = np.zeros(len(losses), np.bool_)
    if np.maximum(surplus, 0).sum() > refund + _CENT:
        consumers = cleared.site[(cleared.power_w < 0) & (cleared.site < len(losses.zone))]
        is_kept = ~np.isin(np.arange(len(losses)), losses.zone[consumers])
    is_negative = worth_per_w < 0
    in_rent = surplus * (is_kept | is_negative) + of_positions
    differs = np.abs(in_rent) > _SURPLUS_TOLERANCE * np.abs(surplus)
    # If prices are negative only behind a full line, the deficit is small beside its rent.
    is_all_negative = np.nanmax(cleared.lmp) < 0
    for cause, zones in {
        "at negative prices, nothing is refunded, and marginal losses leave a deficit": is_negative & is_all_negative,
        "the region has no consumers to refund": is_kept & ~is_negative,
        "the refund follows real time, but positions have paid for other losses, or at other prices": (
            differs & ~is_kept & ~is_negative
        ),
    }.items():
        note(Kind.LOSS_SURPLUS, in_rent * zones, cause)
        note(Kind.LOSS_DEFICIT, -in_rent * zones, cause)


def surplus_of_positions(
    cleared: ClearedInterval, losses: Losses, region_of_bus: Sequence[str], days: Iterable[tuple[int, Priced]]
) -> FloatArray:
    """Return what positions add to each zone's surplus from losses. `days` has the start and result of each region.

    They pay marginal losses at day-ahead prices, and get them back at the prices and slopes of real time.
    """
    sold: dict[tuple[str, str], tuple[int, float]] = {}
    for start_s, priced in days:
        number = (cleared.interval.start_s - start_s) // priced.duration_s
        ahead = priced.terms.intervals[number]
        rows = priced.terms.networks[ahead.network].rows
        price_of = {row.name: -price / MICRO for row, price in zip(rows, ahead.row_prices, strict=True)}
        # A run's verification reports a malformed entry.
        for one in (one for one in priced.loss_flows if number < len(one.flow_w)):
            sold[priced.book.region, one.line] = one.flow_w[number], price_of.get(one.row, 0.0)
    ends = zip(losses.ends.bus.tolist(), losses.ends.line.tolist(), strict=True)
    places = [(region_of_bus[bus], cleared.network.branch_ids[line]) for bus, line in ends]
    own_ends = Counter(places)
    summed_w, ahead_price = np.array([sold.get(place, (0, 0.0)) for place in places]).reshape(-1, 2).T
    sold_w = summed_w / [own_ends[place] for place in places]
    per_w = from_fixed(losses.ends.resistance, RESISTANCE_BITS)
    loss_w = per_w * sold_w**2 / 2
    bought_back = _loss_prices(losses)[losses.zone_of_end] * (per_w * losses.around_w * sold_w - loss_w)
    per_h = np.bincount(losses.zone_of_end, ahead_price * loss_w - bought_back, len(losses)) / W_PER_MW
    return np.asarray(per_h * cleared.interval.hours)


def _loss_prices(losses: Losses) -> FloatArray:
    """Return what a lost MWh costs in each zone."""
    return -from_fixed(losses.shadow_price, PRICE_BITS) / MICRO


def note_missing_reserve(monitor: Monitor, cleared: ClearedInterval, missing_w: Mapping[str, int]) -> None:
    """Note the awards that their holders could not deliver."""
    sizes = {monitor.shown(name): power_w / W_PER_MW for name, power_w in missing_w.items() if power_w}
    cause = "their holders offer too little power in real time, and are not paid for this part"
    monitor.log.add(Kind.RESERVE, cleared.interval, sizes, {cause: []})


def deficits(cleared: ClearedInterval, rents: Mapping[str, float], loss_refund: float) -> dict[str, float]:
    """Return the deficit of each region that has one. Rounding, and other losses than a day ahead, do not count."""
    rounding = TOLERANCE_W / W_PER_MW * cleared.interval.hours * np.abs(np.nan_to_num(cleared.lmp)).max()
    return {region: -rent for region, rent in rents.items() if -rent > abs(loss_refund) + rounding + _CENT}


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
