"""The scenarios that the escrow model searches. Each is one settlement between three regions.

The model adds network faults to all scenarios. Some scenarios also have a faulty region or hub leader.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from coordinator.consensus.wire import SIGNATURE_BYTES
from coordinator.escrow.protocol.admission import reserve
from coordinator.escrow.protocol.books import HubParameters, RegionEntry
from coordinator.escrow.protocol.hub_record import open_netting, open_payment
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import (
    HASH_SIZE,
    NEUTRAL,
    Authorisation,
    Kind,
    Leg,
    Open,
    Receipt,
    SettlementId,
    Verdict,
    seal,
)
from gridaccord.fault_injection.payments.invariants import HubObservation, RegionObservation
from gridaccord.fault_injection.payments.memory import HubMemory, RegionMemory
from gridaccord.fault_injection.payments.world import HubChain, Published, RegionChain, World, chain_id

HUB_CHAIN = chain_id("hub")
ASSET = "EUR"
SHOP = b"shop"
NONCE = bytes(HASH_SIZE)
LIMIT = 100
FUNDS = 12


@dataclass(frozen=True, slots=True)
class Scenario:
    """One settlement with its faults. `amounts` has the net amount of each region.

    Four fields give a region a special role. Each holds the region's index, or -1 if no region has that role:

    - `spender` may spend its money before it learns of the settlement.
    - `mover` may enter its next epoch, once.
    - `equivocator` forks its chain and votes NO on the fork.
    - `censored` is ignored by the hub's leader at even block heights.

    If a netting misses its deadline, the hub reopens the netting without the silent regions. `short` makes the search
    smaller in two ways. First, it assumes that a reopened netting meets its deadline. Second, it does not wait for the
    hub to close decided settlements.
    """

    name: str
    amounts: tuple[int, ...]
    kind: Kind = Kind.PAYMENT
    window_blocks: int = 2
    spender: int = -1
    mover: int = -1
    equivocator: int = -1
    censored: int = -1
    short: bool = False


SCENARIOS = (
    Scenario("payment", (-10, 4, 6), spender=0),
    Scenario("two payers", (-5, -5, 10), spender=1, window_blocks=1),
    Scenario("epoch", (-10, 4, 6), mover=1, window_blocks=1),
    Scenario("equivocation", (-10, 4, 6), equivocator=1, window_blocks=1),
    Scenario("censorship", (-10, 4, 6), censored=0, window_blocks=3),
    Scenario("netting", (-10, 4, 6), kind=Kind.NETTING, window_blocks=1, short=True),
)

LARGE_SCENARIOS = (Scenario("netting, spent", (-10, 4, 6), Kind.NETTING, window_blocks=1, spender=0, short=True),)
"""Scenarios that take minutes instead of seconds."""


def accept_signature(_account: bytes, _message: bytes, _signature: bytes) -> bool:
    """Accept every signature, because the model does not cover signatures."""
    return True


def names(scenario: Scenario) -> tuple[str, ...]:
    """Return the names of the regions: A, B, C."""
    return tuple("ABCDEFGH"[: len(scenario.amounts)])


def build(scenario: Scenario) -> World:
    """Return the world after the hub block that opens the settlement."""
    account = NEUTRAL if scenario.kind is Kind.NETTING else b"owner"
    pairs = tuple(zip(names(scenario), scenario.amounts, strict=True))
    legs = tuple(Leg(name, account, ASSET, amount) for name, amount in pairs)
    hub = _open(_hub(names(scenario), scenario.window_blocks), legs, scenario.kind)
    regions = []
    for name, amount in pairs:
        expected = {(NONCE, NEUTRAL, ASSET): amount} if scenario.kind is Kind.NETTING else {}
        balances = {(account, ASSET): FUNDS, (SHOP, ASSET): 0}
        books = RegionMemory(name, HUB_CHAIN, balances, expected=expected, signed=accept_signature)
        regions.append(RegionChain(RegionObservation(books)))
    if scenario.equivocator >= 0:
        place = scenario.equivocator
        regions[place] = replace(regions[place], strays=(_stray_no(hub, names(scenario)[place]),))
    return World(hub.with_final_block(), tuple(regions))


def _hub(regions: tuple[str, ...], window_blocks: int) -> HubChain:
    books = HubMemory(
        HUB_CHAIN,
        HubParameters(1, window_blocks, window_blocks),
        {name: RegionEntry(name, chain_id(name), 0) for name in regions},
        limits={(name, ASSET): LIMIT for name in regions},
        accounts={(collateral_account(name).decode(), ASSET): LIMIT for name in regions},
    )
    return HubChain(HubObservation(books, 0))


def _open(hub: HubChain, legs: tuple[Leg, ...], kind: Kind) -> HubChain:
    if kind is Kind.NETTING:
        for leg in legs:
            if leg.amount < 0:
                hub = hub.after(reserve(hub.books, NONCE, leg.region, leg.asset, -leg.amount))
        return hub.after(open_netting(hub.books, NONCE, legs, hub.height))
    signatures = tuple(Authorisation(leg.region, leg.account, bytes(SIGNATURE_BYTES)) for leg in legs if leg.amount < 0)
    deadline = hub.height + hub.books.parameters.window_max_blocks
    opening = seal(Open(HUB_CHAIN, NONCE, kind, deadline, legs, authorisations=signatures))
    return hub.after(open_payment(hub.books, opening.encoded, hub.height))


def _stray_no(hub: HubChain, region: str) -> Published:
    sid = SettlementId(1, 0)
    digest = hub.books.records[sid].opening.digest
    return Published(1, Receipt(HUB_CHAIN, region, Verdict.NO, sid, digest, 0).encode())
