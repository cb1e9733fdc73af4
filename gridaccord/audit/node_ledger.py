"""Reads the region's ledger in the node's folder, while the node writes to it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager

from coordinator.consensus.header import Header, decode_header
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.interval.chain.region import RegionIntervals, check_meter_name
from coordinator.interval.chain.region.ceilings import MarketMeters
from coordinator.interval.chain.region_records import Parameters, Resource
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.registry import device_of
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import first_height
from coordinator.ledger.storage.reading_store import StoredReadings
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import LEDGER, is_region, open_view, reading, stored_view
from gridaccord_base.errors import ConfigurationError


def check_validates(home: Home, chain: str) -> None:
    """Raise ConfigurationError unless a node validates a chain."""
    validated = [one.name for one in home.settings.chains]
    if chain not in validated:
        problem = f"the node does not validate the chain {chain}, so it has no readings"
        raise ConfigurationError(f"{home.path}: {problem}; choose one of {', '.join(validated)}")


class RegionLedger:
    """The ledger of a region that the node validates."""

    def __init__(self, home: Home, chain: str, *, needs_market: bool = True) -> None:
        """Raises ConfigurationError if the node does not validate this chain, or if it lacks a needed market."""
        check_validates(home, chain)
        self._path = home.chain_folder(chain) / LEDGER
        if not self._path.exists():
            raise ConfigurationError(f"{self._path}: there is no ledger yet; start the node with `gridaccord serve`")
        self.has_market = is_region(self._path)
        if needs_market and not self.has_market:
            raise ConfigurationError(f"{home.path}: the chain {chain} is not a region; choose a region's chain")

    @property
    def parameters(self) -> Parameters:
        """The current parameters of market intervals."""
        with self.view() as view:
            return RegionIntervals.of(view).parameters

    @property
    def limit_rules(self) -> LimitRules | None:
        """The current rules for the limits of connections, if the chain has any."""
        with self.view() as view:
            return RegionIntervals.of(view).limit_rules

    def view(self) -> AbstractContextManager[View]:
        """Open the state after the last block."""
        return open_view(self._path)

    def resources(self) -> Mapping[str, Resource]:
        """Return the region's resources by name."""
        with self.view() as view:
            return RegionIntervals.of(view).resources()

    def metered_by(self, operator: str) -> list[str]:
        """Return the connections of suppliers' customers whose readings this participant delivers."""
        with self.view() as view:
            return [meter for meter, supply in SupplyBooks.of(view).supplies() if supply.operator == operator]

    def devices(self, names: Collection[str]) -> dict[str, Device]:
        """Look up devices by name, and return the ones that are registered."""
        with self.view() as view:
            return {name: device for name in names if (device := device_of(view, name))}

    def devices_of(self, owner: str) -> list[str]:
        """Return the names of an owner's devices."""
        with self.view() as view:
            found = view.items(DEVICE)
            return [key[len(DEVICE) :].decode() for key, value in found if Device.decode(value).owner == owner]

    @property
    def height(self) -> int:
        """The height of the last block."""
        return self.last_header().height

    def oldest_height(self) -> int:
        """Return the height of the first block that the node still has."""
        with reading(self._path) as connection:
            return first_height(connection)

    def last_header(self) -> Header:
        """Return the header of the last block. Every ledger has that of genesis."""
        with reading(self._path) as connection:
            row = connection.execute("SELECT header FROM blocks ORDER BY height DESC LIMIT 1").fetchone()
        return decode_header(row[0])

    def last_block_s(self) -> float:
        """Return the time of the last block."""
        return self.last_header().time_ms / 1000

    @contextmanager
    def meters(self) -> Iterator[tuple[StoredReadings, MarketMeters]]:
        """Open the readings, and the logs and ceilings of meters, as of one block."""
        with reading(self._path) as connection:
            yield StoredReadings(connection), MarketMeters(stored_view(connection))

    def check_meter_names(self, names: Collection[str], organization: str) -> None:
        """Raise ConfigurationError unless an organization may register these meters."""
        with self.view() as view:
            books = RegionIntervals.of(view)
            try:
                for name in names if self.has_market else ():
                    check_meter_name(books, name, organization)
            except Rejected as error:
                raise ConfigurationError(f"devices: {error.detail}; correct its name, or remove it") from None

    def final_readings(self, places: Collection[tuple[str, int]]) -> dict[tuple[str, int], Reading]:
        """Look up readings by (device, interval start), and return the ones that are final."""
        with self.meters() as (stored, _):
            found = ((place, stored.between(place[0], place[1], place[1] + 1)) for place in places)
            return {place: readings[0] for place, readings in found if readings}


def interval_at(parameters: Parameters, time_s: float) -> Interval:
    """Return the interval that is under way at the given time."""
    length = parameters.duration_s
    return Interval(parameters.opens_s + int((time_s - parameters.opens_s) // length) * length, length)
