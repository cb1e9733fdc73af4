"""What a customer asks of its page in a real Chromium: what is owed, to whom, at which prices, and where a link is."""

from __future__ import annotations

import ctypes
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path

import pypdfium2
import pytest

from gridaccord.audit import verify
from gridaccord.retail.documents.links import code_of
from tests.gridaccord.retail.invoices.priced import VIENNA, only_invoice, write_folder, write_tariff
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser
from tests.gridaccord.web.street import link_on, page_of
from tests.gridaccord.web.support import serving
from tests.gridaccord.web.test_consent import grant, listed
from tests.gridaccord.web.test_invoices_in_browser import OPEN_ALL, downloaded, words
from tests.gridaccord.web.test_pages import GREEN, check_page

pytestmark = pytest.mark.slow
ADDRESS = "https://energy.example.org"
SERVER = f"web_address: {ADDRESS}\n"
PHONE = 390


@pytest.fixture(autouse=True)
def _forget_requests(browser: Browser) -> None:
    browser.urls.clear()


def registers(*kwh: int) -> str:
    """Return a meter's file with a register for the first of each month of 2025."""
    return "time,import register kWh\n" + "".join(f"2025-{at:02}-01 00:00,{one}\n" for at, one in enumerate(kwh, 1))


def link_of(folder: Path, server: str) -> str:
    return gridaccord("customer", "link", folder, "A").out.strip().replace(ADDRESS, server)


@contextmanager
def before_each_page(browser: Browser, source: str) -> Iterator[None]:
    added = browser.call("Page.addScriptToEvaluateOnNewDocument", source=source)
    try:
        yield
    finally:
        browser.call("Page.removeScriptToEvaluateOnNewDocument", **added)


def test_a_correction_of_a_paid_invoice_shows_the_credit(browser: Browser, tmp_path: Path) -> None:
    """At 5 cents, 359 kWh cost 17.95, and 256 kWh cost 12.80."""
    write_folder(tmp_path, "{per_kwh: 0.05}", SERVER, "0", M1=registers(1000, 1359))
    only_invoice(tmp_path)
    (tmp_path / "payments.csv").write_text("customer,date,amount,reference\nA,2025-02-10,17.95,Invoice 1\n")
    (tmp_path / "meters/M1.csv").write_text(registers(1000, 1256))
    only_invoice(tmp_path)
    with serving(tmp_path) as served:
        browser.open(link_of(tmp_path, served.url), PHONE)
        assert words(browser, "#tiles").startswith("Your supplier owes you 5.15 EUR")
        assert words(browser, "#invoices .pill") == "5.15 EUR in your favour"
        browser.run(OPEN_ALL)
        assert "Total 12.80 EUR Already paid 17.95 EUR Credit to you 5.15 EUR" in words(browser, "#invoices", "Total")
        assert "How to pay" not in browser.text("main")
        check_page(browser, PHONE)


def test_each_price_has_its_own_date_and_todays_come_first(browser: Browser, tmp_path: Path) -> None:
    """The price of a kWh is edited after January. The meter's fee has dates, which no invoice has reached."""
    next_year = datetime.now(VIENNA).year + 1
    fees = f"[{{price: 2.40}}, {{from: 2025-09-01, price: 2.60}}, {{from: {next_year}-03-01, price: 2.80}}]"
    tariff = f"{{per_kwh: 0.25, per_day: 0.3, components: [{{name: Meter, per_month: {fees}}}]}}"
    write_folder(tmp_path, tariff, SERVER, "0", M1=registers(1000, 1200, 1400))
    only_invoice(tmp_path)
    write_tariff(tmp_path, tariff.replace("0.25", "0.29"), SERVER, "0")
    only_invoice(tmp_path, "2025-02")
    with serving(tmp_path) as served:
        browser.open(link := link_of(tmp_path, served.url), PHONE)
        browser.wait_for("#tariffs", "Prices today")
        browser.run(OPEN_ALL)
        assert [line for line in browser.text("#tariffs").replace(".\n", ". ").splitlines() if line][1:-1] == [
            "Prices today",
            "You pay 0.29 EUR per kWh for electricity from the grid. since 1 Feb 2025",
            "You pay a standing charge of 0.30 EUR per day. since 1 Jan 2025",
            f"Meter: You pay 2.60 EUR per month. 1 Sept 2025 to {datetime(next_year, 3, 1) - timedelta(1):%d %b %Y}",
            "Later prices",
            f"Meter: You pay 2.80 EUR per month. from 1 Mar {next_year}",
            "Earlier prices",
            "Meter: You pay 2.40 EUR per month. 1 Jan 2025 to 31 Aug 2025",
            "You pay 0.25 EUR per kWh for electricity from the grid. 1 Jan 2025 to 31 Jan 2025",
        ]
        check_page(browser, PHONE)

        (tmp_path / "tariffs.yaml").write_text("a: [mistake")
        browser.open(link, PHONE)
        shown = words(browser, "#tariffs", "Prices on 28 Feb 2025")
        assert "0.29 EUR per kWh for electricity from the grid. 1 Feb 2025 to 28 Feb 2025" in shown
        assert "Your invoice says by when to pay" in browser.text("#paying")


def test_a_debt_says_whom_to_pay_by_when_and_with_which_reference(browser: Browser, street: Path) -> None:
    (printed,) = re.findall(r"Please pay by </span><strong>([^<]+)", page_of(street, 2).read_text("utf-8"))
    day = datetime.strptime(printed, "%d %B %Y")
    with serving(street) as served:
        browser.open(link_on(street, 2, served.url), PHONE)
        assert re.fullmatch(
            "To Sun <i>& Co, Hauptplatz 1, 8010 Graz IBAN AT611904300234573201"
            rf" Amount 63.82 EUR Pay by {day.day} {day:%b}t? {day.year} Reference Invoice 2",
            words(browser, "#paying", "Reference"),
        )
        check_page(browser, PHONE)
        (street / "customers.csv").write_text(
            "customer,meter,tariff,from,iban,mandate,mandate_date\n"
            "C1,M1,home,2025-02-01,DE89370400440532013000,M-1,2024-12-01\n"
        )
        browser.open(link_on(street, 2, served.url), PHONE)
        assert "IBAN" not in words(browser, "#paying", "Please do not transfer it")


def test_a_permission_survives_a_lost_connection_and_a_second_tap(browser: Browser, street: Path) -> None:
    # The request to record an act arrives, and then the connection is lost.
    lose_connection = """{
      const real = fetch;
      window.offline = false;
      window.fetch = async (url, options) => {
        const reply = offline || await real(url, options);
        offline ||= url.endsWith("/consent");
        if (offline) throw new TypeError("offline");
        return reply;
      };
      window.reconnect = () => { window.fetch = real; };
    }"""
    with serving(street) as served:
        browser.open(link := link_on(street, 4, served.url), PHONE)
        browser.wait_for("#permissions", "no permission")
        browser.run(OPEN_ALL)
        browser.type("[name=reader]", "Sunny Advice")
        browser.type("[name=purpose]", "a battery")
        browser.run(lose_connection)
        browser.click("#grant button")
        browser.wait_for("#problem", "does not answer")
        browser.run("reconnect()")
        browser.click("#grant button")
        browser.wait_for("#granted", "Sunny Advice")
        shared = browser.run("document.querySelector('#granted .reader-link').value")
        assert [one["reader"] for one in listed(shared)] == [one["reader"] for one in listed(link)] == ["Sunny Advice"]

        of_command = grant(link, "2025-02-15", "2025-02-20").out.strip()
        browser.open(link, PHONE)
        browser.wait_for("#permissions", "in force")
        browser.run(OPEN_ALL)
        browser.wait_for("#permissions", "The link for Sunny Advice")
        links = "[...document.querySelectorAll('.reader-link')].map((one) => one.value)"
        assert browser.run(links) == [of_command, shared]
        check_page(browser, PHONE)

        # Another device has revoked the first permission since this page was loaded.
        assert gridaccord("consent", "revoke", link, "1").code == 0
        browser.run("window.stale = document.querySelector('#permissions .item + .item button')")
        browser.run("{ const revoke = document.querySelector('#permissions button'); revoke.click(); revoke.click(); }")
        browser.until("!document.querySelector('.reader-link') && !document.getElementById('inside').hidden")
        check_page(browser, PHONE)
        browser.run("stale.click()")
        browser.until("!stale.disabled")
        assert browser.text("#permissions").count("revoked") == 2
        check_page(browser, PHONE)


def test_an_invoice_for_printing_has_the_new_link(browser: Browser, street: Path) -> None:
    old = link_on(street, 2, "")[-26:]
    new = gridaccord("customer", "link", street, "C1", "--replace").out.strip()
    with serving(street) as served:
        browser.open(new.replace("http://127.0.0.1:7400", served.url))
        browser.wait_for("#invoices .pill")
        browser.run(OPEN_ALL)
        browser.wait_for("#invoices button")
        page = downloaded(browser, "#invoices button")
    assert old not in page
    assert code_of(new).svg_inline(omitsize=True, border=4, light="#fff") in page
    assert "total 103.82 EUR" in verify.verify(verify.proof_in(page.encode()))
    (street / "saved.html").write_text(page, encoding="utf-8")
    browser.open((street / "saved.html").as_uri())
    browser.wait_for(GREEN, "The figures match the ledger")
    assert browser.run("[link.href, link.textContent, document.querySelector('a.code').href]") == [new] * 3


def test_the_link_in_a_pdf_can_be_clicked(invoiced: Path) -> None:
    """PDFium is the reader of Chromium."""
    raw, link = pypdfium2.raw, link_on(invoiced, 2, "http://127.0.0.1:7400")
    document = pypdfium2.PdfDocument(page_of(invoiced, 2).with_suffix(".pdf"))
    page = document[len(document) - 1]
    text = page.get_textpage()
    left, bottom, right, top = text.get_charbox(text.search("account#").get_next()[0])
    clicked = raw.FPDFLink_GetLinkAtPoint(page, (left + right) / 2, (bottom + top) / 2)
    target = ctypes.create_string_buffer(300)
    raw.FPDFAction_GetURIPath(document, raw.FPDFLink_GetAction(clicked), target, len(target))
    assert target.value.decode() == link


@pytest.mark.parametrize("ahead_s", [-360, 400 * 86_400])
def test_a_wrong_clock_opens_the_page_but_an_old_request_does_not(
    browser: Browser, invoiced: Path, monkeypatch: pytest.MonkeyPatch, ahead_s: int
) -> None:
    wrong_clock = f"""
      const [realNow, realFetch] = [Date.now, fetch];
      Date.now = () => realNow() + {ahead_s * 1000};
      window.fetch = (url, options) => {{
        if (options?.body) window.sent = [`/${{url}}`, [...options.body]];
        return realFetch(url, options);
      }};"""
    with serving(invoiced) as served, before_each_page(browser, wrong_clock):
        browser.open(link_on(invoiced, 2, served.url), PHONE)
        browser.wait_for(GREEN)
        assert "overdue" not in words(browser, "#paying", "Pay by")
        path, body = browser.run("sent")
        assert served.ask(path, bytes(body))[0] == 200
        monkeypatch.setattr(time, "time", lambda real=time.time: real() + 360)
        assert served.ask(path, bytes(body))[0] == 403
