"""An invoice or a credit note as one page. It has its own style, chart, proof and verifier, and loads nothing."""

from __future__ import annotations

import base64
import hashlib
import html
import json
import re
from functools import cache
from importlib.resources import files
from pathlib import Path

from jinja2 import Environment, StrictUndefined, Template
from markupsafe import Markup, escape

from coordinator.extensions.retail.consent import Link
from coordinator.ledger.proofs.proof_file import ProofFile
from gridaccord.retail.documents.chart import HEIGHT
from gridaccord.retail.documents.content import Content, Phrase, Text
from gridaccord.retail.documents.links import TOKEN, code_of, signer_of, stored_token
from gridaccord_base.json_text import json_text

_CODE = re.compile(rf'<a class="code" href="(?P<address>[^"#]+)#(?P<token>{TOKEN})"[^>]*>(?P<code><svg.*?</svg>)', re.S)


@cache
def _template() -> Template:
    here, ledgers = files("gridaccord.retail.documents"), files("gridaccord.audit")
    script = "".join(file.read_text("utf-8") for file in (ledgers / "proof.js", here / "invoice.js"))
    fixed = {"script": script, "script_hash": base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()}
    fixed["style"] = (here / "invoice.css").read_text("utf-8")
    environment = Environment(autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True)
    environment.filters |= {"element": _element, "phrase": _phrase}
    return environment.from_string((here / "invoice.html").read_text("utf-8"), fixed)


def _element(text: Text, tag: str = "") -> Markup:
    tag = tag or text.look
    figure = text.figure and f' data-figure="{text.figure}"'
    return Markup(f"<{tag}{figure}>{escape(text.text)}</{tag}>")


def _phrase(texts: Phrase) -> Markup:
    return Markup("".join(map(_element, texts)))


def _embedded(value: object) -> str:
    """Return JSON in which no name looks like markup, to browsers or to `verify.py`."""
    return json_text(value, separators=(",", ":")).replace("<", "\\u003c").replace("=", "\\u003d")


def _drawn_code(link: str) -> str:
    return code_of(link).svg_inline(omitsize=True, border=4, light="#fff")


def invoice_page(content: Content, proof: ProofFile | None) -> str:
    """Return the page of an invoice. A draft has no proof."""
    return _template().render(
        vars(content),
        chart_height=HEIGHT,
        code=content.link and _drawn_code(content.link.address),
        chain_id=proof and proof.chain.chain_id.hex(),
        proof=proof and _embedded(json.loads(proof.to_json())),
        words=_embedded([*content.say.words.items()]),
    )


def with_current_link(page: str, folder: Path, chain_id: bytes, customer: str, link: Link) -> str:
    """Return a stored page, with the customer's link in place of a replaced one. Raises KeyFileError."""
    printed = _CODE.search(page)
    if printed is None or signer_of(printed["token"]).public_key == link.public_key:
        return page
    token = stored_token(folder, chain_id, customer, link)
    code = _drawn_code(f"{html.unescape(printed['address'])}#{token}")
    return page.replace(printed["code"], code).replace(printed["token"], token)
