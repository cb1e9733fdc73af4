"""Founds the market of the example `unattended` as the founding guide does, with `prepare` and `assemble`.

Each region has one validator, and each member its own certificate authority. At noon, the coast's tie-line is full.
The exchange owns the coast's battery. It has no seat there, so the coast is its agent.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest.mock import patch

from benchmarks.week.commands import edited, gridaccord, write_yaml
from benchmarks.week.mishaps import GATE_CLOSURE_S, Week
from examples.unattended.files import ORGANIZATIONS, REGIONS, copy_settings, iso_time
from examples.unattended.physics import BATTERY, HOUR_S

TERMS = "terms.yaml"
SOUTH_LINE_MW = 0.6
"""The line still carries the harbour's peak and the charging battery."""
OWNERS = {"upland": ("upland",), "town": ("town",), "coast": ("coast", "exchange")}
DEPOSIT_EUR = 50_000
_LIMIT_EUR = 100_000
_COLLATERAL_EUR_PER_H = 400
"""It covers the town's peak at the dearest offer."""
_FIRST_PORT = 7341


def home(folder: Path, organization: str) -> Path:
    return folder / "nodes" / organization


def region_file(folder: Path, region: str) -> Path:
    return folder / f"region-{region}.yaml"


def _terms(week: Week) -> dict[str, Any]:
    collateral_eur = _COLLATERAL_EUR_PER_H * week.starts_s.step // HOUR_S
    limits_eur = dict.fromkeys(REGIONS, _LIMIT_EUR)
    if week.town_limit_eur is not None:
        limits_eur["town"] = week.town_limit_eur + collateral_eur
    chains: list[dict[str, Any]] = [{"name": "hub", "role": "hub", "validators": list(week.hub_validators)}]
    for region, limit_eur in limits_eur.items():
        chains.append({"name": region, "role": "region", "validators": [region], "limits": {"EUR": f"{limit_eur} EUR"}})
    return {
        "name": "unattended",
        "members": [f"nodes/{organization}/member.yaml" for organization in ORGANIZATIONS],
        "chains": [chain | {"assets": [{"name": "EUR", "issuer": "quorum"}]} for chain in chains],
        "intervals": {
            "opens": iso_time(week.starts_s.start),
            "duration_s": week.starts_s.step,
            "timing": "auto",
            "gate_closure_s": GATE_CLOSURE_S,
            "owners": {region: region for region in REGIONS},
            "collateral": f"{collateral_eur} EUR",
        },
        "day_ahead": {"join_s": 3, "round_s": 5},
    }


def _region(region: str) -> dict[str, Any]:
    battery = {"name": BATTERY, "bus": "harbour", "kind": "battery", "owner": "exchange", "agent": region}
    resources = [battery] if region == "coast" else []
    accounts = [{"owner": owner, "asset": "EUR", "balance": f"{DEPOSIT_EUR} EUR"} for owner in OWNERS[region]]
    return {"region": region, "grid": "grid", "accounts": accounts, "resources": resources}


def write_lines(folder: Path, north_mw: float = 5) -> None:
    rows = (
        "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
        f"north,dam,square,0,0.01,{north_mw}\n"
        f"south,harbour,square,0,0.01,{SOUTH_LINE_MW}\n"
    )
    (folder / "grid" / "branches.csv").write_text(rows, encoding="utf-8")


def write_files(week: Week, folder: Path) -> None:
    """Write the grid, the terms, and the files of the regions and their gateways."""
    copy_settings(folder, week.starts_s.start)
    (folder / "consortium.yaml").unlink()
    write_lines(folder)
    write_yaml(folder / TERMS, _terms(week))
    for region in REGIONS:
        write_yaml(region_file(folder, region), _region(region))
        with edited(folder / f"{region}.yaml") as settings:
            settings["devices"] = {name: keys for name, keys in settings["devices"].items() if "tie-" not in name}


def prepare_parts(folder: Path) -> Sequence[Path]:
    parts = [folder / f"{organization}.part" for organization in ORGANIZATIONS]
    for organization, part in zip(ORGANIZATIONS, parts, strict=True):
        regions = [region_file(folder, organization)] if organization in REGIONS else []
        gridaccord("prepare", home(folder, organization), folder / TERMS, *regions, "-o", part)
    return parts


def found(folder: Path, version: int) -> None:
    """Make each member's folder from the written files, for chains that begin with a protocol version."""
    for port, organization in enumerate(ORGANIZATIONS, _FIRST_PORT):
        gridaccord("member", "keys", home(folder, organization), "--address", f"127.0.0.1:{port}")
    with patch("coordinator.node.setup.founding.exchange.NEWEST_VERSION", version):
        parts = prepare_parts(folder)
        for organization in ORGANIZATIONS:
            gridaccord("assemble", home(folder, organization), *parts)
