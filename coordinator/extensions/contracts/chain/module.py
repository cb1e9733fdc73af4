"""The ledger module for contracts: payments between participants, computed from a region's bills.

Agreement     contracts      a list of new contracts (`Contracts`); none begins until all parties have accepted the list
Transactions  end_contract   one side ends a contract after the notice period
              pay_debt       one side pays an amount that it could not afford when it was due
Event         contracts_paid all contracts have been paid for an interval; emitted again after a corrected bill
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby, permutations

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts import remittances
from coordinator.extensions.contracts.chain.beginning import add_contract, begin, check_regions
from coordinator.extensions.contracts.chain.books import (
    CLAIMED,
    DUE,
    END,
    GRANTED,
    ID_BYTES,
    NAME,
    PAID,
    PASSED,
    PAY_DEBT,
    PREFIX,
    PRICES,
    RULES,
    SALES,
    RegionContracts,
    Rules,
    covered_ppm,
)
from coordinator.extensions.contracts.chain.debts import collect_from_guests, on_pay_debt, reporting_rent
from coordinator.extensions.contracts.chain.ending import close, on_end, on_new_owner
from coordinator.extensions.contracts.chain.grants import check_grants, has_sales
from coordinator.extensions.contracts.chain.payments import effort, on_billed, pay_due, repeat
from coordinator.extensions.contracts.chain.pricing import on_dispatch
from coordinator.extensions.contracts.claims import Role, standing_of
from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.pseudonyms import NEW_PSEUDONYM, change_pseudonym
from coordinator.extensions.contracts.terms import PPM, RENT, Contracts, Terms
from coordinator.interval.chain.region import (
    BILLED_EVENT,
    DELIVERED_EVENT,
    DISPATCH_EVENT,
    NEW_OWNER_EVENT,
    RegionIntervals,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import BooksBroken, GenesisError
from coordinator.ledger.machine.genesis_section import SMALL, number_of, text_of
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, View

DUE_PREFIXES = (PREFIX + DUE, PREFIX + remittances.ABROAD)


def _end_of_block(context: Context) -> None:
    rules = context.records.find(RULES, Rules)
    if rules is None:
        return
    with reporting_rent(context):
        left = pay_due(context, rules)
        collect_from_guests(context)
    if left is not None:
        repeat(context, left, rules)
        remittances.ship(context, max(1, left))
        close(context, rules.payments_per_block)


def _check(view: View) -> None:
    """Raise BooksBroken if the contracts violate an invariant.

    Together, contracts may cover at most 100 % of a meter's energy. No contract may pay outside its period.
    Transmission rights may not receive more than the congestion rent.
    """
    books = RegionContracts.of(view)
    known = books.all()
    for resource in {one.terms.resources[0] for one in known.values()}:
        if covered_ppm(books.fixed_shares(resource)) > PPM:
            raise BooksBroken(f"{NAME}: contracts cover more than the whole meter {resource}")
    if has_sales(books.records):
        check_grants(RegionIntervals.of(view), books)
    for at, entries in groupby(books.records.items(PAID), lambda entry: entry[0][len(PAID) : -ID_BYTES]):
        interval, from_rent = Interval.decode(at), 0
        for key, value in entries:
            found = known.get(key[-ID_BYTES:])
            if found is None or not found.is_in_force(interval):
                raise BooksBroken(
                    f"{NAME}: {key[-ID_BYTES:].hex()} has paid outside its period, at {interval.start_s} s"
                )
            from_rent += max(0, int.from_bytes(value, "big", signed=True)) if found.terms.payer == RENT else 0
        if from_rent > (books.prices(interval) or Prices(0)).rent:
            raise BooksBroken(f"{NAME}: transmission rights got more than the congestion rent at {interval.start_s} s")


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    grace_s = number_of(section, "grace_s", NAME, least=0, most=SMALL)
    payments = number_of(section, "payments_per_block", NAME, most=SMALL)
    context.records.put(RULES, Rules(grace_s, payments).encode())
    _begin_at_genesis(context, section.get("agreed", []))
    debits = section.get("debits", [])
    if not isinstance(debits, list) or not all(isinstance(entry, dict) for entry in debits):
        raise GenesisError(f"{NAME}: `debits` must be a list of objects with the keys party, region and amount")
    for entry in debits:
        allowance = remittances.Allowance(text_of(entry, "region", NAME), number_of(entry, "amount", NAME, least=0))
        remittances.allow(context.records, text_of(entry, "party", NAME), allowance)


def blocks_to_pay(section: Mapping[str, object]) -> int:
    """Return the maximum number of blocks needed to pay the genesis contracts for one interval."""
    contracts = _agreed(section.get("agreed", []))
    # With sales, a contract also claims its meters and its positions, and these claims are granted.
    passes = 4 if any(map(_may_be_sale, contracts)) else 1
    return 1 + passes * sum(map(effort, contracts)) // number_of(section, "payments_per_block", NAME, most=SMALL)


def has_payments_due(view: View) -> bool:
    """Return whether payments did not fit into the last block. The view needs only the `DUE_PREFIXES`."""
    return any(any(view.items(prefix)) for prefix in DUE_PREFIXES)


def _may_be_sale(terms: Terms) -> bool:
    owners = (dict(zip(terms.resources, sides, strict=False)) for sides in permutations((terms.payer, terms.payee)))
    return any(standing_of(terms, sides).role is Role.SALE for sides in owners)


def _agreed(agreed: object) -> list[Terms]:
    """Return the contracts that a genesis document contains."""
    if not isinstance(agreed, list):
        raise GenesisError(f"{NAME}: `agreed` must be a list")
    try:
        return [terms for part in agreed for terms in Contracts.decode(bytes.fromhex(part)).contracts]
    except (TypeError, ValueError, DecodeError) as error:
        raise GenesisError(f"{NAME}: `agreed` must be contracts in hexadecimal: {error}") from None


def _begin_at_genesis(context: Context, agreed: object) -> None:
    """Begin the contracts of the genesis document. They need no signatures: everyone has accepted the genesis."""
    for terms in _agreed(agreed):
        check_regions(terms)
        for name in (terms.payer, terms.payee):
            if participant_of(context.view, name) is None:
                raise GenesisError(f"{NAME}: {terms.name}: {name[:60]!r} is not a participant of this region")
        add_contract(context, RegionIntervals(context), terms)


CONTRACTS = Module(
    name=NAME,
    handlers={
        END: on_end,
        PAY_DEBT: on_pay_debt,
        remittances.ALLOW: remittances.on_allow,
        remittances.REMIT: remittances.on_remit,
    },
    agreements={NAME: begin, NEW_PSEUDONYM: change_pseudonym},
    listeners={
        DISPATCH_EVENT: on_dispatch,
        DELIVERED_EVENT: remittances.on_delivered,
        BILLED_EVENT: on_billed,
        NEW_OWNER_EVENT: on_new_owner,
    },
    end_of_block=_end_of_block,
    genesis=_genesis,
    check=_check,
    dated=(CLAIMED, GRANTED, PAID, PASSED, PRICES, SALES),
)
"""The ledger module. It needs the module `interval_region`."""
