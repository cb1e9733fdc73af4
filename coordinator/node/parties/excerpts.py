"""A party's entries with their proofs. A node makes them page by page, and the party checks and joins the pages.

Each page is a proof file. It proves that its entries were in a final state. It cannot prove that the node left nothing
out, because a proof of absence would show the entries of neighbours.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from coordinator.consensus.header import Header
from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.records import Participant
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.proof_file import (
    FORMAT,
    Entry,
    ProofFile,
    proven_entry,
    proven_finality,
    proven_header,
)
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.store import Store
from coordinator.node.parties.entries import own_keys
from coordinator.node.parties.requests import Page
from coordinator.runtime import runtime

_KIND = "excerpt"
_PAGE_BYTES, _PAGE_S = 2**19, 0.2
"""A page ends at this size, or after this time, so that one party cannot keep a node busy."""


def make_page(
    store: Store, state: LedgerState, party: str, page: Page, keys: list[bytes] | None = None
) -> tuple[ProofFile, Page | None]:
    """Return a page of a party's entries in a final state, and the next page if there may be one.

    `keys` selects the entries for the holder of a link, who is no party.
    """
    parts = own_keys(state.view, party, page.last, page.part) if keys is None else [keys][page.part :]
    entries, following = _entries(state, parts, replace(page, height=state.header.height))
    finality = proven_finality(store, state.header)
    return ProofFile(FORMAT, "", _KIND, (party,), store.genesis.identity, finality, tuple(entries), None), following


def _entries(state: LedgerState, parts: Iterable[list[bytes]], page: Page) -> tuple[list[Entry], Page | None]:
    entries, size_bytes, until_s = list[Entry](), 0, runtime().monotonic_s() + _PAGE_S
    for part, keys in enumerate(parts, page.part):
        for place in range(page.place if part == page.part else 0, len(keys)):
            if size_bytes >= _PAGE_BYTES:
                return entries, replace(page, part=part, place=place)
            entry = proven_entry(state.tree, keys[place], state.tree.get(keys[place]) or b"")
            entries.append(entry)
            size_bytes += sum(map(len, (entry.key, entry.value, *entry.siblings)))
        if runtime().monotonic_s() > until_s:
            return entries, replace(page, part=part + 1, place=0)
    return entries, None


@dataclass(frozen=True)
class Excerpt:
    """The proven entries of a party, as they were after the block with this `header`."""

    party: str
    header: Header
    whole: ProofFile

    @cached_property
    def view(self) -> View:
        """A state with only these entries. `RegionIntervals` and `RegionContracts` read it like any other."""
        return View(tree_of((entry.key, entry.value) for entry in self.whole.entries))

    @property
    def participant(self) -> Participant:
        """The party's registration. Raises InvalidProof."""
        found = participant_of(self.view, self.party)
        if found is None:
            raise InvalidProof("the answer lacks the party's registration; ask another node")
        return found


def join_pages(
    pages: Sequence[ProofFile],
    chain_id: bytes,
    public_key: bytes,
    scheme: Scheme,
    checkpoint: TrustedCheckpoint | None = None,
) -> Excerpt:
    """Check that all entries are from one final state of this chain, and join them. Raises InvalidProof."""
    whole = replace(pages[0], entries=tuple(entry for page in pages for entry in page.entries))
    if whole.chain.chain_id != chain_id or len(whole.subject) != 1:
        raise InvalidProof("the answer is no excerpt of the expected chain; ask another node")
    excerpt = Excerpt(whole.subject[0], proven_header(whole, scheme, checkpoint), whole)
    if excerpt.participant.public_key != public_key:
        raise InvalidProof("the answer is about another party; ask another node")
    return excerpt
