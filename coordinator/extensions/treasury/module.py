"""The ledger module for bank payments, approvers, surpluses and unpaid bills. It needs no section in genesis."""

from __future__ import annotations

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.treasury.balances import NAME, close_day
from coordinator.extensions.treasury.bank import BANK_PAYMENT, on_bank_payment
from coordinator.extensions.treasury.orders import order_of
from coordinator.extensions.treasury.surplus import SURPLUS, pay_out
from coordinator.interval.chain.region import RegionIntervals, pay
from coordinator.interval.chain.region.feeder_accounts import send_letters
from coordinator.ledger.formats.records import ACCOUNT
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.approvals import APPROVERS, LOST_APPROVERS, on_approvers, on_lost_approvers
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context


def _end_of_block(context: Context) -> None:
    if Rule.DEBTS_FIRST.applies(context.view):
        _collect_debts(context)
    if Rule.BIDDING_FEEDERS.applies(context.view):
        send_letters(context)  # This module comes last, so all accounts are final.
    if Rule.BANK_PAYMENTS.applies(context.view):
        close_day(context)


def _collect_debts(context: Context) -> None:
    """Serve unpaid bills after money has moved. Debtors come first, so that the neutral account can pay the others."""
    view = context.view
    if any(view.items(accounts.OWED)) and any(key.startswith(ACCOUNT) for key in view.touched):
        books = RegionIntervals(context)
        owed = accounts.open_bills(view)
        for owner, asset in sorted(owed, key=owed.__getitem__):
            payer = accounts.account(view, owner if owed[owner, asset] < 0 else NEUTRAL.decode(), asset)
            if payer.balance + payer.credit_limit > 0:
                pay(books, owner, 0)


TREASURY = Module(
    name=NAME,
    handlers={BANK_PAYMENT: on_bank_payment, APPROVERS: on_approvers},
    changes={SURPLUS: pay_out, LOST_APPROVERS: on_lost_approvers},
    end_of_block=_end_of_block,
    order_of=order_of,
)
