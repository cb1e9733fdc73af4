"""The energy that a contract claims from its meters, and what it pays if it is granted less.

The chain and `contract try` call these functions before and after `granting`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import IntEnum

from coordinator.extensions.contracts.flows import Piece, bridges_gaps, needs_flows
from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.contracts.granting import EXPORT, IMPORT, Claim, Flow, grant
from coordinator.extensions.contracts.positions import Sales, covers_positions
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.terms import PPM, Gross, Terms, facts
from coordinator.interval.statements.schedules import scheduled_wh
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.market.fixed_point import PRICE_BITS

_RISE_MICRO_PER_WH = 4
"""With this rise of prices, a formula's rounding is worth less than half a Wh."""
_TRIED_WH = 1000
_PRICES = ("price", "bus_price", "from_bus_price", "mean_price")
_USE_OF_MARKET = re.compile(rf"(-\s*)?\b(?:billed|{'|'.join(_PRICES)})\b(\s*\))?")
_OF_GROUP = ("group_injected_wh", "group_withdrawn_wh")


class Role(IntEnum):
    FIRM = 0
    """Pays as if it were alone, so its energy is set aside first. So do all contracts from before version 8."""
    SHARE = 1
    """Covers a share of one meter, as a tariff or a purchase from another region does."""
    SALE = 2
    """Sells the export of the payee's meter to the import of the payer's."""


@dataclass(frozen=True, slots=True)
class Standing(Record):
    """How a contract takes part in granting. `seller` and `buyer` are the meters of a sale."""

    role: Role = Role.FIRM
    seller: str = ""
    buyer: str = ""


@dataclass(frozen=True, slots=True)
class Grant(Record):
    """A claim, the whole energy of its seller and of its buyer, and what the claim has got."""

    claim: Claim
    export_wh: Int128
    import_wh: Int128
    energy_wh: Int128 = 0

    @property
    def metered_wh(self) -> dict[Flow, int]:
        return {(self.claim.seller, EXPORT): self.export_wh, (self.claim.buyer, IMPORT): self.import_wh}


def has_plain_form(terms: Terms) -> bool:
    """Return whether the market's price appears only once, as in ENERGY * (YOUR_PRICE - price)."""
    return [*map(all, _USE_OF_MARKET.findall(terms.pays or terms.formula))] == [True]


def replaced_wh(
    terms: Terms, part: Piece, prices: Prices, at_buses: Mapping[str, int], month_wh: Gross = (0, 0)
) -> int:
    """Return the energy that the payer buys, which is -d(payment) / d(market price). A sale is negative."""
    with suppress(FormulaError):  # Such a contract pays nothing, and ends.
        real = facts(terms, part.interval, part.positions, prices, at_buses, 0, month_wh, part.gross_wh)
        real |= dict(terms.values)
        risen = real | {name: real[name] + _RISE_MICRO_PER_WH * PPM for name in _PRICES}
        risen["billed"] += (real["injected_wh"] - real["withdrawn_wh"]) * _RISE_MICRO_PER_WH
        fall_micro = evaluate(terms.formula, real) - evaluate(terms.formula, risen)
        return (fall_micro + _RISE_MICRO_PER_WH // 2) // _RISE_MICRO_PER_WH
    return 0


def _sold_wh(terms: Terms, part: Piece) -> int:
    """Return `replaced_wh` for a plain form, whose energy depends on no price."""
    return replaced_wh(terms, part, Prices(0), dict.fromkeys(terms.buses, 0))


def standing_of(terms: Terms, sides: Mapping[str, str]) -> Standing:
    """Return the standing of a new contract. `sides` has the payer or the payee for each resource that it owns."""
    if not (terms.covers_ppm and needs_flows(terms) and bridges_gaps(terms)):
        return Standing()
    if not terms.uses(*_OF_GROUP):
        return Standing(Role.SHARE)
    has_two_meters = sorted(sides.values()) == sorted((terms.payer, terms.payee))
    if not (has_two_meters and has_plain_form(terms)) or terms.needs_volumes or terms.uses("billed"):
        return Standing()
    seller, buyer = sorted(sides, key=lambda meter: sides[meter] == terms.payer)

    def tried_wh(of_seller: Gross, of_buyer: Gross) -> int:
        return _sold_wh(terms, Piece(Interval(terms.from_s, 3600), {}, {seller: of_seller, buyer: of_buyer}))

    # A formula may also trade both ways, sell a converter's output, or add a tax. A cut would falsify these.
    exports = _TRIED_WH, 0
    imports = 0, _TRIED_WH
    sells_only_export = tried_wh(imports, exports) == tried_wh(imports, imports) == 0
    is_sale = sells_only_export and 0 <= tried_wh(exports, imports) <= _TRIED_WH
    return Standing(Role.SALE, seller, buyer) if is_sale else Standing()


def claims_of(terms: Terms, standing: Standing, sides: Mapping[str, str], part: Piece) -> list[Grant]:
    """Return the claims of a contract in a part of a bill. `sides` are the owners of that time."""
    if not (terms.covers_ppm and covers_positions(terms)):
        return []
    rank = 0 if standing.role is Role.FIRM else 1 + terms.from_s

    def metered_wh(meter: str, direction: int) -> int:
        return part.gross_wh.get(meter, (0, 0))[direction]

    def on_meter(meter: str, direction: int, energy_wh: int) -> Claim:
        return Claim(rank, meter, "", energy_wh) if direction == EXPORT else Claim(rank, "", meter, energy_wh)

    if standing.role is Role.SALE:
        claim = Claim(rank, standing.seller, standing.buyer, _sold_wh(terms, part))
        if (sides.get(claim.seller), sides.get(claim.buyer)) != (terms.payee, terms.payer):
            # A meter's new owner has agreed to nothing, so no meter serves the claim.
            return [Grant(replace(claim, seller="", buyer=""), 0, 0)] if claim.energy_wh > 0 else []
        claims = [claim]
    elif terms.uses(*_OF_GROUP) and has_plain_form(terms) and not terms.needs_volumes:
        sold_wh = _sold_wh(terms, part)
        buyer = terms.payer if sold_wh > 0 else terms.payee
        claims = [on_meter(meter, IMPORT if side == buyer else EXPORT, abs(sold_wh)) for meter, side in sides.items()]
    else:
        first = terms.resources[0]
        claims = [on_meter(first, way, metered_wh(first, way) * terms.covers_ppm // PPM) for way in _directions(terms)]
        for meter in (meter for meter in sides if meter != first and terms.uses(*_OF_GROUP)):
            direction = IMPORT if sides[meter] == terms.payer else EXPORT
            claims.append(on_meter(meter, direction, metered_wh(meter, direction)))
    return [
        Grant(claim, metered_wh(claim.seller, EXPORT), metered_wh(claim.buyer, IMPORT))
        for claim in claims
        if claim.energy_wh > 0
    ]


def _directions(terms: Terms) -> list[int]:
    """Return the directions of the first meter that a formula prices. If it names neither, it covers both."""
    named = {EXPORT: "injected_wh", IMPORT: "withdrawn_wh"}
    return [direction for direction, fact in named.items() if terms.uses(fact, "billed")] or [*named]


def granted(wanted: Sequence[Grant]) -> list[Grant]:
    """Return the claims of all contracts at one time, each with its energy."""
    metered_wh = {flow: energy_wh for entry in wanted for flow, energy_wh in entry.metered_wh.items()}
    energies_wh = iter(grant([entry.claim for entry in wanted if entry.claim.flows], metered_wh))
    return [replace(entry, energy_wh=next(energies_wh) if entry.claim.flows else 0) for entry in wanted]


def sold_ahead(part: Piece, sales: Sales) -> Piece:
    """Return an interval with the energy of its day-ahead positions, which are granted apart from the meters."""
    net_wh = {
        name: scheduled_wh(sale.power_w, part.interval.duration_s)
        for name in part.positions
        if (sale := sales.by_resource.get(name))
    }
    return part._replace(gross_wh={name: (max(0, wh), max(0, -wh)) for name, wh in net_wh.items()})


def granted_part(amount: int, grants: Sequence[Grant]) -> int:
    """Return amount * granted energy / claimed energy."""
    claimed_wh = sum(entry.claim.energy_wh for entry in grants)
    return amount * sum(entry.energy_wh for entry in grants) // claimed_wh if claimed_wh else amount


def seen_by_share(terms: Terms, part: Piece, grants: Sequence[Grant]) -> Piece:
    """Return a part of a bill without the energy that a share has lost to others, and without its market value."""
    meter = terms.resources[0]
    for entry in (entry for entry in grants if entry.energy_wh < entry.claim.energy_wh):
        ((_, direction),) = entry.claim.flows
        seen_wh = list(part.gross_wh[meter])
        # The formula rounds its share down, so the whole is rounded up.
        lost_wh = seen_wh[direction] - (entry.energy_wh * PPM + terms.covers_ppm - 1) // terms.covers_ppm
        seen_wh[direction] -= lost_wh
        position = part.positions[meter]
        lost_micro = lost_wh * (position.price >> PRICE_BITS) // PPM * (1 if direction == EXPORT else -1)
        positions = {**part.positions, meter: replace(position, credited=position.credited - lost_micro)}
        part = Piece(part.interval, positions, {**part.gross_wh, meter: (seen_wh[EXPORT], seen_wh[IMPORT])})
    return part


def sale_micro(pays: Callable[[Mapping[str, Gross]], int], part: Piece, grants: Sequence[Grant]) -> int:
    """Return a sale's fee, and the granted part of the rest. `pays` evaluates its formula for some energy."""
    whole_micro = pays(part.gross_wh)
    if all(entry.energy_wh == entry.claim.energy_wh for entry in grants):
        return whole_micro
    fee_micro = 0
    with suppress(FormulaError):  # A formula that divides by its energy has no fee.
        fee_micro = pays(dict.fromkeys(part.gross_wh, (0, 0)))
    return fee_micro + granted_part(whole_micro - fee_micro, grants)
