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
    pays: billed + withdrawn_wh * rate
    values: {rate: 0.09 EUR/kWh}

`coordinator.extensions.contracts.terms` lists the facts that a formula can use. `gridaccord contract new`
writes common contracts.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Annotated, Any, ClassVar, Self
from zoneinfo import ZoneInfo

from pydantic import (
    AwareDatetime,
    Field,
    SerializerFunctionWrapHandler,
    TypeAdapter,
    ValidationError,
    model_serializer,
    model_validator,
)

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts.baseline import DAY_S, SEARCHED_DAYS
from coordinator.extensions.contracts.pays import Compiled, Quantities, compile_pays
from coordinator.extensions.contracts.terms import BASELINE_DAYS_MAX, PPM, RENT, Offset, Terms, offsets_of
from coordinator.interval.statements.sites import Site
from coordinator.market.offers import MICRO
from coordinator.settings import codes
from coordinator.settings.amounts import micro_units
from coordinator.settings.contract_checks import check_facts, check_refund, check_stated
from coordinator.settings.contract_slips import check_draft, check_numbers, unclear_values
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.quantities import CURRENCIES_BY_SIGN, QuantityError, read_quantity
from gridaccord_base.settings import Strict
from gridaccord_base.text import suggestion

_COLLATERALS = ("payer_collateral", "payee_collateral")
_INTEGER = TypeAdapter(int)


def _in_currency(given: object, currency: object, per: str = "") -> object:
    """Return an amount such as `40 EUR` in micro-units. `per` may follow the currency. Raises ValueError."""
    if not isinstance(given, str) or not re.fullmatch(r"-?\d.*[A-Za-z]", given):
        return given
    if not currency:
        raise ValueError(f"{given!r:.60} needs the key `currency`; add it, such as `currency: EUR`")
    return micro_units(given.removesuffix(per), currency)


def _integer_value(name: str, given: object, currency: object) -> int:
    """Return a value of a `formula`. Raises ValueError."""
    remedy = "write `pays` instead of `formula`, which takes any unit"
    try:
        return _INTEGER.validate_python(_in_currency(given, currency, "/MWh"))
    except ValidationError:
        problem = "is no whole number"
    except ValueError:
        problem = f"is no amount of {currency} or {currency}/MWh" if currency else "needs the key `currency`"
    raise ValueError(f"values.{name}: {given!r:.60} {problem}; {remedy}")


def _named_currency(amounts: Iterable[object]) -> str:
    """Return the first currency that some amounts name. The compiler reports the unreadable ones."""
    for amount in amounts:
        with suppress(QuantityError):
            currency = read_quantity(amount).currency
            if currency and currency not in CURRENCIES_BY_SIGN:
                return currency
    return ""


def _offsets(zone: str, from_s: int, until_s: int, baseline_days: int) -> tuple[Offset, ...]:
    """Return the offsets of a contract's period, and of the days of its baseline. Raises ValueError."""
    first_s = from_s - SEARCHED_DAYS * DAY_S if baseline_days else from_s
    return offsets_of(_zone(zone).key, first_s, until_s) if from_s < until_s else ()


def _zone(zone: str) -> ZoneInfo:
    try:
        return ZoneInfo(zone)
    except KeyError, OSError:
        raise ValueError(f"zone: there is no time zone {zone!r:.60}; write it like Europe/Rome") from None


def _with_offset(key: str, given: object, zone: str) -> object:
    """Give a local date or time the offset of a zone. Any other value stays. Raises ValueError."""
    try:
        local = datetime.fromisoformat(str(given))
    except ValueError:
        return given
    if local.tzinfo or "-" not in str(given) or local.year == datetime.max.year:
        return given
    next_day = local.date() + timedelta(days=1)
    if key == "ends" and ":" not in str(given) and next_day.day == 1:
        raise ValueError(f"ends: {given} would be the first day without the contract; write {next_day}, or add a time")
    moment = local.replace(tzinfo=_zone(zone))
    # A time that the clocks skip or repeat still needs its offset.
    return moment.isoformat() if moment.utcoffset() == moment.replace(fold=1).utcoffset() else given


def runs_as_typed(terms: Terms) -> bool:
    """Return whether the typed terms of a stored contract give exactly what the chain runs."""
    try:
        compiled = compile_pays(terms.pays, terms.quantities, terms.currency, is_right=terms.payer == RENT)
        offsets = _offsets(terms.zone, terms.from_s, terms.until_s, terms.baseline_days)
    except ValueError:
        return False
    return terms == replace(terms, formula=compiled.formula, values=compiled.values, offsets=offsets)


class ContractTerms(Strict):
    """The terms of one contract in a contract file."""

    IS_BUILT_IN: ClassVar[bool] = False
    """True if GridAccord itself has written the `formula` and converted its values."""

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
    """The time zone of hours and days, such as Europe/Rome. You must give it if `pays` depends on local time."""
    pays: str = ""
    """The formula of the payment for each interval. Its units are checked, and must give money."""
    formula: str = ""
    """Instead of `pays`: a formula of whole numbers, which gives micro-units. Its units are not checked."""
    values: dict[str, int | str] = Field(default_factory=dict)
    """Named constants with their units, such as `20 MW` or `28 ct/kWh`. A `formula` takes whole numbers."""
    covers_percent: Annotated[float, Field(ge=0, le=100)] = 0.0
    """The share of the meter's energy whose price the contract replaces. A fee on top has 0. A meter's contracts may
    cover at most 100% in total. You must give it if `pays` charges for metered energy."""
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
    """The region where the payer keeps its money, if the meter is in a different region. A feeder that bids in its
    parent goes by its address, such as `south/village`. In a scenario or a consortium file, its name is enough."""
    payee_region: str = ""
    """The same for the payee."""
    currency: str = ""
    """The currency, such as EUR. With `pays`, the default is that of the values. It must be the region's currency."""

    @model_validator(mode="before")
    @classmethod
    def _convert_local_times(cls, given: object) -> object:
        if not isinstance(given, dict) or not isinstance(given.get("zone"), str):
            return given
        times = (key for key in ("begins", "ends", "noticed") if key in given)
        return given | {key: _with_offset(key, given[key], given["zone"]) for key in times}

    @model_validator(mode="before")
    @classmethod
    def _convert_amounts(cls, given: object) -> object:
        if not isinstance(given, dict):
            return given
        if ("pays" not in given or given["pays"] == "") == ("formula" not in given or given["formula"] == ""):
            raise ValueError("give the payment under `pays`, or else under `formula`, but not both")
        currency = given.get("currency")
        values = given.get("values")
        values = values if isinstance(values, dict) else {}
        collaterals = {key: given[key] for key in _COLLATERALS if key in given}
        keys = dict(given)
        if given.get("pays"):
            currency = currency or _named_currency((*values.values(), *collaterals.values()))
            keys["currency"] = currency
            values = {name: " ".join(str(value).split()) for name, value in values.items()}
            for key, amount in collaterals.items():
                if amount and micro_units(amount, currency or "EUR") == amount:
                    raise ValueError(f"{key}: the amount needs its currency; write `{amount} {currency or 'EUR'}`")
                keys[key] = micro_units(amount, currency)
        else:
            values = {name: _integer_value(name, value, currency) for name, value in values.items()}
            keys |= {key: _in_currency(amount, currency) for key, amount in collaterals.items()}
        return keys | {"values": values} if values else keys

    @model_validator(mode="after")
    def _check_pays(self) -> Self:
        """Check `pays` at once, because a saved copy no longer shows which keys its author left out."""
        if self.pays:
            self._terms()
        return self

    @model_serializer(mode="wrap")
    def _as_stated(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Keep the currencies and the stated defaults that `pays` demands, so that a saved copy can be read."""
        keys: dict[str, Any] = serialize(self)
        if keys.get("pays"):
            keys |= {key: getattr(self, key) for key in ("zone", "covers_percent") if key in self.model_fields_set}
            for key in filter(keys.get, _COLLATERALS):
                keys[key] = f"{keys[key] // MICRO}.{keys[key] % MICRO:06} {self.currency}"
        return keys

    def check_places(self, buses: Collection[str], regions: Collection[str]) -> None:
        """Raise ConfigurationError if the contract names an unknown bus or region."""
        for key, known in (("bus", buses), ("from_bus", buses), ("payer_region", regions), ("payee_region", regions)):
            name = getattr(self, key)
            if name and name not in known:
                problem = "the meter's region has no resource at bus" if known is buses else "there is no region"
                raise ConfigurationError(f"contract {self.name}: {key}: {problem} {name}{suggestion(name, known)}")

    def check_resources(self, site_of: Callable[[str], Site], owner: str) -> None:
        """Raise ConfigurationError if `pays` does not fit the sites of the resources, or the owner of the first."""
        if not self.pays:
            return
        terms = self.terms()
        sites = [site_of(name) for name in self.resources]
        try:
            check_facts(terms, self._compiled(), sites)
            if not sites[0].converts:
                check_refund(terms, owner)
        except ValueError as error:
            raise ConfigurationError(f"contract {self.name}: {error}") from None

    def warnings(self, owner: str | None = None) -> list[Diagnostic]:
        """Return the doubts about the terms. `owner` is that of the first resource, unless it has to accept them."""
        terms = self.terms()
        problems = list(unclear_values(terms, self._compiled())) if self.pays else []
        if not (self.pays or self.IS_BUILT_IN):
            unchecked = codes.CONTRACT_UNITS_UNCHECKED
            problems.append(unchecked("the units of `formula` are not checked", [self.name], unchecked.remedy))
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

    @property
    def guests(self) -> list[tuple[str, str]]:
        """The sides that keep their money elsewhere, each with the name of that region or feeder."""
        sides = ((self.payer, self.payer_region), (self.payee, self.payee_region))
        return [(party, home.rpartition("/")[2]) for party, home in sides if home]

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
            if region and not is_registered(party, region.rpartition("/")[2])
        ]

    def terms(self) -> Terms:
        """Return the terms as the chain stores them. Raises ConfigurationError."""
        try:
            return self._terms()
        except ValueError as error:
            raise ConfigurationError(f"contract {self.name}: {error}") from None

    def _quantities(self) -> Quantities:
        return tuple(sorted((name, str(value)) for name, value in self.values.items()))

    def _compiled(self) -> Compiled:
        pays = " ".join(self.pays.split())
        check_draft(pays, self._quantities())
        return compile_pays(pays, self._quantities(), self.currency, is_right=self.payer == RENT)

    def _terms(self) -> Terms:
        begins, ends = (int(time.timestamp()) for time in (self.begins, self.ends))
        compiled = self._compiled() if self.pays else None
        terms = Terms(
            self.name,
            self.payer,
            self.payee,
            self.resources,
            begins,
            ends,
            compiled.formula if compiled else " ".join(self.formula.split()),
            compiled.values if compiled else tuple((name, int(value)) for name, value in sorted(self.values.items())),
            round(self.covers_percent * PPM / 100),
            _offsets(self.zone, begins, ends, self.baseline_days),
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
        if compiled:
            terms = replace(terms, pays=" ".join(self.pays.split()), quantities=self._quantities(), zone=self.zone)
            check_stated(terms, compiled, self.model_fields_set)
            check_numbers(terms, compiled.term)
        try:
            terms.check()
            return Terms.decode(terms.encode())
        except DecodeError as error:
            raise ValueError(str(error)) from None


class ContractFile(Strict):
    """A YAML file with the terms of one or more contracts."""

    contracts: Annotated[tuple[ContractTerms, ...], Field(min_length=1)]
