"""The ledger module for certificates of origin, which match consumption to renewable generation in the same interval.

When a renewable unit is billed, it gets certificates for the watt-hours that its meter counted. The certificates of one
unit for one interval are called a "lot". The owner can sell all or some of them. A holder can "claim" (redeem)
certificates to show that its consumption in the same interval was renewable. A claim uses the certificates up.

Transactions  transfer_origin  gives certificates to somebody else
              claim_origin     claims certificates for a meter, which may be in another region
              reissue_origin   gives a store new certificates when it discharges renewable energy

Key                                       entry
rules                                     Rules
totals/<interval>                         Totals, kept until a day after the certificates have expired
lot/<interval><resource>                  Lot: the certificates of a unit for an interval
held/<interval><owner> 0x00 <resource>    an owner's certificates from one lot, in 8 bytes
used/<interval><resource>                 the energy that has been claimed for a meter, in 8 bytes
spent/<interval><resource>                how much of a store's claim has been used up by reissues, in 8 bytes
escrow/<interval><digest>                 certificates that wait for the reply of another region, in 8 bytes
import/<interval><carrier>                the scheduled net import of a carrier, in 8 bytes
imported/<interval><carrier>              the claims from other regions for that carrier, in 8 bytes
site/<name>                               see `sites`
matched/, month/                          see `matching`

If a holder claims certificates for a meter in another region, the certificates go into escrow. The meter's region
accepts such claims until they add up to its scheduled import for the interval. The certificates stay in escrow until
that region replies, so they cannot be used in both regions.

Late readings can show that a unit produced less than its first bill said. A part of each lot is therefore held back
from the owner as a reserve. If the unit got too many certificates, the chain takes them back: first from the reserve,
then from the owner. At the deadline for late readings, all unclaimed certificates expire, including the reserve.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.escrow.protocol.types import REGION_BYTES_MAX
from coordinator.extensions.contracts import matching
from coordinator.interval.chain.region import BILLED_EVENT, DELIVERED_EVENT, Billed, RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.chain.region.sites import has_sites, site_of, site_of_resource, write_sites
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import BooksBroken, GenesisError, Rejected
from coordinator.ledger.formats.codec import Int64, Int128, Record, Size, Uint32
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records, View

NAME = "origin"
TRANSFER, CLAIM, REISSUE = "transfer_origin", "claim_origin", "reissue_origin"
STORAGE = ("battery", "tank", "storage")
"""The kinds of resources that store energy instead of using it."""
PPM = 1_000_000
_RULES, _TOTALS, _LOT, _HELD, _USED = b"rules", b"totals/", b"lot/", b"held/", b"used/"
_SPENT, _ESCROW = b"spent/", b"escrow/"
_IMPORT, _IMPORTED = b"import/", b"imported/"
_DATED = (_LOT, _HELD, _ESCROW, _USED, _SPENT, _IMPORT, _IMPORTED, matching.MATCHED, _TOTALS)
_DAY_S = 86_400
_WAITING_MAX = 1024
"""If this many shipments are queued for the hub, the region refuses new claims for meters in other regions.

The limit keeps claims from holding up contract payments, which use the same queue.
"""


@dataclass(frozen=True, slots=True)
class Rules(Record):
    """Rules from genesis: the kinds of units whose energy is renewable, and the part of each lot in reserve.

    `loss_ppm` allows for storage losses. At 100000, a battery that claims 10 kWh can later reissue only 9 kWh.
    """

    kinds: Annotated[tuple[str, ...], Size(0, 64)]
    reserve_ppm: Uint32
    loss_ppm: Uint32


@dataclass(frozen=True, slots=True)
class Totals(Record):
    """The totals of an interval's certificates.

    Every issued certificate is in one of six states: in reserve, held, in escrow, claimed, withdrawn or expired. Here,
    "withdrawn" means taken back after a corrected bill.

    `imported_wh` counts certificates from other regions that were claimed for meters in this region. `import_wh` is the
    scheduled net import.
    """

    issued_wh: Int128 = 0
    claimed_wh: Int128 = 0
    withdrawn_wh: Int128 = 0
    expired_wh: Int128 = 0
    imported_wh: Int128 = 0
    import_wh: Int128 = 0


@dataclass(frozen=True, slots=True)
class Lot(Record):
    """The certificates of a unit for an interval.

    A corrected bill can show that the unit got too many certificates. `short_wh` is the part of this excess that could
    not be taken back, because the owner had already sold or claimed it.
    """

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
    """The content of `claim_origin`: the signer covers the consumption of `meter` with certificates from `resource`.

    `region` names the meter's region, and is needed only if the meter is in another region.
    """

    interval: Interval
    resource: str
    meter: str
    energy_wh: Int64
    region: Annotated[str, Size(0, REGION_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class Reissue(Record):
    """The content of `reissue_origin`: new certificates for energy that a store injected in `interval`.

    The store must have claimed certificates for that energy in the earlier interval `charged`.
    """

    interval: Interval
    resource: str
    charged: Interval
    energy_wh: Int64


@dataclass(frozen=True, slots=True)
class Certificates:
    """The certificates on a region's chain. Anyone may read them; only the handlers below write them."""

    records: Records

    @staticmethod
    def of(view: View) -> Certificates:
        """Return the certificates stored in a state."""
        return Certificates(Records(view, ORIGIN.prefix))

    @property
    def rules(self) -> Rules:
        """The rules from genesis. On a chain without this module, no unit counts as renewable."""
        return self.records.find(_RULES, Rules) or Rules((), 0, 0)

    def totals(self, interval: Interval) -> Totals:
        """Return the sums of an interval."""
        return self.records.find(_TOTALS + interval.encode(), Totals) or Totals()

    def site(self, name: str, interval: Interval | None = None) -> Site:
        """Return the carriers of a bus or converter in an interval, or else its latest carriers."""
        return site_of(self.records, name, interval)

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

    def keys_of(self, owner: str, interval: Interval) -> list[bytes]:
        """Return the state's keys of an owner's certificates and of its matched consumption in an interval."""
        matched = matching.MATCHED + interval.encode() + owner.encode()
        keys = [key for key, _ in self.records.items(_held(owner, interval.encode()))]
        return [ORIGIN.prefix + key for key in (*keys, matched) if self.records.get(key) is not None]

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


def _add(records: Records, key: bytes, amount: int) -> None:
    _set(records, key, _number(records.get(key)) + amount)


def _add_to_totals(records: Records, interval: Interval, **amounts: int) -> None:
    if any(amounts.values()):
        before = Certificates(records).totals(interval)
        changed = {name: getattr(before, name) + amount for name, amount in amounts.items()}
        records.put(_TOTALS + interval.encode(), replace(before, **changed).encode())


def _kind(books: RegionIntervals, resource: str) -> str:
    found = books.resource(resource)
    return "" if found is None else found.kind


def _site(context: Context, resource: str, interval: Interval) -> Site:
    return site_of_resource(RegionIntervals(context), resource, interval)


def _measured_wh(position: Position) -> int:
    """Return the measured injection, or 0 if it was only estimated. Certificates apply only to measured energy."""
    return 0 if position.substituted else position.metered_wh


# Bills.


def _on_billed(context: Context, payload: bytes) -> None:
    """Issue certificates for renewable injection, or correct earlier ones. Record each owner's consumption."""
    records, billed, books = context.records, Billed.decode(payload), RegionIntervals(context)
    rules, interval, used_wh = Certificates(records).rules, billed.interval, Counter[str]()
    if not rules.kinds or books.is_settled(interval):
        return
    positions, import_w, is_mixed = books.positions(interval), Counter[str](), has_sites(records)
    for name, position in positions.items():
        kind, key = _kind(books, name), interval.encode() + name.encode()
        site = _site(context, name, interval) if is_mixed else Site()
        import_w.subtract(site.by_carrier(position.power_w))
        injected_wh = max(0, site.injected(_measured_wh(position)))
        if kind not in STORAGE:
            used_wh[position.owner] += max(0, -site.injected(position.metered_wh))
        if position.version != billed.version:
            continue
        if kind in rules.kinds:
            _correct(records, key, records.find(_LOT + key, Lot) or Lot(position.owner, kind), injected_wh, rules)
        elif billed.version > 1 and (lot := records.find(_LOT + key, Lot)):
            _correct(records, key, lot, min(lot.issued_wh, injected_wh), rules)
    for owner, energy_wh in used_wh.items():
        matching.count(records, owner, interval, used_wh=energy_wh)
    if billed.version == 1:
        _set_import(records, interval, import_w)
        _expire(records, interval.start_s - reading_rules(context.view).late_limit_s)


def _set_import(records: Records, interval: Interval, import_w: Mapping[str, int]) -> None:
    """Store the scheduled net import of each carrier, unless it is already stored."""
    if Certificates(records).totals(interval).import_wh:
        return
    for carrier, power_w in import_w.items():
        energy_wh = max(0, power_w) * interval.duration_s // WATT_SECONDS_PER_WH
        _set(records, _IMPORT + interval.encode() + carrier.encode(), energy_wh)
        _add_to_totals(records, interval, import_wh=energy_wh)


def _correct(records: Records, key: bytes, lot: Lot, energy_wh: int, rules: Rules) -> None:
    """Issue more certificates, or take some back, so that the lot matches `energy_wh`."""
    more = energy_wh - lot.issued_wh
    holder = _held(lot.owner, key)
    held_wh = _number(records.get(holder))
    if more >= 0:
        paid_back = min(more, lot.short_wh)
        reserve = (more - paid_back) * rules.reserve_ppm // PPM
        _set(records, holder, held_wh + more - paid_back - reserve)
        changed = replace(lot, reserve_wh=lot.reserve_wh + reserve, short_wh=lot.short_wh - paid_back)
        _add_to_totals(records, Interval.of_key(key), issued_wh=more - paid_back)
    else:
        reserve = min(-more, lot.reserve_wh)
        taken = min(-more - reserve, held_wh)
        _set(records, holder, held_wh - taken)
        short = -more - reserve - taken
        changed = replace(lot, reserve_wh=lot.reserve_wh - reserve, short_wh=lot.short_wh + short)
        _add_to_totals(records, Interval.of_key(key), withdrawn_wh=reserve + taken)
    records.put(_LOT + key, replace(changed, issued_wh=energy_wh).encode())


def _unclaimed_wh(prefix: bytes, value: bytes) -> int:
    """Return the unclaimed certificates in a state entry, in Wh. They may be in reserve, held, or in escrow."""
    return Lot.decode(value).reserve_wh if prefix == _LOT else _number(value) if prefix in (_HELD, _ESCROW) else 0


def _expire(records: Records, final_s: int) -> None:
    """Forget the intervals that ended before this time, because late readings can no longer change them."""
    for prefix in _DATED:
        for key, value in records.items(prefix):
            interval = Interval.of_key(key[len(prefix) :])
            if interval.end_s + (_DAY_S if prefix == _TOTALS else 0) >= final_s:
                break
            _add_to_totals(records, interval, expired_wh=_unclaimed_wh(prefix, value))
            records.delete(key)
    matching.forget(records, final_s)


# Transactions.


def _on_transfer(context: Context, content: bytes) -> None:
    wanted = Transfer.decode(content)
    if participant_of(context.view, wanted.to) is None:
        raise Rejected("unknown_participant", f"{wanted.to[:60]!r} is not registered")
    lot = wanted.interval.encode() + wanted.resource.encode()
    _take(context, lot, wanted.energy_wh)
    _add(context.records, _held(wanted.to, lot), wanted.energy_wh)


def _on_claim(context: Context, content: bytes) -> None:
    claim, books = Claim.decode(content), RegionIntervals(context)
    lot = claim.interval.encode() + claim.resource.encode()
    carrier = _site(context, claim.resource, claim.interval).carrier
    if claim.region in ("", books.escrow.region):
        _cover(context, context.signer, claim.interval, claim.meter, claim.energy_wh, carrier)
        _take(context, lot, claim.energy_wh)
        _add_to_totals(context.records, claim.interval, claimed_wh=claim.energy_wh)
        return
    _check_no_feeder(books, claim)
    if books.shipments.waiting >= _WAITING_MAX:
        raise Rejected("too_many", f"{_WAITING_MAX} shipments are already queued for the hub; try again later")
    _take(context, lot, claim.energy_wh)
    about = (claim.energy_wh, claim.interval, claim.resource, checked_name(claim.meter))
    shipment = Shipment(Cargo.CLAIM, claim.region, context.signer, *about, carrier=carrier)
    _add(context.records, _escrow(shipment), claim.energy_wh)
    books.shipments.send(shipment)


def _check_no_feeder(books: RegionIntervals, claim: Claim) -> None:
    if not Rule.BIDDING_FEEDERS.applies(books.context.view):
        return
    if parent_of(books) is not None or "/" in claim.region:
        raise Rejected("in_feeder", "certificates of origin cannot enter or leave a bidding feeder; claim them at home")


def _own_position(context: Context, owner: str, interval: Interval, meter: str) -> Position:
    books = RegionIntervals(context)
    position = books.position(interval, meter)
    if position is None or position.owner != owner or books.is_settled(interval):
        raise Rejected("not_owner", f"{owner} had no meter {meter[:60]!r} in this interval, or the interval is too old")
    return position


def _cover(context: Context, owner: str, interval: Interval, meter: str, energy_wh: int, carrier: str) -> None:
    """Record a claim for a meter. If the claim is invalid, raise Rejected and change nothing."""
    position, site = _own_position(context, owner, interval, meter), _site(context, meter, interval)
    if site.carrier != carrier:
        raise Rejected("other_carrier", f"{meter} withdraws {site.carrier}; claim certificates of that carrier")
    withdrawn_wh = max(0, -site.injected(_measured_wh(position)))
    left_wh = withdrawn_wh - Certificates(context.records).used_wh(interval, meter)
    if not 0 < energy_wh <= left_wh:
        raise Rejected("claimed", f"cannot claim {energy_wh} Wh: {meter} has {max(0, left_wh)} Wh left to cover")
    _add(context.records, _USED + interval.encode() + meter.encode(), energy_wh)
    if _kind(RegionIntervals(context), meter) not in STORAGE:
        matching.count(context.records, owner, interval, more_wh=energy_wh)


def _on_reissue(context: Context, content: bytes) -> None:
    wanted, records, books = Reissue.decode(content), context.records, Certificates(context.records)
    name, rules = wanted.resource, books.rules
    then, now = (_own_position(context, context.signer, at, name) for at in (wanted.charged, wanted.interval))
    kind, key = _kind(RegionIntervals(context), name), wanted.interval.encode() + name.encode()
    if kind not in STORAGE or _site(context, name, wanted.interval).converts or wanted.charged >= wanted.interval:
        raise Rejected(
            "not_stored", f"{name} must be a battery or other storage, and `charged` must be before `interval`"
        )
    lot = records.find(_LOT + key, Lot) or Lot(now.owner, kind)
    spent, kept_ppm = _SPENT + wanted.charged.encode() + name.encode(), PPM - rules.loss_ppm
    stored_wh = min(books.used_wh(wanted.charged, name), -_measured_wh(then)) - _number(records.get(spent))
    most_wh = min(stored_wh * kept_ppm // PPM, _measured_wh(now) - lot.issued_wh)
    if not 0 < wanted.energy_wh <= most_wh:
        reason = "the limit is the energy that it injected, or its claimed energy after losses if that is less"
        raise Rejected("not_stored", f"{name} can reissue {max(0, most_wh)} Wh at most; {reason}")
    _add(records, spent, -(-wanted.energy_wh * PPM // kept_ppm))
    _correct(records, key, lot, lot.issued_wh + wanted.energy_wh, rules)


def _take(context: Context, lot: bytes, energy_wh: int) -> None:
    """Take certificates from the signer. Raises Rejected if the signer holds too few."""
    holder = _held(context.signer, lot)
    held_wh = _number(context.records.get(holder))
    if not 0 < energy_wh <= held_wh:
        raise Rejected("not_held", f"{context.signer} holds {held_wh} Wh of these certificates, not {energy_wh} Wh")
    _set(context.records, holder, held_wh - energy_wh)


# Claims across regions.


def _escrow(shipment: Shipment) -> bytes:
    """Return the key of an escrow.

    A claim and its reply have the same key. The key depends on the meter's region, so only a reply from that region can
    end the escrow.
    """
    claim = replace(shipment, cargo=Cargo.CLAIM)
    return _ESCROW + claim.interval.encode() + hashlib.sha256(claim.encode()).digest()


def _on_delivered(context: Context, payload: bytes) -> None:
    """Reply to the claims of other regions, and process their replies to this region's claims."""
    records = context.records
    for one in Batch.decode(payload).shipments:
        if one.cargo is Cargo.CLAIM:
            RegionIntervals(context).shipments.send(replace(one, cargo=_import(context, one)))
        elif one.cargo is Cargo.CLAIMED and records.get(_escrow(one)):
            _add(records, _escrow(one), -one.amount)
            _add_to_totals(records, one.interval, claimed_wh=one.amount)
        elif one.cargo is Cargo.REFUSED and records.get(_escrow(one)):
            _add(records, _escrow(one), -one.amount)
            _return(records, one)


def _import(context: Context, claim: Shipment) -> Cargo:
    """Accept or refuse a claim from another region, and return the reply.

    All such claims together may not exceed this region's scheduled import. The claims for one meter may not exceed its
    consumption.
    """
    records = context.records
    key = claim.interval.encode() + _site(context, claim.meter, claim.interval).carrier.encode()
    if _number(records.get(_IMPORTED + key)) + claim.amount > _number(records.get(_IMPORT + key)):
        return Cargo.REFUSED
    try:
        _cover(context, claim.party, claim.interval, claim.meter, claim.amount, claim.carrier)
    except Rejected:
        return Cargo.REFUSED
    _add_to_totals(context.records, claim.interval, imported_wh=claim.amount)
    _add(records, _IMPORTED + key, claim.amount)
    return Cargo.CLAIMED


def _return(records: Records, refused: Shipment) -> None:
    """Give back the certificates of a refused claim.

    A corrected bill may have shown that the unit got too many certificates. If the unit's owner still owes some of them
    (`short_wh`), that debt is paid first. For example, an owner who owes 3 Wh gets only 7 Wh back from a refused claim
    of 10 Wh.
    """
    key = refused.interval.encode() + refused.resource.encode()
    lot = records.find(_LOT + key, Lot)
    assert lot is not None, "a lot and its escrows expire together"
    missing_wh = min(lot.short_wh, refused.amount) if lot.owner == refused.party else 0
    records.put(_LOT + key, replace(lot, short_wh=lot.short_wh - missing_wh).encode())
    _add_to_totals(records, refused.interval, withdrawn_wh=missing_wh)
    _add(records, _held(refused.party, key), refused.amount - missing_wh)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    kinds = section.get("kinds")
    if not isinstance(kinds, list) or not all(isinstance(kind, str) for kind in kinds):
        raise GenesisError(f"{NAME}: `kinds` must be a list of kinds of resources, such as wind")
    reserve_ppm, loss_ppm = (number_of(section, key, NAME, least=0, most=PPM) for key in ("reserve_ppm", "loss_ppm"))
    write_sites(context.records, section.get("sites", {}))
    context.records.put(_RULES, Rules(tuple(kinds), reserve_ppm, loss_ppm).encode())


def _check(view: View) -> None:
    """Raise BooksBroken unless all certificates of each interval are accounted for."""
    books = Certificates.of(view)
    found_wh = Counter[bytes]()
    for prefix in (_LOT, _HELD, _ESCROW, _TOTALS):
        for key, value in books.records.items(prefix):
            found_wh[key[len(prefix) :][:INTERVAL_BYTES]] += _unclaimed_wh(prefix, value)
    for key, energy_wh in found_wh.items():
        interval = Interval.decode(key)
        totals, where = books.totals(interval), f"{NAME}, interval at {interval.start_s} s"
        left_wh = totals.issued_wh - totals.claimed_wh - totals.withdrawn_wh - totals.expired_wh
        if left_wh != energy_wh:
            raise BooksBroken(f"{where}: reserves, holdings and escrows add up to {energy_wh} Wh, not {left_wh} Wh")
        if totals.imported_wh > totals.import_wh:
            raise BooksBroken(f"{where}: claims from other regions exceed the import of {totals.import_wh} Wh")


ORIGIN = Module(
    name=NAME,
    handlers={TRANSFER: _on_transfer, CLAIM: _on_claim, REISSUE: _on_reissue},
    listeners={BILLED_EVENT: _on_billed, DELIVERED_EVENT: _on_delivered},
    genesis=_genesis,
    check=_check,
    dated=_DATED,
)
"""The ledger module. It needs the module `interval_region`."""
