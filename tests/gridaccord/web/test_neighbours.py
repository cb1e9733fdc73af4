"""A supplier's folder on a market, from `customers.csv` to the customer's page. Only the network is replaced."""

from __future__ import annotations

import re
import subprocess
import sys
import time
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.ledger.machine.agreements import Accepted, proposals
from coordinator.settings.contract_file import ContractTerms
from gridaccord.audit import verify
from gridaccord.audit.run_ledgers import chain_file
from gridaccord.cli.accounts import contract
from gridaccord.retail.invoices import ledger
from gridaccord.retail.invoices.auditing import wrong_invoice
from gridaccord.retail.meter_imports import folders
from gridaccord.web.customers import OneReading, Readings
from gridaccord.web.tariffs import FORMULAS
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.extensions.retail.town import START_S, Town, sale
from tests.coordinator.ledger.support import seed_of
from tests.gridaccord.retail.invoices.support import edit, invoice, totals
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.support import MARKUP, serving
from tests.gridaccord.web.test_invoices_in_browser import OPEN_ALL, words
from tests.gridaccord.web.test_pages import GREEN, check_page, saved, sign_in
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
TARIFFS = """currency: EUR
time_zone: UTC
vat_percent: 0
supplier: {name: Alice, address: Road 1}
web_address: https://energy.example.org
strict: true
accept: [vacant-meter]
tariffs: {home: {per_kwh: 30 ct/kWh, feed_in_per_kwh: 6 ct/kWh}}
"""
CUSTOMERS = """customer,meter,tariff,from,until,market_party
A,ANNA,home,2025-02-01,2025-02-01 01:00,anna
B,BEN,home,2025-02-01,2025-02-01 01:00,ben
"""


class Node:
    """Stands in for the calls to Alice's node."""

    organization = "alice"

    def __init__(self, folder):
        self.folder = folder / "folder"
        self.home = folder / "node"
        (self.home / "chains/A").mkdir(parents=True)
        path = self.home / "chains/A/ledger.sqlite"
        now_ms = int(time.time()) * 1000
        self.town = Town(
            operator="alice", with_credit=("alice", "ben"), real=True, path=path, devices={}, time_ms=now_ms
        )
        self.chain = self.town.chain
        self.genesis = self.chain.genesis

    def store(self, batches=None):
        for block in self.chain.blocks[self.chain.store.state.header.height :]:
            self.chain.store.commit([replace(block, batches=batches or {})])

    async def send_all(self, requests, batches=None):
        code = max(self.chain.block(*requests, signer="alice"))
        self.store(batches)
        if self.town.books.open_run(0):
            self.town.confirm(self.town.confirmation(self.chain.store.readings.registers_between))
            self.store()
        return pb.SubmitReply(code=code, height=self.chain.state.header.height)

    async def send(self, kind, content):
        return await self.send_all([(kind, content)])

    async def deliver(self, batch):
        return await self.send_all([("readings", batch.commitment.SerializeToString())], {0: batch})

    def accept_all(self):
        for number, proposal in proposals(self.town.view).items():
            (party,) = {*proposal.agreement.parties} - {"alice"}
            assert self.town.send(party, "accept", Accepted(number)) == ""

    def invoice(self):
        self.store()
        return invoice(self.folder, "2025-02", "--node", self.home, "--chain", "A")


@pytest.fixture
def node(tmp_path, monkeypatch):
    node = Node(tmp_path)
    home = SimpleNamespace(
        settings=SimpleNamespace(chains=[SimpleNamespace(name="A")], organization="alice"),
        chain_folder=lambda name: node.home / "chains" / name,
        genesis=lambda name: node.genesis,
    )
    for module in (ledger, folders, contract):
        monkeypatch.setattr(module, "Home", lambda path: home)
    monkeypatch.setattr(ledger, "node_calls", lambda home, chain: nullcontext(node))
    (node.folder / "meters").mkdir(parents=True)
    (node.folder / "tariffs.yaml").write_text(TARIFFS)
    (node.folder / "customers.csv").write_text(CUSTOMERS)
    for meter, taken, given in (("ANNA", 0, 3), ("BEN", 4, 0)):
        rows = "".join(f"2025-02-01T0{hour}:00Z,{9000 + taken * hour},{5000 + given * hour}\n" for hour in range(3))
        (node.folder / f"meters/{meter}.csv").write_text("time,import register kWh,export register kWh\n" + rows)
    with node.chain.store:
        yield node


def test_energy_that_the_market_has_billed_is_refused_and_the_advice_gives_the_right_total(node):
    node.town.sunny_hour()
    edit(node.folder / "customers.csv", "market_party", "note")
    refused = node.invoice()
    assert refused.code == 1
    assert "market_party" in raised("billed-to-other", refused.err)
    edit(node.folder / "customers.csv", "note", "market_party")
    assert "ben must accept" in node.invoice().err
    node.accept_all()
    assert totals(node.invoice()) == {"A": 0, "B": 0.96}
    assert node.town.cents("anna", "ben") == [18, -24], "Ben pays 1.20 in all"


def test_a_sale_that_0_7_0_drafted_keeps_its_words():
    released = replace(
        TEMPLATES["peer_to_peer"],
        formula="(injected_wh < group_withdrawn_wh ? injected_wh : group_withdrawn_wh)"
        " * (strike - bus_price) / 1000000",
        pays="min(injected_wh, group_withdrawn_wh) * (strike - bus_price)",
    )
    assert {dict(FORMULAS).get(formula) for formula in released.formulas} == {"peer_to_peer"}


def test_a_party_needs_a_tariff_for_the_grid(node):
    node.town.sunny_hour()
    edit(node.folder / "tariffs.yaml", "per_kwh: 30 ct/kWh, feed_in_per_kwh: 6 ct/kWh", "only_shared: true, per_day: 1")
    assert "has `market_party`, but no tariff for power from the grid" in node.invoice().err


def test_the_browser_shows_what_is_open_when_the_records_use_every_field(node, browser):
    """Ben settles the first hour himself, with 0.51. His supplier pays the second one.

    Contract 6 * 0.15, energy 2 * 0.30 and power 4 * 7 / 28 bear 20 % of VAT, and the grid's 8 * 0.10 none: 3.80.
    Less 0.51, that is 3.30 after rounding. He has paid 1.00 before the invoice, and 0.50 after it.
    """
    parts = "{name: Grid, per_used_kwh: 10 ct/kWh, vat_percent: 0}, {name: Power, per_kw: 7 EUR/kW/month}"
    edit(node.folder / "tariffs.yaml", "6 ct/kWh", f"6 ct/kWh, components: [{parts}]")
    edit(node.folder / "tariffs.yaml", "\nvat_percent: 0", "\nvat_percent: 20\nround_total_to: 0.05")
    edit(node.folder / "customers.csv", "01:00", "02:00")
    typed = ContractTerms.model_validate({
        "name": MARKUP, "payer": "ben", "payee": "anna", "resources": ["ANNA", "BEN"], "zone": "UTC", "currency": "EUR",
        "begins": "2025-02-01T00:00Z", "ends": "2026-01-01T00:00Z", "covers_percent": 100,
        "pays": "min(injected_wh, group_withdrawn_wh - withdrawn_wh) * (strike - bus_price)",
        "values": {"strike": "15 ct/kWh"},
    })  # fmt: skip
    assert node.town.contract(typed.terms()) == node.town.contract(sale("cleo", "dan")) == ""
    assert (
        node.town.contract(
            replace(sale("anna", "alice"), name="rent\r", resources=("ANNA",), formula="5000", covers_ppm=0)
        )
        == ""
    )
    node.town.sunny_hour()
    node.store()
    assert "ben must accept" in gridaccord("contract", "propose", node.home, node.folder, "--chain", "A").out
    for proposal in proposals(node.town.view).values():
        assert "You pay 0.30 EUR per kWh for electricity from the grid" in contract._proposed(proposal.agreement)
    node.accept_all()
    node.town.sunny_hour(1)
    payments = "customer,date,amount,reference,instalment,id,for\nB,2025-02-01,1,Rate,yes,B0,2025-02\n"
    (node.folder / "payments.csv").write_text(payments)
    assert totals(node.invoice())["B"] == 3.30
    payments += "B,2025-03-10,0.5,Power,,B1,invoice 2\nB,2025-03-11,1,More,,B2,invoice 2\nB,2025-03-12,-1,Back,,B3,B2\n"
    (node.folder / "payments.csv").write_text(payments)
    for page in (Path(document["file"]) for document in node.invoice().json["invoices"]):
        assert "6.000 kWh at" in gridaccord("verify", page).out
        browser.open(page.as_uri())
        browser.wait_for(GREEN, "The figures match the ledger")
        assert bool(re.search(r"Contract rent\? #\w+ -0.01 EUR", words(browser, "main"))) == page.stem.endswith("A")
    assert "Settled on your market account -0.51 EUR" in words(browser, "main")
    browser.urls.clear()
    with serving(node.folder) as served:
        browser.open(served.url + re.findall(r'href="https://energy.example.org(/[^"]+)', page.read_text("utf-8"))[0])
        assert words(browser, "#tiles").startswith("You owe 1.80 EUR")
        assert re.fullmatch(rf"{MARKUP} #\w+ invoiced, without VAT 0.90 EUR", words(browser, "#contracts"))
        browser.run(OPEN_ALL)
        browser.wait_for("#contracts", "ben buys the surplus of anna at 0.15 EUR per kWh")
        assert "this contract was agreed" in saved(browser, "#contracts button")
        check_page(browser, 1400)
        proof = node.folder / "bill.json"
        assert gridaccord("prove", node.home, "bill", "BEN", "2025-02-01T01:00Z", "-o", proof).code == 0
        browser.open(f"{served.url}/verify")
        browser.choose_file("#file", proof)
        browser.wait_for(".statement", "BEN of ben, on the account of alice, was billed 0.24 EUR")
    subprocess.run([sys.executable, "-I", verify.__file__, proof], check=True, capture_output=True)
    assert browser.errors == []
    assert wrong_invoice(chain_file(node.chain.path)) is None


def test_a_household_sees_its_readings_of_a_meter_that_the_operator_runs(node, browser):
    """Ben's meter has readings at 00:00, 01:00 and 02:00. He has a supply for the first hour, and later a bill.

    Then Finn moves in, and sees none of them.
    """
    node.town.sunny_hour()
    assert "ben must accept" in node.invoice().err
    node.accept_all()
    assert node.invoice().code == 0
    key = node.folder / "ben.key"
    key.write_text(seed_of("ben").hex())

    def status(name, subject, request):
        path = f"/api/chains/{node.chain.chain_id.hex()}/own/{subject}"
        return served.ask(path, served.signed(node.chain, name, request.encode()))[0]

    def shown_kwh():
        sign_in(browser, served, key)
        browser.wait_for("#readings table")
        browser.run("meter.value = 'BEN.withdrawn'; meter.dispatchEvent(new Event('change'))")
        return re.findall(r"9,\d+", browser.wait_for("#readings table", "9,000"))

    browser.urls.clear()
    with serving(node.home) as served:
        assert shown_kwh() == ["9,004", "9,000"]
        assert browser.run("[...meter.options].map((one) => one.value)") == ["BEN.injected", "BEN.withdrawn"]
        browser.click("#readings button")
        browser.wait_for(f"#reading-check {GREEN}", "01:00 is on the chain")
        check_page(browser, 1400)
        (last,) = (
            one for one in node.chain.store.readings.between("BEN.withdrawn", 0, 2**40) if one.end_s == START_S + 7200
        )
        assert status("ben", "reading", OneReading("BEN.withdrawn", last.start_s)) == 404
        assert status("anna", "readings", Readings("BEN.withdrawn", 24)) == 404
        node.town.sunny_hour(1)
        node.store()
        assert shown_kwh() == ["9,008", "9,004", "9,000"]

        sold = NamedResource("BEN", Resource("1", "finn", "load"))
        assert node.town.agree("connection", sold, "carol", "finn", "ben", "alice") == ""
        node.store()
        key.write_text(seed_of("finn").hex())
        sign_in(browser, served, key)
        browser.wait_for("#readings", "no readings for you")
