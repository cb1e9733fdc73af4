"""A hydro plant at 50 EUR/MWh that supplies a town, and perhaps a village, on chains in memory."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.statements.changes import MarketTerms, NewEnds
from coordinator.interval.statements.schedules import Bill, Curve, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.interval.validator.marks_before_v10 import mark_of_bill
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.state import Change
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.offers import Step as OfferStep
from gridaccord.results.collect import RunRecord
from gridaccord.verification.verification import verify_record
from tests.coordinator.interval.interval_chain import QUORUM, IntervalChain
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.ledger.support import TIME_MS, codes
from tests.gridaccord.results.run_folders import RunMaker
from tests.support.run_records import read_run
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.regions import RegionCut, cut_network

REGION_OF = {"hydro": "upland", "mill": "upland", "square": "town", "engine": "town", "green": "village"}
LINE_KW = 2000
_OPENS_S = TIME_MS // 1000 - 40 * 3600
"""All hours are past, so a region gives up soon if the hub does not begin."""
_QUIET_BLOCKS = 6


def sells(power_kw: int, price: int) -> Curve:
    return Curve(0, (OfferStep(1000 * power_kw, price * MICRO),))


def takes(power_kw: int) -> Curve:
    return Curve(-1000 * power_kw, ())


def hour(number: int) -> Interval:
    return Interval(_OPENS_S + 3600 * number, 3600)


def signal(chain: IntervalChain, kind: str, content: bytes) -> list[str]:
    """Let a quorum signal a change, and return the codes."""
    return codes(chain.grow([(name, ("signal", Change(kind, content).encode())) for name in QUORUM]).applied)


class Valley:
    """Each region is one bus, with a tie-line to `upland`. `settings` are those of `IntervalNet`."""

    def __init__(self, folder: Path, *, has_village: bool = False, **settings: Any) -> None:
        buses = ["upland", "town", "village"][: 2 + has_village]
        self.folder = folder
        self.net = IntervalNet(
            *self._grid(buses, dict.fromkeys(buses[1:], LINE_KW)),
            _OPENS_S,
            HUB_NUMBERS | {"step_s": 4},
            real=True,
            computes_once=True,
            recovers=True,
            gate_closure_s=1,
            **settings,
        )
        self.offers = {"hydro": sells(3000, 50), "square": takes(400), "green": takes(100)}

    def _grid(self, buses: Sequence[str], lines_kw: Mapping[str, int]) -> tuple[RegionCut, list[dict[str, str]]]:
        lines = [f"{bus},upland,{bus},0,0.01,{rating_kw / 1000}" for bus, rating_kw in lines_kw.items()]
        files = {
            "buses": ["id,area,demand_mw", *(f"{bus},{bus},0.4" for bus in buses)],
            "branches": ["id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw", *lines],
            "units": ["id,bus,kind,min_mw,max_mw", "hydro,upland,hydro,0,3"],
            "cost_polynomials": ["unit,c0,c1", "hydro,0,50"],
            "system": ["key,value", "base_mva,1"],
        }
        (self.folder / "grid").mkdir(exist_ok=True)
        for name, rows in files.items():
            (self.folder / "grid" / f"{name}.csv").write_text("\n".join(rows) + "\n")
        cut = cut_network(build_dc_network(read_case(self.folder / "grid").grid), buses)
        self.names = cut.interconnection.region_names
        return cut, [{name: bus for name, bus in REGION_OF.items() if bus == region} for region in self.names]

    def terms(self, number: int, departed: tuple[str, ...] = (), **lines_kw: int) -> MarketTerms:
        """Prepare terms from an hour on, with tie-lines of these ratings. The regions' chains learn their new ends."""
        terms = self.net.prepare_terms(
            *self._grid([*dict.fromkeys((*self.names, *lines_kw))], lines_kw), hour(number).start_s, departed
        )
        assert signal(self.chain("upland"), "ties", NewEnds(tuple(tie.name for tie in terms.ties)).encode()) == [""] * 3
        return terms

    def amend(self, number: int, departed: tuple[str, ...] = (), **lines_kw: int) -> None:
        """Prepare new terms, and let a quorum of the hub signal them."""
        assert signal(self.net.hub, "terms", self.terms(number, departed, **lines_kw).encode()) == [""] * 3

    def chain(self, region: str) -> IntervalChain:
        return self.net.regions[self.names.index(region)]

    def books(self, region: str) -> RegionIntervals:
        return RegionIntervals.of(self.chain(region).state.view)

    @property
    def hub(self) -> HubIntervals:
        return HubIntervals.of(self.net.hub.state.view)

    def trade(
        self, *numbers: int, off: Collection[str] = (), cut_off: Collection[str] = (), **changed: Curve | None
    ) -> None:
        """Close the gates of these hours. The nodes of regions may be `off`, or `cut_off` from the hub."""
        self.net.silent = set(map(self.names.index, off))
        self.net.unrelayed = set(map(self.names.index, cut_off))
        for interval in map(hour, numbers):
            members = (self.names[number] for number in self.hub.members(interval.start_s))
            running = [region for region in members if region not in off]
            for region in running:
                offers = {**self.offers, **changed}.items()
                curves = {name: curve for name, curve in offers if curve and REGION_OF[name] == region}
                self.net.offer(self.names.index(region), interval, curves)
            self.net.target = interval
            self.net.intervals.append(interval)
            for _ in range(100):
                self.net.step()
                if all(self.books(region).has_prices(interval) for region in running) and not self.hub.running:
                    break
            else:
                raise AssertionError(f"no schedule for {interval}")
            self.wait()

    def wait(self) -> None:
        for _ in range(_QUIET_BLOCKS):
            self.net.step()

    def bill(self, number: int, *, is_estimated: bool = False, **metered_kwh: int) -> None:
        """Make or correct an hour's bills in the regions of these resources."""
        for region in dict.fromkeys(REGION_OF[name] for name in metered_kwh):
            chain = self.chain(region)
            positions = self.books(region).positions(hour(number))
            rows = tuple(Metered(name, 1000 * metered_kwh.get(name, 0), is_estimated) for name in positions)
            attempt = mark_of_bill(self.hub, self.books(region), hour(number), rows)
            version = 1 + max(position.version for position in positions.values())
            topic = Topic(hour(number), Step.METERED, attempt, version)
            assert chain.block(chain.statement(topic, Bill(chain.state.header.height, rows).encode())) == [""]
        self.wait()

    def schedule(self, number: int, resource: str) -> tuple[float, float]:
        """Return a resource's power in kW and its price per MWh."""
        position = self.books(REGION_OF[resource]).positions(hour(number))[resource]
        return position.power_w / 1000, round(position.price / (MICRO << PRICE_BITS), 4)

    def paid_eur(self, number: int, resource: str) -> float:
        return self.books(REGION_OF[resource]).positions(hour(number))[resource].credited / MICRO

    def settle(self, number: int) -> dict[str, float]:
        """Couple an hour in which nobody needs energy. Return all that each neutral account has got from the others."""
        self.trade(number, square=takes(0), green=takes(0))
        self.wait()
        return {region: self._received_micro(region) / MICRO for region in self.names}

    def _received_micro(self, region: str) -> int:
        return self.net.neutral(self.names.index(region)) + balance(self.chain(region).state.view, "alice", "EUR")

    @property
    def open_eur(self) -> dict[str, float]:
        return {region: amount / MICRO for region in self.names if (amount := open_micro(self.books(region)))}

    def deficit_eur(self, region: str) -> float:
        """Return the sum that a region's owners were charged for deficits."""
        return -self._lines_eur(region, Reason.DEFICIT)

    def adjustment_eur(self, region: str) -> float:
        return self._lines_eur(region, Reason.ADJUSTMENT)

    def _lines_eur(self, region: str, reason: Reason) -> float:
        books = self.books(region)
        intervals = charged_intervals(books, reason)
        return sum(line.amount for at in intervals for line in charges(books, reason, at).values()) / MICRO

    def record(self) -> RunRecord:
        return read_run(RunMaker(self.net, [], {}).write(self.folder / "run"))

    def failures(self) -> list[str]:
        """Return the failures of the report, apart from those about readings: bills here come without any."""
        return [str(failure) for failure in verify_record(self.record()).failures if failure.check != "metered_energy"]
