"""The example in which a community joins a running utility gives the right amounts."""

import json

import pytest

from tests.docs.pages import walk
from tests.examples.support import proves
from tests.gridaccord.support import gridaccord

WALK = ["examples/county/README"]


@pytest.fixture(scope="module")
def walked(request, tmp_path_factory, installed):
    folder = tmp_path_factory.mktemp("reader")
    walk(WALK, folder, installed, rewrite=request.config.getoption("--rewrite"))
    return folder


@pytest.mark.slow
@pytest.mark.processes
@proves("county/utility.yaml")
def test_the_village_is_paid_for_its_export_and_its_owners_for_theirs(walked):
    def paid(home, *options):
        rows = json.loads(gridaccord("bills", walked / home, "--last", "1000", "--json", *options).out)
        return {(row["resource"], round(row["paid"], 2)) for row in rows if row["paid"] and not row["estimated"]}

    # 30 seconds are 1/120 h. The village exports 1.2 MW at 50, and the wind has its own price behind the full cable.
    assert ("feeder-village", 0.5) in paid("county/beta", "--owner", "feeder-village")
    assert ("unit-wind", 0.01) in paid("village/coop")
    assert not any(b"hill" in file.read_bytes() for file in (walked / "county").rglob("*.sqlite*"))
