"""The interfaces through which the rules read the state of the hub and of a region: their books.

The ledger, the simulator and the model checker implement these interfaces. A rule never writes to the books. Instead,
it returns a `HubTransition` or `RegionTransition`, which the books apply as a whole.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from coordinator.escrow.protocol.records import HubRecord, RegionRecord
from coordinator.escrow.protocol.types import SettlementId
from coordinator.ledger.formats.codec import Height, Record, Uint32
from coordinator.ledger.formats.receipt import EVENTS_MAX


@dataclass(frozen=True, slots=True)
class HubParameters(Record):
    """Parameters from the hub's genesis.

    The hub aborts a settlement that is still undecided at its deadline. The settlement's window is the number of hub
    blocks from its opening to that deadline.

    A settlement is "unclosed" until the hub deletes its record. `payments_max` and `nettings_max` limit the number of
    unclosed payments and nettings. `signer_max` limits the unclosed payments of each submitter, so that no submitter
    can crowd out the others.

    The hub always replaces an aborted netting, even if `nettings_max` is reached. This is safe, because the number of
    undecided nettings stays the same.
    """

    window_min_blocks: Height
    window_max_blocks: Height
    netting_window_blocks: Height
    payments_max: Uint32 = 200
    nettings_max: Uint32 = 100
    signer_max: Uint32 = 50

    def __post_init__(self) -> None:
        """Check that one block can hold all events, even if every settlement ends in that block.

        In the worst case, a netting emits three events: it aborts, is reopened, and commits immediately. The block
        needs one more event to announce that settlements have closed.
        """
        fits = 3 * (self.payments_max + self.nettings_max) < EVENTS_MAX
        assert fits, "the settlements' events might not fit into one block; lower payments_max or nettings_max"


def shortest_window_blocks(max_faulty: int, round_trip_blocks: int) -> int:
    """Return the shortest window, in blocks, that gives a region's vote enough time to reach the hub.

    The window allows for `max_faulty` faulty leaders in a row, who all leave the vote out of their blocks.
    """
    return max_faulty + 2 + round_trip_blocks


@dataclass(frozen=True, slots=True)
class RegionEntry:
    """A region in the hub's registry. `epoch` is the latest epoch of the region's chain that the hub knows.

    The hub accepts no receipts from a `frozen` region, because that region's chain has contradicted itself. `openers`
    names the only participants that may submit payments from this region. The hub does not know the keys of the
    region's account owners, so it relies on the openers to check the signatures.
    """

    name: str
    chain_id: bytes
    epoch: int
    active: bool = True
    frozen: bool = False
    openers: tuple[str, ...] = ("",)


class HubBooks(Protocol):
    """The hub's state. Amounts are micro-units."""

    @property
    def chain_id(self) -> bytes:
        """The chain id of the hub."""

    @property
    def parameters(self) -> HubParameters:
        """The parameters from genesis."""

    @property
    def watermark(self) -> SettlementId | None:
        """All settlements up to and including this id are closed. None until the first one is closed."""

    @property
    def last_sid(self) -> SettlementId | None:
        """The id of the latest settlement."""

    def region(self, name: str) -> RegionEntry | None:
        """Return a region of the registry, or None."""

    def record(self, sid: SettlementId) -> HubRecord | None:
        """Return a settlement that is not closed, or None."""

    def unclosed(self) -> tuple[SettlementId, ...]:
        """Return the ids of the settlements that are not closed, ascending."""

    def due(self, height: int) -> Iterable[SettlementId]:
        """Return the settlements to abort at the end of this block.

        The result may also list undecided settlements that are not due yet.
        """

    def closing(self, height: int) -> Iterable[SettlementId]:
        """Return the settlements to close at the end of this block.

        The result may also list decided settlements that cannot be closed yet.
        """

    def position(self, region: str, asset: str) -> int:
        """Return the net amount that a region has received by committed settlements."""

    def limit(self, region: str, asset: str) -> int:
        """Return how far a region's position may fall below zero. Its collateral covers this amount."""

    def reserved(self, nonce: bytes, region: str, asset: str) -> int:
        """Return the region's collateral that is reserved for the coupling with this nonce."""

    def coupling_exposure(self, region: str, asset: str) -> int:
        """Return the region's collateral that is reserved for all couplings."""


class RegionBooks(Protocol):
    """A region's state. Amounts are micro-units."""

    @property
    def region(self) -> str:
        """The region's name."""

    @property
    def hub_chain_id(self) -> bytes:
        """The chain id of the only hub whose decisions count here."""

    @property
    def watermark(self) -> SettlementId | None:
        """The id up to which the hub has closed all settlements, as far as this region knows."""

    def record(self, sid: SettlementId) -> RegionRecord | None:
        """Return a settlement that the region knows and has not pruned, or None."""

    def sids(self) -> tuple[SettlementId, ...]:
        """Return the ids of the settlements that the region knows, ascending."""

    def accepts(self, account: bytes, asset: str) -> bool:
        """Return whether an account with this name can hold this asset."""

    def free(self, account: bytes, asset: str) -> int:
        """Return the balance of an account, without money in escrow."""

    def credit_limit(self, account: bytes, asset: str) -> int:
        """Return how far the balance may fall below zero."""

    def pending(self, account: bytes, asset: str) -> int:
        """Return the largest amount that undecided settlements could still credit or refund to an account."""

    def expected_amount(self, nonce: bytes, account: bytes, asset: str) -> int | None:
        """Return the amount that this region itself computed for a netting, or None.

        The region stores this amount until the netting commits.
        """

    def authorises(self, account: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the account's owner signed the message."""
