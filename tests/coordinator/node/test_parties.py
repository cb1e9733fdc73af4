"""A party gets all of its own entries and nothing else, and notices an answer that is not proven."""

from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import RegionContracts, id_of
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.agreements import Agreement, proposals
from coordinator.ledger.proofs.proof_file import decode_proof_file
from coordinator.node.parties import excerpts
from coordinator.node.parties.requests import Page, authenticate, sign_request
from coordinator.node.setup.errors import PeerRefused
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour

FEE = Terms("fee", "bob", "carol", ("load",), HOUR_S, 2**31, "7")
OTHER = Terms("not for bob", "carol", "alice", ("unit",), HOUR_S, 2**31, "9")
NODE = bytes(32)


@pytest.fixture(scope="module")
def chain(tmp_path_factory):
    """Bob has a load for three hours, and then sells it to Carol."""
    region = Region()
    chain = region.chain = replace(region.chain, path=tmp_path_factory.mktemp("parties") / "ledger.sqlite")
    assert not any(region.agree(FEE, OTHER))
    for number in (1, 2, 3):
        region.clear(hour(number))
        region.bill(hour(number), number, number)
    assert not any(region.sign("connection", NamedResource("load", Resource("1", "carol", "load")), ("bob", "carol")))
    later = Contracts((replace(OTHER, from_s=9 * HOUR_S),)).encode()
    waiting = Agreement(("alice", "carol"), chain.state.header.time_ms + 10**6, "contracts", later)
    assert chain.block(("propose", waiting.encode()), signer="carol") == [""]
    with chain.store:
        chain.store.commit(chain.blocks)
        yield chain


def pages_of(chain, party, last=9):
    pages, page = [], Page(last)
    while page:
        proof, page = excerpts.make_page(chain.store, chain.state, party, page)
        pages.append(decode_proof_file(proof.to_json().encode()))
    return pages


def read(chain, party, last=9):
    return excerpts.join_pages(pages_of(chain, party, last), chain.chain_id, chain.key(party), chain.scheme)


def test_a_party_gets_its_own_entries_only(chain):
    own = read(chain, "bob", last=2)
    books = RegionIntervals.of(own.view)
    assert [books.positions(at)["load"].metered_wh for at in books.scheduled()] == [-2, -3]
    assert RegionContracts.of(own.view).payments(id_of(FEE)) == [(hour(2), 7), (hour(3), 7)]
    for secret in (b"alice", b"unit", id_of(OTHER)):
        assert secret.hex() not in own.whole.to_json()
    assert not RegionIntervals.of(read(chain, "carol").view).scheduled(), "a buyer does not get the seller's bills"
    assert len(proposals(read(chain, "alice").view)) == 1


@pytest.mark.parametrize(("limit", "value"), [("_PAGE_BYTES", 1), ("_PAGE_S", -1)])
def test_small_pages_give_the_same_entries(chain, monkeypatch, limit, value):
    whole = read(chain, "carol")
    monkeypatch.setattr(excerpts, limit, value)
    assert len(pages_of(chain, "carol")) > 3
    assert read(chain, "carol") == whole


def test_a_changed_or_foreign_answer_is_refused(chain):
    page = read(chain, "bob").whole
    changed = replace(page, entries=(replace(page.entries[-1], value=bytes(8)),))
    for pages, chain_id, problem in (
        ([page, changed], chain.chain_id, "(?s)entry .*bob: a state path does not lead to the root"),
        ([page], bytes(32), "expected chain"),
        (pages_of(chain, "alice"), chain.chain_id, "another party"),
    ):
        with pytest.raises(InvalidProof, match=problem):
            excerpts.join_pages(pages, chain_id, chain.key("bob"), chain.scheme)


def test_a_request_counts_for_one_key_chain_node_and_time(chain):
    view = chain.state.view
    registry.rotate_key(view, "alice", chain.key("alice2"))
    registry.add_device(view, "bob", "alice", "alice", chain.key("a device named bob"))
    registry.set_frozen(view, "carol", frozen=True)

    def ask(signer="bob", chain_id=chain.chain_id, node=NODE, now_s=1000):
        signed = sign_request(chain.signer(signer), chain_id, node, now_s, b"page")
        return authenticate(signed, view, chain.chain_id, NODE, 1000, chain.scheme)

    assert [ask(), ask("alice2")] == [("bob", b"page"), ("alice", b"page")]
    with_old_card = sign_request(chain.signer("bob"), chain.chain_id, NODE, 1000, b"page")
    assert authenticate(with_old_card, view, chain.chain_id, b"n" * 32, 1000, chain.scheme, (NODE,))[0] == "bob"
    signers = [{"signer": name} for name in ("alice", "a device named bob", "carol", "stranger")]
    for wrong in (*signers, {"chain_id": bytes(32)}, {"node": b"n" * 32}, {"now_s": 699}, {"now_s": 1301}):
        with pytest.raises(PeerRefused):
            ask(**wrong)
