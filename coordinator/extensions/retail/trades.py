"""The lines of an invoice that come from the chain's market: contracts, and what the customer has settled itself.

A contract pays the difference from the market's price. The supplier has paid both, and passes both on at cost:

    line = payments of the contract + covered energy * market price at the meter

A bill, with its contracts, belongs to the customer and the period in which its interval starts. Only the
energy of a sale, in the time without a schedule before that interval, stays in the period in which it flowed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import numpy as np

from coordinator.escrow.chain.money import money
from coordinator.extensions.contracts.chain.books import PASSED, Contract, RegionContracts
from coordinator.extensions.contracts.chain.grants import grants_of
from coordinator.extensions.contracts.chain.payments import billed_parts
from coordinator.extensions.contracts.claims import Role, has_plain_form, replaced_wh, sale_micro
from coordinator.extensions.contracts.flows import Piece
from coordinator.extensions.contracts.formula import FormulaError
from coordinator.extensions.contracts.positions import covers_positions
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.terms import PPM, Terms, payment
from coordinator.extensions.contracts.volumes import volume_before
from coordinator.extensions.retail import codes
from coordinator.extensions.retail.pricing import Pricing, Quantity
from coordinator.extensions.retail.quantities import Measuring
from coordinator.extensions.retail.records import STEP_S, Item, Month, Supply
from coordinator.extensions.retail.series import billed_spans, check_market
from coordinator.extensions.retail.tariffs import KWH_PER_MWH
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import View
from coordinator.market.fixed_point import PRICE_BITS
from gridaccord_base.grouping import grouped
from gridaccord_base.text import printable
from topology.arrays import IntArray

_ROUNDING_WH = 2
"""Each of a meter's two registers may be rounded in another way."""
_ROUNDING_MICRO = 2
"""A sale's payment is rounded by its formula, and again for its granted part."""
_NOT_CLEARED = codes.CONTRACT_NOT_CLEARED(codes.CONTRACT_NOT_CLEARED.meaning, remedy=codes.CONTRACT_NOT_CLEARED.remedy)
_OTHER_PAYER = codes.BILLED_TO_OTHER(codes.BILLED_TO_OTHER.meaning, remedy=codes.BILLED_TO_OTHER.remedy)
_OTHER_ENERGY = codes.CONTRACT_ENERGY_UNSURE(
    "a contract follows bills of the market that are missing, estimated or differ from the readings",
    remedy="send the readings of all its meters with `gridaccord readings import`, and wait for their bills",
)
_OTHER_FORM = codes.CONTRACT_ENERGY_UNSURE(
    "the tariff prices all energy whose market price a contract does not replace, and its formula leaves this unclear",
    remedy="check the kWh of its line, or agree on ENERGY * (YOUR_PRICE - price)",
)
_BEYOND_METER = codes.CONTRACT_ENERGY_UNSURE(
    "a contract pays for energy that it cannot take from this meter, because it omits the meter or exceeds its energy",
    remedy="replace it by a new peer_to_peer contract that lists the meters of both sides",
)


class Trades:
    """Reads the market for one run."""

    def __init__(self, view: View, month: Month, pricing: Pricing, measuring: Measuring) -> None:
        self._market = RegionIntervals.of(view)
        self._contracts = RegionContracts.of(view)
        self._by_side = self._contracts.by_side()
        self._month = month
        self._pricing = pricing
        self._warn = measuring.warn
        self._spans = list(billed_spans(self._market, month.from_s, month.until_s))
        self._without_meter = defaultdict[str, list[Contract]](list)
        """The covering contracts of each payer who owns none of their resources."""
        for contract in self._contracts.all().values():
            owners = (found.owner for found in map(self._market.resource, contract.terms.resources) if found)
            if covers_positions(contract.terms) and contract.terms.payer not in owners:
                self._without_meter[contract.terms.payer].append(contract)

    def quantities(self, meter: str, supply: Supply, left_wh: IntArray, *, is_own: bool) -> Iterator[Quantity]:
        """Yield the lines of a supply, and take their energy out of `left_wh`: its import and export in each step."""
        resource = self._market.resource(meter) if self._spans and is_own else None
        if supply.party:
            check_market(self._market, self._pricing.prices.currency, "remove `market_party`")
        elif not (
            resource and resource.owner != supply.supplier and self._pricing.tariff(supply.tariff).trades_with_grid
        ):
            return
        from_s = max(supply.from_s, self._month.from_s)
        until_s = min(supply.until_s, self._month.until_s)
        # The market forgets by its gate, which may be ahead of the clock that `check_month` asks.
        if supply.party and self._market.is_settled(Interval(from_s, STEP_S)):
            raise Rejected("too_late", f"{self._month.name} is final: the market has dropped its bills (late_limit_s)")
        for other in self._without_meter[supply.party] if is_own else ():
            if meter not in other.terms.resources and other.terms.from_s < until_s and from_s < other.until_s:
                self._warn(meter, _BEYOND_METER)
        if supply.party and is_own:
            self._check_cleared(meter, supply, left_wh)
        lines = self._of_bills(meter, supply, left_wh, is_own=is_own)
        for alike in grouped(((line.basis, line.rate), line) for line in lines).values():
            yield from _at_fixed_price(alike)

    def _check_cleared(self, meter: str, supply: Supply, energy_wh: IntArray) -> None:
        """Warn if a meter has energy in the time of a contract, and no bill that this period can use."""
        from_s = max(supply.from_s, self._month.from_s)
        for number, contract in self._by_side[supply.party, meter].items():
            standing = self._contracts.standing(number)
            has_energy = (energy_wh[int(meter == standing.seller)] if standing.seller else energy_wh.sum(axis=0)) > 0
            until_s = supply.until_s if standing.role is Role.SALE else min(supply.until_s, self._month.until_s)
            for billed_from_s, interval in self._spans:
                if interval.start_s < until_s:
                    has_energy[_steps(billed_from_s - from_s, interval.end_s - from_s)] = False
            in_force = _steps(contract.terms.from_s - from_s, contract.until_s - from_s)
            if covers_positions(contract.terms) and has_energy[in_force].any():
                self._warn(meter, _NOT_CLEARED)

    def _of_bills(self, meter: str, supply: Supply, left_wh: IntArray, *, is_own: bool) -> Iterator[Quantity]:
        from_s = max(supply.from_s, self._month.from_s)
        net_wh = left_wh[1] - left_wh[0]
        for billed_from_s, interval in self._spans:
            if not (
                from_s <= interval.start_s < supply.until_s and (position := self._market.position(interval, meter))
            ):
                continue
            is_within = interval.start_s < self._month.until_s
            if is_own and is_within and position.payer not in (supply.supplier, supply.party):
                self._warn(meter, _OTHER_PAYER)
                if not supply.party:
                    return
            if position.owner != supply.party:
                continue
            if is_within and not position.supplier:
                yield Quantity(Item.SETTLED, meter, "", 0, 0, 0, -position.credited * PPM)
            billed_wh = net_wh[_steps(billed_from_s - from_s, interval.end_s - from_s)]
            is_aligned = len(billed_wh) * STEP_S == interval.end_s - billed_from_s
            for number, contract in self._by_side[supply.party, meter].items():
                counts = is_within or self._contracts.standing(number).role is Role.SALE
                if counts and contract.terms.from_s <= interval.start_s and billed_from_s < contract.until_s:
                    if is_aligned and abs(int(billed_wh.sum()) - position.metered_wh) > _ROUNDING_WH:
                        self._warn(meter, _OTHER_ENERGY)
                    lines = list(self._of_contract(meter, supply, interval, number, contract, left_wh))
                    yield from (self._with_rate(line, at_s) for at_s, line in lines if is_own)

    def _of_contract(
        self, meter: str, supply: Supply, interval: Interval, number: bytes, contract: Contract, left_wh: IntArray
    ) -> Iterator[tuple[int, Quantity]]:
        """Yield the lines of a contract for one bill, each after the time that decides its VAT."""
        terms = contract.terms
        positions, parts = billed_parts(self._market, interval, number, contract)
        first_meter = next(name for name, position in positions.items() if position.owner == supply.party)
        if first_meter != meter or not (parts and contract.is_in_force(parts[-1].interval)):
            return
        if self._contracts.is_due(interval):
            raise Rejected("busy", f"the chain is still paying the contracts of {meter}; try again later")
        if any(position.substituted or not position.version for position in positions.values()):
            self._warn(meter, _OTHER_ENERGY)

        def line(is_sale: bool, energy_wh: int, worth: int) -> Quantity:
            item = Item.TO_CONTRACT if is_sale else Item.FROM_CONTRACT
            name = f"{printable(terms.name)} #{number.hex()[:8]}"
            return Quantity(item, meter, name, 0, energy_wh, 0, worth, tariff=supply.tariff if is_sale else "")

        sign = 1 if terms.payer == supply.party else -1
        is_sale = sign < 0
        from_s = max(supply.from_s, self._month.from_s)
        paid_micro = self._contracts.payment(parts[-1].interval, number)
        cost = sign * paid_micro

        def covered(part: Piece, energy_wh: int, is_sale: bool) -> Quantity:
            steps = _steps(part.interval.start_s - from_s, part.interval.end_s - from_s)
            covered_wh = _take(left_wh[int(is_sale), steps], energy_wh)
            if energy_wh - covered_wh > _ROUNDING_WH:
                self._warn(meter, _BEYOND_METER)
            return line(is_sale, covered_wh, covered_wh * (positions[meter].price >> PRICE_BITS))

        if self._contracts.standing(number).role is Role.SALE:
            early_micro = [self._sale_micro(number, terms, interval, part) for part in parts[:-1]]
            for part, part_micro in zip(parts, [*early_micro, paid_micro - sum(early_micro)], strict=True):
                at_s = max(part.interval.start_s, supply.from_s)
                if self._month.from_s <= at_s < self._month.until_s:
                    granted_wh = sum(grant.energy_wh for grant in grants_of(self._contracts, number, part.interval))
                    sold = covered(part, granted_wh, is_sale)
                    yield at_s, replace(sold, worth=sold.worth + part_micro * PPM, is_fixed=True)
        else:
            for part in parts if covers_positions(terms) else ():
                if not has_plain_form(terms):
                    self._warn(meter, _OTHER_FORM)
                before = volume_before(self._contracts.records, number, terms, interval)
                month_wh = before.injected_wh, before.withdrawn_wh
                if bought_wh := sign * replaced_wh(terms, part, *self._prices(terms, interval), month_wh):
                    is_sale = bought_wh < 0
                    yield interval.start_s, covered(part, abs(bought_wh), is_sale)
            yield interval.start_s, line(is_sale, 0, (-cost if is_sale else cost) * PPM)
        passed = money(self._contracts.records, PASSED + parts[-1].interval.encode() + number + supply.party.encode())
        if interval.start_s < self._month.until_s:
            yield interval.start_s, Quantity(Item.SETTLED, meter, "", 0, 0, 0, (cost - passed) * PPM)

    def _prices(self, terms: Terms, interval: Interval) -> tuple[Prices, dict[str, int]]:
        return self._contracts.prices(interval) or Prices(0), self._contracts.bus_prices(interval, terms)

    def _sale_micro(self, number: bytes, terms: Terms, interval: Interval, part: Piece) -> int:
        """Return what a sale has paid for a time without a schedule. The chain keeps only the sum of each bill."""
        version = self._contracts.version_of(interval)
        pays = partial(
            payment, terms, part.interval, part.positions, *self._prices(terms, interval), 0, (0, 0), version
        )
        with suppress(FormulaError):  # Such a contract has paid nothing, and has ended.
            return sale_micro(pays, part, grants_of(self._contracts, number, part.interval))
        return 0

    def _with_rate(self, line: Quantity, at_s: int) -> Quantity:
        for rate, charge in enumerate(self._pricing.charges(line.basis)):
            if charge.from_s <= at_s < charge.until_s:
                return replace(line, rate=rate)
        raise Rejected("unpriced", f"the contract {line.terms} has no VAT on some days; add a rate, which may be 0")


def _at_fixed_price(parts: Sequence[Quantity]) -> Sequence[Quantity]:
    """Return the parts of a sale's line at the roundest price that explains them all, or else as a mean."""
    energy_wh = sum(part.quantity for part in parts)
    worth = sum(part.worth for part in parts)
    for digits in (3, 2, 1, 0) if energy_wh and parts[0].is_fixed else ():
        unit = 10**digits * KWH_PER_MWH
        price = (worth // energy_wh + unit // 2) // unit * unit
        if all(abs(part.worth - part.quantity * price) <= _ROUNDING_MICRO * PPM for part in parts):
            return [replace(parts[0], quantity=energy_wh, worth=energy_wh * price)]
    return [replace(parts[0], quantity=energy_wh, worth=worth, is_fixed=False)]


def _steps(from_s: int, until_s: int) -> slice:
    """Return the steps that a span touches. Its times count from the first step."""
    return slice(max(0, from_s // STEP_S), max(0, -(-until_s // STEP_S)))


def _take(left_wh: IntArray, wanted_wh: int) -> int:
    """Take energy from all steps in proportion, as far as they have any. Return the sum."""
    total_wh = int(left_wh.sum())
    taken_wh = min(wanted_wh, total_wh)
    left_wh -= np.diff(left_wh.cumsum().astype(object) * taken_wh // max(1, total_wh), prepend=0).astype(np.int64)
    return taken_wh
