"""The manual's copies of the tables in the code are up to date. `--rewrite` renews them."""

import re

import pytest

from coordinator.ledger.machine.versions import SUPPORTED_VERSIONS, Rule
from docs.generators import generated, payment
from gridaccord_base.release import sources
from tests.docs.pages import DOCS

PLACE = re.compile(r"^<!-- generated: ([\w-]+) -->\n(?:[\s\S]*?^<!-- end of \1 -->\n|\n(?:[|`-].*\n)+)?", re.M)
"""A mark and the table or list below it, which a new mark still lacks. Longer text reaches to a second mark."""


def renewed(text, tables):
    """Return a page with the present table below the mark of each of these tables."""

    def present(place):
        return f"<!-- generated: {place[1]} -->\n\n{tables[place[1]]}\n" if place[1] in tables else place[0]

    return PLACE.sub(present, text)


def check_or_rewrite(texts, config):
    stale = [file for file, text in texts.items() if not file.exists() or file.read_text(encoding="utf-8") != text]
    if config.getoption("--rewrite"):
        for file in stale:
            file.write_text(texts[file], encoding="utf-8")
    else:
        assert stale == [], "run `pytest --rewrite tests/docs/test_tables.py`"


def test_the_pages_have_the_tables_of_the_code(pytestconfig):
    tables = generated()
    pages = {page: page.read_text(encoding="utf-8") for page in (*DOCS.rglob("*.md"), DOCS.parent / "spec/protocol.md")}
    marks = PLACE.findall("".join(pages.values()))
    assert sorted(marks) == sorted([*tables, *payment.TABLES]), "each table needs one mark"
    check_or_rewrite({page: renewed(text, tables) for page, text in pages.items()}, pytestconfig)


@pytest.mark.slow
def test_the_page_about_a_payment_has_the_steps_of_a_run(pytestconfig, tmp_path):
    tables, diagram = payment.generated(tmp_path / "run")
    text = payment.PAGE.read_text(encoding="utf-8")
    check_or_rewrite({payment.PAGE: renewed(text, tables), payment.DIAGRAM: diagram}, pytestconfig)
    amounts = re.findall(r"[\d,]+\.\d\d EUR", PLACE.sub("", text))
    assert amounts
    assert [amount for amount in amounts if amount not in "".join(tables.values())] == []


def test_the_glossary_has_each_bold_word_of_the_page_about_a_payment():
    def bold_words(text):
        return {word.lower().rstrip("es") for word in re.findall(r"\*\*([^*]+)\*\*", text)}

    page = PLACE.sub("", payment.PAGE.read_text(encoding="utf-8"))
    assert bold_words(page) - bold_words((DOCS / "glossary.md").read_text(encoding="utf-8")) == set()


def test_renewing_replaces_only_the_table():
    page = "Above.\n\n<!-- generated: a -->\n{}\n- Below.\n"
    assert renewed(page.format("\n| old |\n| older |\n"), {"a": "| new |"}) == page.format("\n| new |\n")


def test_renewing_replaces_all_text_between_two_marks():
    page = "<!-- generated: a -->\n\n{}\n\nBelow.\n"
    old, new = (f"## {word}\n\n| {word} |\n\n<!-- end of a -->" for word in ("old", "new"))
    assert renewed(page.format(old), {"a": new}) == page.format(new)


def test_the_code_asks_for_each_listed_rule():
    asked = {name.decode() for _, source in sources() for name in re.findall(rb"Rule\.([A-Z_]+)", source)}
    assert not Rule.__members__.keys() - asked
    assert {rule.since for rule in Rule} == set(SUPPORTED_VERSIONS[1:])
