"""Adds the treasury to the chains of other tests."""

from __future__ import annotations

from pathlib import Path

from coordinator.extensions.treasury.bank import BANK_PAYMENT, BankPayment
from coordinator.extensions.treasury.module import TREASURY
from coordinator.ledger.machine.state import SIGNAL, Change, Machine
from coordinator.ledger.storage.store import Store
from gridaccord.audit.run_ledgers import ChainFile, chain_file
from tests.coordinator.interval.interval_chain import QUORUM, IntervalChain

EUR = 10**6


def with_treasury(chain: IntervalChain) -> IntervalChain:
    chain.machine = Machine((*chain.modules, TREASURY), chain.scheme)
    return chain


def confirm(chain: IntervalChain, payment: BankPayment, *signers: str) -> str:
    """Confirm a payment, by default with a quorum. Return the last receipt's code."""
    return [chain.block((BANK_PAYMENT, payment.encode()), signer=signer)[0] for signer in signers or QUORUM][-1]


def signal(chain: IntervalChain, kind: str, content: bytes, *signers: str) -> str:
    return [chain.block((SIGNAL, Change(kind, content).encode()), signer=signer)[0] for signer in signers or QUORUM][-1]


def stored(chain: IntervalChain, folder: Path) -> ChainFile:
    """Write the chain as it is now to a new ledger file."""
    path = folder / str(len(chain.blocks)) / chain.name / "ledger.sqlite"
    path.parent.mkdir(parents=True)
    with Store.create(path, chain.genesis, chain.machine) as store:
        store.commit(chain.blocks)
    return chain_file(path)
