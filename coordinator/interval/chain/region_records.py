"""Records that a region keeps about intervals: parameters, resources, and schedules with their bills."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from coordinator.interval.statements.schedules import RESOURCE_MAX_W, scheduled_wh
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.formats.codec import Hash, Height, Int64, Record, Uint32
from coordinator.ledger.machine.genesis_section import SMALL, hash_of, number_of, text_of


@dataclass(frozen=True, slots=True)
class Parameters(Record):
    """The region's current parameters. Participants can offer for the next `horizon` intervals.

    A gate closes `gate_closure_s` seconds before its interval starts. The timestamps of the region's blocks serve as
    the clock. If there is a `stepper`, this participant closes gates instead. A bill waits for missing readings until
    `billing_delay_s` seconds after its interval ends.

    `imbalance_spread` is the charge for deviating from the schedule, in 2**-20 micro-units per MWh (see
    `schedules.credit`). The `operator` runs the region's grid, and must agree to each new connection.
    """

    asset: str
    topology: Hash
    stepper: str
    operator: str
    opens_s: Height
    duration_s: Uint32
    gate_closure_s: Uint32
    billing_delay_s: Uint32
    horizon: Uint32
    imbalance_spread: Int64


def read_parameters(section: Mapping[str, object], module: str) -> Parameters:
    """Read the parameters from the region's genesis. Raises GenesisError."""
    return Parameters(
        text_of(section, "asset", module),
        hash_of(section.get("topology"), "topology", module),
        text_of(section, "stepper", module) if section.get("stepper") else "",
        text_of(section, "operator", module) if section.get("operator") else "",
        number_of(section, "opens_s", module, least=0),
        number_of(section, "duration_s", module, most=SMALL),
        number_of(section, "gate_closure_s", module, least=0, most=SMALL),
        number_of(section, "billing_delay_s", module, least=0, most=SMALL),
        number_of(section, "horizon", module, most=SMALL),
        number_of(section, "imbalance_spread", module, least=0),
    )


@dataclass(frozen=True, slots=True)
class NewRules(Record):
    """The event `new_rules`: the parameters before and after a change by a quorum."""

    before: Parameters
    after: Parameters


@dataclass(frozen=True, slots=True)
class Resource(Record):
    """A load, battery or generating unit at a bus. Its owner is paid or charged for its energy.

    Offers must stay between `lowest_w` and `highest_w`, the limits of its connection. Injection is positive.

    `kind` is `load`, `battery`, or the kind of unit from the case, such as `wind` or `nuclear`. The `agent`, if there
    is one, may make offers in the owner's name.
    """

    bus: str
    owner: str
    kind: str = "generator"
    lowest_w: Int64 = -RESOURCE_MAX_W
    highest_w: Int64 = RESOURCE_MAX_W
    agent: str = ""

    def obeys(self, participant: str) -> bool:
        """Return whether a participant may make offers for this resource."""
        return participant != "" and participant in (self.owner, self.agent)


@dataclass(frozen=True, slots=True)
class Mandate(Record):
    """A `mandate` transaction: the owner lets an agent make offers. An empty `agent` withdraws this right."""

    resource: str
    agent: str


@dataclass(frozen=True, slots=True)
class NamedResource(Record):
    """A new resource, or changed data of an existing one. Limits of 0 take the resource out of service."""

    name: str
    resource: Resource


def check_connection(name: str, resource: Resource, before: Resource | None) -> None:
    """Raise Rejected if a resource has impossible limits, or moves to another bus."""
    if not resource.lowest_w <= 0 <= resource.highest_w:
        raise Rejected("bad_limits", f"resource {name}: lowest_w must be at most 0 and highest_w at least 0")
    if max(-resource.lowest_w, resource.highest_w) > RESOURCE_MAX_W:
        raise Rejected("bad_limits", f"resource {name}: a limit is too large; give at most {RESOURCE_MAX_W} W each way")
    if before is not None and before.bus != resource.bus:
        # Schedules do not name buses, so nobody could verify the earlier flows and prices after a move.
        remedy = "set its limits to 0, and connect it under a new name"
        raise Rejected("other_bus", f"resource {name} is at bus {before.bus[:60]} and cannot move; {remedy}")


def read_resources(section: Mapping[str, object], module: str) -> list[tuple[str, Resource]]:
    """Read the resources and their names from the region's genesis. Raises GenesisError."""
    entries = section.get("resources")
    if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
        raise GenesisError(f"{module}: `resources` must be a list of objects with the keys name, bus, owner and kind")
    found = []
    for entry in entries:
        name, bus, owner, kind = (text_of(entry, key, module) for key in ("name", "bus", "owner", "kind"))
        agent = text_of(entry, "agent", module) if entry.get("agent") else ""
        withdraws_w, injects_w = (
            number_of(entry, key, module, least=0) if key in entry else RESOURCE_MAX_W
            for key in ("withdraws_w", "injects_w")
        )
        found.append((name, Resource(bus, owner, kind, -withdraws_w, injects_w, agent)))
    return found


@dataclass(frozen=True, slots=True)
class Position(Record):
    """A resource's schedule in an interval, and its latest bill.

    `owner` owned the resource when the offer was made. `available_w` is the highest injection that was
    offered. `version` is 0 until the first bill, and rises with each correction. `credited` is the net amount credited
    to `payer` so far, in micro-units. `distrust_per_mille` is the penalty for a low score, that is, for unreliable
    delivery in the past. The penalty applies only if readings are missing (see `substitute_w`). This penalty and
    `imbalance_spread` do not change once the schedule is made. The owner gets `room_micro` with the first bill.
    The schedule `is_forecast` if the chain has made the offer in place of the owner.
    """

    ADDED: ClassVar[int] = 3
    power_w: Int64
    price: Int64
    owner: str
    available_w: Int64 = 0
    version: Uint32 = 0
    metered_wh: Int64 = 0
    substituted: bool = False
    credited: Int64 = 0
    estimated_wh: Int64 = 0
    distrust_per_mille: Uint32 = 0
    imbalance_spread: Int64 = 0
    supplier: str = ""
    room_micro: Int64 = 0
    is_forecast: bool = False

    @property
    def is_promise(self) -> bool:
        """True if the owner has offered any power."""
        return bool(self.power_w or self.available_w) and not self.is_forecast

    @property
    def promised_w(self) -> int:
        """The scheduled power for which the owner answers. A forecast binds nobody."""
        return 0 if self.is_forecast else self.power_w

    @property
    def payer(self) -> str:
        """The payer gets the bill, its corrections, and the shares of all that is shared by billed energy."""
        return self.supplier or self.owner

    @property
    def substitute_w(self) -> int:
        """The power that replaces missing readings.

        This is the scheduled power, with a penalty if the score is low. With a penalty of 10 %, a 100 kW generator is
        paid for 90 kW, and a 100 kW load pays for 110 kW.
        """
        return self.power_w - abs(self.power_w) * self.distrust_per_mille // 1000

    def energy_wh(self, duration_s: int) -> tuple[int, int]:
        """Return the total energy, and the part of it that was not delivered as agreed.

        The total is max(|scheduled|, |metered|). With 100 Wh scheduled and 80 Wh metered, the result is (100, 20).
        Energy that was not measured counts as not delivered, unless it is only the estimate from a forecast.
        """
        if self.is_forecast and self.substituted:
            return 0, 0
        agreed_wh = scheduled_wh(self.promised_w, duration_s)
        whole_wh = max(abs(agreed_wh), abs(self.metered_wh))
        missed_wh = max(abs(self.metered_wh - agreed_wh), self.estimated_wh) if self.version else 0
        return whole_wh, min(missed_wh, whole_wh)
