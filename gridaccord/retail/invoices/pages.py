"""The settings for printed pages, e-mails and the bank. None of them reaches the chain."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field

from gridaccord_base.settings import File, Strict

ANY_LANGUAGE = "other"
_EEA_BY_IBAN_LENGTH = {
    15: "NO",
    16: "BE",
    18: "DK FI NL",
    19: "SI",
    20: "AT EE LT LU",
    21: "HR LI LV",
    22: "BG DE IE",
    24: "CZ ES RO SE SK",
    25: "PT",
    26: "IS",
    27: "FR GR IT",
    28: "CY HU PL",
    31: "MT",
}
_IBAN_LENGTHS_IN_EEA = {code: length for length, codes in _EEA_BY_IBAN_LENGTH.items() for code in codes.split()}
_MAILBOX = re.compile(r"(?!.*=\?)[\w!#$%&'*+/=?^`{|}~-]+(\.[\w!#$%&'*+/=?^`{|}~-]+)*@[\w-]+(\.[\w-]+)+", re.ASCII)


def _compact(text: str) -> str:
    return "".join(text.split()).upper()


def _has_check_digits(head: str, body: str) -> bool:
    return int("".join(str(int(character, 36)) for character in body + head)) % 97 == 1


def checked_iban(text: str) -> str:
    """Return an IBAN without spaces. Raises ValueError, as the other checks do."""
    iban = _compact(text)
    if not (re.fullmatch(r"[A-Z]{2}\d\d[A-Z\d]{11,30}", iban, re.ASCII) and _has_check_digits(iban[:4], iban[4:])):
        raise ValueError("fails its check digits; correct it")
    return iban


def checked_sepa_iban(text: str) -> str:
    """Return the IBAN of an account that a SEPA order without a postal address can reach."""
    iban = checked_iban(text)
    length = _IBAN_LENGTHS_IN_EEA.get(iban[:2])
    if length is None:
        problem = "is outside the EEA, where SEPA needs a postal address or does not reach"
        raise ValueError(f"{problem}; clear this customer's iban and mandate, and settle by transfer")
    if len(iban) != length:
        raise ValueError(f"has {len(iban)} characters, but those of {iban[:2]} have {length}; correct it")
    return iban


def checked_creditor_id(text: str) -> str:
    code = _compact(text)
    if not (re.fullmatch(r"[A-Z]{2}\d\d[A-Z\d]{4,31}", code, re.ASCII) and _has_check_digits(code[:4], code[7:])):
        raise ValueError("fails its check digits; give a SEPA creditor identifier such as DE98ZZZ09999999999")
    return code


def checked_bic(text: str) -> str:
    if not re.fullmatch(r"[A-Z\d]{4}[A-Z]{2}[A-Z\d]{2}([A-Z\d]{3})?", _compact(text), re.ASCII):
        raise ValueError("is no BIC; give its 8 or 11 letters and digits")
    return _compact(text)


def checked_mandate(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9 /?:().,'+-]{1,35}", text) or "//" in f"/{text}/":
        raise ValueError("is no reference of a mandate; use up to 35 plain letters, digits and hyphens")
    return text


def checked_email(text: str) -> str:
    if len(text) > 254 or not _MAILBOX.fullmatch(text):
        raise ValueError("is no e-mail address; give one in plain letters, such as name@example.org")
    return text


def checked_language(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z]{2,3}([-_][A-Za-z0-9]{2,8})?", text):
        raise ValueError("is no code of a language; give one such as en, de or fr")
    return text.lower().replace("_", "-")


def _by_language(value: object) -> object:
    return value if isinstance(value, dict) else {ANY_LANGUAGE: value}


def _language_or_any(text: str) -> str:
    return text if text == ANY_LANGUAGE else checked_language(text)


Text = Annotated[
    dict[Annotated[str, AfterValidator(_language_or_any)], Annotated[str, Field(max_length=10_000)]],
    BeforeValidator(_by_language),
]
"""A text of the sender: one for all languages, or one for each."""


class PageSettings(Strict):
    """The block `pages` of `tariffs.yaml`."""

    language: Annotated[str, AfterValidator(checked_language)] = "en"
    """`en`, `de`, `fr`, or one of your own. A customer's `language` overrules it."""
    pdf: bool = True
    """Whether to write PDFs."""
    fonts: tuple[File, ...] = ()
    """TrueType files, for characters beyond Latin, Greek and Cyrillic. Scripts from right to left get no PDF."""
    title: Text = Field(default_factory=dict)
    """Your word for "Invoice"."""
    tax_name: Text = Field(default_factory=dict)
    """Your word for "VAT", such as GST."""
    tax_id_name: Text = Field(default_factory=dict)
    """Your word for "VAT ID", such as ABN."""
    opening: Text = Field(default_factory=dict)
    """A text above the figures."""
    payment: Text = Field(default_factory=dict)
    """A text beside the request to pay."""
    feed_in: Text = Field(default_factory=dict)
    """A text on invoices with sold energy."""
    closing: Text = Field(default_factory=dict)
    """A text below the figures."""
    email: Text = Field(default_factory=dict)
    """A text in each e-mail."""
