"""Alerts on both sides of a bidding feeder: no connection, a missing or refused curve, and a refused instruction."""

from __future__ import annotations

from collections.abc import Iterator

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_accounts import MISMATCH_EVENT, stray_micro
from coordinator.interval.chain.region.feeder_books import Feeder, Mail, feeder_mail, feeders_in, parent_mail, parent_of
from coordinator.interval.chain.region.letters import DEPARTED, NO_COLLATERAL
from coordinator.interval.chain.region.recalls import SILENT_S
from coordinator.interval.chain.region.routing import UNCLAIMED_EVENT
from coordinator.interval.statements.letters import Basis
from coordinator.interval.statements.shipments import Cargo
from coordinator.interval.statements.topics import ALONE
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.machine.suspense import open_entries
from coordinator.market.offers import MICRO
from coordinator.node.services.alerts import Alert, Kind
from gridaccord_base.grouping import grouped
from gridaccord_base.text import printable, some_of

_EARLIER_GATE = "check the feeder's clock and nodes, or raise its `gate_closure_s` with `signal interval_rules`"
_REMEDIES = {
    "gate_closed": _EARLIER_GATE,
    "bad_offer": "keep the feeder's offers within its connection, or admit it again with higher limits",
    NO_COLLATERAL: "let the feeder pay its parent at the bank, and the parent's issuer run `gridaccord bank record`",
    "low_score": "wait until the feeder's score has recovered, or let it offer no export",
    "too_early": "check the clocks, or let the parent's stepper catch up",
}
_STRAY_CAUSES = {
    MISMATCH_EVENT: "because it or its parent has dropped blocks",
    UNCLAIMED_EVENT: "for payments that could neither arrive nor return",
}
_OTHER_REMEDY = "compare the terms of both chains"
_AUDIT = "ask the other side for an audit of its chain"


def parent_alerts(chain: str, books: RegionIntervals, lost_parent: str) -> Iterator[Alert]:
    """Yield a feeder's alert about its parent. `lost_parent` says why the node has not reached it for a while."""
    parent = parent_of(books)
    if parent is None:
        return
    mail = parent_mail(books)
    last = books.scheduled_topic
    if lost_parent:
        problem = f"cannot reach its parent {parent.name} ({printable(lost_parent)})"
        remedy = "ask its operator whether it has admitted the feeder, and check `parent_nodes` in node.yaml"
    elif mail.has_notice:
        problem = f"has left its parent {parent.name}, and only takes its price"
        remedy = "keep the node running until the tie-line is open, and all bills and payments are settled"
    elif code := printable(mail.read.refusal):
        if code == DEPARTED:  # The notice has been taken back since.
            return
        problem = f"has had its last curve refused by {parent.name} ({code}), and only takes the price"
        remedy = _REMEDIES.get(code, _OTHER_REMEDY)
    elif mail.sent.refusal:
        problem = f"has refused the last instruction of {parent.name}, which its curve does not allow"
        remedy = _AUDIT
    elif last is not None and last.attempt == ALONE:
        problem = f"got no instruction for its last curve from {parent.name}, and only took its last price"
        remedy = f"ask whether {parent.name} has schedules; if it has, {_EARLIER_GATE}"
    else:
        return
    yield Alert(Kind.PARENT, f"chain {chain} {problem}: {remedy}", chain)


def feeder_alerts(chain: str, books: RegionIntervals) -> Iterator[Alert]:
    """Yield an alert for each problem that some of a region's feeders have, and for stray money."""
    problems = grouped((one, feeder.terms.name) for feeder in feeders_in(books) for one in _problems(books, feeder))
    for (subject, problem, remedy), names in problems.items():
        text = f"chain {chain} {problem.format(some_of(names))}: {remedy}"
        yield Alert(Kind.FEEDER, text, f"{chain}/{subject}")
    for name in (feeder.terms.name for feeder in feeders_in(books)):
        if amount := _waiting_micro(feeder_mail(books, name)):
            problem = f"holds {amount / MICRO:,.2f} {books.parameters.asset} for payees in the silent feeder {name}"
            remedy = "ask its operator to start its nodes; if it is gone, remove it, which returns the payments"
            yield Alert(Kind.FEEDER, f"chain {chain} {problem}: {remedy}", f"{chain}/waiting/{name}")
    for event, cause in _STRAY_CAUSES.items():
        if amount := stray_micro(books, event):
            problem = f"has booked {amount / MICRO:+,.6f} {books.parameters.asset} in its neutral account {cause}"
            remedy = f"find its events `{event}`, and settle with the parties"
            if event == MISMATCH_EVENT:
                remedy = "these are the parent's lost bills, which the owners share; compare them with its `bills`"
            yield Alert(Kind.FEEDER, f"chain {chain} {problem}: {remedy}", f"{chain}/{event}")
    if entries := open_entries(books.context.view).values():
        amount = sum(abs(entry.amount) for entry in entries)
        problem = f"has {amount / MICRO:,.6f} {books.parameters.asset} of stray money in its suspense account"
        remedy = "let the parties settle the entries that `gridaccord bank statement` lists"
        yield Alert(Kind.FEEDER, f"chain {chain} {problem}: {remedy}", f"{chain}/suspense")


def _waiting_micro(mail: Mail) -> int:
    """Return the payments that a silent feeder has not confirmed, as far as the journal has them."""
    sent = mail.sent
    lacks_curve = sent.instruction is not None and sent.instruction.basis is Basis.NO_CURVE and not mail.has_notice
    # A feeder confirms payments only with its next letter. The number of a letter is its time in ms.
    silent_s = (sent.number - mail.read.number) // 1000
    if not lacks_curve and silent_s < mail.books.parameters.duration_s + SILENT_S:
        return 0
    confirmed = mail.channel.counts.confirmed
    waiting = (one.shipment for one in mail.channel.journal() if one.is_sent and one.number >= confirmed)
    return sum(shipment.amount for shipment in waiting if shipment.cargo is Cargo.MONEY)


def _problems(books: RegionIntervals, feeder: Feeder) -> Iterator[tuple[str, str, str]]:
    """Yield the subject, the text with a place for names, and the remedy of each problem."""
    mail = feeder_mail(books, feeder.terms.name)
    sent = mail.sent
    read = mail.read
    if sent.instruction is None or sent.leaves or read.leaves:
        return
    # A run meters its feeders only after their first interval.
    if not books.parameters.stepper and not any(books.context.view.items(DEVICE + f"{feeder.resource}.".encode())):
        remedy = "list the resource `feeder-NAME` with both registers in the operator's gateway"
        yield "meter", "has no meter for feeder {}, whose bills are therefore estimates", remedy
    if sent.refusal and sent.refusal != DEPARTED and read.bid and read.bid.interval >= sent.instruction.interval:
        remedy = _REMEDIES.get(sent.refusal, _OTHER_REMEDY)
        yield sent.refusal, f"has refused the last curve of feeder {{}} ({sent.refusal})", remedy
    elif sent.instruction.basis is Basis.NO_CURVE:
        remedy = "ask its operator to check its nodes; its metered energy is still billed"
        yield "silent", "got no curve from feeder {} for its last schedule", remedy
    elif read.refusal:
        yield "instruction", "has had its last instruction refused by feeder {}", _AUDIT
