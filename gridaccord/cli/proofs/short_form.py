"""`gridaccord prove HOME OWNER ASSET` and `gridaccord prove HOME DIGEST`: these check the answer of a node."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from coordinator.consensus.header import Header, decode_header
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.records import Account
from coordinator.ledger.machine.genesis import decode_genesis
from coordinator.ledger.storage.store import Store
from coordinator.node.network.client import Client
from coordinator.node.services.proving import verify_account, verify_receipt
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import chain_files
from gridaccord.cli.consortium.serve import chain_of, with_client
from gridaccord.cli.proofs.provable import prove_from
from gridaccord.terminal import echo
from gridaccord_base.json_text import json_text
from protos.gridaccord.v1 import service_pb2 as pb


def is_short_form(home: Path, words: Sequence[str]) -> bool:
    """Return whether the words are a digest, or a name and an asset of one of the node's chains."""
    first, *others = words
    if not others:
        return re.fullmatch("[0-9a-fA-F]{64}", first) is not None
    listed = (decode_genesis(file.read_bytes()).content["assets"] for file in home.glob("chains/*/genesis.json"))
    return any([asset["name"]] == others for assets in listed if isinstance(assets, list) for asset in assets)


def prove_short(home: Path, words: Sequence[str], chain: str, address: str, as_json: bool) -> None:
    """Print an account or the outcome of a transaction. No node serves a ledger of format 2, so its file answers."""
    chain, scheme, is_account = chain_of(Home(home), chain), Ed25519Scheme(), len(words) > 1
    file = chain_files(home, "").get(chain)
    if file is not None and file.is_format_2 and not address:
        with Store.open(file.path, read_only=True) as store:
            proof = prove_from(store, "account" if is_account else "transaction", words)
        fact = Receipt.decode(proof.outcome.receipt) if proof.outcome else Account.decode(proof.entries[0].value)
        _show(words, decode_header(proof.finality.header), fact, as_json)
        return

    async def ask(client: Client, opened: Home) -> None:
        genesis = opened.genesis(chain)
        if is_account:
            owner, asset = words
            reply = await client.call(
                "ProveAccount", pb.AccountRequest(chain_id=genesis.chain_id, owner=owner, asset=asset)
            )
            _show(words, *verify_account(reply, owner, asset, genesis, scheme), as_json)
        else:
            digest = bytes.fromhex(words[0])
            reply = await client.call("GetTransaction", pb.TransactionRequest(chain_id=genesis.chain_id, digest=digest))
            _show(words, *verify_receipt(reply, digest, genesis, scheme), as_json)

    with_client(home, address, "auditor", ask)


def _show(words: Sequence[str], header: Header, fact: Account | Receipt, as_json: bool) -> None:
    if isinstance(fact, Account):
        proven = {"owner": words[0], "asset": words[1], **asdict(fact)}
    else:
        proven = {"transaction": words[0], "place": fact.place, "code": fact.code}
    proven |= {"height": header.height, "block": header.digest.hex(), "chain_id": header.chain_id.hex()}
    lines = (f"{name:<12}  {value}" for name, value in {**proven, "result": "proven from genesis"}.items())
    echo(json_text(proven, indent=2) if as_json else "\n".join(lines))
