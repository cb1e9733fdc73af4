"""The inputs of the monitor. A simulation has all of them; the ledgers of a consortium lack the case and the stores."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from actors.fleet.plan import PlannedStore
from actors.fleet.roles import Identity
from coordinator.market.limits import LimitResult
from coordinator.market.offers import MarketRules
from gridaccord.planning.allotment import Allotment
from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation.book import Book
from gridaccord_base.copies import SharedByCopies
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork
from topology.grid import LINK_LOSSES, MINIMUM, Case
from topology.units import watts
from topology.varying import is_off

ROUNDING_W = 10
"""A limit that is missed by no more than this power counts as kept."""
SAME_PRICE_PER_MWH = 0.01


class Barrier(NamedTuple):
    """Something that may keep power from flowing between two buses, as a phrase and the name that fills its gap."""

    phrase: str
    name: str
    from_bus: str
    to_bus: str


class ClearedInterval(NamedTuple):
    """An interval after its clearing. `site` and `power_w` are by resource, and `lmp` is by bus.

    `honest` has the offers without strategies. `stored_mwh` has the final level of each of the roster's stores.
    `barriers` are those that neither the network nor the case shows.
    """

    number: int
    interval: MarketInterval
    network: DcNetwork
    site: IntArray
    offers: Book
    honest: Book
    power_w: FloatArray
    lmp: FloatArray
    limits: Sequence[LimitResult]
    stored_mwh: FloatArray
    barriers: Sequence[Barrier] = ()


class Roster(SharedByCopies):
    """The resources of a market. `units` and `stores` are keyed by their places, and `shown` has the users' names."""

    def __init__(
        self,
        identities: Mapping[str, Identity],
        rules: MarketRules,
        stores: Iterable[PlannedStore],
        case: Case | None,
        allotment: Allotment | None = None,
    ) -> None:
        self.names = names = list(identities)
        self.roles = [identity.role for identity in identities.values()]
        self.rules = rules
        self.case = case
        self._allotment = allotment
        self.place = {name: place for place, name in enumerate(names)}
        self.stores = {self.place[store.name]: store for store in stores}
        name_of: Mapping[str, str] = case.grid.resource_names if case else {}
        self.units = {
            self.place[name_of[unit.id]]: unit
            for unit in (case.grid.resources if case else ())
            if name_of[unit.id] in self.place and unit.kind != LINK_LOSSES
        }
        self.shown = [self.units[place].id if place in self.units else name for place, name in enumerate(names)]
        self.nameplates_mva = case.grid.nameplates_mva if case else {}

    def is_unit(self, place: int) -> bool:
        return place in self.units if self.case else self.roles[place].is_unit

    def share_of_budgets(self, place: int, interval: MarketInterval) -> tuple[int, int]:
        """Return the W that budgets allot to a resource, and their mark-up in micro-units per MWh, or else zeros."""
        if self._allotment is None or (entry := self._allotment.places.get(self.names[place])) is None:
            return 0, 0
        shares = self._allotment.shares[interval.start_s]
        return shares.power_w.item(entry), shares.mark_up_micro_per_mwh.item(entry)

    def range_w(self, place: int, interval: MarketInterval) -> tuple[int, int]:
        """Return the lowest and the highest power that the case allows one of the `units` while it runs."""
        unit = self.units[place]
        if is_off(unit.id, interval.changes):
            return 0, 0
        least_mw = interval.must_take_mw.get(unit.id) or interval.day_ahead.get((MINIMUM, unit.id), unit.min_mw)
        return watts(least_mw), watts(min(unit.max_mw, interval.available_mw.get(unit.id, unit.max_mw)))
