"""Invoices and the pages of links in a real Chromium."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from coordinator.extensions.contracts.templates import TEMPLATES
from gridaccord.audit import verify
from gridaccord.web import customers
from tests.gridaccord.retail.invoices.priced import JANUARY, hours, only_invoice, table, write_folder
from tests.gridaccord.retail.invoices.support import invoice
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser
from tests.gridaccord.web.street import MARKUP, MONTH, link_on, page_of
from tests.gridaccord.web.support import serving
from tests.gridaccord.web.test_consent import grant
from tests.gridaccord.web.test_pages import GREEN, RED, at_both_widths, check_page, flipped, saved

pytestmark = pytest.mark.slow
OPEN_ALL = "document.querySelectorAll('details').forEach((one) => { one.open = true; })"


@pytest.fixture(autouse=True)
def _forget_requests(browser: Browser) -> None:
    browser.urls.clear()


def words(browser: Browser, selector: str, text: str = "") -> str:
    return " ".join(browser.wait_for(selector, text).split())


def downloaded(browser: Browser, button: str) -> str:
    browser.run("window.file = null; window.save = (name, text) => { window.file = text; }")
    browser.click(button)
    browser.until("window.file")
    return str(browser.run("window.file"))


@at_both_widths
def test_an_invoice_checks_itself_and_prints_on_one_sheet(browser: Browser, invoiced: Path, width: int) -> None:
    expected = {
        1: ("0.600 kWh estimated", "* with estimates", "Customer <b>3 data-figure="),
        2: (
            MARKUP,
            "Sun <i>& Co",
            "To pay 103.82 EUR",
            "56.0 kWh from the community (17 %)",
            "280.0 kWh from the grid",
        ),
        4: ("15 February 2025 to 28 February 2025", "28.0 kWh to the community", "”. IBAN AT611904300234573201"),
        5: ("Credit note 5", "This credit note cancels invoice 1."),
    }
    for number, parts in expected.items():
        browser.open(page_of(invoiced, number).as_uri(), width)
        browser.wait_for(GREEN, "The figures match the ledger")
        assert [part for part in parts if part not in words(browser, "main")] == []
        assert browser.run("[document.images.length, 'hacked' in window]") == [0, False]
        assert browser.run("document.documentElement.scrollWidth") <= width
        charts = browser.charts()
        assert (len(charts.names), charts.faults) == (number != 5, [])
        assert len(re.findall(rb"/Type /Page\b", browser.printed())) == 1
    assert browser.errors == []
    assert all(url.startswith(("file:", "data:")) for url in browser.urls)


def test_the_browser_verifies_every_kind_of_line(browser: Browser, tmp_path: Path) -> None:
    home = """
    - {name: Energy, per_kwh: prices.csv}
    - {name: Grid, per_used_kwh: [{season: nov-jan, price: 0.08}, {price: 0.05}], vat_percent: 0}
    - {name: Meter, per_month: 6.20, from: 2025-01-22}
    - {name: Power, per_kw: 3}"""
    meter = "time,1.8.1 kWh,1.8.2 kWh\n2025-01-01 00:00,1000,5000\n2025-04-01 00:00,1100,5800\n"
    more = "round_total_to: 1\nweb_address: https://energy.example.org"
    write_folder(tmp_path, home, more, "[{percent: 20}, {from: 2025-02-15, percent: 10}]", M1=meter)
    (tmp_path / "prices.csv").write_text(table("price", lambda at: at.hour / 100, hours(until="2025-04-01")))
    (tmp_path / "payments.csv").write_text("customer,date,amount,reference,instalment\nA,2025-01-05,50,first,yes\n")
    page = Path(only_invoice(tmp_path, "2025-Q1")["file"])
    browser.open(page.as_uri())
    browser.wait_for(GREEN, "The figures match the ledger")
    parts = "Q1 2025", "mean price", "0.5 months", "Rounding", "5,800.000 kWh", "Already paid 50.00 EUR"
    assert [part for part in parts if part not in words(browser, "main")] == []
    with serving(tmp_path) as served:
        browser.open(served.url + re.findall(r'href="https://energy.example.org(/[^"]+)', page.read_text("utf-8"))[0])
        assert "Q1 2025" in words(browser, "#invoices", "Q1 2025")
        browser.wait_for("main", "Energy: You pay the listed price of the time per kWh")
    assert browser.errors == []


def test_the_pages_explain_the_amount_of_a_formula(browser: Browser, tmp_path: Path) -> None:
    home = """
    - {name: Net energy, per_kwh: 0.2, counts: "max(withdrawn_wh - injected_wh - last_bank, 0)"}
    - {name: <i>Carried, as: bank, per_kwh: 0, counts: "max(last_bank + injected_wh - withdrawn_wh, 0)"}
    - {name: Minimum, pays: "charged < 8 EUR ? 8 EUR * months - charged : 0"}"""
    meter = "start,end,import kWh,export kWh\n2025-01-01 00:00,2025-02-01 00:00,400.5,380\n"
    write_folder(tmp_path, home, "web_address: https://energy.example.org\npages: {language: de}", M1=meter)
    page = Path(only_invoice(tmp_path)["file"])
    assert "- 4.10 EUR : 0): 3.90 EUR" in verify.verify(verify.proof_in(page.read_bytes()))
    browser.open(page.as_uri())
    browser.wait_for(GREEN)
    assert "max(400,5 kWh - 380 kWh - 0 kWh; 0)" in words(browser, "main")
    with serving(tmp_path) as served:
        browser.open(served.url + re.findall(r'href="https://energy.example.org(/[^"]+)', page.read_text("utf-8"))[0])
        assert (
            "you pay 0.20 EUR per kWh for the higher of (your electricity from the grid less your surplus to the grid"
            " less the previous “<i>Carried”) and 0."
        ) in words(browser, "#tariffs", "Net energy")
        browser.run(OPEN_ALL)
        browser.wait_for("#invoices", "max(400.5 kWh - 380 kWh - 0 kWh; 0)")
    assert browser.errors == []


def test_the_link_lists_no_sale_to_a_neighbour_who_has_moved_out(browser: Browser, tmp_path: Path) -> None:
    more = "web_address: https://energy.example.org\n"
    more += "sales: [{seller: A, buyer: [B, C], per_kwh: 15 ct/kWh, from: 2025-01-01}]"
    meter = table("import usage kWh,export usage kWh", lambda at: "0.5,0" if at.hour < 12 else "0,1")
    write_folder(tmp_path, "{per_kwh: 0.3}", more, M1=meter, M2=table("import usage kWh", lambda at: 0.5))
    contracts = "A,M1,home,2025-01-01,\nB,M2,home,2025-01-01,2025-01-16\nC,M2,home,2025-01-16,\n"
    (tmp_path / "customers.csv").write_text("customer,meter,tariff,from,until\n" + contracts)
    pages = [Path(document["file"]) for document in invoice(tmp_path, JANUARY).json["invoices"]]
    with serving(tmp_path) as served:
        link = re.findall(r'href="https://energy.example.org(/[^"]+)', pages[0].read_text("utf-8"))[0]
        browser.open(served.url + link)
        assert re.findall(r"you sell to (\w+)", words(browser, "#tariffs", "you sell to")) == ["C"]
    assert browser.errors == []


def test_a_changed_invoice_turns_red(browser: Browser, invoiced: Path, tmp_path: Path) -> None:
    page, forged = page_of(invoiced, 2).read_text("utf-8"), tmp_path / "forged.html"
    with serving(invoiced) as served:
        for text, reason in (
            (page.replace(">103.82 EUR<", ">130.82 EUR<", 1), "should be '103.82 EUR'"),
            (page.replace(">AT611904300234573201<", ">AT00<"), "figure 'iban'"),
            (page.replace(' data-figure="vat"', ""), "lacks the figure 'vat'"),
            (re.sub('(?<="certificate":")[0-9a-f]+', lambda found: flipped(found[0]), page), "signature"),
        ):
            forged.write_text(text, encoding="utf-8")
            browser.open(forged.as_uri())
            browser.wait_for(RED, reason)
            browser.open(f"{served.url}/verify")
            browser.choose_file("#file", forged)
            browser.wait_for(RED, reason)
        browser.choose_file("#file", page_of(invoiced, 2))
        browser.wait_for(".statement", "total 103.82 EUR")
        # The page's policy reports the style of the parsed invoice, which it does not apply.
        assert all("style" in error for error in browser.errors)
        browser.errors.clear()


@at_both_widths
def test_the_link_shows_the_tariff_and_what_is_owed(browser: Browser, invoiced: Path, width: int) -> None:
    with serving(invoiced) as served:
        browser.open(link_on(invoiced, 2, served.url), width)
        assert words(browser, "#tiles").startswith("You owe 63.82 EUR")
        assert "63.82 EUR to pay" in words(browser, "#invoices")
        assert "5 Mar 2025 from you 40.00 EUR" in words(browser, "#payments")
        assert "You pay 0.31 EUR per kWh for electricity from the grid (07:00 to 22:00)." in words(browser, "#tariffs")
        assert "from the community <u>street" in words(browser, "#tariffs")
        assert MARKUP in browser.text("#period")
        browser.run(OPEN_ALL)
        browser.wait_for("#invoices table", "154.000 kWh")
        assert not re.search("paid|settled", browser.text("body"), re.IGNORECASE)
        assert downloaded(browser, "#invoices button") == page_of(invoiced, 2).read_text("utf-8")
        assert "total 103.82 EUR" in saved(browser, "#invoices button + button")
        check_page(browser, width)
        browser.open(link_on(invoiced, 6, served.url), width)
        browser.wait_for("#invoices .pill")
        states = browser.run("[...document.querySelectorAll('#invoices .pill')].map((one) => one.innerText)")
        assert states == ["to pay", "cancels invoice 1", "cancelled"]
        check_page(browser, width)


def test_the_link_shows_payments_that_use_every_field(browser, tmp_path):
    """400 kWh cost 100. The customer pays 10, and an instalment of 30 that comes back."""
    meter = "time,import register kWh\n2025-01-01 00:00,1000\n2025-02-01 00:00,1400\n"
    write_folder(tmp_path, "{per_kwh: 0.25}", "web_address: https://energy.example.org", "0", M1=meter)
    page = Path(only_invoice(tmp_path, "2025-01")["file"]).read_text("utf-8")
    (tmp_path / "payments.csv").write_text(
        "customer,date,amount,reference,instalment,id,for\nA,2025-02-10,10,Power,,B1,invoice 1\n"
        "A,2025-02-11,30,Rate,yes,B2,2025-03\nA,2025-02-12,-30,Back,yes,B3,B2\n"
    )
    assert gridaccord("invoice", tmp_path, "--month", "2025-01").code == 0
    with serving(tmp_path) as served:
        browser.open(served.url + re.findall(r'href="https://energy.example.org(/[^"]+)', page)[0])
        assert words(browser, "#tiles").startswith("You owe 90.00 EUR")
        assert "12 Feb 2025 to you 30.00 EUR 11 Feb 2025 from you 30.00 EUR" in words(browser, "#payments")
    assert browser.errors == []


def test_an_invoice_is_settled_only_when_all_is_paid(browser: Browser, street: Path) -> None:
    with (street / "payments.csv").open("a") as stream:
        stream.write("C1,2025-03-06,70.00,b\n")
    assert gridaccord("invoice", street, "--month", MONTH).code == 0
    with serving(street) as served:
        browser.open(link_on(street, 2, served.url))
        assert words(browser, "#tiles").startswith("Your supplier owes you 6.18 EUR")
        assert "settled" in browser.text("#invoices")


def test_a_permission_is_given_used_and_revoked(browser: Browser, street: Path, tmp_path: Path) -> None:
    width = 360
    with serving(street) as served:
        browser.open(link := link_on(street, 4, served.url), width)
        browser.wait_for("#permissions", "no permission")
        browser.run(OPEN_ALL)
        assert browser.run("grant.elements.first.min") == "2025-02-15"
        browser.type("[name=reader]", MARKUP)
        browser.type("[name=purpose]", "<b>advice")
        browser.run("grant.elements.last.value = '2025-02-16'")
        browser.click("#grant button")
        browser.wait_for("#granted", MARKUP)
        shared = browser.run("document.querySelector('#granted .reader-link').value")
        check_page(browser, width)

        browser.open(shared, width)
        assert "Purpose <b>advice Meter M2 Readings 15 Feb 2025 to 16 Feb 2025" in words(browser, "#terms")
        browser.click("#fetch button")
        browser.wait_for(f"#series {GREEN}", "98 readings of M2")
        assert gridaccord("consent", "read", shared, "-o", tmp_path).code == 0
        assert downloaded(browser, "#series button") == (tmp_path / "readings.csv").read_text()
        proofs = downloaded(browser, "#series button + button").splitlines()
        assert [verify.verify(one.encode())[:40] for one in proofs] == [
            "meter M2.injected showed a series of 49 ",
            "meter M2.withdrawn showed a series of 49",
        ]
        check_page(browser, width)
        browser.open(f"{served.url}/verify", width)
        browser.choose_file("#file", tmp_path / "readings.jsonl")
        browser.wait_for(GREEN, "All 2 proofs are valid")

        browser.open(link, width)
        browser.wait_for("#permissions", "read 2 times")
        browser.run(OPEN_ALL)
        browser.wait_for("#permissions table", "15 Feb 2025 to 16 Feb 2025")
        check_page(browser, width)
        browser.click("#permissions button")
        browser.wait_for("#permissions", "revoked")
        browser.open(shared, width)
        browser.wait_for("#problem", "was revoked")
        assert "M2" not in browser.text("body")
        for token, reason in (("a" * 26, "does not know this link"), ("abc", "incomplete")):
            browser.open(f"{served.url}/account#{token}", width)
            browser.wait_for("#problem", reason)


def test_browser_and_command_give_the_same_table_around_events(browser: Browser, street: Path, tmp_path: Path) -> None:
    with serving(street) as served:
        browser.open(link := link_on(street, 6, served.url))
        browser.wait_for("#own-readings button")
        browser.click("#own-readings button")
        browser.wait_for(f"#series {GREEN}")
        assert gridaccord("consent", "read", grant(link, "2025-02-01", "2025-02-28").out, "-o", tmp_path).code == 0
        assert downloaded(browser, "#series button") == (table := (tmp_path / "readings.csv").read_text())
        assert ",joined\n" in table


def test_a_server_that_hides_a_payment_or_changes_a_reading_turns_the_mark_red(
    browser: Browser, invoiced: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    true_answer = customers.Customers.answer

    def answer(*given: Any) -> Any:
        found: Any = true_answer(*given)
        if "proof" in found:
            found["proof"]["entries"] = [one for one in found["proof"]["entries"] if b"payment".hex() not in one["key"]]
        for proof in found.get("proofs", ()):
            content = proof["outcome"]["content"]
            proof["outcome"]["content"] = flipped(content[:130]) + content[130:]
        return found

    monkeypatch.setattr(customers.Customers, "answer", answer)
    with serving(invoiced) as served:
        browser.open(link_on(invoiced, 2, served.url))
        browser.wait_for(RED, "a payment is missing")
        assert "EUR" not in browser.text("main")
        browser.open(link_on(invoiced, 4, served.url))
        browser.wait_for("#own-readings button")
        browser.click("#own-readings button")
        browser.wait_for(f"#series {RED}", "its range does not lead")


def test_every_template_has_words(browser: Browser, invoiced: Path) -> None:
    def in_words(name: str, **more: int) -> list[str] | None:
        template = TEMPLATES[name]
        terms = {
            "payer": "ann",
            "payee": "bo",
            "formula": template.formula,
            "values": [*(template.values | more).items()],
        }
        return browser.run(f"inWords({json.dumps(terms)}, 'EUR', 1e3)")

    with serving(invoiced) as served:
        browser.open(f"{served.url}/customer")
    for name in TEMPLATES:
        assert not re.search("undefined|NaN|[{_]", " ".join(in_words(name))), name
    day = "ann pays 0.30 EUR per kWh from 07:00 to 22:00, and 0.08 EUR per kWh at other times."
    assert in_words("tariff", day_price=300_000_000)[0] == day
    assert in_words("tariff", day_s=1) is None
