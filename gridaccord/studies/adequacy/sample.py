"""Goes through the intervals of a sample in order of time: once with the tie-lines, and once without them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

import numpy as np

from gridaccord.studies.adequacy.draws import weather_year
from gridaccord.studies.adequacy.networks import KEPT_NETWORKS, Networks, NetworkState
from gridaccord.studies.adequacy.result import SHORTAGE, Records, empty_records
from gridaccord.studies.adequacy.screen import Screen
from gridaccord.studies.adequacy.shedding import SheddingProgram, Shortage
from gridaccord.studies.adequacy.stores import Room
from gridaccord.studies.adequacy.year import Year
from topology.arrays import BoolArray, FloatArray
from topology.series import Key
from topology.units import W_PER_MW


def sampled(years: Sequence[Year], seed: int, samples: range, screen: bool) -> tuple[Records, Records]:
    """Return the records of these samples, and their shortages. Raises GridError, SolverError."""
    records = empty_records(len(samples), len(years[0].regions))
    records["weather_year"] = [weather_year(seed, sample, len(years)) for sample in samples]
    shortages = {}
    for position in np.unique(records["weather_year"]).tolist():
        sampler = _Sampler(years[position], screen)
        for row in np.flatnonzero(records["weather_year"] == position).tolist():
            shortages[row] = sampler.fill(records[row : row + 1], seed, samples[row])
    return records, np.concatenate([shortages[row] for row in range(len(samples))])


class _Sampler:
    def __init__(self, year: Year, screen: bool) -> None:
        networks = Networks(year)
        self._year = year
        self._screen = Screen(year, networks) if screen else None
        self._program = lru_cache(KEPT_NETWORKS)(lambda state: SheddingProgram(year, networks.in_state(state)))

    def fill(self, record: Records, seed: int, sample: int) -> Records:
        """Draw a sample, write its figures into an empty record, and return its shortages."""
        year = self._year
        supply_w = year.drawn_supply_w(seed, sample)
        outages = year.drawn_outages(seed, sample)
        without_ties = outages | dict.fromkeys(year.ties, np.ones(len(year.weights_h), dtype=np.bool_))
        together = self._cleared(supply_w, outages)
        alone = self._cleared(supply_w, without_ties) if year.ties else together
        record["lole_h"], record["eens_mwh"] = self._totals(together)
        record["alone_lole_h"], record["alone_eens_mwh"] = self._totals(alone)
        record["cleared_intervals"] = len(together.keys() | alone.keys())
        record["is_overloaded"] = any(shortage.is_overloaded for shortage in (*together.values(), *alone.values()))
        shortages = [
            (sample, year.times[number], region, year.weights_h[number], year.weights_h[number] * power_w / W_PER_MW)
            for number, shortage in together.items()
            for region, power_w in enumerate(shortage.unserved_w.tolist())
            if power_w
        ]
        return np.array(shortages, dtype=SHORTAGE)

    def _cleared(self, supply_w: FloatArray, outages: Mapping[Key, BoolArray]) -> dict[int, Shortage]:
        """Return the outcome of each interval that needs a clearing."""
        year = self._year
        stores = year.stores
        count = len(year.weights_h)
        is_served = self._screen.is_served(supply_w, outages) if self._screen else np.zeros(count, dtype=np.bool_)
        cleared = {}
        number = 0
        for doubtful in np.flatnonzero(~is_served).tolist():
            if doubtful < number:
                continue
            number = doubtful
            level_wh = stores.usual_level_wh[number]
            # Follow the stores until they are back on their usual course, for which the screen holds.
            while number == doubtful or (number < count and (level_wh != stores.usual_level_wh[number]).any()):
                room = stores.room(number, level_wh)
                taken_w = room.charge_w
                if not is_served[number] or (taken_w != stores.usual_charge_w[number]).any():
                    state = NetworkState.at(number, year.network_series.values(), outages)
                    cleared[number] = self._clear(state, supply_w[:, number], year.demand_w[:, number], room)
                    taken_w = cleared[number].taken_w
                level_wh = stores.level_after(number, level_wh, taken_w)
                number += 1
        return cleared

    def _clear(self, state: NetworkState, supply_w: FloatArray, demand_w: FloatArray, room: Room) -> Shortage:
        """Clear an interval for the least unserved power, and let each region serve its own demand first.

        As in Antares' adequacy patch, what a region lacks by itself is both its limit and the key by which regions
        share. Each site has a supply, and each bus a demand. Raises SolverError.
        """
        together = self._program(state)
        shortage = together.least(supply_w, demand_w, room)
        if not shortage.unserved_w.any() or self._year.ties <= state.outages:
            return shortage
        alone = self._program(state._replace(outages=state.outages | self._year.ties))
        alone.least(supply_w, demand_w, room)
        return together.shared(alone.shed_mw)

    def _totals(self, cleared: Mapping[int, Shortage]) -> tuple[FloatArray, FloatArray]:
        """Return the hours with a shortage and the unserved MWh: of the whole grid, and then of each region."""
        short_h = np.zeros(1 + len(self._year.regions))
        unserved_wh = np.zeros_like(short_h)
        for number, shortage in cleared.items():
            unserved_w = np.append(shortage.unserved_w.sum(), shortage.unserved_w)
            short_h += self._year.weights_h[number] * (unserved_w > 0)
            unserved_wh += self._year.weights_h[number] * unserved_w
        return short_h, unserved_wh / W_PER_MW
