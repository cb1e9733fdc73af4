"""The languages of pages and e-mails. A language is a file that translates English phrases."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from pydantic import RootModel

from gridaccord.audit.verify import Invalid, Wording
from gridaccord.retail import codes
from gridaccord.retail.invoices.customers import CUSTOMERS, Address
from gridaccord.retail.invoices.ledger import InvoiceError
from gridaccord.retail.invoices.pages import ANY_LANGUAGE, PageSettings, Text, checked_language
from gridaccord.retail.invoices.tariffs import TARIFFS
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.settings import read_settings
from topology.codes import UNUSED_KEY
from topology.validation import counted

LANGUAGES = "languages"
_SHIPPED = Path(__file__).with_name(LANGUAGES)
_TEMPLATE = "de"
"""The language whose file lists all phrases."""


class Language(Wording):
    """The words of a language. `texts` has the sender's own ones, by their keys under `pages`."""

    def __init__(self, code: str, words: dict[str, str], texts: dict[str, str]) -> None:
        super().__init__(words)
        self.code = code
        self.texts = texts


class Languages:
    """The languages of a folder. Doubts are added to `warnings`."""

    def __init__(self, folder: Path, settings: PageSettings, warnings: list[Diagnostic]) -> None:
        """Raises GridAccordError, as `of` does."""
        self._settings = settings
        self._warnings = warnings
        self._files = {file.stem.lower().replace("_", "-"): file for file in (folder / LANGUAGES).glob("*.yaml")}
        try:
            self._by_cell = {"": self._read(self._known(settings.language))}
        except LookupError as error:
            raise InvoiceError(f"{TARIFFS}: pages.language: {settings.language!r} {error}") from None

    def of(self, address: Address) -> Language:
        cell = address.language
        if cell not in self._by_cell:
            try:
                code = self._known(checked_language(cell))
            except (ValueError, LookupError) as error:
                code = self._settings.language
                problem = f"{CUSTOMERS}: pages are in {code}, because the language {cell[:40]!r} {error}"
                self._warn(codes.MISSING_TRANSLATION(problem, cell[:40]))
            self._by_cell[cell] = self._read(code)
        return self._by_cell[cell]

    def _warn(self, warning: Diagnostic) -> None:
        if warning not in self._warnings:
            self._warnings.append(warning)

    def _known(self, code: str) -> str:
        base = code.partition("-")[0]
        if base == "en" or shipped_words(base) or base in self._files or code in self._files:
            return code
        raise LookupError(f"has no file; copy {_SHIPPED / _TEMPLATE}.yaml to {LANGUAGES}/{code}.yaml, and translate it")

    def _read(self, code: str) -> Language:
        base = code.partition("-")[0]
        phrases = shipped_words(_TEMPLATE)
        words = dict(shipped_words(base))
        for file in (self._files[name] for name in dict.fromkeys((base, code)) if name in self._files):
            stated = _words_in(file)
            if unused := [repr(phrase) for phrase in stated if phrase not in phrases]:
                self._warn(
                    UNUSED_KEY.counted("[phrase is|phrases are] on no page", unused).at(f"{LANGUAGES}/{file.name}")
                )
            words |= {phrase: text for phrase, text in stated.items() if phrase in phrases}
            _check(words, str(file))
        # Only invoices on a market have these phrases, and the files of earlier releases lack them.
        needed = (phrase for phrase in phrases if not phrase.lower().endswith(("contract", "market account")))
        if base != "en" and (missing := [repr(phrase) for phrase in needed if phrase not in words]):
            problem = counted("[phrase is|phrases are] missing, so [it stays|they stay] English", missing)
            self._warn(codes.MISSING_TRANSLATION(problem, code).at(f"{LANGUAGES}/{code}.yaml"))
        texts = {key: self._text(key, value, code) for key, value in self._settings if isinstance(value, dict)}
        if tax := texts["tax_name"]:
            usual = words.get("VAT", "VAT")
            words |= {phrase: words.get(phrase, phrase).replace(usual, tax) for phrase in phrases if "VAT" in phrase}
        words |= {phrase: texts[key] for phrase, key in (("Invoice", "title"), ("VAT ID", "tax_id_name")) if texts[key]}
        _check(words, f"{TARIFFS}: pages")
        return Language(code, words, texts)

    def _text(self, key: str, text: Text, code: str) -> str:
        for name in (code, code.partition("-")[0], ANY_LANGUAGE):
            if name in text:
                return text[name].strip()
        if text:
            problem = f"{TARIFFS}: pages.{key} is left out in {code}"
            self._warn(codes.MISSING_TRANSLATION(problem, code, f"add a text for `{code}` or `{ANY_LANGUAGE}`"))
        return ""


@cache
def shipped_words(code: str) -> dict[str, str]:
    file = _SHIPPED / f"{code}.yaml"
    return _words_in(file) if file.exists() else {}


def _words_in(file: Path) -> dict[str, str]:
    return read_settings(file, RootModel[dict[str, str]], refuse_repeats=True).root


def _check(words: dict[str, str], place: str) -> None:
    try:
        Wording(words)
    except Invalid as error:
        raise InvoiceError(f"{place}:{str(error).removeprefix('page:')}") from None
