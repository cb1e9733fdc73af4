"""Checks the contracts that all parties have accepted, and lets them begin."""

from __future__ import annotations

from coordinator.extensions.contracts.chain.books import (
    BY_FLOWS,
    CONTRACT,
    RIGHT,
    Contract,
    RegionContracts,
    collateral_id,
    covered_ppm,
    final_at_s,
    id_of,
    index_keys,
    put_contract,
    signer_for,
)
from coordinator.extensions.contracts.chain.grants import add_standing, new_standing
from coordinator.extensions.contracts.claims import Role, Standing
from coordinator.extensions.contracts.flows import needs_flows
from coordinator.extensions.contracts.remittances import check_address
from coordinator.extensions.contracts.terms import PPM, RENT, Contracts, Terms
from coordinator.interval.chain.region import (
    RegionIntervals,
)
from coordinator.interval.chain.region.suppliers import suppliers_of
from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import participant_of, present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context

_RIGHTS_MAX = 256
"""Maximum number of transmission rights in a region.

The number is limited because the block that stores a new schedule must evaluate every right.
"""
RESOURCE_CONTRACTS_MAX = 64
"""Maximum number of contracts with the same first resource.

A contract that has ended still counts towards this limit until its payments are final.
"""


def begin(context: Context, content: bytes) -> None:
    books, contracts = RegionIntervals(context), Contracts.decode(content).contracts
    for terms in contracts:
        check_regions(terms)
    for terms in contracts:
        _check_parties(context, books, terms)
        _check_capacity(books, terms)
        if terms.from_s < books.first_open_s:
            raise Rejected("too_late", f"{terms.name}: the gate of the first interval has closed; choose a later start")
        if terms.noticed_s > books.first_open_s:
            raise Rejected("too_late", f"{terms.name}: `noticed_s` is in the future; give the time of the announcement")
        add_contract(context, books, terms)


def check_regions(terms: Terms) -> None:
    """Raise DecodeError unless the regions of both sides are well-formed."""
    check_address(terms.payer_region)
    check_address(terms.payee_region)


def add_contract(context: Context, books: RegionIntervals, terms: Terms) -> None:
    """Store a contract, and lock the collateral of both sides."""
    standing = new_standing(books, terms) if Rule.GRANTED_ENERGY.applies(context.view) else Standing()
    _check_cover(context, terms, standing.role)
    _check_place(context, books, terms)
    contract = id_of(terms)
    if context.records.get(CONTRACT + contract) is not None:
        raise Rejected("exists", f"{terms.name}: there is a contract with the same terms; change its name")
    for party, amount in ((terms.payer, terms.payer_collateral), (terms.payee, terms.payee_collateral)):
        if amount:
            accounts.lock(
                context.view,
                collateral_id(contract, party),
                books.parameters.asset,
                present_name(context.view, party),
                amount,
            )
    put_contract(context, contract, Contract(terms, terms.until_s, final_at_s(context, terms.until_s)))
    add_standing(context.records, contract, terms, standing)
    for key in index_keys(contract, terms):
        context.records.put(key, b"\x01")
    _ask_for_flows(context, books, contract, terms)


def _ask_for_flows(context: Context, books: RegionIntervals, contract: bytes, terms: Terms) -> None:
    """Let bills state injection and withdrawal separately, if the contract needs them."""
    if Rule.FLOWS_IN_BILLS.applies(context.view) and needs_flows(terms):
        context.records.put(BY_FLOWS + contract, b"\x01")
        for resource in terms.resources:
            books.want_flows(resource, terms.from_s)


def _check_place(context: Context, books: RegionIntervals, terms: Terms) -> None:
    """Raise Rejected unless the terms fit this region."""
    asset = books.parameters.asset
    if terms.currency not in ("", asset):
        raise Rejected("other_currency", f"{terms.name}: this region pays in {asset}; convert the contract to {asset}")
    regions = {terms.payer_region, terms.payee_region} - {""}
    if regions and books.escrow.region in regions:
        remedy = "give payer_region and payee_region only for other regions"
        raise Rejected("same_region", f"{terms.name}: the meter is in {books.escrow.region}; {remedy}")
    if terms.payer == RENT and len(list(context.records.items(RIGHT))) >= _RIGHTS_MAX:
        problem = f"the region already has the maximum of {_RIGHTS_MAX} transmission rights"
        raise Rejected("too_many", f"{terms.name}: {problem}; wait until one has ended and its payments are final")


def needed_parties(books: RegionIntervals, terms: Terms) -> dict[str, str]:
    """Return who must agree to a contract, each with its part.

    The contract reveals the energy of the resources' owners, and pays from the accounts of the sides' suppliers.
    """
    needed = {terms.payer: "its payer", terms.payee: "its payee"}
    for name in terms.resources:
        if resource := books.resource(name):
            needed.setdefault(resource.owner, f"the owner of {name}")
        for side in (terms.payer, terms.payee):
            for supplier in suppliers_of(books, name, side, terms.from_s, terms.until_s):
                needed.setdefault(supplier, f"the supplier of {name}")
    return needed


def _check_parties(context: Context, books: RegionIntervals, terms: Terms) -> None:
    for name in terms.resources:
        if books.resource(name) is None:
            raise Rejected("no_resource", f"{terms.name}: there is no resource {name[:60]!r} in this region")
    for party, part in needed_parties(books, terms).items():
        signer = signer_for(books, party)
        if signer not in context.parties or participant_of(context.view, signer) is None:
            raise Rejected("not_party", f"{terms.name}: {signer[:60]!r}, {part}, must be a party to the agreement")


def _check_capacity(books: RegionIntervals, terms: Terms) -> None:
    """Raise Rejected if the contract pays for offered energy, and no connection limits the offers."""
    if not Rule.AVAILABILITY_NEEDS_CAPACITY.applies(books.context.view):
        return
    resource = books.resource(terms.resources[0])
    is_unlimited = resource is not None and resource.highest_w == RESOURCE_MAX_W
    if is_unlimited and terms.uses("available_wh"):
        remedy = "first state its connection with `gridaccord contract connect --injects-mw`"
        raise Rejected("no_capacity", f"{terms.name}: nothing limits available_wh of {terms.resources[0]}; {remedy}")


def _check_cover(context: Context, terms: Terms, role: Role) -> None:
    """Raise Rejected if contracts would together set the price for more than 100 % of a meter's energy."""
    known = RegionContracts(context.records)
    others = list(known.covering(terms.resources[0]).values())
    if len(others) >= RESOURCE_CONTRACTS_MAX:
        raise Rejected("too_many", f"{terms.name}: {terms.resources[0]} has {len(others)} contracts, the maximum")
    # A sale takes only what is left. A share yields to older sales, but a firm contract cannot.
    if role is not Role.FIRM:
        others = known.fixed_shares(terms.resources[0]) if role is Role.SHARE else []
    beside = [one for one in others if one.from_s < terms.until_s and terms.from_s < one.until_s]
    covered = min(PPM, covered_ppm(beside))
    if covered + terms.covers_ppm > PPM:
        left = f"only {PPM - covered} ppm of the energy of {terms.resources[0]} are free for this contract"
        raise Rejected("covered", f"{terms.name}: other contracts cover the meter; {left}")
