"""The entries about contracts on a region's chain.

Key                       entry
rules                     Rules
contract/<id>             Contract
of/<resource> 0x00 <id>   Cover: an index of the contracts by their first resource
paid/<interval><id>       what the contract has paid for the interval, in 8 bytes; absent if nothing
passed/<interval><id><side>  what a side's supplier has paid of this, in 16 bytes; negative if it has received
due/<late><interval>      Due: progress in paying an interval. `late` is 1 for corrections, so they are paid last
closing/<time_s><id>      an index of the contracts by `Contract.closes_s`, the time when their payments become final
prices/<interval>         Prices
prices/<interval><bus>    the price at a bus, in 8 bytes
sales/<interval>          StoredSales, if the interval has day-ahead positions that count
version_2                 the first interval that got its schedule under protocol version 2
mark                      Mark: the price that is currently used to value forward contracts
bus/<bus> 0x00 <id>       an index of the contracts by the buses whose prices they use
right/<id>                an index of the contracts that are transmission rights
flows/<id>                present if the contract pays by `flows`; none that began before protocol version 3 does
standing/<id>             Standing, unless the contract is firm
traded/<resource>         the number of its sales, in 8 bytes; without a resource, that of the region
claimed/<interval><ahead><id>  Claimed: a contract's claims. `ahead` is 1 for day-ahead positions
granted/<interval><ahead>      Granted: the energy of all these claims
abroad/, allowed/         see `remittances`
sample/...                see `baseline`
volume/, again/, turn     see `volumes`
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import product
from typing import ClassVar

from coordinator.extensions.contracts import baseline, volumes
from coordinator.extensions.contracts.claims import Role, Standing
from coordinator.extensions.contracts.positions import Sales, decoded_sales
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.terms import RENT, Terms
from coordinator.interval.chain.region import (
    RegionIntervals,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Height, Int128, Record, Uint32
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.versions import NEWEST_VERSION, VERSION_1
from coordinator.ledger.machine.view import Context, Records, View

NAME = "contracts"
PREFIX = NAME.encode() + b"/"
END, PAY_DEBT, PAID_EVENT = "end_contract", "pay_debt", "contracts_paid"
RULES, CONTRACT, _OF, PAID, DUE, CLOSING = b"rules", b"contract/", b"of/", b"paid/", b"due/", b"closing/"
PRICES, MARK, BUS, RIGHT = b"prices/", b"mark", b"bus/", b"right/"
FIRST_OF_VERSION_2, BY_FLOWS = b"version_2", b"flows/"
SALES = b"sales/"
PASSED = b"passed/"
STANDING = b"standing/"
TRADED = b"traded/"
CLAIMED = b"claimed/"
GRANTED = b"granted/"
ID_BYTES = 32


@dataclass(frozen=True, slots=True)
class Rules(Record):
    """The rules for contracts, from genesis.

    A contract ends if a debt stays unpaid for longer than `grace_s`. `payments_per_block` limits the payments in one
    block.
    """

    grace_s: Uint32
    payments_per_block: Uint32


@dataclass(frozen=True, slots=True)
class Contract(Record):
    """A contract, which applies to intervals that start before `until_s`.

    `owed` is the unpaid debt: positive if the payer owes it, negative if the payee does. `since_s` is the time when the
    debt arose. After `closes_s`, no bill can change the contract's payments.

    If the chain ended the contract early, `problem` gives the reason: the formula failed (`formula`), a bus had no
    price (`price`), a debt was overdue (`unpaid`), or the resource changed hands (`owner`).
    """

    terms: Terms
    until_s: Height
    closes_s: Height
    owed: Int128 = 0
    since_s: Height = 0
    problem: str = ""

    def is_in_force(self, interval: Interval) -> bool:
        """Return whether the contract applies to an interval."""
        return self.terms.from_s <= interval.start_s < self.until_s


@dataclass(frozen=True, slots=True)
class Cover(Record):
    """A contract's period, and its share of the meter's energy.

    `part_ppm` is that share. For example, 300,000 means that the contract sets the price of 30 % of the energy.
    If the contract is a demand response event, `caller` is its payer. Otherwise `caller` is empty.
    """

    from_s: Height
    until_s: Height
    part_ppm: Uint32
    caller: str = ""


class Stage(IntEnum):
    """A region with sales first collects the claims on a bill, then grants them, and then pays."""

    CLAIM = 2
    GRANT = 1
    PAY = 0


@dataclass(frozen=True, slots=True)
class Due(Record):
    """Progress in paying the contracts of an interval.

    Contracts are paid in order of id, and `last` is the latest id reached. `count` and `moved` are running totals for
    the event `contracts_paid`. In the stage GRANT, `last` is the key of a time.
    """

    ADDED: ClassVar[int] = 1
    last: bytes = b""
    count: Uint32 = 0
    moved: Int128 = 0
    stage: Stage = Stage.PAY


@dataclass(frozen=True, slots=True)
class ContractsPaid(Record):
    """The event `contracts_paid`: how many contracts made a new payment, and how much money changed hands."""

    interval: Interval
    count: Uint32
    moved: Int128


@dataclass(frozen=True, slots=True)
class End(Record):
    """The content of `end_contract`. The contract no longer applies to intervals that start at `until_s` or later."""

    contract: Hash
    until_s: Height


@dataclass(frozen=True, slots=True)
class Debt(Record):
    """The content of `pay_debt`."""

    contract: Hash


@dataclass(frozen=True, slots=True)
class RegionContracts:
    """The contracts on a region's chain. Anyone may read them; only the handlers below write them."""

    records: Records

    @staticmethod
    def of(view: View) -> RegionContracts:
        """Return the contracts stored in a state."""
        return RegionContracts(Records(view, PREFIX))

    def all(self) -> dict[bytes, Contract]:
        """Return all contracts by id."""
        return {key[len(CONTRACT) :]: Contract.decode(value) for key, value in self.records.items(CONTRACT)}

    def find(self, contract: bytes) -> Contract | None:
        """Return a contract, or None."""
        return self.records.find(CONTRACT + contract, Contract)

    def by_side(self) -> defaultdict[tuple[str, str], dict[bytes, Contract]]:
        """Return all contracts by id, under each pair of one of their sides and one of their resources."""
        grouped = defaultdict[tuple[str, str], dict[bytes, Contract]](dict)
        for number, contract in self.all().items():
            for pair in product((contract.terms.payer, contract.terms.payee), contract.terms.resources):
                grouped[pair][number] = contract
        return grouped

    def has_flows(self, contract: bytes) -> bool:
        """Return whether a contract sees import and export apart, in the interval in which they flowed."""
        return self.records.get(BY_FLOWS + contract) is not None

    def standing(self, contract: bytes) -> Standing:
        return self.records.find(STANDING + contract, Standing) or Standing()

    def fixed_shares(self, resource: str) -> list[Cover]:
        """Return those of `covering` that are no sales. Together they may cover at most the whole meter."""
        covers = self.covering(resource).items()
        return [cover for contract, cover in covers if self.standing(contract).role is not Role.SALE]

    def covering(self, resource: str) -> dict[bytes, Cover]:
        """Return the contracts whose first resource is `resource`, by id."""
        prefix = cover_key(resource, b"")
        return {key[len(prefix) :]: Cover.decode(value) for key, value in self.records.items(prefix)}

    def events(self, terms: Terms) -> list[baseline.Period]:
        """Return the periods of all demand response events with the same payer and first resource as `terms`."""
        covers = self.covering(terms.resources[0]).values()
        return [(one.from_s, one.until_s) for one in covers if one.caller == terms.payer and one.from_s < one.until_s]

    def prices(self, interval: Interval) -> Prices | None:
        """Return the prices of an interval, or None if the interval has no schedule or is too old."""
        return self.records.find(PRICES + interval.encode(), Prices)

    def sales(self, interval: Interval) -> Sales | None:
        """Return the day-ahead result of an interval, or None if contracts see only real time."""
        entry = self.records.get(SALES + interval.encode())
        return None if entry is None else decoded_sales(entry)

    def version_of(self, interval: Interval) -> int:
        """Return the protocol version for the formulas of an interval. It also applies to all later corrections."""
        first = self.records.find(FIRST_OF_VERSION_2, Interval)
        return VERSION_1 if first is None or interval < first else NEWEST_VERSION

    def bus_prices(self, interval: Interval, terms: Terms) -> dict[str, int]:
        """Return the known prices at the buses that a contract names, in micro-units per MWh."""
        found = {bus: self.records.get(PRICES + interval.encode() + bus.encode()) for bus in terms.buses}
        return {bus: int.from_bytes(value, "big", signed=True) for bus, value in found.items() if value}

    def is_due(self, interval: Interval) -> bool:
        """Return whether an interval still has contract payments to make, including corrections."""
        repeated = any(start <= interval.encode() for _, start in self.records.items(volumes.AGAIN))
        return repeated or any(self.records.get(due_key(interval, is_late=late)) is not None for late in (False, True))

    def paid(self, interval: Interval) -> dict[bytes, int]:
        """Return what each contract has paid for an interval, in micro-units."""
        prefix = PAID + interval.encode()
        found = self.records.items(prefix)
        return {key[len(prefix) :]: int.from_bytes(value, "big", signed=True) for key, value in found}

    def payments(self, contract: bytes) -> list[tuple[Interval, int]]:
        """Return the payments of a contract that the chain still has, oldest first."""
        intervals = (Interval.of_key(key[len(PAID) :]) for key, _ in self.records.items(PAID) if key.endswith(contract))
        return [(interval, self.payment(interval, contract)) for interval in intervals]

    def payment(self, interval: Interval, contract: bytes) -> int:
        """Return what a contract has paid for an interval, in micro-units."""
        return int.from_bytes(self.records.get(PAID + interval.encode() + contract) or b"", "big", signed=True)


def id_of(terms: Terms) -> bytes:
    """Return the id of a contract."""
    return hashlib.sha256(terms.encode()).digest()


def signer_for(books: RegionIntervals, side: str) -> str:
    """Return who signs for a side of a contract.

    A transmission right is paid from the congestion rent, so the grid's operator signs as its payer.
    """
    return books.parameters.operator if side == RENT else present_name(books.context.view, side)


def index_keys(contract: bytes, terms: Terms) -> list[bytes]:
    """Return the index keys of a contract: one for each bus that it names, and one if it is a transmission right."""
    rights = [RIGHT + contract] if terms.payer == RENT else []
    return [*rights, *(BUS + bus.encode() + b"\0" + contract for bus in terms.buses)]


def covered_ppm(covers: Collection[Cover]) -> int:
    """Return the largest share of a meter's energy that the contracts together cover at any one time."""
    parts = (sum(one.part_ppm for one in covers if one.from_s <= other.from_s < one.until_s) for other in covers)
    return max(parts, default=0)


def cover_key(resource: str, contract: bytes) -> bytes:
    return _OF + resource.encode() + b"\0" + contract


def due_key(interval: Interval, *, is_late: bool) -> bytes:
    return DUE + bytes((is_late,)) + interval.encode()


def closing_key(contract: bytes, closes_s: int) -> bytes:
    return CLOSING + closes_s.to_bytes(8, "big") + contract


def collateral_id(contract: bytes, party: str) -> bytes:
    return hashlib.sha256(contract + party.encode()).digest()


def final_at_s(context: Context, until_s: int) -> int:
    """Return the time at which the payments of a contract become final, if it ends at `until_s`."""
    return until_s + RegionIntervals(context).parameters.duration_s + reading_rules(context.view).late_limit_s


def put_contract(context: Context, contract: bytes, changed: Contract) -> None:
    """Store a contract, and update its entries in the indexes `of/` and `closing/`."""
    before, terms = context.records.find(CONTRACT + contract, Contract), changed.terms
    if before is not None:
        context.records.delete(closing_key(contract, before.closes_s))
    context.records.put(closing_key(contract, changed.closes_s), b"\x01")
    cover = Cover(terms.from_s, changed.until_s, terms.covers_ppm, terms.payer if terms.baseline_days else "")
    context.records.put(cover_key(terms.resources[0], contract), cover.encode())
    context.records.put(CONTRACT + contract, changed.encode())


def ended(context: Context, contract: Contract, until_s: int, problem: str = "") -> Contract:
    """Return a copy of the contract that ends no later than `until_s`.

    A contract that starts after `until_s` then never applies.
    """
    until_s = min(contract.until_s, until_s)
    problem = contract.problem if contract.problem == "unpaid" else problem
    return replace(contract, until_s=until_s, closes_s=final_at_s(context, until_s), problem=problem)


def own_contract(context: Context, contract: bytes) -> Contract:
    found = context.records.find(CONTRACT + contract, Contract)
    sides = () if found is None else (found.terms.payer, found.terms.payee)
    if found is None or context.signer not in (signer_for(RegionIntervals(context), side) for side in sides):
        raise Rejected("no_contract", f"{context.signer} has no contract {contract.hex()}")
    return found


def gate_s(context: Context) -> int:
    gate = RegionIntervals(context).gate
    return 0 if gate is None else gate.start_s
