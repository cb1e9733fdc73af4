"""The keys of the YAML files that users write, from the pydantic models that read them."""

from __future__ import annotations

import typing
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from pydantic import BaseModel

from coordinator.node.setup.consortium import Consortium
from coordinator.node.setup.founding.own_region import RegionFile
from coordinator.node.setup.home import NodeSettings
from coordinator.settings.contract_file import ContractTerms
from docs.generators.text import code_list, code_paragraph, docstrings, first_sentence, inline, sentence, table
from gridaccord.cli.consortium.grid_file import ChangeFile
from gridaccord.inputs.series_files.keys import ColumnFormat
from gridaccord.member.gateway.adapters.reports import Report
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.member.openadr.clients import Clients
from gridaccord.retail.invoices.components import RateSettings, TariffComponent, VatSettings
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.scenario.scenario import MARKET_KEYS, PLAN_KEYS, STORE_KEYS, Scenario
from gridaccord.studies.sweep.combinations import Study, SweepFile

MEANINGS = {
    "Scenario.name": "The title of the run and of its report.",
    "Scenario.case": "The grid, as a CSV folder or in [another format](formats.md).",
    "Scenario.faults": "Failures that the run causes on purpose.",
    "Fault.kind": "A kind from the next table.",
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
    "AccountSettings.balance": "Balance at the start, such as `5000 EUR`.",
    "AccountSettings.credit_limit": "How far the account may go below zero.",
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
    "With a `stepper`, `gates_for_readings: 2` lets readings arrive while the next interval trades. "
    "A run also sets `last_gate_s`, the start of its last interval.",
    "ChainSettlement.role": "`hub` or `region`. A chain without a role exchanges no payments with others.",
    "ChainSettlement.limits": "For a region: its largest debt to the others by asset, such as `{EUR: 5000 EUR}`.",
    "ChainSettlement.openers": "For a region: organizations that may submit payments from its accounts. By default "
    "its validators.",
    "Windows.window_min": "Smallest number of hub blocks between the opening of a payment and its deadline. "
    "Without the section `escrow`, `init` computes this key and the next two.",
    "Windows.window_max": "Largest number of hub blocks between the opening of a payment and its deadline.",
    "Windows.netting_window": "Hub blocks between the opening of an interval's netting and its deadline.",
    "IntervalSettings.regions": "How the grid is divided: `area`, a number of regions, or a CSV file `bus,region`. "
    "Each region needs a chain with its name.",
    "IntervalSettings.asset": "The currency of prices. If the chains have only one currency, that is the default.",
    "IntervalSettings.duration_s": "Length of an interval.",
    "IntervalSettings.gate_closure_s": "Seconds before an interval at which its gate closes, by the time of the "
    "region's blocks.",
    "IntervalSettings.stepper": "The organization that closes the gates, or one for each region. "
    "Without this key, the clock closes them.",
    "IntervalSettings.owners": "The organization that owns the resources of a region, by region. By default the first "
    "organization.",
    "IntervalSettings.resources": "Resources that the grid's files do not name, such as storage.",
    "IntervalSettings.tie_meters": "With this section, the meters of the tie-lines decide what has flowed between "
    "regions. Without it, their bills do. `{}` gives the defaults.",
    "IntervalSettings.collateral": "Money that is reserved for each region before it is coupled.",
    "IntervalSettings.step_s": "Seconds after which the hub excludes a silent region. Each hub block counts for at "
    "most one second.",
    "IntervalSettings.absent_s": "The same for a region that was already excluded from the last interval.",
    "IntervalSettings.round_limit": "Rounds after which a region that still objects is excluded.",
    "IntervalSettings.session_intervals": "Number of intervals after which the regions forget all flowgates.",
    "IntervalSettings.imbalance_spread": "Penalty for deviations from the schedule, in $2^{-20}$ micro-units per MWh. "
    "Give `imbalance_spread_per_mwh` instead, such as 5 for 5 EUR/MWh.",
    "ExtraResource.name": "The name of the resource, such as `battery-101`.",
    "ExtraResource.bus": "The bus that the resource is connected to.",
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
SCENARIO_SECTIONS = {
    "change-keys": ("changes",),
    "feeder-keys": ("feeders",),
    "household-keys": ("devices", "households", "contracts", "communities", "events"),
    "chain-keys": ("market", "pace", "hub_pace", "cluster"),
    "fault-keys": ("faults",),
}
"""Keys of a scenario that have a table of their own, as do its stores and series. All others are in the first table."""
_LIKE_DOWNLOADS = " It has the keys of [a download](input.md#downloads) from `column` to `scale`."
_ENDLESS = 2**62
"""Larger limits are not shown, because no value can reach them."""
_MOST_CHOICES = 8
"""A key with more values needs a table that explains them."""


@dataclass(frozen=True)
class Key:
    """A key of a YAML file. `inner` has the keys of a section. `is_list` marks a list that shows no default."""

    name: str
    default: str
    is_required: bool
    meaning: str
    inner: tuple[Key, ...] = ()
    is_list: bool = False

    def row(self, prefix: str = "") -> list[str]:
        """Return the key as a user would write it with its default, and its meaning."""
        shown = f"`{prefix}{self.name}{'[]' * self.is_list}{f': {self.default}' if self.default else ''}`"
        return [f"**{shown}**" if self.is_required else shown, self.meaning]


class _Tables:
    """Writes tables of keys. A section that an earlier table has shown gets only a link to it."""

    def __init__(self) -> None:
        self._shown: dict[tuple[tuple[str, str], ...], tuple[str, Key]] = {}

    def table(self, page: str, keys: Iterable[Key], prefix: str = "") -> str:
        """Return the table of these keys for a page of the reference."""
        return table(["Key", "Meaning"], self._rows(page, keys, prefix))

    def section(self, page: str, key: Key) -> str:
        """Return the table of the keys inside a section."""
        self._shown[tuple((inner.name, inner.meaning) for inner in key.inner)] = (f"[`{key.name}`]({page}.md)", key)
        return self.table(page, key.inner)

    def _rows(self, page: str, keys: Iterable[Key], prefix: str) -> Iterator[list[str]]:
        for key in keys:
            name, meaning = key.row(prefix)
            content = tuple((inner.name, inner.meaning) for inner in key.inner)
            if content in self._shown:
                link, first = self._shown[content]
                others = [inner.row()[0] for inner in key.inner if inner not in first.inner]
                yield [name, f"As {link}{', but with ' * bool(others)}{', '.join(others)}."]
                continue
            yield [name, meaning]
            if key.inner:
                self._shown[content] = (f"[`{prefix}{key.name}`]({page}.md)", key)
                yield from self._rows(page, key.inner, f"{prefix}{key.name}{'[]' * key.is_list}.")


def key_tables() -> dict[str, str]:
    """Return the tables of all files by their names."""
    scenario = {key.name: key for key in keys_of(Scenario)}
    consortium = {key.name: key for key in keys_of(Consortium)}
    tables = _Tables()
    found = {
        "store-keys": _stores([scenario.pop(name) for name in STORE_KEYS]),
        "series-keys": tables.section("input", scenario.pop("series")),
    }
    candidates = scenario.pop("candidates")
    of_sizes = tuple(key for key in candidates.inner if key not in scenario["changes"].inner)
    sizing = [
        replace(candidates, inner=of_sizes),
        *map(scenario.pop, ("extendable", "sizes", "sizing_gap", "sizing_time_s")),
    ]
    found["candidate-keys"] = tables.table("scenario", sizing)
    for name, section in SCENARIO_SECTIONS.items():
        found[name] = tables.table("scenario", [scenario.pop(key) for key in section])
    found["plan-keys"] = tables.table("scenario", [*map(scenario.pop, PLAN_KEYS)])
    return found | {
        "scenario-keys": tables.table("scenario", scenario.values()),
        "sweep-keys": tables.table("scenario", keys_of(SweepFile)),
        "study-keys": tables.table("scenario", keys_of(Study), "study."),
        "interval-keys": tables.table("node", consortium.pop("intervals").inner, "intervals."),
        "consortium-keys": tables.table("node", consortium.values()),
        "region-keys": tables.table("node", keys_of(RegionFile)),
        "node-keys": tables.table("node", keys_of(NodeSettings)),
        "grid-change-keys": tables.table("node", keys_of(ChangeFile)),
        "contract-keys": tables.table("formulas", keys_of(ContractTerms)),
        "openadr-keys": tables.table("gateway", keys_of(Clients)),
        **_gateway_tables(),
        **_tariff_tables(),
    }


def _gateway_tables() -> dict[str, str]:
    """Return a table for each adapter, and the other keys with only the names of their adapters."""
    adapters = {key.name: key for key in keys_of(Report)}

    def shortened(key: Key) -> Key:
        if key.name in (*adapters, "format"):
            return replace(key, inner=(), meaning=key.meaning + _LIKE_DOWNLOADS * (key.name == "format"))
        named = [inner.name for inner in key.inner if inner.name in adapters and not inner.is_required]
        is_said = not named or any(f"`{name}`" in key.meaning for name in named)
        meaning = key.meaning if is_said else f"{key.meaning} Adapters: {code_list(named)}."
        inner_keys = tuple(shortened(inner) for inner in key.inner if inner.name not in named)
        return replace(key, meaning=meaning, inner=inner_keys)

    gateway = {key.name: shortened(key) for key in keys_of(GatewaySettings)}
    sections = {"device": gateway["devices.NAME"], "connection": gateway["connections.NAME"], "plan": gateway["plan"]}
    return {
        "gateway-keys": _Tables().table("gateway", (replace(key, inner=()) for key in gateway.values())),
        **{
            f"gateway-{name}-keys": _Tables().table("gateway", key.inner) for name, key in (sections | adapters).items()
        },
    }


def _tariff_tables() -> dict[str, str]:
    """Return the tables of `tariffs.yaml`. Components and rates have one table each, wherever they may stand."""
    component = {key.name: key for key in keys_of(TariffComponent)}
    rate = keys_of(RateSettings)
    single_values = (rate, keys_of(VatSettings))

    def shortened(key: Key) -> Key:
        if key.inner in single_values:
            return replace(key, inner=(), is_list=False)
        if key.name == "components":
            return replace(key, inner=(), meaning="Named [components](#components), each with its own lines.")
        return replace(key, inner=tuple(shortened(inner) for inner in key.inner if inner != component.get(inner.name)))

    def required_first(keys: Iterable[Key]) -> str:
        return _Tables().table("billing", sorted(keys, key=lambda key: not key.is_required))

    file = {key.name: shortened(key) for key in keys_of(TariffFile)}
    return {
        "sale-keys": _Tables().table("billing", file.pop("sales").inner),
        "tariff-keys": _Tables().table("billing", file.values()),
        "component-keys": required_first(map(shortened, component.values())),
        "rate-keys": required_first(key for key in rate if key.name not in ColumnFormat.model_fields),
    }


def varied_keys() -> str:
    """Return the keys of a scenario that a sweep can vary as parameters."""
    return code_paragraph(sorted(set(MARKET_KEYS) - {"seed"}))


def _stores(stores: list[Key]) -> str:
    """Return one table for all kinds of stores, which begins with the keys that they share."""
    shared = [key for key in stores[0].inner if all(key in store.inner for store in stores)]
    rows = [key.row() for key in shared]
    for store in stores:
        rows.append(store.row())
        rows += [key.row(f"{store.name}[].") for key in store.inner if key not in shared]
    return table(["Key", "Meaning"], rows)


def keys_of(kind: type[BaseModel], given: Any = None) -> tuple[Key, ...]:
    """Return the keys of a model. `given` holds defaults that differ from the model's own."""
    keys = []
    for name, field in kind.model_fields.items():
        is_required = field.is_required()
        default = None if is_required else getattr(given, name, field.get_default(call_default_factory=True))
        meaning = _meaning(kind, name)
        inner, is_list = model_in(field.annotation)
        if inner is None:
            schema = _schema(kind)["properties"][name]
            meaning = f"{meaning} {_values(schema, _schema(kind).get('$defs', {}), meaning)}".strip()
            is_list = is_required and schema.get("type") == "array"
            keys.append(Key(field.alias or name, _yaml(default), is_required, meaning, is_list=is_list))
            continue
        inner_keys = keys_of(inner, default if isinstance(default, BaseModel) else None)
        by_name = ".NAME" * (typing.get_origin(field.annotation) is dict)
        keys.append(Key(name + by_name, "", is_required, meaning or first_sentence(inner.__doc__), inner_keys, is_list))
    return tuple(keys)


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


def _yaml(value: object) -> str:
    if isinstance(value, tuple):
        return f"[{', '.join(map(_yaml, value))}]"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return f"{value:.15g}"
    return "" if value is None else str(value)


def _values(schema: dict[str, Any], groups: dict[str, Any], meaning: str) -> str:
    """Return the range of a key, or its choices unless the meaning names them."""
    if "$ref" in schema:
        return _values(groups[schema["$ref"].rpartition("/")[2]], groups, meaning)
    if schema.get("minItems", 0) > 1:
        return f"(at least {schema['minItems']})"
    choices = schema.get("enum", ())
    if len(choices) <= _MOST_CHOICES and any(f"`{choice}`" not in meaning for choice in choices):
        return f"({code_list(choices)})"
    lowest = schema.get("minimum", schema.get("exclusiveMinimum"))
    if lowest is not None and schema.get("maximum", _ENDLESS) < _ENDLESS:
        return f"({'>' * ('minimum' not in schema)}{lowest:,.15g}\N{HORIZONTAL ELLIPSIS}{schema['maximum']:,.15g})"
    parts = [*schema.get("anyOf", ()), *schema.get("allOf", ()), *([schema["items"]] if "items" in schema else [])]
    return "".join(_values(part, groups, meaning) for part in parts)


def _meaning(kind: type[BaseModel], name: str) -> str:
    """Return the docstring of a field, or the text above for a field without one."""
    for owner in kind.__mro__:
        if name in vars(owner).get("__annotations__", {}):
            text = docstrings(owner).get(name)
            return sentence(inline(text)) if text else MEANINGS.get(f"{owner.__name__}.{name}", "")
    return ""


def undocumented() -> list[str]:
    """Return the keys that have a meaning neither in the code nor above."""
    kinds = [
        Scenario,
        SweepFile,
        Study,
        Consortium,
        NodeSettings,
        ChangeFile,
        GatewaySettings,
        Clients,
        TariffFile,
        ContractTerms,
    ]
    missing = []
    for kind in kinds:
        for name, field in kind.model_fields.items():
            inner, _ = model_in(field.annotation)
            if inner is not None:
                kinds.append(inner)
            elif not _meaning(kind, name):
                missing.append(f"{kind.__name__}.{name}")
    return missing
