"""Tests of a ledger module from another package, which handles its own transactions and adds a levy to bills."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS
from coordinator.interval.statements.schedules import Bill, Metered, Offers, Schedule, Scheduled
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import LISTENER_FAILED
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.modules import installed_modules
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, LOAD, PRICE, UNIT, region
from tests.coordinator.ledger.support import MILLION

LEVY = '''
"""A levy on withdrawn energy. The fund sets it, and the first bill of an interval collects it."""

from coordinator.interval.chain.region import BILLED_EVENT, Billed, RegionIntervals
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.state import Module

FUND = "carol"


def set_levy(context, content):
    if context.signer != FUND:
        raise Rejected("not_fund", "only the fund can set the levy")
    context.records.put(b"per_mwh", content)


def collect(context, payload):
    billed, books = Billed.decode(payload), RegionIntervals.of(context.view)
    per_mwh = int.from_bytes(context.records.get(b"per_mwh") or b"", "big")
    if not per_mwh:
        raise Rejected("no_levy", "the fund has not set a levy")
    for name, position in books.positions(billed.interval).items() if billed.version == 1 else ():
        due = -position.metered_wh * per_mwh // 1_000_000
        if due > 0:
            accounts.transfer(context.view, "EUR", books.resource(name).owner, FUND, due)


def nothing(context, section):
    pass


MODULE = Module("levy", {"set_levy": set_levy}, genesis=nothing, listeners={BILLED_EVENT: collect})
'''


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install a distribution with the module."""
    site = tmp_path / "site"
    (site / "levy-1.0.dist-info").mkdir(parents=True)
    (site / "levy_module.py").write_text(LEVY, encoding="utf-8")
    (site / "levy-1.0.dist-info" / "METADATA").write_text("Metadata-Version: 2.1\nName: levy\nVersion: 1.0\n")
    (site / "levy-1.0.dist-info" / "entry_points.txt").write_text("[gridaccord.modules]\nlevy = levy_module:MODULE\n")
    monkeypatch.syspath_prepend(site)
    return site


def audited(ledger: Path, site: str) -> subprocess.CompletedProcess[str]:
    """Run `gridaccord audit` with this additional import path."""
    command = [str(Path(sys.executable).with_name("gridaccord")), "audit", str(ledger), "--quiet"]
    environment = {**os.environ, "PYTHONPATH": site}
    return subprocess.run(command, capture_output=True, text=True, env=environment, check=False)


@pytest.mark.heavy
def test_a_module_from_another_package_collects_a_levy(package: Path, tmp_path: Path) -> None:
    (levy,) = installed_modules()
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, levy)
    ledger, plain = tmp_path / "ledger.sqlite", region()
    sections = {**plain.sections, "levy": {}}
    chain = IntervalChain(real=True, modules=modules, name="A", sections=sections, path=ledger)
    rows = (Scheduled("load", -8 * MILLION, PRICE), Scheduled("unit", 8 * MILLION, PRICE))
    bill = Bill(1, (Metered("load", -8 * MILLION), Metered("unit", 8 * MILLION))).encode()
    for signer, request in (
        ("alice", (OFFERS, Offers(FIRST, (("unit", UNIT),)).encode())),
        ("bob", (OFFERS, Offers(FIRST, (("load", LOAD),)).encode())),
        ("carol", chain.statement(Topic(FIRST, Step.GATE), b"")),
        ("carol", chain.statement(Topic(FIRST, Step.SCHEDULE, 0, 1), Schedule(0, rows).encode())),
        ("carol", ("set_levy", (2 * MILLION).to_bytes(8, "big"))),
    ):
        assert chain.block(request, signer=signer) == [""]
    assert chain.block(("set_levy", b"\x01"), signer="alice") == ["not_fund"]
    assert chain.store is not None
    chain.store.commit(chain.blocks)
    chain.store.close()

    store = Store.open(ledger)  # The node restarts.
    assert store.state.tree.root == chain.state.tree.root
    chain.machine, chain.state = machine_of(store.genesis, chain.modules, chain.scheme), store.state
    assert chain.block(chain.statement(Topic(FIRST, Step.METERED, 0, 1), bill)) == [""]
    store.commit(chain.blocks[-1:])
    store.close()
    view, worth = chain.state.view, 8 * 40 * MILLION
    assert (balance(view, "bob", "EUR"), balance(view, "alice", "EUR")) == (-worth - 16 * MILLION, worth)
    assert balance(view, "carol", "EUR") == 16 * MILLION

    with_package, without = audited(ledger, str(package)), audited(ledger, "")
    assert with_package.returncode == 0, with_package.stderr
    assert without.returncode == 1
    assert "this version has no module 'levy'" in without.stderr


def test_a_bill_is_accepted_even_if_a_listener_fails(package: Path) -> None:
    assert package.exists()
    (levy,) = installed_modules()
    modules = (CORE, ESCROW_REGION, INTERVAL_REGION, levy)
    chain = IntervalChain(modules=modules, name="A", sections={**region().sections, "levy": {}})
    for topic, message in (
        (Topic(FIRST, Step.GATE), b""),
        (Topic(FIRST, Step.SCHEDULE, 0, 1), Schedule(0, ()).encode()),
        (Topic(FIRST, Step.METERED, 0, 1), Bill(1, ()).encode()),
    ):
        assert chain.block(chain.statement(topic, message)) == [""]
    (failed,) = (event for event in chain.blocks[-1].applied.receipts[0].events if event.kind == LISTENER_FAILED)
    assert failed.payload.decode() == "levy: no_levy"
