"""The organizations that own the resources of each region, and those that validate a bidding feeder."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Container, Sequence

from coordinator.consensus.validators import MAX_VALIDATORS
from gridaccord.scenario.scenario import Scenario, first_organizations
from gridaccord_base.setting_errors import NAME_FORM


def owner_of(scenario: Scenario, regions: Sequence[str], region: str) -> str:
    """Return the organization that owns a region's resources, closes the gate for offers, and delivers readings."""
    number = list(regions).index(region)
    if scenario.committee is None:
        return scenario.organizations[number % len(scenario.organizations)]
    return first_organizations(scenario.organizations, number * scenario.committee + 1)[-1]


def feeder_validators(scenario: Scenario, feeder: str) -> tuple[str, ...]:
    """Return the organizations that validate a bidding feeder. If its name does not suit them, they take its hash."""
    first = f"{feeder}-operator"
    if not re.fullmatch(NAME_FORM, f"{first}-{MAX_VALIDATORS}"):
        first = f"operator-{hashlib.sha256(feeder.encode()).hexdigest()[:12]}"
    count = scenario.feeder_committee or scenario.committee or 1
    return first, *(f"{first}-{number}" for number in range(2, count + 1))


def owners_of(scenario: Scenario, regions: Sequence[str], feeders: Container[str]) -> dict[str, str]:
    """Return the `owner_of` each region. A bidding feeder belongs to its first validator."""
    areas = [region for region in regions if region not in feeders]
    return {
        region: feeder_validators(scenario, region)[0] if region in feeders else owner_of(scenario, areas, region)
        for region in regions
    }
