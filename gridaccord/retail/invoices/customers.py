"""Reads `customers.csv`, which has a row for each contract, and `payments.csv`."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from functools import partial
from itertools import accumulate, compress, dropwhile, pairwise
from pathlib import Path
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.records import FOREVER_S, METER_BYTES, STEP_S, Payment, Supply
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.records import checked_name
from coordinator.market.offers import MICRO
from gridaccord.retail import codes
from gridaccord.retail.invoices.tariffs import NO_TARIFF, TARIFFS, TariffFile, checked_id
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import nearest, suggestion
from topology.codes import UNUSED_COLUMN
from topology.tables.numbers import CellError
from topology.tables.table import Cells, Header, Table, header_with, is_notes, read_table
from topology.tables.text import LARGEST_TEXT_BYTES, Notation, keyword
from topology.tables.times import TimeReader

CUSTOMERS, PAYMENTS = "customers.csv", "payments.csv"
# Spreadsheets save TRUE and FALSE in their own language.
_YES = ("yes", "true", "ja", "wahr", "waar", "oui", "vrai", "sí", "verdadero")
_NO = ("", "no", "false", "nein", "falsch", "nee", "onwaar", "non", "faux", "falso")
_CUSTOMER_COLUMNS = ("customer", "meter", "from")
CONTACT_COLUMNS = ("place", "language", "email", "iban", "mandate", "mandate_date")
_OPTIONAL_COLUMNS = (
    "tariff",
    "name",
    "address",
    "community",
    "until",
    "share_percent",
    "operator",
    "only_exports",
    "market_party",
    *CONTACT_COLUMNS,
)
_PAYMENT_COLUMNS = ("customer", "date", "amount", "reference")
_SHORT_COLUMNS = ("id", "for")
"""Optional columns of payments. Too many words resemble these names to pass for their misspellings."""
_OPTIONAL_PAYMENT_COLUMNS = ("instalment", *_SHORT_COLUMNS)
_SYNONYMS = {"to": "until", "end": "until", "share": "share_percent", "share_%": "share_percent"}
_OTHER_NAMES = {
    "until": r"till?|end(s|ed|ing|date)?|(valid|date|supply|supplied)_?to|to_?date|mov(e|ed|ing)_?out|last_day|left"
    r"|leav(es?|ing)|exit|stop|(terminat|cancel|expir|auszug)[a-z]*|bis|(vertrags|liefer)?ende|enddatum|fin",
    "tariff": r"tarif|plan|product",
    "community": r"(energie)?gemeinschaft",
    "share_percent": r"shares?|allocation|anteil",
    "operator": r"dso|(netz|messstellen)betreiber",
    "only_exports": r"exports?_only|producer",
    "instalment": r"install?ments?|advance|prepayment|on_account|abschlag",
    "email": r"mail",
    "iban": r"bank_account",
    "mandate_date": r"mandate_signed|date_of_mandate|mandatsdatum",
    "mandate": r"mandat|mandatsreferenz",
    "language": r"lang|locale|sprache",
    "address": r"street|adresse|anschrift",
    "name": r"surname|nachname",
}
"""Patterns for the words by which other programs name our optional columns. The first that fits counts."""
_REFERENCE_BYTES, _AMOUNT_MAX = 140, 10**9
_ALL_SHARES_PPM = PPM - PPM // 100
"""Rounded shares may miss 100 % by a little."""


class Address(NamedTuple):
    """What an invoice shows of its customer. It never reaches the chain."""

    name: str
    address: str
    language: str = ""
    email: str = ""
    iban: str = ""
    mandate: str = ""
    mandate_date: date | None = None
    places: tuple[tuple[str, str], ...] = ()
    """Meters, each with its place of supply."""


@dataclass
class Customers:
    """The content of `customers.csv`: the contracts of each meter, in the order of time."""

    supplies: dict[str, list[Supply]]
    addresses: dict[str, Address]
    warnings: list[Diagnostic] = field(default_factory=list)
    listed_from_s: dict[str, int] = field(default_factory=dict)
    """The time of each customer's first row. A row that ends when it begins counts here, but is no contract."""
    producers: Collection[str] = ()
    """The meters that never import."""
    passing_warnings: Sequence[tuple[int, int, Diagnostic]] = ()
    """Warnings that hold only for some time, each after its start and its end."""


def read_addresses(folder: Path) -> dict[str, Address]:
    """Return the name and address of each customer. Raises GridError."""
    return _addresses(_table(folder / CUSTOMERS, _CUSTOMER_COLUMNS, _OPTIONAL_COLUMNS)[0])


def read_customers(folder: Path, tariffs: TariffFile, supplier: str, others: Collection[str] = ()) -> Customers:
    """Read a folder's `customers.csv`. `others` are the communities of other managers. Raises GridError."""
    table, warnings = _table(folder / CUSTOMERS, _CUSTOMER_COLUMNS, _OPTIONAL_COLUMNS)
    if NO_TARIFF not in tariffs.tariffs:
        table.position("tariff")
    if not len(table):
        raise table.error(None, "has no customers", "add a row for each contract")
    time_s, number = (
        _times(table, tariffs.time_zone, "from", "until"),
        table.number_reader(_cells(table, "share_percent")),
    )

    def share_ppm(text: str) -> int:
        percent = number(text.removesuffix("%").strip() or "0")
        if not 0 <= percent <= 100:
            raise CellError("is no percentage", "give 0 to 100")
        return round(percent * PPM / 100)

    columns = zip(
        _column(table, "from", time_s),
        _column(table, "until", lambda text: time_s(text) if text else FOREVER_S),
        _column(table, "customer", _id),
        [supplier] * len(table),
        _column(table, "operator", lambda text: _name(text or supplier)),
        _column(table, "tariff", lambda text: _known(tariffs.tariffs, text or NO_TARIFF)),
        _column(table, "community", lambda text: text and _known([*tariffs.communities, *others], text)),
        _column(table, "share_percent", share_ppm),
        _column(table, "market_party", lambda text: text and _name(text)),
        strict=True,
    )
    supplies, rows_of = [Supply(*cells) for cells in columns], defaultdict[str, list[int]](list)
    meters = _column(table, "meter", partial(_name, most_bytes=METER_BYTES))
    traders = {customer for sale in tariffs.sales for customer in (*sale.seller, *sale.buyer)}
    for row, meter in enumerate(meters):
        if supplies[row].until_s > supplies[row].from_s:
            rows_of[meter].append(row)
        elif supplies[row].until_s == supplies[row].from_s:
            problem = f"{CUSTOMERS}: line {table.lines[row]}: `until` equals `from`, so nothing is supplied"
            warnings.append(codes.EMPTY_SUPPLY_CONTRACT(problem, supplies[row].customer))
        else:
            raise table.error(row, "`until` is not after `from`", "give the first day without supply, or nothing")
        has_neighbours = supplies[row].community or supplies[row].customer in traders
        if not has_neighbours and not any(tariffs.tariffs[supplies[row].tariff].rates()):
            raise table.error(row, "has no community, and no tariff with prices", "give one of the two")
        if supplies[row].party and tariffs.tariffs[supplies[row].tariff].only_shared:
            raise table.error(row, "has `market_party`, but no tariff for power from the grid", "give both or neither")
    for meter, rows in rows_of.items():
        rows.sort(key=lambda row: supplies[row].from_s)
        for earlier, later in pairwise(rows):
            if supplies[earlier].until_s > supplies[later].from_s:
                problem = f"meter {meter} still belongs to the contract in line {table.lines[earlier]}"
                raise table.error(later, problem, "set `until` there to this row's `from`")
    share_warnings, passing_warnings = _check_shares(table, supplies, tariffs)
    warnings += [*share_warnings, *_rival_accounts(table, supplies)]
    return Customers(
        {meter: [supplies[row] for row in rows] for meter, rows in rows_of.items()},
        _addresses(table),
        warnings,
        {supply.customer: supply.from_s for supply in sorted(supplies, key=lambda supply: -supply.from_s)},
        set(compress(meters, _column(table, "only_exports", _is_yes))),
        passing_warnings,
    )


def _rival_accounts(table: Table, supplies: Sequence[Supply]) -> Iterator[Diagnostic]:
    """Warn if the running contracts of a customer have different bank details, since it gets a single order."""
    for column in ("iban", "mandate"):
        stated = defaultdict[str, set[str]](set)
        for supply, cell in zip(supplies, _column(table, column, str), strict=True):
            if cell and supply.until_s == FOREVER_S:
                stated[supply.customer].add("".join(cell.upper().split()))
        if customers := [customer for customer, cells in stated.items() if len(cells) > 1]:
            problem = f"[customer has|customers have] running contracts that differ in `{column}`"
            remedy = "the latest row counts for all, so give each account its own customer id"
            yield codes.RIVAL_BANK_DETAILS.counted(problem, customers, remedy).at(CUSTOMERS)


def _check_shares(
    table: Table, supplies: Sequence[Supply], tariffs: TariffFile
) -> tuple[list[Diagnostic], list[tuple[int, int, Diagnostic]]]:
    """Raise GridError if a community's fixed shares exceed 100 % at some time. Return lasting and passing warnings."""
    changes: dict[str, Counter[int]] = {
        name: Counter() for name, one in tariffs.communities.items() if one.key == "fixed"
    }
    warnings: list[Diagnostic] = []
    passing: list[tuple[int, int, Diagnostic]] = []
    for row, supply in enumerate(supplies):
        if supply.from_s == supply.until_s:
            continue
        if supply.community in changes:
            changes[supply.community].update({supply.from_s: supply.share_ppm, supply.until_s: -supply.share_ppm})
        elif supply.share_ppm and supply.community in ("", *tariffs.communities) and not warnings:
            problem = f"{CUSTOMERS}: line {table.lines[row]}: share_percent is not used without the key `fixed`"
            warnings.append(UNUSED_COLUMN(problem, "share_percent"))
    rest = "the rest of its exports goes to the grid"
    for name, by_time in changes.items():
        times_s = sorted(by_time)
        totals_ppm = list(accumulate(by_time[at_s] for at_s in times_s))
        most_ppm = max(totals_ppm, default=0)
        shares = f"the shares of the community {name} add up to {most_ppm * 100 / PPM:g} %"
        if by_time and not 0 < most_ppm <= PPM + len(supplies):
            raise table.error(None, shares, "give each member its share_percent, 100 or less in all")
        if by_time and most_ppm < _ALL_SHARES_PPM:
            warnings.append(codes.LOW_FIXED_SHARES(f"{CUSTOMERS}: {shares}; {rest}", name))
            continue
        for (from_s, until_s), total_ppm in zip(pairwise(times_s), totals_ppm, strict=False):
            if total_ppm < _ALL_SHARES_PPM:
                day = datetime.fromtimestamp(from_s, ZoneInfo(tariffs.time_zone)).date()
                shares = f"from {day} on, the shares of the community {name} add up to {total_ppm * 100 / PPM:g} %"
                passing.append((from_s, until_s, codes.LOW_FIXED_SHARES(f"{CUSTOMERS}: {shares}; {rest}", name)))
    return warnings, passing


def read_payments(folder: Path, zone: str, is_known: Callable[[str], bool]) -> tuple[list[Payment], list[Diagnostic]]:
    """Return the rows of a folder's `payments.csv`, each with `for` as its `target`, and warnings. Raises GridError."""
    if not (folder / PAYMENTS).exists():
        others = sorted(file.name for file in folder.iterdir() if file.stem.lower() in ("payments", "payment"))
        remedy = f"save the payments as {PAYMENTS}"
        return [], [codes.PAYMENTS_NOT_READ(f"{name} is not read", name, remedy) for name in others]
    table, warnings = _table(folder / PAYMENTS, _PAYMENT_COLUMNS, _OPTIONAL_PAYMENT_COLUMNS)
    number = table.number_reader(_cells(table, "amount"))

    def customer(text: str) -> str:
        if not is_known(text):
            raise CellError("is not known", f"give an id from {CUSTOMERS}")
        return text

    def reference(text: str) -> str:
        text = _one_line(text)
        if not is_payment_name(text):
            raise CellError("is no reference", f"give one line of at most {_REFERENCE_BYTES} bytes")
        return text

    def amount(text: str) -> int:
        if not abs(value := number(text)) < _AMOUNT_MAX:
            raise CellError("is too large", "give the amount in currency units; a refund is negative")
        return round(value * MICRO)

    readers = {
        "customer": customer,
        "reference": reference,
        "date": _times(table, zone, "date"),
        "amount": amount,
        "instalment": _is_yes,
        "id": _one_line,
        "for": _one_line,
    }
    payments = list(map(Payment, *(_column(table, name, read) for name, read in readers.items())))
    rows: dict[tuple[str, str, str | int], int] = {}
    for row, payment in enumerate(payments):
        key = payment.customer, payment.reference, payment.id or payment.paid_s
        if (first := rows.setdefault(key, row)) != row:
            same = "id" if payment.id else "reference and date"
            problem = f"{payment.customer} has the same {same} in line {table.lines[first]}"
            raise table.error(row, problem, "if these are two payments, give each its own value in the column `id`")
    _check_returned_instalments(table, payments)
    return payments, warnings


def _one_line(text: str) -> str:
    """Replace the line breaks and no-break spaces of bank statements."""
    return text if text.isprintable() else " ".join(text.split())


def is_payment_name(text: str) -> bool:
    return text.isprintable() and 0 < len(text.encode()) <= _REFERENCE_BYTES


def _check_returned_instalments(table: Table, payments: Sequence[Payment]) -> None:
    """Raise GridError if a row may take back an instalment, which an invoice would still deduct."""
    first_paid_s = {
        (payment.customer, payment.amount): payment.paid_s
        for payment in sorted(payments, key=lambda payment: -payment.paid_s)
        if payment.is_instalment and payment.amount > 0
    }
    names = {(payment.customer, payment.name) for payment in payments}
    for row, (payment, mark) in enumerate(zip(payments, _column(table, "instalment", str), strict=True)):
        instalment_s = first_paid_s.get((payment.customer, -payment.amount))
        is_linked = (payment.customer, payment.target.removeprefix("payment ")) in names
        if not (mark or is_linked) and instalment_s is not None and instalment_s <= payment.paid_s:
            remedy = "if that came back, write yes in the column `instalment`, and otherwise no"
            raise table.error(row, f"pays back the amount of an instalment of {payment.customer}", remedy)


def _table(path: Path, required: Sequence[str], optional: Sequence[str] = ()) -> tuple[Table, list[Diagnostic]]:
    """Read a table, and warn of unused columns. Raises GridError if one may be a misspelt column."""
    find_header = header_with([*required, *optional])

    def with_short_rows(rows: Sequence[Sequence[str]]) -> Header | None:
        """Let payments lack their optional last columns, as the rows that `send` writes do."""
        header = find_header(rows)
        names = [keyword(name) for name in rows[header.position] if name] if header else []
        needed = len([*dropwhile(_OPTIONAL_PAYMENT_COLUMNS.__contains__, reversed(names))])
        is_short = required == _PAYMENT_COLUMNS and needed < len(names)
        return header._replace(least_cells=needed) if header and is_short else header

    table = read_table(path, with_short_rows, Notation(), LARGEST_TEXT_BYTES)
    guessable = [name for name in optional if name not in (*_SHORT_COLUMNS, "market_party")]
    absent = [name for name in (*required, *guessable) if table.find(name) is None and name not in CONTACT_COLUMNS]
    unused = [key for key in table.keys if key not in (*required, *optional) and not is_notes(key)]
    for key in unused:
        if meant := nearest(_SYNONYMS.get(key, key), absent, 0.75):
            raise table.error(None, f"column {key!r} is not known", f"name it {meant!r}, or `note` if it is for people")
    for name in required:
        table.position(name)
    return table, [*table.warnings, *(_unused_column(table, key, guessable).at(path.name) for key in unused)]


def _unused_column(table: Table, key: str, optional: Sequence[str]) -> Diagnostic:
    """Return a doubt if a column with values seems to stand for one without any, and otherwise a note."""
    problem = f"column {key!r} is not used"
    alike = (name for name, words in _OTHER_NAMES.items() if re.search(f"(^|_)({name}|{words})(_|$)", key))
    meant = next(alike, None) or nearest(_SYNONYMS.get(key, key), optional, 0.8)
    if meant and meant in optional and any(_column(table, key, str)) and not any(_column(table, meant, str)):
        remedy = f"put its values into a column {meant!r}, or name it `note` if it is for people"
        return codes.MISNAMED_BILLING_COLUMN(f"{problem}, but seems to stand for {meant!r}", key, remedy)
    return UNUSED_COLUMN(problem, key)


def _column[T](table: Table, name: str, read: Callable[[str], T]) -> list[T]:
    """Return a column's values. An absent column is like a blank one."""
    position = table.find(name)
    if position is None:
        return [read("")] * len(table)
    cells = table.cells(position)
    values = table.converted(cells, read)
    return [values[code] for code in cells.codes[:, 0].tolist()]


def _addresses(table: Table) -> dict[str, Address]:
    """Return what each customer's latest rows state. Details for e-mails and the bank are checked at their use."""
    names = ("name", "address", *CONTACT_COLUMNS)
    columns = {name: _column(table, name, lambda text: text.replace("\xa0", " ")) for name in names}
    customers = _column(table, "customer", _id)
    meters = _column(table, "meter", str)
    starts_s = _column(table, "from", _times(table, "UTC", "from", "until"))
    read_time = TimeReader(_cells(table, "from", "until", "mandate_date").texts, table.notation)
    signed = _column(table, "mandate_date", lambda text: read_time(text).date() if text else None)
    addresses: dict[str, Address] = {}
    for row in sorted(range(len(table)), key=starts_s.__getitem__):
        stated: dict[str, Any] = {name: cells[row] for name, cells in columns.items() if cells[row]}
        known = addresses.get(customers[row], Address("", ""))
        if known.name and stated.get("name", known.name) != known.name:
            problem = f"customer {customers[row]} has another name in an earlier row"
            raise table.error(row, problem, "give a new customer a new id")
        if signed[row] or stated.get("mandate", known.mandate) != known.mandate:
            stated["mandate_date"] = signed[row]
        if place := stated.pop("place", stated.get("address")):
            stated["places"] = (*known.places, (meters[row], place))
        addresses[customers[row]] = known._replace(**stated)
    return addresses


def _is_yes(text: str) -> bool:
    if text.lower() not in (*_YES, *_NO):
        raise CellError("is neither yes nor no", "write yes, or leave it empty")
    return text.lower() in _YES


def _id(text: str) -> str:
    try:
        return checked_id(text)
    except ValueError as error:
        raise CellError("cannot be an id", str(error).rpartition("; ")[2]) from None


def _name(text: str, most_bytes: int = 48) -> str:
    try:
        return checked_name(text if len(text) <= most_bytes else "")
    except Rejected:
        raise CellError("is not a name", f"use at most {most_bytes} letters, digits and . _ : -") from None


def _known(names: Collection[str], text: str) -> str:
    if text not in names:
        raise CellError(f"is not in {TARIFFS}", f"add it there or correct it{suggestion(text, names)}")
    return text


def _cells(table: Table, *names: str) -> Cells:
    return table.cells(*(place for name in names if (place := table.find(name)) is not None))


def _times(table: Table, zone: str, *names: str) -> Callable[[str], int]:
    """Return a reader of local dates. All these columns together show whether the day or the month comes first."""
    read, local = TimeReader(_cells(table, *names).texts, table.notation), ZoneInfo(zone)

    def seconds(text: str) -> int:
        moment = read(text)
        if moment.year >= datetime.max.year:
            return FOREVER_S
        at_s = max(0, int((moment if moment.tzinfo else moment.replace(tzinfo=local)).timestamp()))
        if at_s % STEP_S and "from" in names:
            raise CellError("is not a quarter of an hour", "give a date such as 2030-01-15")
        return at_s

    return seconds
