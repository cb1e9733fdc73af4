"""The manual's copies of the tables in the code are up to date. `--rewrite` renews them."""

import re

import pytest

from coordinator.ledger.machine.versions import SUPPORTED_VERSIONS, Rule
from gridaccord_base.combinations import REFUSALS
from gridaccord_base.release import sources
from tests.docs.pages import DOCS

TABLES = {
    "protocol": [(str(rule.since), rule.meaning, f"`{rule.name}`") for rule in Rule],
    "combinations": [(row.option, f"{row.verb} {'; '.join(row.others)}", row.reason, row.remedy) for row in REFUSALS],
}


@pytest.mark.parametrize("name", TABLES)
def test_a_page_has_the_rows_of_the_code(name, pytestconfig):
    page = DOCS / "reference" / f"{name}.md"
    before, shown, after = re.split(r"(?<=---\|\n)((?:\|.*\n)*)", page.read_text(encoding="utf-8"), maxsplit=1)
    rows = "".join(f"| {' | '.join(cells)} |\n" for cells in TABLES[name])
    if pytestconfig.getoption("--rewrite"):
        page.write_text(before + rows + after, encoding="utf-8")
    else:
        assert shown == rows, "run `pytest --rewrite tests/docs/test_tables.py`"


def test_the_code_asks_for_each_listed_rule():
    asked = {name.decode() for _, source in sources() for name in re.findall(rb"Rule\.([A-Z_]+)", source)}
    assert not Rule.__members__.keys() - asked
    assert {rule.since for rule in Rule} == set(SUPPORTED_VERSIONS[1:])
