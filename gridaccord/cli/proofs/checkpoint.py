"""`gridaccord checkpoint` names the validators in office, and `recertify` lets them vouch for an old proof."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.proofs.proof_file import decode_proof_file, recertified
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.store import Store
from gridaccord.audit import verify
from gridaccord.audit.proofs import as_invalid_proof
from gridaccord.audit.run_ledgers import ChainFile, chain_files
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError

NodeFolder = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node, also in a run.")]


def checkpoint(
    home: NodeFolder,
    chain: Annotated[str, typer.Option(help="Name of the chain. Needed if the node has several.")] = "",
    output: Annotated[Path | None, typer.Option("-o", "--output", metavar="FILE", help="Write it here.")] = None,
) -> None:
    """Show a checkpoint of a chain. With it, verifiers refuse what former validators sign."""
    files = _ledgers(home)
    if chain not in files and (chain or len(files) > 1):
        raise ConfigurationError(f"{home}: choose a chain with --chain; the node has {', '.join(files)}")
    with Store.open(files[chain or next(iter(files))].path, read_only=True) as store:
        text = TrustedCheckpoint.of(store).text
    echo(text, nl=False)
    if output is not None:
        output.write_text(text, encoding="utf-8")


def recertify(
    home: NodeFolder,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A proof that `gridaccord prove` wrote.")],
    output: Annotated[Path, typer.Option("-o", "--output", metavar="FILE", help="Write the new proof here.")],
) -> None:
    """Update a proof after a change of validators, so that it suits a newer checkpoint."""
    with as_invalid_proof():
        proof, *others = map(decode_proof_file, verify.proofs_in(file))
    if others:
        raise ConfigurationError(f"{file}: has several proofs; give one line of it, or read the meter again")
    ledger = next((one for one in _ledgers(home).values() if one.genesis.chain_id == proof.chain.chain_id), None)
    if ledger is None:
        raise ConfigurationError(f"{home}: has no ledger of the proof's chain; ask one of that chain's validators")
    with Store.open(ledger.path, read_only=True) as store:
        proof = recertified(store, proof)
    with as_invalid_proof():
        echo(verify.verify(proof.to_json().encode()))
    output.write_text(proof.to_json(), encoding="utf-8")


def _ledgers(home: Path) -> dict[str, ChainFile]:
    files = chain_files(home, "")
    if not files:
        raise ConfigurationError(f"{home}: there is no ledger; give the folder of a node")
    return files
