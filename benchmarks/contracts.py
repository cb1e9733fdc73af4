"""Measure how long a region's chain needs to pay the contracts of an interval, and what a contract costs to store.

    python -m benchmarks.contracts [--quick] [--fewest 1000] [--json FILE]

Each contract is a tariff between a customer and one of 100 suppliers. The blocks contain nothing else. Their time
includes the hash of the new state. Bytes are the keys and values that the state needs for a contract and one interval.
Each customer is an owner with an account. A transfer between two of them is compared with two bare writes to the tree.
"""

from __future__ import annotations

import hashlib
import random
import time
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Annotated

import typer

from benchmarks.cases import Column, Criterion, JsonOption, Row, RowFile, conclude, print_table, progress
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.contracts.chain import CONTRACTS, PAID_EVENT
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import CONTRACTS_MAX, PPM, Contracts, Terms
from coordinator.interval.chain.region import BILLED_EVENT, DISPATCH_EVENT, INTERVAL_REGION, Billed
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import PROTOCOL, Account, Asset, Protocol
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine import accounts, registry
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.machine.view import BlockContext, Context, Records, View
from coordinator.node.setup.pauses import shorten_pauses

QuickOption = Annotated[bool, typer.Option("--quick", help="Leave out the largest number of contracts.")]
FewestOption = Annotated[int, typer.Option(min=2, help="The first number of contracts. It then grows tenfold, twice.")]
HOUR = Interval(3600, 3600)
_SUPPLIERS = 100
_GROWTH_LIMIT = 1.2
_SECTION: Mapping[str, object] = {
    "asset": "EUR", "topology": "00" * 32, "opens_s": 3600, "duration_s": 3600, "gate_closure_s": 0,
    "billing_delay_s": 0, "horizon": 1, "imbalance_spread": 0,
}  # fmt: skip


@dataclass(frozen=True)
class ContractRow:
    """The result for one number of contracts. `longest_ms` is the time of the slowest block."""

    contracts: int
    interval_s: float
    blocks: int
    longest_ms: float
    us_per_contract: float
    bytes_per_contract: float
    us_per_transfer: float
    us_per_two_writes: float


def context_of(view: View, module: Module, parties: tuple[str, ...] = ()) -> Context:
    """Return the context in which a module works."""
    block = BlockContext(bytes(32), 1, 0, 1, 1, Ed25519Scheme())
    return Context(view, block, Records(view, module.prefix), parties=parties)


def region(contracts: int) -> View:
    """Return the state of a region in which each customer has a meter, a bill and a tariff."""
    view, names = View(StateTree()), [f"home-{number:06}" for number in range(contracts)]
    view.put(PROTOCOL, Protocol(NEWEST_VERSION, NEWEST_VERSION, NEWEST_VERSION).encode())
    view.put(Asset.key("EUR"), Asset("").encode())
    suppliers = [f"supplier-{number}" for number in range(_SUPPLIERS)]
    for name in (*suppliers, *names):
        registry.add_participant(view, name, hashlib.sha256(name.encode()).digest())
        accounts.set_credit_limit(view, "EUR", name, 10**15)
    resources = [{"name": name, "bus": "1", "owner": name, "kind": "load"} for name in names]
    assert INTERVAL_REGION.genesis is not None
    assert CONTRACTS.genesis is not None
    INTERVAL_REGION.genesis(context_of(view, INTERVAL_REGION), {**_SECTION, "resources": resources})
    CONTRACTS.genesis(context_of(view, CONTRACTS), {"grace_s": 3600, "payments_per_block": 200})
    schedules = Records(view, INTERVAL_REGION.prefix)
    for number, name in enumerate(names):
        bill = Position(-1000, 40_000_000 << 20, name, 0, 1, -1000 - number % 999, False, -40_000)
        schedules.put(b"schedule/" + HOUR.encode() + name.encode(), bill.encode())
    for first in range(0, contracts, CONTRACTS_MAX):
        agreed = [tariff(name, suppliers[first % _SUPPLIERS]) for name in names[first : first + CONTRACTS_MAX]]
        parties = tuple(name for terms in agreed for name in (terms.payer, terms.payee))
        CONTRACTS.agreements["contracts"](context_of(view, CONTRACTS, parties), Contracts(tuple(agreed)).encode())
    CONTRACTS.listeners[DISPATCH_EVENT](context_of(view, CONTRACTS), Dispatch(HOUR, bytes(32), contracts).encode())
    return view


def tariff(customer: str, supplier: str) -> Terms:
    """Return a customer's tariff by time of day."""
    template = TEMPLATES["tariff"]
    values = tuple(sorted(template.values.items()))
    return Terms("tariff", customer, supplier, (customer,), 3600, 2**31, template.formula, values, PPM)


def blocks(view: View) -> Iterator[float]:
    """Pay all contracts for an interval, and yield the seconds of each block."""
    CONTRACTS.listeners[BILLED_EVENT](context_of(view, CONTRACTS), Billed(HOUR, 1, 0).encode())
    assert CONTRACTS.end_of_block is not None
    is_paid = False
    while not is_paid:
        context, started = context_of(view, CONTRACTS), time.process_time()
        CONTRACTS.end_of_block(context)
        assert view.tree.root
        yield time.process_time() - started
        is_paid = any(event.kind == PAID_EVENT for event in context.events)


def transfer_us(view: View, owners: int, *, is_bare: bool) -> float:
    """Return the time of a transfer between random owners, in blocks of 200. `is_bare` only writes their entries."""
    chance, entry = random.Random(1), Account(1).encode()
    pairs = [[f"home-{number:06}" for number in chance.sample(range(owners), 2)] for _ in range(4000)]
    started = time.process_time()
    for count, (payer, payee) in enumerate(pairs, 1):
        if is_bare:
            view.put(Account.key(payer, "EUR"), entry + count.to_bytes(2))
            view.put(Account.key(payee, "EUR"), entry + count.to_bytes(2))
        else:
            accounts.transfer(view, "EUR", payer, payee, 1)
        assert count % 200 or view.tree.root
    return 1e6 * (time.process_time() - started) / len(pairs)


def measure(contracts: int) -> ContractRow:
    """Pay one interval with this number of contracts in force."""
    view = region(contracts)
    assert view.tree.root
    seconds = list(blocks(view))
    size = sum(len(key) + len(value) for key, value in view.items(CONTRACTS.prefix))
    total = sum(seconds)
    transfers = (transfer_us(View(view.tree), contracts, is_bare=is_bare) for is_bare in (False, True))
    return ContractRow(
        contracts, total, len(seconds), 1000 * max(seconds), 1e6 * total / contracts, size / contracts, *transfers
    )


def main(quick: QuickOption = False, json_file: JsonOption = None, fewest: FewestOption = 1_000) -> None:
    """Pay the contracts of an interval, for growing numbers of contracts."""
    shorten_pauses()  # Nodes do this too.
    log = RowFile(("contracts",), json_file, None)
    for contracts in (fewest, 10 * fewest) if quick else (fewest, 10 * fewest, 100 * fewest):
        row = measure(contracts)
        progress(f"{contracts:,} contracts: {row.interval_s:.2f} s in {row.blocks} blocks")
        log.add(asdict(row))
    columns = (
        Column("contracts", "contracts", ",.0f"),
        Column("s/interval", "interval_s", ".2f"),
        Column("blocks", "blocks", ",.0f"),
        Column("longest block ms", "longest_ms", ",.0f"),
        Column("us/contract", "us_per_contract", ",.0f"),
        Column("bytes/contract", "bytes_per_contract", ",.0f"),
        Column("us/transfer", "us_per_transfer", ",.0f"),
        Column("us/two writes", "us_per_two_writes", ",.0f"),
    )
    print_table("Contracts: paying one interval on one core", columns, log.rows)
    conclude(_criteria(log.rows))


def _criteria(rows: list[Row]) -> list[Criterion]:
    large = [float(str(row["us_per_contract"])) for row in rows[1:]]
    growth = max(large) / min(large)
    return [
        Criterion(
            "time per contract does not grow", growth <= _GROWTH_LIMIT, f"x {growth:.2f}; limit x {_GROWTH_LIMIT}"
        )
    ]


if __name__ == "__main__":
    typer.run(main)
