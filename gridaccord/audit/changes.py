"""The forms of the changes that validators signal, for `gridaccord signal` and for the approvers who read them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from decimal import Decimal

from google.protobuf.message import Message

from coordinator.escrow.chain.handlers import RegionChange, Thaw
from coordinator.extensions.day_ahead.board import BoardChange
from coordinator.extensions.treasury.surplus import Payout
from coordinator.interval.chain.region_records import NamedResource
from coordinator.interval.statements.changes import CouplingChange, IntervalChange, MarketTerms, NewEnds, SealingChange
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.letters import Departure, NewFeeder
from coordinator.interval.statements.sites import NewSites
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine.approvals import LostApprovers
from coordinator.ledger.machine.state import Change
from coordinator.market.offers import MICRO
from protos.gridaccord.v1 import ledger_pb2 as pb

TYPED_CHANGES: Mapping[str, type[Message] | type[Record]] = {
    "validators": pb.Validators,
    "version": pb.Version,
    "participants": pb.Participants,
    "frozen": pb.Freeze,
    "limit": pb.Limit,
    "mint": pb.Issue,
    "burn": pb.Issue,
    "credit_limit": pb.CreditLimit,
    "interval_rules": IntervalChange,
    "sealing_rules": SealingChange,
    "connection_limits": LimitRules,
    "coupling_rules": CouplingChange,
    "day_ahead_rules": BoardChange,
    "region": RegionChange,
    "thaw": Thaw,
    "surplus": Payout,
    "lost_approvers": LostApprovers,
    "resource": NamedResource,
    "departure": Departure,
}
"""The changes whose content an operator types."""
_FORMS: Mapping[str, type[Message] | type[Record]] = {
    **TYPED_CHANGES,
    "feeder": NewFeeder,
    "terms": MarketTerms,
    "ties": NewEnds,
    "sites": NewSites,
}
_MONEY = frozenset(("unopened_penalty", "imbalance_spread", "suspension_price", "collateral", "limit", "limits"))


def change_text(change: Change) -> str:
    """Return the fields of a change that its chain has accepted, with money in whole units."""
    form = _FORMS.get(change.kind)
    if form is None:
        return change.content.hex()
    if issubclass(form, Record):
        return _text(form.decode(change.content))
    message = form.FromString(change.content)
    return _fields_text({field.name: getattr(message, field.name) for field in form.DESCRIPTOR.fields})


def decimal_text(amount_micro: int) -> str:
    """Return an amount with cents, and with more digits where it has any."""
    whole, _, fraction = f"{Decimal(amount_micro) / MICRO:,.6f}".partition(".")
    return f"{whole}.{fraction.rstrip('0'):0<2}"


def _fields_text(values: Mapping[str, object]) -> str:
    return ", ".join(f"{name} {_text(value, name in _MONEY)}" for name, value in values.items() if value is not None)


def _text(value: object, is_money: bool = False) -> str:
    if is_dataclass(value):
        return _fields_text({field.name: getattr(value, field.name) for field in fields(value)})
    if isinstance(value, tuple):
        return f"[{'; '.join(_text(item, is_money) for item in value)}]"
    if isinstance(value, bytes):
        return value.hex()
    return decimal_text(value) if is_money and isinstance(value, int) else str(value) or "none"
