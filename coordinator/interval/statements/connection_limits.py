"""The export and import limits that a schedule gives to connections, and the rules behind them.

A connection is the place where all resources of one owner at one bus meet the grid. Its limits bound their sum.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record, Salt, Size, Uint32, check_ascending
from coordinator.ledger.formats.state_tree import salt_of
from topology.grid import PART_OF_LOAD

LIMIT_MAX_W = 10**9
HOLD_MAX_S = 3600


@dataclass(frozen=True, slots=True)
class LimitRules(Record):
    """The change `connection_limits`. The limits of an interval outlast it by `hold_s`, unless later ones arrive.

    The limits rely on each connection to use `base_load_per_mille` of its scheduled demand.
    """

    export_floor_w: Uint32
    import_floor_w: Uint32
    base_load_per_mille: Uint32
    hold_s: Uint32

    def check(self) -> None:
        """Raise DecodeError if a value is out of range."""
        floors = dict.fromkeys(("export_floor_w", "import_floor_w"), LIMIT_MAX_W)
        for name, most in (floors | {"base_load_per_mille": 1000, "hold_s": HOLD_MAX_S}).items():
            if getattr(self, name) > most:
                raise DecodeError(f"`{name}` is {getattr(self, name)}; choose a value from 0 to {most}")


@dataclass(frozen=True, slots=True)
class ConnectionLimit(Record):
    """The most that these resources may inject and withdraw together. If a floor is not safe, it `is_below_floor`."""

    resources: Annotated[tuple[str, ...], Size(1, 2**15)]
    export_w: Uint32
    import_w: Uint32
    is_below_floor: bool = False

    @property
    def named_resources(self) -> tuple[str, ...]:
        """The resources in the `name`. A load's name also stands for the fixed batteries and roofs at its bus."""
        return tuple(name for name in self.resources if not name.startswith(PART_OF_LOAD)) or self.resources

    @property
    def name(self) -> str:
        """The name of the connection in results."""
        return "+".join(self.named_resources)

    def beyond_w(self, net_w: int) -> int:
        """Return by how much a net injection exceeds the limits."""
        return max(net_w - self.export_w, -net_w - self.import_w, 0)


@dataclass(frozen=True, slots=True)
class LimitOrder(Record):
    """The limits of one connection in one interval. Like a `Setpoint`, it is the salted leaf of a Merkle tree."""

    interval: Interval
    rules: LimitRules
    limit: ConnectionLimit
    salt: Salt

    @property
    def until_s(self) -> int:
        """The time at which the limits end if no later ones arrive."""
        return self.interval.end_s + self.rules.hold_s

    @property
    def fallback(self) -> ConnectionLimit:
        """The limits from `until_s` on: the floors, as far as they were safe."""
        limit, rules = self.limit, self.rules
        export_w, import_w = min(limit.export_w, rules.export_floor_w), min(limit.import_w, rules.import_floor_w)
        return ConnectionLimit(limit.resources, export_w, import_w, limit.is_below_floor)


@dataclass(frozen=True, slots=True)
class ScheduledLimits(Record):
    """The limits of all connections in a region's feeders, in the order of their first resources."""

    MAGIC: ClassVar[bytes] = b"\xffC"
    rules: LimitRules
    rows: Annotated[tuple[ConnectionLimit, ...], Size(1, 2**15)]

    def check(self) -> None:
        """Raise DecodeError unless the connections are in order, and no resource is named twice."""
        check_ascending([row.resources[0] for row in self.rows], "connections")
        check_ascending(sorted(name for row in self.rows for name in row.resources), "the resources of connections")

    def orders(self, interval: Interval, secret: bytes) -> list[LimitOrder]:
        """Return an order for each row. `secret` is the secret of the region's chain."""
        salts = (salt_of(secret, self.MAGIC + interval.encode() + row.resources[0].encode()) for row in self.rows)
        return [LimitOrder(interval, self.rules, *pair) for pair in zip(self.rows, salts, strict=True)]
