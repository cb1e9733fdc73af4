"""Says for each kind of transaction and of signal when it needs approval, and why.

`orders.py` enforces this list, and the manual prints it. A kind that the list lacks always needs approval, and a test
fails until somebody has judged it.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Approval(StrEnum):
    COUNTED = "above the daily amount"
    COUNTED_IF_ALONE = "above the daily amount, if you are the chain's whole quorum"
    ALWAYS = "always"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class Judgement:
    """For NEVER, the reason says why the kinds cannot move money, or admits how they can."""

    approval: Approval
    reason: str
    transactions: tuple[str, ...] = ()
    signals: tuple[str, ...] = ()


JUDGEMENTS = (
    Judgement(
        Approval.COUNTED,
        "They move, make or commit a known amount. Less credit and fewer debits need no approval, except by a signal.",
        ("transfer", "remit", "mint", "burn", "bank_payment", "credit_limit", "allow_debits"),
        ("mint", "burn", "credit_limit", "surplus"),
    ),
    Judgement(
        Approval.COUNTED,
        "The paying region checks this payment between regions before it votes. The hub only carries it.",
        ("escrow_open",),
    ),
    Judgement(
        Approval.COUNTED,
        "A higher limit lets a region owe more. A lower limit and new openers always need approval.",
        signals=("region",),
    ),
    Judgement(
        Approval.COUNTED_IF_ALONE,
        "Your node sends them by itself, for a new region or after a recovery. Forged ones would make money, unless"
        " other validators must send the same. The node repeats them until they are approved.",
        ("escrow_region",),
        ("replay", "resume"),
    ),
    Judgement(
        Approval.ALWAYS,
        "A contract, a connection or an agent commits an unknown amount. An agreement needs approval only if it binds"
        " you, and the end of a mandate needs none.",
        ("propose", "accept", "end_contract", "mandate"),
    ),
    Judgement(
        Approval.ALWAYS,
        "They change who holds an account, a seat or a revenue.",
        ("approvers", "rotate_key"),
        ("validators", "participants", "frozen", "thaw", "resource", "feeder", "departure"),
    ),
    Judgement(
        Approval.ALWAYS,
        "Others would trust the new name. A pseudonym needs no approval, because any participant may register one.",
        ("register_participant",),
    ),
    Judgement(
        Approval.ALWAYS,
        "Operators, penalties, prices, limits and grids decide who pays whom.",
        signals=(
            *("interval_rules", "sealing_rules", "coupling_rules", "day_ahead_rules", "connection_limits", "limit"),
            *("terms", "ties", "sites", "version"),
        ),
    ),
    Judgement(
        Approval.ALWAYS,
        "It replaces approvers. For your own approvers, a wait of 7 days takes the place of their approval.",
        signals=("lost_approvers",),
    ),
    Judgement(
        Approval.NEVER,
        "The market runs unattended. **False offers, plans, outages and readings can cost money.**",
        (
            *("interval_offers", "sealed_offers", "open_offers", "interval_target", "tie_outage", "grid_change"),
            *("day_ahead_models", "day_ahead_plan", "day_ahead_release", "day_ahead_instructions"),
            "day_ahead_feeder_day",
            *("day_ahead_derates", "day_ahead_message", "day_ahead_leave", "day_ahead_result"),
            *("register_device", "rotate_device_key", "readings", "meter_events"),
        ),
    ),
    Judgement(
        Approval.NEVER,
        "They carry what a chain's quorum has signed, so the sender chooses no amount. **A program with the key of a"
        " chain's only validator can sign false bills.**",
        (
            *("statement", "feeder_letter", "parent_letter"),
            *("escrow_event", "escrow_receipt", "escrow_boundary", "escrow_hub_boundary"),
        ),
    ),
    Judgement(
        Approval.NEVER,
        "They only prove that somebody has signed two contradicting votes or blocks.",
        ("evidence", "escrow_fork"),
    ),
    Judgement(
        Approval.NEVER,
        "The chain has fixed the amount and the payee before.",
        ("pay_debt", "escrow_suspense"),
    ),
    Judgement(
        Approval.NEVER,
        "They change invoices, and no account of a chain. Your bank has its own approvers for what it collects.",
        (
            *("price_list", "price_series", "community", "hourly_shares", "amendments", "skip_numbers"),
            *("invoice_month", "invoice_customers", "payments", "correct_payments", "bank_orders"),
        ),
        ("invoices",),
    ),
    Judgement(
        Approval.NEVER,
        "It lists a supplier's meters. Taking over another party's bills needs an agreement, which is covered.",
        ("connections",),
    ),
    Judgement(
        Approval.NEVER,
        "They move guarantees of origin, and no money. **One key can give your guarantees away.**",
        ("transfer_origin", "claim_origin", "reissue_origin"),
    ),
    Judgement(Approval.NEVER, "They only say who may see readings.", ("links", "consent")),
    Judgement(Approval.NEVER, "It only makes the chain refuse orders of its sender.", ("order_keys",)),
    Judgement(
        Approval.NEVER,
        "It stores the digest of a file, and replaces none. A node with another file only stops.",
        signals=("file",),
    ),
)
TRANSACTIONS = {kind: judgement.approval for judgement in JUDGEMENTS for kind in judgement.transactions}
SIGNALS = {kind: judgement.approval for judgement in JUDGEMENTS for kind in judgement.signals}
