"""The manual's copies of the tables in the code are up to date. `--rewrite` renews them."""

import re

from coordinator.ledger.machine.versions import SUPPORTED_VERSIONS, Rule
from docs.generators import generated
from gridaccord_base.release import sources
from tests.docs.pages import DOCS

PLACE = re.compile(r"^<!-- generated: ([\w-]+) -->\n(?:[\s\S]*?^<!-- end of \1 -->\n|\n(?:[|`-].*\n)+)?", re.M)
"""A mark and the table or list below it, which a new mark still lacks. Longer text reaches to a second mark."""


def renewed(text, tables):
    """Return a page with the present table below each mark."""
    return PLACE.sub(lambda place: f"<!-- generated: {place[1]} -->\n\n{tables[place[1]]}\n", text)


def test_the_pages_have_the_tables_of_the_code(pytestconfig):
    tables = generated()
    pages = {page: page.read_text(encoding="utf-8") for page in DOCS.rglob("*.md")}
    assert sorted(PLACE.findall("".join(pages.values()))) == sorted(tables), "each table needs one mark"
    stale = [page for page, text in pages.items() if renewed(text, tables) != text]
    if pytestconfig.getoption("--rewrite"):
        for page in stale:
            page.write_text(renewed(pages[page], tables), encoding="utf-8")
    else:
        assert stale == [], "run `pytest --rewrite tests/docs/test_tables.py`"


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
