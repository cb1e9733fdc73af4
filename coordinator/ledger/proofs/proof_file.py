"""A file that proves a single fact to anyone who knows a chain's id. Verifying it needs no node or ledger.

    1. The chain id is a hash that covers the keys of the first validators, so it proves who they are.
    2. Each set of validators signs a header that names the next set.
    3. The last set signs a header. The fact is in that header's block, or in an earlier block of the chain.
    4. The evidence for the fact is either a receipt or entries of the state. Merkle paths link it to its block.
    5. A receipt contains the hash of its transaction, and so proves that transaction. A receipt may also contain the
       root of another Merkle tree, such as a batch of readings. One more path then proves one reading, or a `Range`.

The file is JSON with bytes in hexadecimal. `kind` and `subject` say what the proof is about. This module collects
the evidence. `gridaccord/audit/verify.py` checks it, and derives the sentence that must be the file's `statement`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

from pydantic import TypeAdapter, ValidationError

from coordinator.consensus.certificate import decode_certificate
from coordinator.consensus.errors import DecodeError, InvalidCertificate
from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.light_client import LightClient
from coordinator.consensus.signing import Scheme
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.errors import InvalidProof, OpeningError
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.history import prove_leaf
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash, node_hash
from coordinator.ledger.formats.messages import parse_json
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.state_tree import StateProof, StateTree, value_hash, verify_state
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.genesis import ChainIdentity, Format2Identity
from coordinator.ledger.proofs.proofs import prove_finality, verify_history
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.store import Store
from gridaccord_base.json_text import json_text

FORMAT = "gridaccord-proof-1"
_OF_FORMAT_2 = "gridaccord-ledger-2-proof-1"
FILE_MAX = 4 * 2**20
LEFT, RIGHT = "left", "right"

Steps = tuple[tuple[str, bytes], ...]
"""The sibling hashes on the path from a leaf to the root, each with its side (left or right)."""


@dataclass(frozen=True, slots=True)
class NewValidators(Record):
    """A change of validators: the old epoch's last header, that header's certificate, and the new validators' keys."""

    header: bytes
    certificate: bytes
    validators: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Finality(Record):
    """The proof that `header` is final.

    The certificate finalizes the header in `certified`, which is either `header` itself or a later header. Each header
    contains a Merkle root over all earlier headers, so a later header proves `header` too. In that case, `history` is
    the Merkle path from `header` to the root in `certified`.
    """

    new_validators: tuple[NewValidators, ...]
    certificate: bytes
    certified: bytes
    history: tuple[bytes, ...]
    header: bytes


@dataclass(frozen=True, slots=True)
class Entry(Record):
    """An entry of the state, with its salt and its path in the state tree."""

    key: bytes
    value: bytes
    salt: bytes
    bits: tuple[int, ...]
    siblings: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Outcome(Record):
    """A receipt and the `content` that it proves: the signed part of the transaction, a leaf, or a `Range`."""

    receipt: bytes
    path: Steps
    content: bytes
    content_path: Steps


@dataclass(frozen=True, slots=True)
class Range(Record):
    """Neighbouring leaves of a Merkle tree.

    `edges` has a pair for each level, from the leaves up: the hashes that the range lacks on its left and on its right.
    Either may be empty. Levels on which the range is one node without a sibling are left out.
    """

    leaves: tuple[bytes, ...]
    edges: tuple[tuple[bytes, bytes], ...]

    @classmethod
    def of(cls, tree: MerkleTree, leaves: Sequence[bytes], first: int, count: int) -> Range:
        """Return a range of the tree with these leaves."""
        hashes = iter(tree.open(range(first, first + count)))
        edges, low, high, width = [], first, first + count - 1, len(leaves)
        while width > 1:
            edge = (next(hashes) if low & 1 else b"", next(hashes) if high < high | 1 < width else b"")
            if low < high or any(edge):
                edges.append(edge)
            low, high, width = low // 2, high // 2, (width + 1) // 2
        return cls(tuple(leaves[first : first + count]), tuple(edges))


@dataclass(frozen=True, slots=True)
class ProofFile(Record):
    """The content of the file. It has either entries or an outcome."""

    format: str
    statement: str
    kind: str
    subject: tuple[str, ...]
    chain: ChainIdentity
    finality: Finality
    entries: tuple[Entry, ...]
    outcome: Outcome | None

    def to_json(self) -> str:
        """Return the text of the file."""
        return json_text(asdict(self), default=bytes.hex, ensure_ascii=False, indent=1) + "\n"


@dataclass(frozen=True, slots=True)
class _Format2Proof(ProofFile):
    chain: Format2Identity


def decode_proof_file(data: bytes) -> ProofFile:
    """Read the text of a file. Raises DecodeError."""
    content = parse_json("the proof", data, FILE_MAX)
    if not isinstance(content, dict) or content.get("format") not in (FORMAT, _OF_FORMAT_2):
        raise DecodeError(f"the file is not a proof of the format {FORMAT}")
    kind = ProofFile if content["format"] == FORMAT else _Format2Proof
    try:
        return TypeAdapter(kind).validate_json(json_text(content))
    except ValidationError as error:
        first = error.errors()[0]
        raise DecodeError(f"{'.'.join(map(str, first['loc']))}: {first['msg']}") from None


def proven_header(proof: ProofFile, scheme: Scheme, checkpoint: TrustedCheckpoint | None = None) -> Header:
    """Return the final header to which all entries and the receipt in a node's answer lead. Raises InvalidProof.

    A party's client calls this, because this package cannot import `verify.py`. An answer has no statement.
    """
    if isinstance(proof.chain, Format2Identity):  # Its id does not cover the validators that it names.
        raise InvalidProof("chain: no node serves a ledger of format 2")
    with _named("finality"):
        header = _final_header(proof.chain, proof.finality, scheme)
    if checkpoint is not None:
        changes = [decode_header(change.header) for change in proof.finality.new_validators]
        checkpoint.check_signers(changes, decode_header(proof.finality.certified))
    for entry in proof.entries:
        with _named(f"entry {entry.key.decode('ascii', 'replace')}"):
            hashed = value_hash(entry.salt, entry.value)
            path = StateProof(entry.bits, entry.siblings, entry.key, hashed, entry.salt)
            path.check()
            verify_state(header.state_root, entry.key, entry.value, path)
    if proof.outcome is not None:
        with _named("receipt"):
            _check_receipt(header, proof.outcome)
    return header


@contextmanager
def _named(check: str) -> Iterator[None]:
    """Turn errors about invalid content into InvalidProof, prefixed with the name of the check."""
    try:
        yield
    except InvalidProof:
        raise
    except (DecodeError, InvalidCertificate, OpeningError, ValueError) as error:
        raise InvalidProof(f"{check}: {error}") from None


def _check_receipt(header: Header, outcome: Outcome) -> None:
    receipt = Receipt.decode(outcome.receipt)
    if (receipt.chain_id, receipt.height) != (header.chain_id, header.height):
        raise InvalidProof("receipt: it belongs to another block")
    if _climb(outcome.receipt, outcome.path) != header.receipts_root:
        raise InvalidProof("receipt: its path does not lead to the root in the header")


def _final_header(chain: ChainIdentity, finality: Finality, scheme: Scheme) -> Header:
    """Return the header that is proven to be final.

    The proof lists only the epochs after which the validators changed. Between changes, the last proven validators are
    assumed to be still in office. Each certified header contains a hash of its validators, which must match the last
    proven set.
    """
    keys, epoch = chain.validators, 0
    for change in finality.new_validators:
        header = decode_header(change.header)
        following = ValidatorSet(chain.chain_id, header.epoch + 1, change.validators)
        if header.epoch < epoch or change.validators == keys:
            raise InvalidProof(f"new_validators: epoch {header.epoch} is out of order, or keeps the same validators")
        client = _client(chain, keys, header.epoch, scheme)
        client.advance(header, decode_certificate(change.certificate), following)
        keys, epoch = change.validators, following.epoch
    certified, header = decode_header(finality.certified), decode_header(finality.header)
    if certified.epoch < epoch:
        raise InvalidProof(f"certified: epoch {certified.epoch} is before the last change of validators")
    _client(chain, keys, certified.epoch, scheme).verify(certified, decode_certificate(finality.certificate))
    verify_history(header, certified, finality.history)
    return header


def _client(chain: ChainIdentity, keys: tuple[bytes, ...], epoch: int, scheme: Scheme) -> LightClient:
    return LightClient(ValidatorSet(chain.chain_id, epoch, keys), chain.epoch_length, scheme)


def _climb(leaf: bytes, path: Steps) -> bytes:
    """Return the Merkle root to which a path leads from a leaf. Raises InvalidProof if a step is malformed."""
    current = leaf_hash(leaf)
    for side, sibling in path:
        if side not in (LEFT, RIGHT) or len(sibling) != len(current):
            raise InvalidProof(f"path: each step needs a side ({LEFT} or {RIGHT}) and a hash of {len(current)} bytes")
        current = node_hash(sibling, current) if side == LEFT else node_hash(current, sibling)
    return current


# Making a proof.


def transaction_of(store: Store, receipt: Receipt) -> SignedTransaction:
    """Return the transaction of a stored receipt."""
    return decode_payload(_block_of(store, receipt).payload)[receipt.place]


def _block_of(store: Store, receipt: Receipt) -> Block:
    block = store.block(receipt.height)
    assert block is not None, "a stored receipt has a block"
    return block


@dataclass(frozen=True, slots=True)
class Found:
    """The receipt that a proof needs, and the location of the content to prove.

    `leaves` holds all leaves of the Merkle tree that contains the content. If the content is the transaction itself,
    `leaves` is empty. If the content is a range, `leaves` is empty too.
    """

    receipt: Receipt
    place: int = 0
    leaves: Sequence[bytes] = ()
    range: Range | None = None


def proof_of_entries(store: Store, kind: str, subject: tuple[str, ...], keys: Iterable[bytes]) -> ProofFile:
    """Return a proof of entries that the latest state has, still without a statement. Raises InvalidProof."""
    tree = store.state.tree
    entries = tuple(proven_entry(tree, key, tree.get(key) or b"") for key in keys)
    return replace(_proof_of_header(store, kind, subject, store.state.header), entries=entries)


def proof_of_receipt(store: Store, kind: str, subject: tuple[str, ...], found: Found) -> ProofFile:
    """Return a proof of a receipt and its content, still without a statement. Raises InvalidProof."""
    header = _block_of(store, found.receipt).header
    return replace(_proof_of_header(store, kind, subject, header), outcome=_outcome(store, found))


def _proof_of_header(store: Store, kind: str, subject: tuple[str, ...], header: Header) -> ProofFile:
    chain = store.genesis.identity
    stamp = _OF_FORMAT_2 if isinstance(chain, Format2Identity) else FORMAT
    return ProofFile(stamp, "", kind, subject, chain, proven_finality(store, header), (), None)


def proven_finality(store: Store, header: Header) -> Finality:
    """Return the proof that a stored header is final.

    The certificate comes from the validators of the last block, so the proof suits a recent checkpoint.
    """
    last = max(header.height, store.state.header.height)
    ends = [one for one in store.boundaries() if one.header.height < last]
    ends = [one for one in ends if one.header.validators_root != one.header.next_validators_root]
    certificate, certified, history = prove_finality(store, header.height, ends[-1].header.height + 1 if ends else 0)
    changes = (NewValidators(one.header.encode(), one.certificate.encode(), one.next_validators) for one in ends)
    return Finality(tuple(changes), certificate.encode(), certified.encode(), history, header.encode())


def recertified(store: Store, proof: ProofFile) -> ProofFile:
    """Return the same proof with a certificate of the validators in office. Raises InvalidProof, DecodeError."""
    header = store.header_by_digest(decode_header(proof.finality.header).digest)
    if header is None:
        problem = "the proof's block is not in this ledger; the proof is forged, or the node is behind"
        raise InvalidProof(store.explain_absence(problem))
    return replace(proof, finality=proven_finality(store, header))


def proven_entry(tree: StateTree, key: bytes, value: bytes) -> Entry:
    """Return an entry with its path in the tree."""
    path = tree.prove(key)
    return Entry(key, value, path.salt, path.bits, path.siblings)


def _outcome(store: Store, found: Found) -> Outcome:
    receipt = found.receipt
    receipts = [one.encode() for one in store.receipts(receipt.height)]
    path = _path(receipts, receipt.place)
    if found.range:
        return Outcome(receipt.encode(), path, found.range.encode(), ())
    if found.leaves:
        return Outcome(receipt.encode(), path, found.leaves[found.place], _path(found.leaves, found.place))
    return Outcome(receipt.encode(), path, transaction_of(store, receipt).envelope.payload, ())


def _path(leaves: Sequence[bytes], place: int) -> Steps:
    return tuple(zip(_sides(place, len(leaves)), prove_leaf(leaves, place), strict=True))


def _sides(place: int, width: int) -> Iterable[str]:
    """Yield the side of each sibling. A last node without a sibling moves up unchanged."""
    while width > 1:
        if place ^ 1 < width:
            yield LEFT if place & 1 else RIGHT
        place, width = place // 2, (width + 1) // 2
