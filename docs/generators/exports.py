"""The reference of the Python interface, from signatures and docstrings.

All that this reference shows is promised to users, and `tests/releases/surface.py` reads it from the page.
"""

from __future__ import annotations

import ast
import inspect
import pkgutil
import textwrap
from annotationlib import Format
from collections.abc import Collection, Iterator
from dataclasses import is_dataclass
from enum import Enum
from functools import cached_property
from typing import Any

from pydantic import BaseModel

import gridaccord
from docs.generators.text import code_list, docstrings, inline, table

_GRID = "topology.grid."
_ACCOUNTS = "coordinator.ledger.machine.accounts."
_REGION = "coordinator.interval.chain.region."
SUBJECTS = {
    "Studies": "Study example copy_example read_study StudyResult Benefit Sizing Adequacy",
    "Runs and sweeps": "run RunResult RunListener read_tables make_sweep sweep connected",
    "Scenarios and devices": "read_scenario Scenario Store Battery Limits",
    "Strategies": "Strategy Unit UnitOffer Withheld Result",
    "Pricing": "Zonal FlowBased Auction Settlement",
    "Invoices": "invoice send",
    "Errors and warnings": "GridAccordError StrictError Diagnostic DiagnosticWarning StudyWarning SweepWarning",
    "Clients of a node": "Home Client Ed25519Signer KeyClaim Holder prove_possession Column sign_column MeterBatch",
    "Cases": f"""read_case Case {_GRID}Case {_GRID}Grid {_GRID}Bus {_GRID}Branch {_GRID}Ratings {_GRID}Resource
        {_GRID}CostRow {_GRID}SeriesRow topology.ac.reactive.BusData topology.ac.reactive.read_reactive
        topology.matpower.read_matpower topology.imports.pglib_uc.read_pglib_uc topology.csv_folder.write_csv_folder
        topology.errors.GridError""",
    "Ledger modules": f"""coordinator.ledger.machine.state.Module coordinator.ledger.errors.Rejected
        {_ACCOUNTS}account {_ACCOUNTS}balance {_ACCOUNTS}available {_ACCOUNTS}transfer {_ACCOUNTS}mint {_ACCOUNTS}burn
        {_ACCOUNTS}release {_REGION}BILLED_EVENT {_REGION}Billed {_REGION}RegionIntervals""",
}
"""The public names. One without a module is exported by `gridaccord`."""
MEMBERS = {
    "Adequacy": """name seed hours weather_years lole_h lole_h_error eens_mwh eens_mwh_error regions samples shortages
        diagnostics warnings when values estimate change_from summary""",
    "Auction": "start buses regions resources lmp demand_mw power_mw offered_cost offers of at_resources",
    "Battery": """name bus initial min_final plans_ahead kind resource store planned power_mw energy_mwh efficiency
        solar_mw connection_mw""",
    "Billed": "interval version paid",
    "Branch": "id from_bus to_bus resistance_pu reactance_pu tap shift_deg ratings outage_rate repair_h name",
    "Bus": "id demand_mw area base_kv name",
    "BusData": "demand_mvar shunt_mvar min_voltage_pu max_voltage_pu",
    "Case": """grid costs series warnings stores commitment reactive account actual batteries readings expansion
        diagnostics table""",
    "Client": "outcome submit_readings stream snapshot",
    "Column": "device start_s duration_s version clocks_ms registers_wh end_s ADDED readings decode read check",
    "CostRow": "resource polynomial points",
    "DiagnosticWarning": "diagnostic",
    "Grid": "name base_mva buses branches resources links convention security losses voltage",
    "Home": "genesis credentials revoked",
    "KeyClaim": "kind name registrar account ADDED decode read check",
    "Limits": "charge_w discharge_w used_wh least_wh solar_w costs",
    "MeterBatch": "salt_seed columns gateway size commitment readings leaves",
    "Module": "name handlers listeners genesis check dated",
    "Ratings": "normal_mw long_term_mw short_term_mw",
    "RegionIntervals": "escrow of resource resources offers applies flows positions",
    "Resource": "id bus min_mw max_mw kind ramp_mw_per_h outage_rate repair_h name",
    "RunListener": "say warning event",
    "Scenario": "stores following identity config_hash holding read_case",
    "Settlement": "prices extra zonal",
    "Sizing": """name currency hours sizes total_cost gap lower_bound operating_cost investment_cost candidates years
        rounds scenario diagnostics prices circuits periods pathway scenarios alternatives projects summary""",
    "Store": "name bus initial min_final plans_ahead kind resource planned store",
    "StudyWarning": "diagnostic",
    "SweepWarning": "diagnostic",
}
"""The public members of the classes that also have internal ones. Any other class shows all its members."""
_CONSTRUCTED = """Battery Branch Bus BusData Case Client Column CostRow Ed25519Signer FlowBased Grid GridError Home
    KeyClaim Limits MeterBatch Module Ratings Rejected Resource SeriesRow Settlement Study UnitOffer Withheld Zonal"""
"""The classes whose objects users create. They only receive the others."""
_PACKAGES = ("actors", "coordinator", "gridaccord", "topology")
_WIDTH = 100


class _Text(str):
    """Stands in a signature without quotes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def exports() -> str:
    """Return a section for each subject, with its functions and classes."""
    shown: dict[Any, str] = {}
    parts = []
    for subject, text in SUBJECTS.items():
        names = text.split()
        parts += [f"## {subject}", ", ".join(_link(name) for name in names) + "."]
        for name in names:
            value = pkgutil.resolve_name(name) if "." in name else getattr(gridaccord, name)
            parts.append(f"### {name}")
            if value in shown:
                parts.append(f"This is {_link(shown[value])}.")
            elif inspect.isclass(value):
                parts += _class(value, shown)
            elif callable(value):
                parts += [_signature(value.__name__, value), *_paragraphs(value.__doc__)]
            else:
                parts.append(f"The constant `{value!r}`.")
            shown.setdefault(value, name)
    return "\n\n".join([*parts, "<!-- end of exports -->"])


def _link(name: str) -> str:
    return f"[`{name.rpartition('.')[2]}`](#{name.replace('.', '').lower()})"


def _paragraphs(docstring: str | None) -> list[str]:
    return [inline(part) for part in inspect.cleandoc(docstring or "").split("\n\n") if part]


def _class(kind: type, shown: dict[Any, str]) -> Iterator[str]:
    """Yield the parts of a class's section. Attributes of a base class that is `shown` get only a link."""
    owners: dict[str, type] = {}
    for base in reversed(kind.__mro__):
        if base.__module__.startswith(_PACKAGES):
            own = [*inspect.get_annotations(base, format=Format.STRING), *vars(base)]
            owners |= {name: base for name in own if not name.startswith(("_", "model_"))}
    members = MEMBERS[kind.__name__].split() if kind.__name__ in MEMBERS else list(owners)
    has_fields = is_dataclass(kind) or issubclass(kind, BaseModel | tuple)
    if kind.__name__ in _CONSTRUCTED.split():
        yield _signature(kind.__name__, kind, members if has_fields else None)
    yield from _paragraphs(kind.__doc__)
    if kind is gridaccord.Scenario:
        yield f"Each [key](scenario.md) is an attribute: {code_list(gridaccord.Scenario.model_fields)}."
    if inspect.isfunction(begin := vars(kind).get("__init__")) and not has_fields:
        yield from _paragraphs(begin.__doc__)
    methods = [name for name in members if inspect.isfunction(inspect.unwrap(_static(kind, name)))]
    others = [name for name in members if name not in methods]
    for base in kind.__mro__[1:]:
        if base in shown and (inherited := [name for name in others if owners[name] is base]):
            yield f"From {_link(shown[base])}, it has {code_list(inherited)}."
    attributes = [_attribute(owners[name], name) for name in others if owners[name] not in shown]
    if plain := [name for name, meaning in attributes if not meaning]:
        yield f"Attributes: {', '.join(plain)}."
    if explained := [row for row in attributes if row[1]]:
        yield table(["Further attribute" if plain else "Attribute", "Meaning"], explained)
    for name in methods:
        yield f"#### {kind.__name__}.{name}"
        yield _signature(name, getattr(kind, name))
        yield from _paragraphs(inspect.getdoc(getattr(kind, name)))


def _static(kind: type, name: str) -> Any:
    return inspect.getattr_static(kind, name, None)


def _attribute(owner: type, name: str) -> list[str]:
    """Return the name of a field or property with its type, and its docstring."""
    member = _static(owner, name)
    if isinstance(member, property | cached_property):
        getter: Any = member.fget if isinstance(member, property) else member.func
        annotation = inspect.get_annotations(getter, format=Format.STRING).get("return")
        meaning = getter.__doc__
    else:
        annotation = inspect.get_annotations(owner, format=Format.STRING).get(name)
        meaning = docstrings(owner).get(name)
    return [f"`{name}: {_type(annotation)}`" if annotation else f"`{name}`", inline(meaning or "")]


class _WithoutConstraints(ast.NodeTransformer):
    def visit_Subscript(self, node: ast.Subscript) -> Any:
        if ast.unparse(node.value) == "Annotated" and isinstance(node.slice, ast.Tuple):
            return self.visit(node.slice.elts[0])
        return self.generic_visit(node)


def _type(annotation: str) -> _Text:
    return _Text(ast.unparse(_WithoutConstraints().visit(ast.parse(annotation))))


def _default(value: object) -> object:
    if isinstance(value, Enum):
        return _Text(f"{type(value).__name__}.{value.name}")
    if inspect.isfunction(value) and value.__name__.isidentifier():
        return _Text(value.__name__)
    return value if type(value) in (str, int, float, bool, bytes, tuple, type(None)) else _Text("...")


def _signature(name: str, function: Any, fields: Collection[str] | None = None) -> str:
    """Return a block with a signature. With `fields`, it leaves out the types, and all other optional parameters."""
    signature = inspect.signature(function, annotation_format=Format.STRING)
    parameters = []
    by_name = False
    for one in signature.parameters.values():
        is_optional = one.default is not one.empty
        if fields is not None and is_optional and one.name not in fields:
            by_name = True  # An internal field may go, so the later ones have no fixed position.
        elif one.name != "self":
            is_typed = fields is None and one.annotation is not one.empty
            parameters.append(
                one.replace(
                    kind=one.KEYWORD_ONLY if by_name else one.kind,
                    annotation=_type(one.annotation) if is_typed else one.empty,
                    default=_default(one.default) if is_optional else one.empty,
                )
            )
    has_result = not inspect.isclass(function) and signature.return_annotation is not signature.empty
    shown = inspect.Signature(
        parameters, return_annotation=_type(signature.return_annotation) if has_result else signature.empty
    )
    prefix = "async " * (inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)) + name
    if fields is None:
        return f"```text\n{prefix}{shown.format(max_width=_WIDTH - len(prefix))}\n```"
    return f"```text\n{textwrap.fill(f'{prefix}{shown}', _WIDTH, subsequent_indent='    ')}\n```"
