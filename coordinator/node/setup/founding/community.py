"""Checks a community's consortium file against the card of the region that it joins, and makes its request."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.ledger.machine.genesis import Genesis
from coordinator.node.setup.feeder_cards import FeederRequest, ParentCard, read_cards
from coordinator.node.setup.feeder_genesis import feeder_lead_s
from coordinator.node.setup.founding.terms import Consortium, ConsortiumChain
from coordinator.node.setup.interval_genesis import CutGrid
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of
from topology.codes import UNUSED_RECORD

_KEYS_OF_HUB = (
    "collateral",
    "fallback",
    "price_seed",
    "round_limit",
    "session_intervals",
    "suspension_price",
    "tie_meters",
)


def card_of(consortium: Consortium, base: Path) -> ParentCard | None:
    """Return the card of a community's parent, or None for a consortium with a hub. Raises ConfigurationError."""
    if not consortium.parent_cards:
        return None
    card = read_cards([base / path for path in consortium.parent_cards])
    top = top_chain(consortium)
    if top.parent != card.chain:
        raise ConfigurationError(f"chain {top.name}: the card is that of region {card.chain}; correct its `parent`")
    settings = consortium.intervals
    assert settings is not None, "only a market has feeders"
    for key, remedy in card.terms.misfits(settings, top.name):
        raise ConfigurationError(f"intervals.{key}: must be as in region {card.chain}; {remedy}")
    for key in sorted(settings.model_fields_set.intersection(_KEYS_OF_HUB)):
        raise ConfigurationError(f"intervals.{key}: only a hub uses this, and a community has none; remove it")
    if consortium.day_ahead is not None:
        raise ConfigurationError("day_ahead: a feeder takes part in the plans of its parent; remove this section")
    if consortium.tree:
        raise ConfigurationError("tree: only a hub uses this, and a community has none; remove it")
    if not settings.stepper and settings.opening_s >= (lead_s := feeder_lead_s(settings)):
        problem = f"one unopened offer would make the curve late, as it is due {lead_s} s after your gate"
        raise ConfigurationError(f"intervals.opening_s: {problem}; give less, or use `timing: auto`")
    if not top.limits.get(settings.asset):
        remedy = f"give what it may owe {card.chain}, such as `limits: {{{settings.asset}: 5000 {settings.asset}}}`"
        raise ConfigurationError(f"chain {top.name}: has no collateral; {remedy}")
    return card


def top_chain(consortium: Consortium) -> ConsortiumChain:
    """Return the chain of a community that bids in the region of its card."""
    return next(chain for chain in consortium.regions.values() if chain.parent not in consortium.regions)


def check_head(grid: CutGrid, card: ParentCard) -> Iterator[Diagnostic]:
    """Yield a warning about resources at the head. Raises ConfigurationError unless it is the bus of the card."""
    network = grid.cut.network
    buses = network.bus_ids[: network.bus_count - len(network.terminals)]
    if buses != (card.bus,):
        problem = f"region {card.chain} has the buses {some_of(buses)} in your grid"
        raise ConfigurationError(f"intervals.grid: {problem}; give it only the bus {card.bus} of its card")
    if foreign := [one["name"] for one in grid.resources[card.chain] if one["kind"] != FEEDER_KIND]:
        problem = f"[unit or load is|units or loads are] in region {card.chain}, so [it is|they are] left out"
        yield UNUSED_RECORD.counted(problem, foreign)


def request_of(consortium: Consortium, grid: CutGrid, card: ParentCard, genesis: Genesis) -> FeederRequest:
    """Return the request of a community whose `top_chain` has this genesis."""
    (resource,) = (one for one in grid.resources[card.chain] if one["kind"] == FEEDER_KIND)
    return FeederRequest(
        feeder=genesis.name,
        parent=card.chain,
        parent_chain_id=card.chain_id,
        head=card.bus,
        epoch_length=genesis.epoch_length,
        validators=tuple(key.hex() for key in genesis.validators.public_keys),
        terms=card.terms,
        collateral=top_chain(consortium).limits[card.terms.asset],
        **{key: resource[key] for key in ("withdraws_w", "injects_w") if key in resource},
        lost_w=grid.cut.network.stated_range_w if grid.cut.network.terminals else None,
    )
