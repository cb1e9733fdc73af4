"""`gridaccord prove` writes a proof of one thing on a chain, and `gridaccord verify` checks it without a node."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.proofs.proof_file import ProofFile
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.store import Store
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.parties.remote import ALL_INTERVALS
from gridaccord.audit import verify as verifier
from gridaccord.audit.proofs import as_invalid_proof
from gridaccord.audit.run_ledgers import chain_files
from gridaccord.cli.accounts.party import read_excerpt
from gridaccord.cli.consortium.remote import remote_region
from gridaccord.cli.consortium.serve import Address, AsJson
from gridaccord.cli.proofs.audit import ChainId, CheckpointFile, read_chain_id
from gridaccord.cli.proofs.provable import KINDS, prove_from, prove_own
from gridaccord.cli.proofs.short_form import is_short_form, prove_short
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion

_FORMS = [f"{name} {' '.join(kind.arguments)}" for name, kind in KINDS.items()]


def prove(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node, also in a run, or of a party.")],
    kind: Annotated[str, typer.Argument(metavar="KIND", help=f"One of {', '.join(KINDS)}.")],
    subject: Annotated[list[str] | None, typer.Argument(metavar="SUBJECT", help=f"{'; '.join(_FORMS)}.")] = None,
    output: Annotated[Path | None, typer.Option("-o", "--output", metavar="FILE", help="Write the proof here.")] = None,
    chain: Annotated[str, typer.Option(help="Name of the chain. Needed only if SUBJECT is on several chains.")] = "",
    address: Address = "",
    as_json: AsJson = False,
) -> None:
    """Prove a fact from the node's ledgers, such as a payment, a bill or a reading. Anybody can check the proof.

    TIME is the start of the interval, such as 2030-01-31T06:00Z. The command also works while the node runs.
    With OWNER ASSET or DIGEST in place of KIND SUBJECT, it asks a running node and checks the answer.
    """
    subject = subject or []
    if kind not in KINDS and output is None and is_short_form(home, [kind, *subject]):
        prove_short(home, [kind, *subject], chain, address, as_json)
        return
    if kind not in KINDS:
        raise ConfigurationError(f"there is no proof of the kind {kind}{suggestion(kind, KINDS)}")
    if len(subject) != len(KINDS[kind].arguments):
        raise ConfigurationError(f"write: gridaccord prove {home} {kind} {' '.join(KINDS[kind].arguments)}")
    proof = _prove(home, kind, subject, chain, address)
    echo(proof.to_json().rstrip() if as_json else proof.statement)
    if output is not None:
        output.write_text(proof.to_json(), encoding="utf-8")


def _prove(home: Path, kind: str, subject: list[str], chain: str, address: str) -> ProofFile:
    """Return the proof from the only chain that contains the subject."""
    if remote := remote_region(home, chain, address):
        return prove_own(read_excerpt(remote, ALL_INTERVALS if "TIME" in KINDS[kind].arguments else 0), kind, subject)
    ledgers = {name: file for name, file in chain_files(home, "").items() if chain in ("", name)}
    if not ledgers:
        problem = f"there is no ledger of chain {chain}" if chain else "there is no ledger"
        raise ConfigurationError(f"{home}: {problem}; give the folder of a node, or another chain")
    found: dict[str, ProofFile] = {}
    reasons = []
    for name, file in ledgers.items():
        if KINDS[kind].module and not file.genesis.has_module(KINDS[kind].module):
            continue
        try:
            with Store.open(file.path, read_only=True) as store:
                found[name] = prove_from(store, kind, subject)
        except InvalidProof as error:
            reasons.append(f"chain {name}: {error}")
    if len(found) > 1:
        raise ConfigurationError(f"several chains can prove this ({', '.join(found)}); choose one with --chain")
    if not found:
        raise InvalidProof("; ".join(reasons) or f"no chain in {home} has a {kind}")
    ((name, proof),) = found.items()
    asyncio.run(await_mirror(home, name))
    return proof


def verify(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A proof, an invoice, or a file *.jsonl of proofs.")],
    chain_id: ChainId = None,
    checkpoint: CheckpointFile = None,
) -> None:
    """Check a proof without a node or a ledger, and say what it proves."""
    expected = read_chain_id(chain_id)
    trusted = None if checkpoint is None else TrustedCheckpoint.read(checkpoint)
    with as_invalid_proof():
        for proof in verifier.proofs_in(file):
            echo(verifier.verify(proof, trusted.text if trusted else None, expected.hex() if expected else None))
    if trusted is not None:
        echo(f"valid: signed by the validators of the checkpoint of {trusted.time}, or by their successors")
    elif expected is None:
        echo("valid for the chain that the file names; use --chain-id to check that it is the right one")
    else:
        echo("valid on the chain with the expected id")
