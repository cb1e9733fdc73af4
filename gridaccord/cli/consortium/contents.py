"""Converts the JSON or YAML of `gridaccord submit` and `gridaccord signal` into the contents of transactions."""

from __future__ import annotations

import json
from collections.abc import Mapping

from google.protobuf.json_format import ParseDict, ParseError
from google.protobuf.message import Message
from pydantic import TypeAdapter, ValidationError

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain import handlers as escrow
from coordinator.escrow.chain.chains import Fork
from coordinator.extensions.contracts.origin import Claim, Reissue, Transfer
from coordinator.extensions.contracts.remittances import Allowance, Remittance
from coordinator.extensions.day_ahead.books import Derates, Instructions, Release
from coordinator.interval.chain.region_records import Mandate
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine.approvals import Approvers
from coordinator.ledger.machine.state import Change
from coordinator.market.offers import Step
from gridaccord.audit.changes import TYPED_CHANGES
from gridaccord.cli.consortium.natural_units import read_content
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.setting_errors import explain
from protos.gridaccord.v1 import ledger_pb2 as pb

SEALED_KINDS = ("sealed_offers", "open_offers")
"""`sealed_offers` publishes only hashes of offers, and `open_offers` reveals the offers after gate closure."""
_OFFERS = ("interval_offers", *SEALED_KINDS)
_TRANSACTIONS: Mapping[str, type[Message] | type[Record]] = {
    "transfer": pb.Transfer,
    "mint": pb.Issue,
    "burn": pb.Issue,
    "credit_limit": pb.CreditLimit,
    "register_participant": pb.NewParticipant,
    "register_device": pb.NewDevice,
    "rotate_key": pb.NewKey,
    "rotate_device_key": pb.NewKey,
    "approvers": Approvers,
    "interval_target": Interval,
    "tie_outage": Outage,
    "mandate": Mandate,
    "transfer_origin": Transfer,
    "claim_origin": Claim,
    "reissue_origin": Reissue,
    "allow_debits": Allowance,
    "remit": Remittance,
    "day_ahead_release": Release,
    "day_ahead_instructions": Instructions,
    "day_ahead_derates": Derates,
    escrow.FORK: Fork,
    "escrow_suspense": escrow.Claim,
}


def encode_content(kind: str, text: str, asset: str | None = None) -> bytes:
    """Return the encoded content of a transaction. Raises ConfigurationError.

    The content of a transaction with offers has these keys:
    {"start_s", "duration_s", "offers": [{"resource", "fixed_w", "steps": [[width_w, price_micro_per_mwh]]}]}
    An offer may also have `fixed_cost_micro_per_h`, the cost of its fixed injection. `read_content` takes the same in
    natural units.
    """
    if kind in _OFFERS:
        return _encode_offers(kind, text)
    if kind not in _TRANSACTIONS:
        known = ", ".join((*_TRANSACTIONS, *_OFFERS))
        remedy = f"use one of {known}, or `gridaccord signal` for a change"
        raise ConfigurationError(f"there is no transaction of the kind {kind}; {remedy}")
    return _encode(kind, _TRANSACTIONS[kind], text, asset)


def encode_change(kind: str, text: str, asset: str | None = None) -> bytes:
    """Return the encoded content of the transaction that signals a change. Raises ConfigurationError."""
    if kind not in TYPED_CHANGES:
        raise ConfigurationError(f"there is no change of the kind {kind}; use one of {', '.join(TYPED_CHANGES)}")
    return Change(kind, _encode(kind, TYPED_CHANGES[kind], text, asset)).encode()


def _encode(kind: str, form: type[Message] | type[Record], text: str, asset: str | None = None) -> bytes:
    try:
        content = read_content(text, asset)
        if issubclass(form, Record):
            return _encode_record(form, content)
        if not isinstance(content, dict):
            raise ConfigurationError('write an object, such as {"amount": 5}')
        encoded: bytes = ParseDict(content, form()).SerializeToString()
    except (json.JSONDecodeError, ParseError, DecodeError, ConfigurationError) as error:
        unit = ' Write "12.50 EUR", or whole micro-units such as 12500000.' if ".amount" in str(error) else ""
        raise ConfigurationError(f"content of {kind}: {error}{unit}") from None
    return encoded


def _encode_record(form: type[Record], content: object) -> bytes:
    """Return the encoding of a record. Raises ConfigurationError, or DecodeError if a value is out of range."""
    if isinstance(content, dict) and isinstance(content.get("limits"), dict):
        # Users write limits as in the consortium file, but a record holds sorted pairs.
        content = {**content, "limits": sorted(content["limits"].items())}
    try:
        encoded = TypeAdapter(form).validate_json(json_text(content)).encode()
    except ValidationError as error:
        raise ConfigurationError(explain(error, form, content)) from None
    return form.decode(encoded).encode()


def _encode_offers(kind: str, text: str) -> bytes:
    try:
        given = read_content(text)
        interval = Interval(int(given.pop("start_s")), int(given.pop("duration_s")))
        curves = {
            entry["resource"]: Curve(
                int(entry["fixed_w"]),
                tuple(Step(*map(int, step)) for step in entry["steps"]),
                int(entry.get("fixed_cost_micro_per_h", 0)),
            )
            for entry in given.pop("offers", [])
        }
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError) as error:
        remedy = "give start (or start_s), duration_s and offers; each has resource, fixed_mw (or fixed_w) and steps"
        raise ConfigurationError(f"content of {kind}: {type(error).__name__}: {error}; {remedy}") from None
    if given:
        raise ConfigurationError(f"content of {kind}: unknown key {next(iter(given))!r}; remove it")
    return Offers(interval, tuple(sorted(curves.items(), key=lambda item: item[0].encode()))).encode()
