"""Checks the schedules of all stores against their power and their energy, with or without a day-ahead plan.

A store may still lack energy, because the market could not charge it. Like shed demand, that is no failure: the
report counts it, and warns of it.
"""

from __future__ import annotations

from actors.fleet.plan import MILLION, STORES
from actors.fleet.storage import UNITS_PER_WH
from coordinator.ledger.machine.versions import Rule
from gridaccord.results.collect import RunRecord
from gridaccord.results.production import StoreStep, known_stores, store_steps
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.simulation.incidents.shortfall import rounding_wh
from gridaccord.verification.verdict import Check
from topology.errors import counted

_ROUNDING_BEFORE_V4 = 10
_PLAN_BEFORE_V4_WH = 500


class StoreChecks:
    """The check of one run."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self._stores = known_stores(record.folder.path, record.regions)
        self._check = Check("stored_energy", 0.0, "Wh beyond rounding")

    @property
    def checks(self) -> tuple[Check, ...]:
        """The check, or none if no store could be checked."""
        return (self._check,) if self._check.checked else ()

    @property
    def unchecked(self) -> list[str]:
        """A line that names the stores whose limits are unknown, if there are any."""
        regions = self._record.regions
        names = {name for region in regions for name in region.resources if name.startswith(STORES)}
        days = (day for region in regions for day in region.day_ahead.days.values())
        names |= {store.name for day in days for store in day.planned.assets.stores}
        unknown = sorted(names - {store.name for store in self._stores})
        stores = counted("[store|stores] whose exact limits no file gives", unknown)
        return [f"the real levels of {stores}"] if unknown else []

    def run(self) -> None:
        """Check every schedule of a store."""
        record = self._record
        lowest_wh = {store.name: min(limits.least_wh for limits in store.limits) for store in self._stores}
        for step in store_steps(self._stores, record.regions, [ended.interval for ended in record.hub.ended]):
            least_wh, allowed_wh = _bounds_wh(step, lowest_wh[step.store.name])
            beyond_wh = max(_beyond_wh(step, least_wh) - allowed_wh, 0.0)
            self._check.add_deviation(round(beyond_wh, 3), step.interval, step.region.name, step.store.name)


def _bounds_wh(step: StoreStep, lowest_wh: int) -> tuple[int, float]:
    """Return the level that a schedule must leave, and the allowed rounding. `lowest_wh` holds at all times."""
    allowed_wh = rounding_wh(step.store, step.number, step.interval.duration_s)
    if not Rule.FINE_STORED_ENERGY.applies(step.region.view):
        return _bounds_before_v4_wh(step, lowest_wh, allowed_wh)
    least_wh = step.store.limits_in(step.number).least_wh
    if least_wh > lowest_wh and _holds_upward_reserve(step):
        # A call of reserve may take the energy that the store wanted to keep for the end of the day.
        return lowest_wh, allowed_wh
    return least_wh, allowed_wh


def _bounds_before_v4_wh(step: StoreStep, lowest_wh: int, allowed_wh: float) -> tuple[int, float]:
    """Real time promised no higher level at the end of a day. Rounding was coarser, and grew with each planned day."""
    return lowest_wh, allowed_wh * _ROUNDING_BEFORE_V4 + _PLAN_BEFORE_V4_WH * len(step.region.day_ahead.days)


def _holds_upward_reserve(step: StoreStep) -> bool:
    start_s = step.interval.start_s
    for planned in (day.planned for day in step.region.day_ahead.days.values()):
        if planned.priced and planned.day.start_s <= start_s < planned.day.end_s:
            period = (start_s - planned.day.start_s) // planned.priced.duration_s
            return any(sold.up_w[period] for sold in planned.priced.positions if sold.name == step.store.name)
    return False


def _beyond_wh(step: StoreStep, least_wh: int) -> float:
    """Return the energy by which a schedule exceeds the store's power, or takes it further beyond a limit."""
    store = step.store
    limits = store.limits_in(step.number)
    physics = store.physics_in(step.number)
    hours = step.interval.duration_s / SECONDS_PER_HOUR
    charged_wh = store.direction * step.power_w * hours
    discharged_wh = -charged_wh - limits.solar_w * hours
    excesses_wh = [charged_wh - limits.charge_w * hours, discharged_wh - limits.discharge_w * hours]
    held = step.before if store.is_price_taker else max(step.before, 0)
    kept_wh = held / UNITS_PER_WH * physics.kept_ppm / MILLION
    if discharged_wh > 0:
        spare_wh = max(kept_wh - limits.used_wh - least_wh, 0)
        excesses_wh.append(discharged_wh * MILLION / physics.discharge_ppm - spare_wh)
    elif step.power_w < 0:
        # Inflow may spill to make room. A plant that burns fuel never withdraws, and has a cooler for its surplus.
        room_wh = max(physics.capacity_wh - kept_wh + max(limits.used_wh, 0), 0)
        excesses_wh.append(charged_wh - room_wh * MILLION / physics.charge_ppm)
    return max(excesses_wh)
