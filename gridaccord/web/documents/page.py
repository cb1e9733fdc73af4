"""An invoice or a credit note as one page. It has its own style, chart, proof and verifier, and loads nothing."""

from __future__ import annotations

import base64
import hashlib
import json
from datetime import date
from functools import cache
from importlib.resources import files

import segno
from jinja2 import Environment, StrictUndefined, Template

from coordinator.economy.supply.records import Invoice
from coordinator.ledger.verification.proof_file import ProofFile
from gridaccord.invoices.customers import Address
from gridaccord.web.documents.chart import HEIGHT, chart_of
from gridaccord.web.documents.proving import figures_of
from gridaccord.web.verify import MONTHS


@cache
def _template() -> Template:
    here, web = files("gridaccord.web.documents"), files("gridaccord.web")
    script = "".join(file.read_text("utf-8") for file in (web / "proof.js", here / "invoice.js"))
    fixed = {"script": script, "script_hash": base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()}
    fixed["style"] = (here / "invoice.css").read_text("utf-8")
    environment = Environment(autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True)
    return environment.from_string((here / "invoice.html").read_text("utf-8"), fixed)


def invoice_page(invoice: Invoice, proof: ProofFile, address: Address, due: date, link: str) -> str:
    """Return the page of an invoice. `link` opens the customer's page."""
    compact = json.dumps(json.loads(proof.to_json()), separators=(",", ":"))
    return _template().render(
        invoice=invoice,
        figures=figures_of(invoice),
        address=address,
        due=f"{due.day} {MONTHS[due.month - 1]} {due.year}",
        chart=chart_of(invoice.days),
        chart_height=HEIGHT,
        link=link,
        # Any mask gives a valid code, and the search for the best one takes longer than the rest of the page.
        code=segno.make_qr(link, error="m", mask=2).svg_inline(omitsize=True, border=4, light="#fff"),
        chain_id=proof.chain.chain_id.hex(),
        # Names in the proof must not look like markup, to browsers or to `verify.py`.
        proof=compact.replace("<", "\\u003c").replace("=", "\\u003d"),
    )
