"""The ledger module for intervals on a region's chain: offers, gate closure, schedules, and bills.

Gates normally close at fixed times. Alternatively, genesis can name a participant, the "stepper", who decides when each
gate closes.

Transactions
interval_offers  offers for the signer's resources
interval_target  the stepper asks the validators to close the gate of an interval
mandate          lets an agent make offers for the signer's resource, until the signer withdraws this right
statement        a message signed by the region's validators
tie_outage       opens or closes the signer's breaker at the end of a tie-line
grid_change      the grid operator announces outages, ratings, new branches or new buses

`letters` has the transactions and events between a bidding feeder and its parent.

Events
dispatch   an interval, the Merkle root of its instructions, and the number of instructions
limits     the same for the limits of connections
billed     an interval, the version of its bill, and the sum paid to resources
exchanged  an interval, and the sum that the region receives for metered exchange over tie-lines
new_owner  the name of a resource whose owner has changed
new_rules  `NewRules`: the parameters before and after a change
delivered  a `Batch` of shipments from other regions
grid_changed  `Announced`: the number of a change, and the first interval that it can affect

Changes (they need a quorum of the validators)
interval_rules  `IntervalChange`, such as a new time of gate closure, a new grid operator, or no more stepper
connection_limits  `LimitRules`: from now on, schedules give limits to the connections in feeders
resource        `NamedResource`: a new resource, or changed data of an existing one
ties            `NewEnds`: the region's ends of the tie-lines and links that new terms add
sites           `NewSites`: the converters and the carriers of buses that new terms add or change
resume          `Resumption`: what the hub knows of the intervals in blocks that a recovery has dropped
feeder          `NewFeeder`: a feeder may bid at one of the region's buses, or gets new limits
departure       `Departure`: a feeder no longer bids. Either side can decide this

Agreement
connection      like `resource`, but approved by the grid operator and the old and new owners, not by the validators

Only the region's validators can judge a schedule or metered energy, because they have the grid, the offers and the
readings. A quorum of them signs each statement. This module computes the consequences in integers, so anyone can
reproduce them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import cast

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.region.books import (
    CONNECTION,
    CONNECTION_LIMITS,
    FLOWS_KEY,
    GATES_FOR_READINGS,
    GRID_CHANGE,
    GRID_EVENT,
    IN_TREE,
    LIMIT_RULES_KEY,
    LIMITS_KEY,
    MANDATE,
    NAME,
    NEW_ENDS,
    NEW_RULES_EVENT,
    OFFER_KEY,
    OFFERS,
    OUTAGE,
    PARAMETERS_KEY,
    PERIOD_KEY,
    RESOURCE,
    RULES,
    SCHEDULE_KEY,
    STATED_KEY,
    TARGET,
    TARGET_KEY,
    RegionIntervals,
)
from coordinator.interval.chain.region.charges import CHARGE_KEY
from coordinator.interval.chain.region.connections import change_resource, connect, on_mandate, put_resource
from coordinator.interval.chain.region.demand import put_is_demand
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT, parent_of
from coordinator.interval.chain.region.feeder_terms import (
    DEPARTURE,
    FEEDER,
    admit_feeder,
    give_notice,
    initialize_feeders,
)
from coordinator.interval.chain.region.gates import (
    check_open,
    horizon_end_s,
    horizon_start_s,
    on_target,
)
from coordinator.interval.chain.region.letters import (
    FEEDER_LETTER,
    PARENT_LETTER,
    on_feeder_letter,
    on_parent_letter,
)
from coordinator.interval.chain.region.meters import guard_device
from coordinator.interval.chain.region.offers import on_offers
from coordinator.interval.chain.region.resuming import RESUME, resume
from coordinator.interval.chain.region.sheet_books import LINE_KEY
from coordinator.interval.chain.region.silence import make_standing_offers
from coordinator.interval.chain.region.sites import NEW_SITES, put_sites
from coordinator.interval.chain.region.statements import on_statement
from coordinator.interval.chain.region.sums_before_v10 import EXCHANGED_KEY, UNSETTLED_KEY
from coordinator.interval.chain.region_records import (
    NewRules,
    read_parameters,
    read_resources,
)
from coordinator.interval.chain.region_ties import TIED_KEY
from coordinator.interval.statements.changes import IntervalChange, NewEnds, changed
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.signed import STATEMENT
from coordinator.interval.statements.sites import NewSites
from coordinator.interval.statements.topics import (
    Interval,
)
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.records import VALIDATOR, Asset
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.misconduct import EVENT as MISCONDUCT_EVENT
from coordinator.ledger.machine.misconduct import Conviction
from coordinator.ledger.machine.registry import parameter, participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context

_BETWEEN_REGIONS = (LINE_KEY, TIED_KEY, EXCHANGED_KEY, UNSETTLED_KEY)
_PAST_GRIDS = 8
"""Validators compare readings with the grid of their time, up to this many intervals after a first bill is due."""


def _check_changeable(context: Context) -> None:
    if parameter(context.view, IN_TREE) is not None:
        raise Rejected(
            "in_tree", "in a tree of groups, the grid stays that of genesis; use a consortium without groups"
        )


def _on_outage(context: Context, content: bytes) -> None:
    """Open or close the signer's breaker at a tie-line. This affects only intervals whose gate is still open."""
    books, outage = RegionIntervals(context), Outage.decode(content)
    _check_changeable(context)
    if books.ties.breaker_owner(outage.tie) != context.signer:
        raise Rejected("not_owner", f"{context.signer} owns no end of tie-line {outage.tie[:60]!r} in this region")
    outage = replace(outage, from_s=max(outage.from_s, books.first_open_s))
    check_open(books, Interval(outage.from_s, books.parameters.duration_s))
    books.outages.add(outage)


def _on_grid_change(context: Context, content: bytes) -> None:
    """Store a change of the grid. It affects only intervals whose gate is still open."""
    books, change = RegionIntervals(context), GridChange.decode(content)
    if change.lost_w or any(one.change.lost_w and one.change.name == change.name for one in books.grids.planned()):
        raise DecodeError("only the admission of a feeder changes the losses that its outages can cause")
    if change.changes_lines:
        _check_changeable(context)
    parameters, open_s = books.parameters, books.first_open_s
    if not context.signer or context.signer != parameters.operator:
        raise Rejected("not_operator", f"only the grid operator may change the grid, and {context.signer} is not it")
    past_s = parameters.gate_closure_s + parameters.billing_delay_s + _PAST_GRIDS * parameters.duration_s
    context.emit(GRID_EVENT, books.grids.add(change, open_s, open_s - past_s).encode())


def _on_conviction(context: Context, payload: bytes) -> None:
    """Lower the score of the organization whose validator was convicted of misconduct."""
    owner = Conviction.decode(payload).participant.removesuffix(VALIDATOR)
    RegionIntervals(context).scores.convict(owner)


def _change_rules(context: Context, content: bytes) -> None:
    books, change = RegionIntervals(context), IntervalChange.decode(content)
    for role, name in (("operator", change.operator), ("stepper", change.stepper or None)):
        if name is not None and participant_of(context.view, name) is None:
            raise Rejected("unknown_participant", f"{role} {name[:60]!r} is not registered")
    before, next_gate_s = books.parameters, horizon_start_s(books)
    books.records.put(PARAMETERS_KEY, changed(before, change).encode())
    if books.parameters.stepper != before.stepper:
        books.records.delete(TARGET_KEY)  # The intervals between the last gate and the clock count as missed.
    elif horizon_start_s(books) > next_gate_s:
        remedy = f"raise `gate_closure_s` in steps of at most {before.duration_s} s, one step after each schedule"
        raise Rejected("bad_rules", f"the region would skip the interval at {next_gate_s} s; {remedy}")
    context.emit(NEW_RULES_EVENT, NewRules(before, books.parameters).encode())


def _change_limit_rules(context: Context, content: bytes) -> None:
    RegionIntervals(context).records.put(LIMIT_RULES_KEY, LimitRules.decode(content).encode())


def _add_ends(context: Context, content: bytes) -> None:
    books = RegionIntervals(context)
    ends = NewEnds.decode(content)
    _check_changeable(context)
    if not books.parameters.operator:
        raise Rejected("no_operator", f"the region has no grid operator; name one with the change `{RULES}`")
    for name in (*ends.ties, *ends.links):
        if books.resource(name) is not None:
            raise Rejected("name_taken", f"the region has a resource {name[:60]!r}; give the tie-line another id")
    books.ties.add_ends(ends, books.parameters.operator)


def _change_sites(context: Context, content: bytes) -> None:
    _check_changeable(context)
    put_sites(RegionIntervals(context), NewSites.decode(content))


def _on_new_rules(context: Context, payload: bytes) -> None:
    """Hand the grid operator's breakers and meters over to a new operator, and delete offers beyond the new horizon.

    This work is too costly for `_change_rules`, which runs each time a validator requests the change. This listener
    runs only when a quorum has requested the change.
    """
    books, rules = RegionIntervals(context), NewRules.decode(payload)
    if rules.after.operator != rules.before.operator:
        books.ties.hand_over(rules.before.operator, rules.after.operator)
    horizon_s = horizon_end_s(books)
    for key, _ in books.records.items(OFFER_KEY):
        if Interval.of_key(key[len(OFFER_KEY) :]).start_s >= horizon_s:
            books.records.delete(key)


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    books = RegionIntervals(context)
    parameters = read_parameters(section, NAME)
    if parameters.stepper and participant_of(context.view, parameters.stepper) is None:
        raise GenesisError(f"{NAME}: stepper {parameters.stepper} is not a participant; add it, or remove `stepper`")
    if context.view.get(Asset.key(parameters.asset)) is None:
        raise GenesisError(f"{NAME}: asset {parameters.asset} does not exist on this chain; add it to `assets`")
    if (gates := parameter(context.view, GATES_FOR_READINGS)) not in (None, "1", "2"):
        raise GenesisError(f"parameters: {GATES_FOR_READINGS} is {gates!r:.60}; write 1 or 2")
    books.records.put(PARAMETERS_KEY, parameters.encode())
    for part in (books.ties, books.suspects, books.scores):
        part.initialize(section, NAME)
    initialize_feeders(books, section)
    if parent_of(books) is not None:
        accounts.set_credit_limit(context.view, parameters.asset, PARENT_ACCOUNT, INT64_MAX)
    for name, resource in read_resources(section, NAME):
        if books.resource(name) is not None:
            raise GenesisError(f"{NAME}: resource {name} is listed twice; remove one")
        put_resource(books, name, resource)
    for entry in cast("list[dict[str, object]]", section["resources"]):
        if "is_demand" in entry:
            put_is_demand(books, str(entry["name"]), bool(entry["is_demand"]))
    if isinstance(limits := section.get(CONNECTION_LIMITS), dict):
        rules = LimitRules(*(number_of(limits, one.name, NAME, least=0) for one in fields(LimitRules)))
        try:
            _change_limit_rules(context, rules.encode())
        except DecodeError as error:
            raise GenesisError(f"{NAME}: {CONNECTION_LIMITS}: {error}") from None


INTERVAL_REGION = Module(
    name=NAME,
    handlers={
        OFFERS: on_offers,
        TARGET: on_target,
        OUTAGE: _on_outage,
        GRID_CHANGE: _on_grid_change,
        MANDATE: on_mandate,
        STATEMENT: on_statement,
        FEEDER_LETTER: on_feeder_letter,
        PARENT_LETTER: on_parent_letter,
    },
    guards={"register_device": guard_device},
    changes={
        RULES: _change_rules,
        RESOURCE: change_resource,
        CONNECTION_LIMITS: _change_limit_rules,
        NEW_ENDS: _add_ends,
        NEW_SITES: _change_sites,
        RESUME: resume,
        FEEDER: admit_feeder,
        DEPARTURE: give_notice,
    },
    agreements={CONNECTION: connect},
    end_of_block=make_standing_offers,
    genesis=_genesis,
    listeners={MISCONDUCT_EVENT: _on_conviction, NEW_RULES_EVENT: _on_new_rules},
    dated=(SCHEDULE_KEY, LIMITS_KEY, STATED_KEY, PERIOD_KEY, FLOWS_KEY, CHARGE_KEY, *_BETWEEN_REGIONS),
)
"""The ledger module. It needs the escrow module of a region."""
