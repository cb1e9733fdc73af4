"""Finds the peaks that rare readings can hide.

Hourly values count as their mean power. So the energy between two readings can give at most its Wh as W.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.extensions.retail.counting import measured_names
from coordinator.extensions.retail.pricing import Pricing, Usage
from coordinator.extensions.retail.profiles import STEPS_PER_HOUR
from coordinator.extensions.retail.quantities import Metered
from coordinator.extensions.retail.records import Item, Line
from coordinator.extensions.retail.tariffs import Tariff
from coordinator.ledger.errors import Rejected


def with_highest_peaks(imports: Metered, tariff: Tariff) -> Metered | None:
    """Return an import with the highest power that its readings allow, or None if no peak of the tariff is hidden."""
    is_guessed = imports.total.is_guessed
    names = (name for part in tariff.components for name in measured_names(part.formula))
    has_peaks = any(part.item is Item.PEAK for part in tariff.components) or any(name.endswith("_w") for name in names)
    if not (has_peaks and is_guessed.any()):
        return None
    spans = np.cumsum(~is_guessed)[:-1]
    possible_wh = np.bincount(spans, imports.energy_wh)[spans].astype(np.int64) // STEPS_PER_HOUR
    is_raised = (is_guessed[:-1] | is_guessed[1:]) & (possible_wh > imports.energy_wh)
    total = replace(imports.total, rounding_w=imports.total.rounding_w * ~is_raised)
    return replace(imports, energy_wh=np.where(is_raised, possible_wh, imports.energy_wh), total=total)


def changes_charges(imports: Metered, usage: Usage, raised: Usage, pricing: Pricing) -> bool:
    """Return whether higher peaks change what a meter pays under its tariff, or a value that the next month reads."""
    tariff = pricing.tariff(imports.supply.tariff)
    names = {name for part in tariff.components if part.formula for name, _ in part.formula.reads}

    def outcome(lines: Sequence[Line]) -> tuple[int, list[tuple[int, int]]]:
        own = [line for line in lines if (line.meter, line.terms) == (imports.meter, tariff.name)]
        carried = [(line.quantity, line.amount) for line in own if f"last_{line.known_as}" in names]
        return sum(line.amount for line in own), carried

    try:
        return outcome(pricing.lines(usage)) != outcome(pricing.lines(raised))
    except Rejected:
        return True
