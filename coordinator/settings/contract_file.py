"""Contracts as people write them in YAML files.

contracts:
  - name: tariff of the mill
    payer: alpha
    payee: beta
    resources: [load-mill]
    begins: 2030-01-01T00:00:00+01:00
    ends: 2031-01-01T00:00:00+01:00
    zone: Europe/Rome
    covers_percent: 100
    formula: billed + withdrawn_wh * price_per_mwh / 1000000
    values: {price_per_mwh: 90000000}

`coordinator.economy.terms` lists the facts that a formula can use. `gridaccord contract new` writes common contracts.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Annotated

from pydantic import AwareDatetime, Field, model_validator

from coordinator.consensus.errors import DecodeError
from coordinator.economy.baseline import DAY_S, SEARCHED_DAYS
from coordinator.economy.price_units import prices_below_a_cent
from coordinator.economy.terms import BASELINE_DAYS_MAX, PPM, Terms, offsets_of
from coordinator.interval.statements.sites import Site
from coordinator.market.offers import MICRO
from coordinator.settings import codes
from coordinator.settings.amounts import micro_units
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict
from gridaccord_base.text import suggestion
from topology.grid import ELECTRICITY

_COLLATERALS = ("payer_collateral", "payee_collateral")
_OF_GROUP = ("group_injected_wh", "group_withdrawn_wh")
_OF_METER = ("injected_wh", "withdrawn_wh", "scheduled_wh", "available_wh", "billed", "price", "bus_price")
_OF_ELECTRICITY = ("mean_price", "mark_price", "earlier_mark_price")
_OF_CALENDAR = ("hour", "weekday", "day", "month", "year", "month_injected_wh", "month_withdrawn_wh")


def _in_currency(given: object, currency: object, per: str = "") -> object:
    """Return an amount such as `40 EUR` in micro-units. `per` may follow the currency. Raises ValueError."""
    if not isinstance(given, str) or not re.fullmatch(r"-?\d.*[A-Za-z]", given):
        return given
    if not currency:
        raise ValueError(f"{given!r:.60} needs the key `currency`; add it, such as `currency: EUR`")
    return micro_units(given.removesuffix(per), currency)


class ContractTerms(Strict):
    """The terms of one contract in a contract file."""

    name: Annotated[str, Field(min_length=1, max_length=100)]
    """A human-readable name. Two contracts with the same terms need different names."""
    payer: str
    """The participant that pays the result of the formula. If the result is negative, the payee pays instead."""
    payee: str
    """The participant on the other side."""
    resources: Annotated[tuple[str, ...], Field(min_length=1)]
    """The contract uses the meter of the first resource. The formula can also use sums over all listed resources."""
    begins: AwareDatetime
    """The contract applies to market intervals from this time on."""
    ends: AwareDatetime
    """The contract no longer applies to intervals that start at this time or later."""
    zone: str = "UTC"
    """The time zone of the formula's hours and days, such as Europe/Rome."""
    formula: str
    """Computes the payment for each interval, in micro-units. See the page about formulas."""
    values: dict[str, int] = Field(default_factory=dict)
    """Named constants for the formula. With `currency`, `40 EUR` and `40 EUR/MWh` both stand for 40000000."""
    covers_percent: Annotated[float, Field(ge=0, le=100)] = 0.0
    """The share of the meter's energy that the contract covers. A meter's contracts may cover at most 100% in total."""
    payer_collateral: Annotated[int, Field(ge=0)] = 0
    """Money that the payer locks up during the contract. It covers payments if the payer's account is empty."""
    payee_collateral: Annotated[int, Field(ge=0)] = 0
    """The same for the payee."""
    notice_days: Annotated[int, Field(ge=0, le=36_500)] = 0
    """The number of days' notice that a party must give to end the contract early."""
    baseline_days: Annotated[int, Field(ge=0, le=BASELINE_DAYS_MAX)] = 0
    """For demand response events: the number of earlier days that are averaged to get `baseline_wh`."""
    noticed: AwareDatetime | None = None
    """For demand response events: when the customer is notified. The baseline ignores days after this time."""
    bus: str = ""
    """The bus whose price the formula uses as `bus_price`. Default: the bus of the first resource."""
    from_bus: str = ""
    """The bus whose price the formula uses as `from_bus_price`. A transmission right goes from this bus to `bus`."""
    payer_region: str = ""
    """The region where the payer keeps its money, if the meter is in a different region."""
    payee_region: str = ""
    """The same for the payee."""
    currency: str = ""
    """The currency of the values, such as EUR. A region with another currency refuses the contract."""

    @model_validator(mode="before")
    @classmethod
    def _convert_amounts(cls, given: object) -> object:
        if not isinstance(given, dict):
            return given
        currency = given.get("currency")
        keys = given | {key: _in_currency(given[key], currency) for key in _COLLATERALS if key in given}
        if isinstance(values := given.get("values"), dict):
            keys["values"] = {name: _in_currency(value, currency, "/MWh") for name, value in values.items()}
        return keys

    def check_places(self, buses: Collection[str], regions: Collection[str]) -> None:
        """Raise ConfigurationError if the contract names an unknown bus or region."""
        for key, known in (("bus", buses), ("from_bus", buses), ("payer_region", regions), ("payee_region", regions)):
            name = getattr(self, key)
            if name and name not in known:
                problem = "the meter's region has no resource at bus" if known is buses else "there is no region"
                raise ConfigurationError(f"contract {self.name}: {key}: {problem} {name}{suggestion(name, known)}")

    def warnings(self, site_of: Callable[[str], Site], owner: str | None = None) -> list[Diagnostic]:
        """Return a warning for each term that hardly means what its author expects.

        `site_of` gives the site of a resource. `owner` is that of the first one, unless it has to accept the contract.
        """
        terms = self.terms()
        problems = [*self._meter_problems(terms, site_of), *self._value_problems(terms)]
        if owner not in (None, self.payer, self.payee) and (self.covers_percent or terms.uses("billed")):
            problem = f"it replaces the market's price for {self.resources[0]}, but its owner {owner} is no party"
            problems.append(codes.CONTRACT_WITHOUT_OWNER(problem, [self.name], f"make {owner} the payer or the payee"))
        return [problem.at(f"contract {self.name}") for problem in problems]

    def overlap_warnings(self, of_meter: Iterable[ContractTerms]) -> list[Diagnostic]:
        """Return a warning if this contract refunds a whole bill whose price another one of its meter also replaces.

        The chain refuses shares that exceed 100 percent, but cannot see this without `covers_percent`.
        """
        others = [one for one in of_meter if one is not self and one.begins < self.ends and self.begins < one.ends]
        if self.covers_percent or not others or not self.terms().uses("billed"):
            return []
        problem = f"contract {self.name}: it uses the market's whole bill for {self.resources[0]}"
        remedy = codes.OVERLAPPING_CONTRACTS.remedy
        return [
            codes.OVERLAPPING_CONTRACTS(
                f"{problem}, but contract {one.name} also replaces that price", [self.name], remedy
            )
            for one in others
            if one.covers_percent or one.terms().uses("billed")
        ][:1]

    def home_warnings(self, is_registered: Callable[[str, str], bool]) -> list[Diagnostic]:
        """Return a warning for each party that is not known to be registered in the region that keeps its money."""
        return [
            codes.CONTRACT_PARTY_UNKNOWN(
                f"contract {self.name}: {party} is not known as a participant of {region}, so its money there would go"
                " to whoever registers this name",
                [self.name],
                f"make sure that it is registered, or remove `{side}_region`",
            )
            for side, party, region in (
                ("payer", self.payer, self.payer_region),
                ("payee", self.payee, self.payee_region),
            )
            if region and not is_registered(party, region)
        ]

    def _meter_problems(self, terms: Terms, site_of: Callable[[str], Site]) -> Iterator[Diagnostic]:
        first = self.resources[0]
        counted = self.resources if terms.uses(*_OF_GROUP) else (first,) if terms.uses(*_OF_METER) else ()
        if converter := next((name for name in counted if site_of(name).converts), None):
            problem = f"{converter} is a converter, so the energy that it draws counts as injected"
            problem += ", and its `price` is the worth of its outputs less that of its input"
            yield codes.CONTRACT_ON_CONVERTER(problem, [self.name], "check the formula")
        elif (carrier := site_of(first).product) != ELECTRICITY and terms.uses(*_OF_ELECTRICITY):
            problem = f"{first} trades {carrier}, but `mean_price` and `mark_price` are those of electricity"
            yield codes.CONTRACT_PRICE_OF_OTHER_CARRIER(problem, [self.name], f"use `price` for that of {carrier}")

    def _value_problems(self, terms: Terms) -> Iterator[Diagnostic]:
        currency = self.currency or "EUR"
        for name, value in prices_below_a_cent(terms.formula, self.values).items():
            problem = f"{value} counts in millionths, so it is below a cent"
            place = "formula"
            remedy = f"write {value * MICRO}"
            if name in self.values:
                place = f"values.{name}"
                remedy += f", or `{value} {currency}/MWh` with `currency: {currency}`"
            yield codes.CONTRACT_PRICE_WITHOUT_UNIT(problem, [self.name], remedy).at(place)
        if self.zone == "UTC" and self.begins.utcoffset() and (fact := next(filter(terms.uses, _OF_CALENDAR), None)):
            problem = f"`begins` is a local time, but `{fact}` counts in UTC"
            yield codes.CONTRACT_WITHOUT_ZONE(problem, [self.name], codes.CONTRACT_WITHOUT_ZONE.remedy)

    def terms(self) -> Terms:
        """Return the terms as the chain stores them. Raises ConfigurationError."""
        begins, ends = (int(time.timestamp()) for time in (self.begins, self.ends))
        first = begins - SEARCHED_DAYS * DAY_S if self.baseline_days else begins
        try:
            terms = Terms(
                self.name,
                self.payer,
                self.payee,
                self.resources,
                begins,
                ends,
                " ".join(self.formula.split()),
                tuple(sorted(self.values.items())),
                round(self.covers_percent * PPM / 100),
                offsets_of(self.zone, first, ends) if begins < ends else (),
                self.payer_collateral,
                self.payee_collateral,
                self.notice_days * DAY_S,
                self.baseline_days,
                0 if self.noticed is None else int(self.noticed.timestamp()),
                self.bus,
                self.from_bus,
                self.payer_region,
                self.payee_region,
                self.currency,
            )
            terms.check()
            return Terms.decode(terms.encode())
        except (KeyError, ValueError, DecodeError) as error:
            raise ConfigurationError(f"contract {self.name}: {error}") from None


class ContractFile(Strict):
    """A YAML file with the terms of one or more contracts."""

    contracts: Annotated[tuple[ContractTerms, ...], Field(min_length=1)]
