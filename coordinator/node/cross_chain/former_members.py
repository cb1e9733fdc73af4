"""Ends the access of a dismissed organization once it has no part in the node's chains any more.

Each node reads the dismissal from its own ledgers, so a member that never ran `member dismiss` refuses the organization
too. The organization keeps its access for one epoch after its last vote, in which its node fetches the last blocks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from coordinator.escrow.chain.finalized import hub_books, registered
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.region import NAME as INTERVALS
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeders_in
from coordinator.ledger.formats.records import Account, Committee
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, PREVIOUS
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.setup.dismissed import dismissed_in, note_dismissal
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import validator_of


class FormerMembers:
    """Watches the seats on a node's chains."""

    def __init__(self, chains: Collection[FinalChain]) -> None:
        self._chains = chains
        self._epochs: dict[bytes, int] = {}
        self._unseated: set[str] = set()
        for chain in chains:
            chain.followers.append(self._follow)

    def _follow(self, blocks: Sequence[Finalized]) -> None:
        """Look at each epoch. A node that catches up may pass several of them between two calls of `shut_out`."""
        for state in (final.applied.state for final in blocks):
            if self._epochs.get(state.header.chain_id) != state.header.epoch:
                self._epochs[state.header.chain_id] = state.header.epoch
                self._unseated |= _seated(state.view, PREVIOUS) - _seated(state.view, CURRENT, NEXT, PENDING)

    def shut_out(self, home: Home) -> frozenset[str]:
        """Note the latest dismissals in the folder, and return the organizations to refuse. Raises OSError."""
        for peer in home.settings.peers if self._unseated else ():
            if validator_of(peer.organization) in self._unseated:
                note_dismissal(home.path, peer.organization)
        self._unseated.clear()
        others = dismissed_in(home.path) - {home.settings.organization}
        return frozenset(name for name in others if not self._has_part(home, name))

    def _has_part(self, home: Home, organization: str) -> bool:
        settings = home.settings
        for own in settings.chains:
            if organization in (*own.readers, *(node.organization for node in own.parent_nodes)):
                return True
        keys = {key for peer in settings.peers if peer.organization == organization for key in peer.consensus_keys}
        return any(any(_parts(chain, organization, keys)) for chain in self._chains)


def _seated(view: View, *slots: str) -> set[str]:
    committees = (view.find(Committee.key(slot), Committee) for slot in slots)
    return {name for committee in committees if committee for name in committee.names}


def _parts(chain: FinalChain, organization: str, keys: set[bytes]) -> Iterator[bool]:
    """Yield for each part that needs access to a chain whether the organization with these validator keys has it."""
    state = chain.durable_state
    yield validator_of(organization) in _seated(state.view, PREVIOUS, CURRENT, NEXT, PENDING)
    yield next(state.view.items(Account.key(organization, "")), None) is not None
    if is_hub(chain.genesis):
        books = hub_books(state)
        for region in (entry for entry in registered(books) if entry.active):
            validators = books.chains.validators(region.chain_id, books.chains.epoch(region.chain_id))
            yield organization in region.openers or not keys.isdisjoint(validators.public_keys)
    if chain.genesis.has_module(INTERVALS):
        market = RegionIntervals.of(state.view)
        yield organization == market.parameters.operator
        yield from (not keys.isdisjoint(feeder.terms.public_keys) for feeder in feeders_in(market))
