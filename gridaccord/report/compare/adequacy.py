"""The adequacy of variants, under the keys of a comparison. Changes are paired, because variants share their draws."""

from __future__ import annotations

from typing import NamedTuple

from gridaccord.studies.adequacy.result import Adequacy, Estimate
from gridaccord_base.errors import ConfigurationError

_FIGURES = (("lole_h", "LOLE", "h"), ("eens_mwh", "EENS", "MWh"))


class Index(NamedTuple):
    """LOLE or EENS, of a region or of the whole system."""

    figure: str
    region: str | None
    label: str
    unit: str


def indices(adequacy: Adequacy | None) -> dict[str, Index]:
    """Return the indices by their keys, such as `lole_h` and `lole_h_north`."""
    if adequacy is None:
        return {}
    by_key = {}
    for figure, label, unit in _FIGURES:
        by_key[figure] = Index(figure, None, label, unit)
        for region in adequacy.region_names:
            by_key[f"{figure}_{region}"] = Index(figure, region, f"{label} in {region}", unit)
    return by_key


def adequacy_values(adequacy: Adequacy | None) -> dict[str, float]:
    """Return each index, and its standard error under the key with `_error`."""
    if adequacy is None:
        return {}
    return _flat({key: adequacy.estimate(index.figure, index.region) for key, index in indices(adequacy).items()})


def adequacy_changes(base: Adequacy | None, variant: Adequacy | None) -> dict[str, float]:
    """Return the change of each index that both have, with its standard error. Unequal periods have none."""
    if base is None or variant is None:
        return {}
    of_variant = indices(variant)
    common = {key: index for key, index in indices(base).items() if key in of_variant}
    try:
        return _flat({key: variant.change_from(base, index.figure, index.region) for key, index in common.items()})
    except ConfigurationError:
        return {}


def _flat(estimates: dict[str, Estimate]) -> dict[str, float]:
    values = {}
    for key, estimate in estimates.items():
        values[key] = estimate.mean
        values[f"{key}_error"] = estimate.error
    return values
