"""Ends contracts, and deletes their entries once all payments are final.

A contract lists one or more resources. If its first resource gets a new owner, the contract ends.
"""

from __future__ import annotations

from itertools import chain, islice, takewhile

from coordinator.extensions.contracts import baseline, volumes
from coordinator.extensions.contracts.chain.books import (
    BY_FLOWS,
    CLAIMED,
    CLOSING,
    CONTRACT,
    GRANTED,
    PAID,
    PASSED,
    PRICES,
    SALES,
    Contract,
    End,
    RegionContracts,
    closing_key,
    collateral_id,
    cover_key,
    ended,
    gate_s,
    index_keys,
    own_contract,
    put_contract,
)
from coordinator.extensions.contracts.chain.debts import defaulted
from coordinator.extensions.contracts.chain.grants import forget_standing
from coordinator.interval.chain.region import (
    RegionIntervals,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.view import Context


def on_end(context: Context, content: bytes) -> None:
    end = End.decode(content)
    found = own_contract(context, end.contract)
    earliest_s = RegionIntervals(context).first_open_s + found.terms.notice_s
    if not earliest_s <= end.until_s < found.until_s:
        raise Rejected("bad_time", f"until_s must be from {earliest_s} to {found.until_s - 1}")
    put_contract(context, end.contract, ended(context, found, end.until_s))


def on_new_owner(context: Context, payload: bytes) -> None:
    """End the contracts of a resource that has changed hands, because the new owner has not agreed to them."""
    until_s = RegionIntervals(context).first_open_s
    for contract, cover in RegionContracts(context.records).covering(payload.decode()).items():
        found = context.records.find(CONTRACT + contract, Contract)
        if found is not None and cover.until_s > until_s:
            put_contract(context, contract, ended(context, found, until_s, "owner"))


def close(context: Context, most: int) -> None:
    """Delete the records of payments that can no longer change. Then delete the contracts that have closed."""
    now_s, late_limit_s = gate_s(context), reading_rules(context.view).late_limit_s

    def is_final(key: bytes) -> bool:
        if key.startswith((CLAIMED, GRANTED, PAID, PASSED, PRICES, SALES)):
            return Interval.of_key(key.partition(b"/")[2]).end_s + late_limit_s < now_s
        if key.startswith(baseline.SAMPLE):
            return baseline.is_final(key, now_s, late_limit_s)
        if key.startswith((volumes.AGAIN, volumes.VOLUME)):
            return volumes.is_final(key, now_s, late_limit_s)
        return int.from_bytes(key[len(CLOSING) :][:8], "big") < now_s

    prefixes = (CLAIMED, GRANTED, PAID, PASSED, PRICES, SALES, baseline.SAMPLE, volumes.AGAIN, volumes.VOLUME, CLOSING)
    found = [takewhile(is_final, (key for key, _ in context.records.items(prefix))) for prefix in prefixes]
    for key in islice(chain(*found), most):
        if key.startswith(CLOSING):
            _forget(context, key[len(CLOSING) + 8 :])
        else:
            context.records.delete(key)


def _forget(context: Context, contract: bytes) -> None:
    """Release the collateral of a contract, and delete the contract unless somebody still owes money.

    If the collateral would overflow an account's balance, the contract is kept until the account has room.
    """
    found = context.records.find(CONTRACT + contract, Contract)
    assert found is not None, "a contract stays until it closes"
    for party in (found.terms.payer, found.terms.payee):
        escrow = accounts.escrow_of(context.view, collateral_id(contract, party))
        owner = present_name(context.view, party)
        if escrow is not None and accounts.balance(context.view, owner, escrow.asset) + escrow.amount > INT64_MAX:
            return
        if escrow is not None:
            accounts.release(context.view, collateral_id(contract, party), owner)
    context.records.delete(closing_key(contract, found.closes_s))
    context.records.delete(cover_key(found.terms.resources[0], contract))
    for key in (*index_keys(contract, found.terms), BY_FLOWS + contract):
        context.records.delete(key)
    forget_standing(context.records, contract)
    if found.owed:
        context.records.put(CONTRACT + contract, defaulted(context, found).encode())
    else:
        context.records.delete(CONTRACT + contract)
