"""The keys of the YAML files that users write, from the pydantic models that read them."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
import typing
from collections.abc import Iterator
from functools import cache
from typing import Any

from pydantic import BaseModel

from coordinator.node.setup.consortium import Consortium
from coordinator.node.setup.home import NodeSettings
from coordinator.node.setup.interval_genesis import IntervalSettings
from docs.extension.text import inline, sentence, table
from gridaccord.scenario.scenario import Fault, Scenario
from gridaccord.sweep.combinations import Study, SweepFile

MEANINGS = {
    "Scenario.name": "The title of the run and of its report.",
    "Scenario.case": "The grid: a folder of CSV files, or a MATPOWER file.",
    "Scenario.faults": "Failures that the run causes on purpose.",
    "Fault.kind": "One of the kinds below.",
    "Market.asset": "The currency of all prices and payments.",
    "Market.round_limit": "Rounds after which a region that still objects is excluded.",
    "Pace.minimum_interval_ms": "Shortest time between two blocks.",
    "Pace.block_transactions": "Largest number of transactions in a block.",
    "SweepFile.name": "The title of the sweep.",
    "Consortium.name": "The name of the consortium, which its certificates show.",
    "Consortium.certificate_days": "Days for which the first TLS certificates are valid.",
    "Organization.name": "The name of the organization and of its folder.",
    "Organization.address": "`HOST:PORT` at which the other nodes reach this one.",
    "Organization.metrics": "`HOST:PORT` of the Prometheus page. By default there is none.",
    "AssetSettings.name": "The name of a currency.",
    "AssetSettings.issuer": "The organization that may mint, burn and set credit limits. With `quorum`, a quorum of "
    "the validators may do this.",
    "AccountSettings.owner": "The organization that owns the account.",
    "AccountSettings.asset": "The currency of the account.",
    "AccountSettings.balance": "Balance at the start, in micro-units.",
    "AccountSettings.credit_limit": "How far the account may go below zero, in micro-units.",
    "ParticipantSettings.name": "The name of the participant.",
    "ParticipantSettings.public_key": "Its Ed25519 key, 64 hexadecimal digits.",
    "DeviceSettings.name": "The name of the device, such as `load-mill.withdrawn`.",
    "DeviceSettings.owner": "The organization that registers the device.",
    "DeviceSettings.account": "The organization that the device measures for.",
    "DeviceSettings.public_key": "The Ed25519 key of the device, 64 hexadecimal digits.",
    "ConsortiumChain.name": "The name of the chain. A region's chain has the name of the region.",
    "ConsortiumChain.validators": "Organizations that validate the chain. By default all.",
    "ConsortiumChain.epoch_length": "Blocks in an epoch. Validators change between epochs.",
    "ConsortiumChain.parameters": "Limits for meter readings: `clock_limit_ms`, `late_limit_s`, `early_limit_s`. "
    "`gateway_batches: owners` lets a gateway sign a batch once for the devices that its organization owns. "
    "With a `stepper`, `gates_for_readings: 2` lets readings arrive while the next interval trades.",
    "ChainSettlement.role": "`hub` or `region`. A chain without a role exchanges no payments with others.",
    "ChainSettlement.limits": "For a region: its largest debt to the others, in micro-units by asset.",
    "ChainSettlement.openers": "For a region: organizations that may submit payments from its accounts. By default "
    "its validators.",
    "Windows.window_min": "Smallest number of hub blocks between the opening of a payment and its deadline. "
    "Without the section `escrow`, `init` computes this key and the next two.",
    "Windows.window_max": "Largest number of hub blocks between the opening of a payment and its deadline.",
    "Windows.netting_window": "Hub blocks between the opening of an interval's netting and its deadline.",
    "IntervalSettings.grid": "MATPOWER file or folder of CSV files.",
    "IntervalSettings.regions": "How the grid is divided: `area`, a number of regions, or a CSV file `bus,region`. "
    "Each region needs a chain with its name.",
    "IntervalSettings.asset": "The currency of prices.",
    "IntervalSettings.opens": "Start of the first interval, with its offset from UTC.",
    "IntervalSettings.duration_s": "Length of an interval.",
    "IntervalSettings.gate_closure_s": "Seconds before an interval at which its gate closes, by the time of the "
    "region's blocks.",
    "IntervalSettings.stepper": "The organization that closes the gates, or one for each region. "
    "Without this key, the clock closes them.",
    "IntervalSettings.owners": "The organization that owns the resources of a region, by region. By default the first "
    "organization.",
    "IntervalSettings.resources": "Resources that the grid's files do not name, such as storage.",
    "IntervalSettings.fallback": "The exchange of an excluded region: zero, or the one to which it last agreed.",
    "IntervalSettings.tie_meters": "Rules to settle differences between metered and scheduled exchange. Without this "
    "section they are not settled.",
    "IntervalSettings.collateral": "Money that is reserved for each region before it is coupled, in micro-units.",
    "IntervalSettings.step_s": "Seconds after which the hub excludes a silent region. Each hub block counts for at "
    "most one second.",
    "IntervalSettings.absent_s": "The same for a region that was already excluded from the last interval.",
    "IntervalSettings.round_limit": "Rounds after which a region that still objects is excluded.",
    "IntervalSettings.session_intervals": "Number of intervals after which the regions forget all flowgates.",
    "IntervalSettings.imbalance_spread": "Penalty for deviations from the schedule, in $2^{-20}$ micro-units per MWh.",
    "ExtraResource.name": "The name of the resource, such as `battery-101`.",
    "ExtraResource.bus": "The bus that the resource is connected to.",
    "TieMeters.tolerance_wh": "If the readings at the two ends of a tie-line differ by no more, their mean counts.",
    "TieMeters.disagreement": "The energy that counts if these readings differ by more.",
    "TieMeters.patience_s": "Seconds that the hub waits for the readings of the other regions after the first one has "
    "sent its readings.",
    "TieMeters.collateral": "Money that is reserved for each region until metered exchange is settled, in micro-units.",
    "NodeSettings.name": "The name of the node.",
    "NodeSettings.organization": "The organization that runs the node.",
    "NodeSettings.listen": "`HOST:PORT` on which the node listens.",
    "NodeSettings.chains": "Chains on which the node votes.",
    "NodeSettings.peers": "The nodes of the other organizations.",
    "ChainSettings.name": "The name of the chain.",
    "PeerSettings.name": "The name of the other node.",
    "PeerSettings.organization": "The organization that runs the other node.",
    "PeerSettings.public_key": "The other node's consensus key, 64 hexadecimal digits.",
    "PeerSettings.address": "`HOST:PORT` of the other node.",
}
"""Meanings of keys that have no docstring in the code. If there is a docstring, it replaces the text here."""
_WORDS = {"integer": "whole number", "number": "number", "string": "text", "boolean": "`true` or `false`"}
_ENDLESS = 2**62
"""Larger limits are not shown, because no value can reach them."""
_FORMATS = {"date-time": "time with offset", "path": "path"}


def scenario_keys() -> str:
    """Return the keys of a scenario, a table for each group."""
    return _grouped(Scenario)


def sweep_keys() -> str:
    """Return the keys of a sweep's file."""
    return _table(_keys(SweepFile))


def study_keys() -> str:
    """Return the keys that only a sweep can vary."""
    return _table(_keys(Study, "study."))


def consortium_keys() -> str:
    """Return the keys of a consortium file, without the section `intervals`."""
    return _grouped(Consortium, without=IntervalSettings)


def interval_keys() -> str:
    """Return the keys of the section `intervals` of a consortium file."""
    return _table(_keys(IntervalSettings, "intervals."))


def node_keys() -> str:
    """Return the keys of node.yaml."""
    return _table(_keys(NodeSettings))


def _grouped(kind: type[BaseModel], without: type[BaseModel] | None = None) -> str:
    """Return the plain keys of a model as one table, and a section for each key that holds others."""
    plain, sections = [], []
    for name, field in kind.model_fields.items():
        inner, is_list = model_in(field.annotation)
        if inner is None:
            plain.append(_row(kind, name, name))
        elif inner is not without:
            key = f"{name}[]." if is_list else f"{name}."
            about = _meaning(kind, name) or sentence(inline(inspect.getdoc(inner) or "").partition(". ")[0])
            heading = f"### {name}\n\n{about}" + (" A list; each entry has these keys:" if is_list else "")
            sections.append(f"{heading}\n\n{_table(_keys(inner, key, field.get_default()))}")
    return "\n\n".join([_table(plain), *sections])


def _table(rows: typing.Iterable[list[str]]) -> str:
    return table(["key", "value", "default", "meaning"], rows)


def _keys(kind: type[BaseModel], before: str = "", given: Any = None) -> Iterator[list[str]]:
    """Yield a row for each key, also of nested models. `given` holds defaults that differ from the model's own."""
    for name, field in kind.model_fields.items():
        inner, is_list = model_in(field.annotation)
        if inner is None:
            yield _row(kind, name, before + (field.alias or name), given)
            continue
        default = getattr(given, name, None) if isinstance(given, BaseModel) else field.get_default()
        yield from _keys(inner, f"{before}{name}{'[]' if is_list else ''}.", default)


def model_in(annotation: object) -> tuple[type[BaseModel] | None, bool]:
    """Return the model that a field holds, and whether the field holds a list of them."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation, False
    for part in typing.get_args(annotation):
        inner, is_list = model_in(part)
        if inner is not None:
            return inner, is_list or typing.get_origin(annotation) is tuple
    return None, False


@cache
def _schema(kind: type[BaseModel]) -> dict[str, Any]:
    return kind.model_json_schema(by_alias=False)


def _row(kind: type[BaseModel], name: str, key: str, given: Any = None) -> list[str]:
    field, schema = kind.model_fields[name], _schema(kind)
    if field.is_required():
        default = "required"
    else:
        value = getattr(given, name) if isinstance(given, BaseModel) else field.get_default(call_default_factory=True)
        default = _shown(value)
    return [f"`{key}`", _type(schema["properties"][name], schema.get("$defs", {})), default, _meaning(kind, name)]


def _shown(value: object) -> str:
    if value is None or value in ((), {}, ""):
        return ""
    if isinstance(value, tuple):
        return ", ".join(f"`{one}`" for one in value)
    return f"`{str(value).lower() if isinstance(value, bool) else value}`"


def _type(schema: dict[str, Any], groups: dict[str, Any]) -> str:
    """Return the values that a key takes, in words."""
    if "$ref" in schema:
        return _type(groups[schema["$ref"].rpartition("/")[2]], groups)
    if "allOf" in schema:
        return _type(schema["allOf"][0], groups)
    if "enum" in schema:
        return "one of " + ", ".join(f"`{value}`" for value in schema["enum"])
    if "const" in schema:
        return f"`{schema['const']}`"
    if "anyOf" in schema:
        return " or ".join(_type(one, groups) for one in schema["anyOf"] if one.get("type") != "null")
    if schema.get("type") == "array":
        least = f", at least {schema['minItems']}" if schema.get("minItems", 0) > 1 else ""
        return f"list of {_plural(_type(schema.get('items', {}), groups))}{least}"
    if schema.get("type") == "object":
        inner = schema.get("additionalProperties") or next(iter(schema.get("patternProperties", {}).values()), None)
        return f"{_type(inner, groups)} by name" if isinstance(inner, dict) else "group of keys"
    if schema.get("format") in _FORMATS:
        return _FORMATS[schema["format"]]
    return _WORDS.get(schema.get("type", ""), "any value") + _bounds(schema)


def _plural(words: str) -> str:
    return re.sub(r"\b(number|text|value|path)\b", r"\1s", words)


def _bounds(schema: dict[str, Any]) -> str:
    words = (("minimum", "from"), ("exclusiveMinimum", "above"), ("maximum", "to"))
    limits = [(word, schema[name]) for name, word in words if name in schema and schema[name] < _ENDLESS]
    return "".join(f" {word} {limit:,.15g}" for word, limit in limits)


def _meaning(kind: type[BaseModel], name: str) -> str:
    """Return the docstring of a field, or the text above for a field without one."""
    for owner in kind.__mro__:
        if name in vars(owner).get("__annotations__", {}):
            text = _docstrings(owner).get(name)
            return sentence(inline(text)) if text else MEANINGS.get(f"{owner.__name__}.{name}", "")
    return ""


@cache
def _docstrings(kind: type) -> dict[str, str]:
    """Return the docstrings below the fields of a class."""
    (found,) = ast.parse(textwrap.dedent(inspect.getsource(kind))).body
    assert isinstance(found, ast.ClassDef)
    texts = {}
    for field, after in zip(found.body, found.body[1:], strict=False):
        if (
            isinstance(field, ast.AnnAssign)
            and isinstance(field.target, ast.Name)
            and isinstance(after, ast.Expr)
            and isinstance(after.value, ast.Constant)
            and isinstance(after.value.value, str)
        ):
            texts[field.target.id] = inspect.cleandoc(after.value.value)
    return texts


def undocumented() -> list[str]:
    """Return the keys that have a meaning neither in the code nor above."""
    kinds = (Scenario, Fault, SweepFile, Study, Consortium, IntervalSettings, NodeSettings)
    rows = [(key, meaning) for kind in kinds for key, _, _, meaning in _keys(kind)]
    return [key for key, meaning in rows if not meaning]
