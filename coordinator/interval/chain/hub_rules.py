"""The marks that say under which market rules an interval began on the hub. `audit` and `report` prove it by those.

The hub sets a rule's mark when the first interval begins under that rule.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, Rule
from coordinator.ledger.machine.view import Records
from coordinator.market.offers import MarketRules


class _Mark(NamedTuple):
    """`before` has the fields of `MarketRules` without the rule. It is empty if only regions followed the rule."""

    rule: Rule
    key: bytes
    before: Mapping[str, Any]


_CURVED_LOSSES = _Mark(Rule.CURVED_LOSSES, b"curved_losses", {"has_curved_losses": False})
_KEPT_EXCHANGE = _Mark(Rule.KEPT_EXCHANGE, b"kept_exchange", {})
_PICKUP = _Mark(Rule.PICKUP, b"pickup", {"has_pickup": False})
_MARKS = (
    _Mark(Rule.EXACT_CLEARING, b"exact", {"is_exact": False}),
    _Mark(Rule.FEEDER_CONTROLS, b"apart", {}),
    _Mark(Rule.RENEWED_LOSS_SLOPES, b"renewed", {}),
    _Mark(Rule.LAST_MW, b"last_mw", {"draws_prices": True}),
    _Mark(Rule.ROUNDED_ROWS, b"rounded_rows", {}),
    _Mark(Rule.GRAIN, b"grain", {"ignores_rounding": False}),
    _Mark(Rule.ANCHORS, b"anchors", {"has_anchors": False}),
    _CURVED_LOSSES,
    _Mark(Rule.CURVED_GROUPS, b"curved_groups", {"has_curved_groups": False}),
    _Mark(Rule.WATCHED_GROUPS, b"watched_groups", {"watches_excluded_groups": False}),
    _Mark(Rule.LEFTOVERS, b"leftovers", {"allows_leftovers": False}),
    _Mark(Rule.RENEWED_FACTORS, b"renewed_factors", {}),
    _KEPT_EXCHANGE,
    _Mark(Rule.LINK_DIRECTIONS, b"link_directions", {"directs_links": False}),
    _Mark(Rule.PRICING_RUN, b"pricing_run", {"most_miss_w": 0}),
    _PICKUP,
)


@dataclass(frozen=True, slots=True)
class HubRules:
    """The marks of the interval under way."""

    records: Records

    def put_marks(self) -> None:
        """Fix the rules of the interval that begins."""
        for mark in self._missing():
            if mark.rule.applies(self.records.view):
                self.records.put(mark.key, b"\x01")

    @property
    def is_before_v8(self) -> bool:
        return self.records.get(_CURVED_LOSSES.key) is None

    @property
    def is_before_v9(self) -> bool:
        return any(mark.rule.since <= OLDEST_TRADING_VERSION for mark in self._missing())

    @property
    def keeps_exchange(self) -> bool:
        return self.records.get(_KEPT_EXCHANGE.key) is not None

    @property
    def has_pickup(self) -> bool:
        return self.records.get(_PICKUP.key) is not None

    def applied_to(self, rules: MarketRules) -> MarketRules:
        """Return these rules without those that the interval lacks."""
        for mark in self._missing():
            rules = replace(rules, **mark.before)
        return rules

    def _missing(self) -> list[_Mark]:
        return [mark for mark in _MARKS if self.records.get(mark.key) is None]
