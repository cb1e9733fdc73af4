"""Write the layouts with which the browser decodes records into `proof.js`. They follow from the record classes.

python tools/generate_layouts.py

The layouts stand in `proof.js` itself, because users take that one file as their verifier.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import fields
from enum import IntEnum
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin, get_type_hints

from coordinator.extensions.contracts.chain.books import Contract
from coordinator.extensions.contracts.matching import Matched
from coordinator.extensions.retail.consent import Holder, Permission, Read
from coordinator.extensions.retail.records import CustomerAccount, Invoice, Payment
from coordinator.interval.chain.region.charges import Charge, Reason
from coordinator.interval.chain.region_records import Parameters, Position
from coordinator.interval.conduct.scores import Lost
from coordinator.interval.statements.schedules import Setpoint
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats import codec
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.records import Account
from coordinator.ledger.proofs.proof_file import Range

SCRIPT = Path(__file__).resolve().parent.parent / "gridaccord/audit/proof.js"
_GENERATED = re.compile(r"(?<=tools/generate_layouts\.py\.\n).*?(?=  // End of the generated part)", re.DOTALL)

_RECORDS: dict[type[codec.Record], str] = {
    Account: "credit_limit=limit",
    Charge: "amount=credited",
    Contract: "terms.from_s=start terms.until_s=until terms.covers_ppm=covers terms.payer_collateral=payerDeposit"
    " terms.payee_collateral=payeeDeposit terms.notice_s=notice terms.baseline_days=baseline terms.noticed_s=noticed"
    " until_s=ended",
    CustomerAccount: "",
    Holder: "",
    Interval: "start_s=start duration_s=duration",
    Invoice: "from_s=start until_s=until issued_s=issued time_zone=zone vat_ppm=vatPpm",
    Lost: "share_ppm=ppm",
    Matched: "used_wh=used claimed_wh=claimed",
    Parameters: "duration_s=duration",
    Payment: "paid_s=at",
    Permission: "grant.from_s=from grant.until_s=until grant.expires_s=expires granted_s=granted revoked_s=revoked",
    Position: "power_w=power metered_wh=energy substituted=estimated imbalance_spread=spread",
    Range: "",
    Read: "at_s=at from_s=from until_s=until",
    Receipt: "chain_id=chain",
    Setpoint: "interval.start_s=start interval.duration_s=duration power_w=power reactive_var=reactive",
}
"""Each record that the browser reads, with the fields for which the scripts have other names."""
_KINDS: dict[Any, str] = {
    str: "t",
    bytes: "y",
    bool: "u1",
    codec.Int64: "i8",
    codec.Int128: "i16",
    codec.Uint32: "u4",
    codec.Uint64: "u8",
    codec.Height: "u8",
    codec.Hash: "32",
    codec.Salt: "16",
}


def layout_of(record: type[codec.Record], renames: str = "") -> str:
    """Return the layout for `record` in `proof.js`. Raises TypeError if that function could not decode the record."""
    name_of = dict(rename.split("=") for rename in renames.split())
    named = [(name_of.pop(path, path.rpartition(".")[2]), kind) for path, kind in _fields(record)]
    if name_of or len(dict(named)) < len(named):
        raise TypeError(f"{record.__name__}: a renamed field is missing, or two fields have the same name")
    return " ".join(f"{name}:{kind}" for name, kind in named)


def _fields(record: Any, *, may_add: bool = True) -> Iterator[tuple[str, str]]:
    """Yield the path and the kind of each field, including the fields of inner records."""
    # The browser looks for one mark of added fields, in the first bytes.
    if record.ADDED and (record.MAGIC or not may_add):
        raise TypeError(f"{record.__name__}: the browser would not find the mark of its added fields")
    if record.MAGIC:
        yield "_", str(len(record.MAGIC))
    hints = get_type_hints(record, include_extras=True)
    encoded = [field for field in fields(record) if hints[field.name] != codec.Comment]
    for place, field in enumerate(encoded):
        hint = hints[field.name]
        if place >= len(encoded) - record.ADDED:
            if field.default:
                raise TypeError(f"{record.__name__}.{field.name}: the browser takes an absent field as empty or zero")
            yield field.name, f"+{_kind(hint)}"
        elif _is_record(hint):
            is_at_start = may_add and not (place or record.MAGIC or record.ADDED)
            yield from ((f"{field.name}.{path}", kind) for path, kind in _fields(hint, may_add=is_at_start))
        else:
            yield field.name, _kind(hint)


def _kind(hint: Any) -> str:
    if hint in _KINDS:
        return _KINDS[hint]
    origin = get_origin(hint)
    arguments = get_args(hint)
    if origin is Annotated and isinstance(arguments[1], codec.Size):
        return _kind(arguments[0])
    if origin in (Union, UnionType):
        return f"o{_kind(arguments[0])}"
    if origin is tuple and arguments[-1] is Ellipsis and "[" not in (item := _item(arguments[0])):
        return f"[{item}]"
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return "u1"
    raise TypeError(f"the browser cannot decode {hint}")


def _item(hint: Any) -> str:
    """Return the kinds in one item of a list."""
    if _is_record(hint):
        return ",".join(kind for _, kind in _fields(hint))
    is_pair = get_origin(hint) is tuple and get_args(hint)[-1] is not Ellipsis
    return ",".join(map(_kind, get_args(hint))) if is_pair else _kind(hint)


def _is_record(hint: Any) -> bool:
    return isinstance(hint, type) and issubclass(hint, codec.Record)


def renewed(script: str) -> str:
    """Return the text of `proof.js` with today's layouts."""
    lines = ["const layouts = {"]
    for record, renames in _RECORDS.items():
        name = re.sub(r"\B(?=[A-Z])", "_", record.__name__).upper()
        lines.append(f'  {name}: "{layout_of(record, renames)}",')
    lines += ["};", f"const REASONS = {json.dumps({reason.text: reason.value for reason in Reason})};"]
    before, after = _GENERATED.split(script)
    return before + "".join(f"  {line}\n" for line in lines) + after


if __name__ == "__main__":
    SCRIPT.write_text(renewed(SCRIPT.read_text(encoding="utf-8")), encoding="utf-8")
