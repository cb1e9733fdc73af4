"""New terms can secure the outages of units, once the chains state shares."""

import pytest

from coordinator.node.setup.founding import exchange
from tests.coordinator.node.setup.test_tie_meters import LATER, founded
from tests.coordinator.node.setup.three_regions import Founding, own_grid, write_region


@pytest.mark.heavy(keep=["10"])
@pytest.mark.parametrize("version", [9, 10])
def test_new_terms_secure_units_only_from_version_10_on(tmp_path, monkeypatch, version):
    monkeypatch.setattr(exchange, "NEWEST_VERSION", version)
    founded(tmp_path, security="n-1")
    later = Founding(tmp_path, **LATER, security="n-1")
    grid = own_grid(later.grid, "north")
    grid["units"][0]["pickup_share"] = 1
    write_region(tmp_path, "north", grid, security=["n-1", "units"])
    ran = later.prepare_all().amend("alpha", "--dry-run")
    assert ("need protocol version 10; signal it on chain hub first" in ran.err) == bool(ran.code) == (version == 9)
