"""Settlement of metered exchange over tie-lines: the rules from genesis, and the amounts that follow from them.

Each region meters its own end of a tie-line. The reading is the region's net import over that line. A reading above
twice the tie-line's limit counts as missing. All amounts are computed in integers, so anyone can reproduce them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from coordinator.escrow.protocol.netting import (
    WATT_SECONDS_PER_MWH,
    WATT_SECONDS_PER_WH,
    MeterRule,
    MeterRules,
    TieReading,
    exchange_settlement,
)
from coordinator.interval.statements.changes import TieLine, TieMeterTerms
from coordinator.interval.statements.decisions import Numbers, TieSchedule
from coordinator.interval.statements.moment import Moment
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Metered
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.codec import Int64, Record, Uint32
from coordinator.ledger.machine.genesis_section import SMALL, choice_of, number_of, text_of
from coordinator.market.fixed_point import PRICE_BITS


@dataclass(frozen=True, slots=True)
class TieRules(Record):
    """The rules for metered exchange from the hub's genesis, or from later terms.

    Once the first region has reported its readings, the hub waits `patience_s` seconds for the others. The payments for
    metered exchange are unknown at first, so the hub reserves a flat amount (`collateral`, in micro-units) from each
    region. Once the payments are known, the hub reserves exactly what each region owes.

    Nobody is billed for line losses, so the net energy in a region's bills differs from its tie-line readings.
    `unbilled_per_mille` is the allowed difference, in thousandths of the energy that passes through the region.
    """

    lines: tuple[TieLine, ...]
    meters: MeterRules
    patience_s: Uint32
    collateral: Int64 = 0
    unbilled_per_mille: Uint32 = 80

    @staticmethod
    def of_terms(lines: tuple[TieLine, ...], terms: TieMeterTerms) -> TieRules:
        return TieRules(lines, terms.meters, terms.patience_s, terms.collateral, terms.unbilled_per_mille)

    def ties_of(self, region: str) -> tuple[str, ...]:
        """Return the names of the tie-lines that end in a region."""
        return tuple(line.name for line in self.lines if region in (line.from_region, line.to_region))


@dataclass(frozen=True, slots=True)
class Exchange(Record):
    """The metered exchange of a coupled interval. The hub keeps this entry until the exchange is settled.

    The hub first waits for the regions' readings, and then for the regions to accept their amounts.
    `since` says when the current wait began. It is None until the first region has reported its readings.
    `amounts` says how much each region receives, in micro-units. It is empty while the hub waits for readings.
    `accepted` lists the regions that have agreed to their amounts.
    `scheduled` lists the regions that made their SCHEDULE statement in time.
    """

    interval: Interval
    ties: tuple[TieSchedule, ...]
    since: Moment | None = None
    amounts: tuple[Int64, ...] = ()
    accepted: Numbers = ()
    scheduled: Numbers = ()

    @property
    def pending(self) -> tuple[int, ...]:
        """Numbers of the regions that have not yet accepted their amounts."""
        return tuple(k for k, amount in enumerate(self.amounts) if amount and k not in self.accepted)


def amounts_due(
    rules: TieRules,
    exchange: Exchange,
    metered: Mapping[str, Sequence[Metered]],
    regions: Sequence[str],
    without: Collection[str] = (),
) -> tuple[int, ...]:
    """Return what each region receives for the difference between metered and scheduled exchange, in micro-units.

    The amounts sum to zero. `metered` has the readings that each region reported. A tie-line is skipped if
    one of its regions is listed in `without`.
    """
    due = dict.fromkeys(regions, 0)
    duration_s = exchange.interval.duration_s
    readings = {(name, row.resource): row.energy_wh for name, rows in metered.items() for row in rows}
    for line, tie in zip(rules.lines, exchange.ties, strict=True):
        if line.from_region in without or line.to_region in without:
            continue
        into_from, into_to = (
            _plausible(readings.get((name, line.name)), line, duration_s) for name in (line.from_region, line.to_region)
        )
        out_of_from = None if into_from is None else -into_from
        reading = TieReading(line.from_region, line.to_region, tie.power_w * duration_s, out_of_from, into_to)
        for contribution in exchange_settlement(reading, rules.meters, tie.price):
            due[contribution.region] += contribution.amount
    return tuple(due[name] for name in regions)


def _plausible(energy_wh: int | None, line: TieLine, duration_s: int) -> int | None:
    """Return the reading, or None if it is missing or exceeds `limit_w`, which is twice the tie-line's limit."""
    if energy_wh is None or abs(energy_wh) * WATT_SECONDS_PER_WH > line.limit_w * duration_s:
        return None
    return energy_wh


def max_amount(rules: TieRules, ties: Sequence[TieSchedule], duration_s: int) -> int:
    """Return an upper limit on what any region can pay or receive, whatever the readings are, in micro-units."""
    worst = sum((line.limit_w + abs(tie.power_w)) * abs(tie.price) for line, tie in zip(rules.lines, ties, strict=True))
    return worst * duration_s // (WATT_SECONDS_PER_MWH << PRICE_BITS) + len(ties)


def read_tie_rules(section: Mapping[str, object], module: str) -> TieRules | None:
    """Read `ties` and `tie_meters` from the hub's genesis. Return None if there are no `tie_meters`.

    `hub_outages` checks that each tie-line joins two regions. Raises GenesisError.
    """
    ties, meters = section.get("ties"), section.get("tie_meters")
    if meters is None:
        return None
    if not isinstance(ties, list) or not isinstance(meters, dict) or not all(isinstance(tie, dict) for tie in ties):
        raise GenesisError(f"{module}: `ties` must be a list of objects, and `tie_meters` an object")
    return TieRules.of_terms(tuple(_read_line(tie, module) for tie in ties), read_tie_meters(meters, module))


def read_tie_meters(meters: Mapping[str, object], module: str) -> TieMeterTerms:
    """Read the section `tie_meters`. Raises GenesisError."""
    tolerance_wh, collateral = (number_of(meters, name, module, least=0) for name in ("tolerance_wh", "collateral"))
    meter_rules = MeterRules(tolerance_wh, choice_of(meters, "disagreement", MeterRule, module))
    unbilled = number_of(meters, "unbilled_per_mille", module, least=0, most=1000)
    return TieMeterTerms(meter_rules, number_of(meters, "patience_s", module, most=SMALL), collateral, unbilled)


def _read_line(tie: Mapping[str, object], module: str) -> TieLine:
    name, near, far = (text_of(tie, key, module) for key in ("name", "from", "to"))
    return TieLine(name, near, far, number_of(tie, "limit_w", module, most=RESOURCE_MAX_W))
