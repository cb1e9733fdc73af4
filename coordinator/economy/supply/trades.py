"""The lines of an invoice that come from the chain's market: contracts, and what the customer has settled itself.

A contract pays the difference from the market's price. The supplier has paid both, and passes both on at cost:

    line = payments of the contract + covered energy * market price at the meter

A bill, with its contracts, belongs to the customer and the period in which its interval starts.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

import numpy as np

from coordinator.economy.contracts.books import PASSED, Contract, RegionContracts
from coordinator.economy.contracts.payments import billed_parts
from coordinator.economy.flows import Piece
from coordinator.economy.formula import FormulaError, evaluate
from coordinator.economy.positions import covers_positions
from coordinator.economy.prices import Prices
from coordinator.economy.supply import codes
from coordinator.economy.supply.pricing import Pricing, Quantity
from coordinator.economy.supply.quantities import Measuring
from coordinator.economy.supply.records import STEP_S, Item, Month, Supply
from coordinator.economy.supply.series import billed_spans, check_market
from coordinator.economy.terms import PPM, Terms, facts
from coordinator.economy.volumes import volume_before
from coordinator.escrow.ledger.money import money
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import View
from coordinator.market.fixed_point import PRICE_BITS
from gridaccord_base.text import printable
from topology.arrays import IntArray

_RISE_MICRO_PER_WH = 4
"""With this rise of prices, a formula's rounding is worth less than half a Wh."""
_ROUNDING_WH = 2
"""Each of a meter's two registers may be rounded in another way."""
_PRICES = ("price", "bus_price", "from_bus_price", "mean_price")
_USE_OF_MARKET = re.compile(rf"(-\s*)?\b(?:billed|{'|'.join(_PRICES)})\b(\s*\))?")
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
    remedy="use the template peer_to_peer for one seller and one buyer, and a community in tariffs.yaml for more",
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
        net_wh = left_wh[1] - left_wh[0]
        for billed_from_s, interval in self._spans:
            if not (from_s <= interval.start_s < until_s and (position := self._market.position(interval, meter))):
                continue
            if is_own and position.payer not in (supply.supplier, supply.party):
                self._warn(meter, _OTHER_PAYER)
                if not supply.party:
                    return
            if position.owner != supply.party:
                continue
            if not position.supplier:
                yield Quantity(Item.SETTLED, meter, "", 0, 0, 0, -position.credited * PPM)
            billed_wh = net_wh[_steps(billed_from_s - from_s, interval.end_s - from_s)]
            is_aligned = len(billed_wh) * STEP_S == interval.end_s - billed_from_s
            for number, contract in self._by_side[supply.party, meter].items():
                if contract.terms.from_s <= interval.start_s and billed_from_s < contract.until_s:
                    if is_aligned and abs(int(billed_wh.sum()) - position.metered_wh) > _ROUNDING_WH:
                        self._warn(meter, _OTHER_ENERGY)
                    lines = list(self._of_contract(meter, supply, interval, number, contract, left_wh))
                    yield from (self._with_rate(line, interval) for line in lines if is_own)

    def _of_contract(
        self, meter: str, supply: Supply, interval: Interval, number: bytes, contract: Contract, left_wh: IntArray
    ) -> Iterator[Quantity]:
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
        for part in parts if covers_positions(terms) else ():
            if [*map(all, _USE_OF_MARKET.findall(terms.pays or terms.formula))] != [True]:
                self._warn(meter, _OTHER_FORM)
            if bought_wh := sign * self._replaced_wh(number, terms, interval, part):
                is_sale = bought_wh < 0
                steps = _steps(part.interval.start_s - from_s, part.interval.end_s - from_s)
                covered_wh = _take(left_wh[int(is_sale), steps], abs(bought_wh))
                if abs(bought_wh) - covered_wh > _ROUNDING_WH:
                    self._warn(meter, _BEYOND_METER)
                yield line(is_sale, covered_wh, covered_wh * (positions[meter].price >> PRICE_BITS))
        cost = sign * self._contracts.payment(parts[-1].interval, number)
        passed = money(self._contracts.records, PASSED + parts[-1].interval.encode() + number + supply.party.encode())
        yield line(is_sale, 0, (-cost if is_sale else cost) * PPM)
        yield Quantity(Item.SETTLED, meter, "", 0, 0, 0, (cost - passed) * PPM)

    def _replaced_wh(self, number: bytes, terms: Terms, interval: Interval, part: Piece) -> int:
        """Return the energy that the payer buys, which is -d(payment) / d(market price). A sale is negative."""
        books = self._contracts
        before = volume_before(books.records, number, terms, interval)
        prices = books.prices(interval) or Prices(0), books.bus_prices(interval, terms)
        month_wh = before.injected_wh, before.withdrawn_wh
        with suppress(FormulaError):  # Such a contract has paid nothing, and has ended.
            real = facts(terms, part.interval, part.positions, *prices, 0, month_wh, part.gross_wh) | dict(terms.values)
            risen = real | {name: real[name] + _RISE_MICRO_PER_WH * PPM for name in _PRICES}
            risen["billed"] += (real["injected_wh"] - real["withdrawn_wh"]) * _RISE_MICRO_PER_WH
            fall_micro = evaluate(terms.formula, real) - evaluate(terms.formula, risen)
            return (fall_micro + _RISE_MICRO_PER_WH // 2) // _RISE_MICRO_PER_WH
        return 0

    def _with_rate(self, line: Quantity, interval: Interval) -> Quantity:
        for rate, charge in enumerate(self._pricing.charges(line.basis)):
            if charge.from_s <= interval.start_s < charge.until_s:
                return replace(line, rate=rate)
        raise Rejected("unpriced", f"the contract {line.terms} has no VAT on some days; add a rate, which may be 0")


def _steps(from_s: int, until_s: int) -> slice:
    """Return the steps that a span touches. Its times count from the first step."""
    return slice(max(0, from_s // STEP_S), max(0, -(-until_s // STEP_S)))


def _take(left_wh: IntArray, wanted_wh: int) -> int:
    """Take energy from all steps in proportion, as far as they have any. Return the sum."""
    total_wh = int(left_wh.sum())
    taken_wh = min(wanted_wh, total_wh)
    left_wh -= np.diff(left_wh.cumsum().astype(object) * taken_wh // max(1, total_wh), prepend=0).astype(np.int64)
    return taken_wh
