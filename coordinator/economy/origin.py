"""The ledger module for certificates of origin: who used the energy of which renewable unit, in the same interval.

Each bill of a renewable unit issues certificates for the watt-hours that its meter counted. The owner can sell all or
some of them. The holder can claim them once, for energy that its own meter withdrew in the same interval.

Transactions  transfer_origin  gives certificates to somebody else
              claim_origin     uses them for the withdrawal of a meter

Key                                       entry
rules                                     Rules
totals                                    Totals: the sums over all intervals
lot/<interval><resource>                  Lot: the certificates of a unit for an interval
held/<interval><owner> 0x00 <resource>    what an owner holds of a lot, in 8 bytes
used/<interval><resource>                 the withdrawal of a meter that is covered by claims, in 8 bytes

Late readings can correct a bill. A part of each lot therefore stays in reserve until the deadline for late readings.
A correction takes missing energy from there first, and then from the unit's owner. Certificates that nobody has claimed
by then expire.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.interval.chain.region import BILLED_EVENT, Billed, RegionIntervals
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import BooksBroken, GenesisError, Rejected
from coordinator.ledger.formats.codec import Int64, Int128, Record, Size, Uint32
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, Records, View

NAME = "origin"
TRANSFER, CLAIM = "transfer_origin", "claim_origin"
PPM = 1_000_000
_RULES, _TOTALS, _LOT, _HELD, _USED = b"rules", b"totals", b"lot/", b"held/", b"used/"


@dataclass(frozen=True, slots=True)
class Rules(Record):
    """Rules from genesis: the kinds of units whose energy is renewable, and the part of each lot in reserve."""

    kinds: Annotated[tuple[str, ...], Size(0, 64)]
    reserve_ppm: Uint32


@dataclass(frozen=True, slots=True)
class Totals(Record):
    """Energy of certificates in Wh. issued = in reserve + held + claimed + withdrawn + expired."""

    issued_wh: Int128 = 0
    claimed_wh: Int128 = 0
    withdrawn_wh: Int128 = 0
    expired_wh: Int128 = 0


@dataclass(frozen=True, slots=True)
class Lot(Record):
    """The certificates of a unit for an interval. `short_wh` was sold or claimed, but proved not to be produced."""

    owner: str
    kind: str
    issued_wh: Int64 = 0
    reserve_wh: Int64 = 0
    short_wh: Int64 = 0


@dataclass(frozen=True, slots=True)
class Transfer(Record):
    """The content of `transfer_origin`: some of the signer's certificates for a unit and an interval."""

    interval: Interval
    resource: str
    to: str
    energy_wh: Int64


@dataclass(frozen=True, slots=True)
class Claim(Record):
    """The content of `claim_origin`: the signer uses certificates of `resource` for what its `meter` withdrew."""

    interval: Interval
    resource: str
    meter: str
    energy_wh: Int64


@dataclass(frozen=True, slots=True)
class Certificates:
    """The certificates on a region's chain. Anyone may read them; only the handlers below write them."""

    records: Records

    @staticmethod
    def of(view: View) -> Certificates:
        """Return the entries in a state."""
        return Certificates(Records(view, ORIGIN.prefix))

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of renewable units."""
        rules = self.records.find(_RULES, Rules)
        return () if rules is None else rules.kinds

    @property
    def totals(self) -> Totals:
        """The sums over all intervals."""
        return self.records.find(_TOTALS, Totals) or Totals()

    def lots(self) -> dict[tuple[Interval, str], Lot]:
        """Return all lots by interval and unit."""
        return {_place(key[len(_LOT) :]): Lot.decode(value) for key, value in self.records.items(_LOT)}

    def holdings(self) -> Iterator[tuple[Interval, str, str, int]]:
        """Yield the interval, the unit, the owner and the energy in Wh of all certificates that somebody holds."""
        for key, value in self.records.items(_HELD):
            place = key[len(_HELD) :]
            owner, _, resource = place[INTERVAL_BYTES:].partition(b"\0")
            yield Interval.of_key(place), resource.decode(), owner.decode(), _number(value)

    def held(self, owner: str) -> dict[tuple[Interval, str], int]:
        """Return an owner's certificates in Wh, by interval and unit."""
        return {(interval, resource): energy for interval, resource, who, energy in self.holdings() if who == owner}

    def used_wh(self, interval: Interval, meter: str) -> int:
        """Return how much of a meter's withdrawal is covered by claims."""
        return _number(self.records.get(_USED + interval.encode() + meter.encode()))


def _place(key: bytes) -> tuple[Interval, str]:
    return Interval.of_key(key), key[INTERVAL_BYTES:].decode()


def _held(owner: str, lot: bytes) -> bytes:
    return _HELD + lot[:INTERVAL_BYTES] + owner.encode() + b"\0" + lot[INTERVAL_BYTES:]


def _number(value: bytes | None) -> int:
    return int.from_bytes(value or b"", "big")


def _set(records: Records, key: bytes, amount: int) -> None:
    if amount:
        records.put(key, amount.to_bytes(8, "big"))
    else:
        records.delete(key)


def _add_to_totals(records: Records, **amounts: int) -> None:
    """Add to the sums over all intervals."""
    before = records.find(_TOTALS, Totals) or Totals()
    changed = {name: getattr(before, name) + amount for name, amount in amounts.items()}
    records.put(_TOTALS, replace(before, **changed).encode())


# Bills.


def _on_billed(context: Context, payload: bytes) -> None:
    """Issue certificates for what the renewable units injected, or correct them."""
    rules, billed, books = context.records.find(_RULES, Rules), Billed.decode(payload), RegionIntervals(context)
    if rules is None or not rules.kinds:
        return
    for name, position in books.positions(billed.interval).items():
        resource = books.resource(name)
        if position.version == billed.version and resource is not None and resource.kind in rules.kinds:
            key = billed.interval.encode() + name.encode()
            lot = context.records.find(_LOT + key, Lot) or Lot(position.owner, resource.kind)
            metered_wh = 0 if position.substituted else max(0, position.metered_wh)
            _correct(context.records, key, lot, metered_wh, rules)
    if billed.version == 1:
        _expire(context, billed.interval)


def _correct(records: Records, key: bytes, lot: Lot, energy_wh: int, rules: Rules) -> None:
    """Change a lot to this energy."""
    more = energy_wh - lot.issued_wh
    holder = _held(lot.owner, key)
    held_wh = _number(records.get(holder))
    if more >= 0:
        paid_back = min(more, lot.short_wh)
        reserve = (more - paid_back) * rules.reserve_ppm // PPM
        _set(records, holder, held_wh + more - paid_back - reserve)
        changed = replace(lot, reserve_wh=lot.reserve_wh + reserve, short_wh=lot.short_wh - paid_back)
        _add_to_totals(records, issued_wh=more - paid_back)
    else:
        reserve = min(-more, lot.reserve_wh)
        taken = min(-more - reserve, held_wh)
        _set(records, holder, held_wh - taken)
        short = -more - reserve - taken
        changed = replace(lot, reserve_wh=lot.reserve_wh - reserve, short_wh=lot.short_wh + short)
        _add_to_totals(records, withdrawn_wh=reserve + taken)
    records.put(_LOT + key, replace(changed, issued_wh=energy_wh).encode())


def _expire(context: Context, now: Interval) -> None:
    """Forget the intervals whose readings are too late to count."""
    records, late_s = context.records, reading_rules(context.view).late_limit_s
    for key, value in records.items(_LOT):
        if Interval.of_key(key[len(_LOT) :]).end_s + late_s >= now.start_s:
            break
        _add_to_totals(records, expired_wh=Lot.decode(value).reserve_wh)
        records.delete(key)
    for key, value in records.items(_HELD):
        if Interval.of_key(key[len(_HELD) :]).end_s + late_s >= now.start_s:
            break
        _add_to_totals(records, expired_wh=_number(value))
        records.delete(key)
    for key, _ in records.items(_USED):
        if Interval.of_key(key[len(_USED) :]).end_s + late_s >= now.start_s:
            break
        records.delete(key)


# Transactions.


def _on_transfer(context: Context, content: bytes) -> None:
    wanted = Transfer.decode(content)
    if participant_of(context.view, wanted.to) is None:
        raise Rejected("unknown_participant", f"{wanted.to[:60]!r} is not registered")
    lot = wanted.interval.encode() + wanted.resource.encode()
    _take(context, lot, wanted.energy_wh)
    receiver = _held(wanted.to, lot)
    _set(context.records, receiver, _number(context.records.get(receiver)) + wanted.energy_wh)


def _on_claim(context: Context, content: bytes) -> None:
    claim = Claim.decode(content)
    position = RegionIntervals(context).position(claim.interval, claim.meter)
    if position is None or position.owner != context.signer:
        raise Rejected("not_owner", f"{context.signer} had no meter {claim.meter[:60]!r} in this interval")
    used = _USED + claim.interval.encode() + claim.meter.encode()
    used_wh = _number(context.records.get(used)) + claim.energy_wh
    if used_wh > max(0, -position.metered_wh):
        withdrawn = f"{claim.meter} withdrew {max(0, -position.metered_wh)} Wh"
        raise Rejected("claimed", f"{withdrawn}, and claims would cover {used_wh} Wh")
    _take(context, claim.interval.encode() + claim.resource.encode(), claim.energy_wh)
    _set(context.records, used, used_wh)
    _add_to_totals(context.records, claimed_wh=claim.energy_wh)


def _take(context: Context, lot: bytes, energy_wh: int) -> None:
    """Take certificates from the signer. Raises Rejected if it holds fewer."""
    holder = _held(context.signer, lot)
    held_wh = _number(context.records.get(holder))
    if not 0 < energy_wh <= held_wh:
        raise Rejected("not_held", f"{context.signer} holds {held_wh} Wh of these certificates, not {energy_wh} Wh")
    _set(context.records, holder, held_wh - energy_wh)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    kinds = section.get("kinds")
    if not isinstance(kinds, list) or not all(isinstance(kind, str) for kind in kinds):
        raise GenesisError(f"{NAME}: `kinds` must be a list of kinds of resources, such as wind")
    reserve_ppm = number_of(section, "reserve_ppm", NAME, least=0, most=PPM)
    context.records.put(_RULES, Rules(tuple(kinds), reserve_ppm).encode())


def _check(view: View) -> None:
    """Raise BooksBroken unless all certificates that were issued are accounted for."""
    books = Certificates.of(view)
    held = sum(_number(value) for _, value in books.records.items(_HELD))
    reserve = sum(lot.reserve_wh for lot in books.lots().values())
    totals = books.totals
    left = totals.issued_wh - totals.claimed_wh - totals.withdrawn_wh - totals.expired_wh
    if left != held + reserve:
        raise BooksBroken(f"{NAME}: {left} Wh of certificates should be left, but {held + reserve} Wh are")


ORIGIN = Module(
    name=NAME,
    handlers={TRANSFER: _on_transfer, CLAIM: _on_claim},
    listeners={BILLED_EVENT: _on_billed},
    genesis=_genesis,
    check=_check,
)
"""The ledger module. It needs the module `interval_region`."""
