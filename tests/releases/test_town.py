"""Supplied houses of a release keep their running contract and their invoices, also under the newest protocol."""

import json
from pathlib import Path

import pytest

from coordinator.ledger.machine.versions import NEWEST_VERSION, OLDEST_TRADING_VERSION, in_force
from gridaccord.audit.run_ledgers import read_ledger
from tests.gridaccord.pilot import succeed
from tests.gridaccord.retail.invoices.support import invoice, totals
from tests.gridaccord.support import gridaccord
from tests.releases.stored import equip, read_json, simulated_from_now
from tests.releases.test_continuing import serve, until
from tests.releases.test_ledgers import assert_has

pytestmark = pytest.mark.slow

MEMBERS = ("grid", "valley")


def bills_of_the_buyer():
    return json.loads(gridaccord("bills", "town/valley", "--owner", "house5", "--with-contracts", "--json").out)


def test_a_running_contract_pays_as_its_release_would_have(since_0_8):
    equip(since_0_8 / "town", MEMBERS)
    released = read_json("printed.json")["town"]
    assert len(bills_of_the_buyer()) < len(released)
    ledgers = list(Path("town").glob("*/chains/*/ledger.sqlite"))
    with simulated_from_now():
        for name in MEMBERS:
            serve(since_0_8 / "town" / name)
        for name in MEMBERS:
            succeed("status", f"town/{name}", "--wait")
        for version in range(OLDEST_TRADING_VERSION + 1, NEWEST_VERSION + 1):
            for name in MEMBERS:
                succeed("signal", f"town/{name}", "version", json.dumps({"version": version}))
        until(lambda: all(in_force(read_ledger(ledger), NEWEST_VERSION) for ledger in ledgers), "grid")
        # The release asked 97.38 instead of 95.56, because the market had cleared only a part of the contract's time.
        assert "`accept: [contract-not-cleared]`" in invoice(since_0_8 / "neighbours", "2025-06").err
        kept = invoice(since_0_8 / "neighbours", "2025-06", "--accept", "contract-not-cleared")
        assert totals(kept) == {"C4": 47.87, "C5": 97.38}

        target = json.dumps({"start": "2025-06-23T16:00+02:00", "duration_s": 3600})
        succeed("submit", "town/grid", "interval_offers", "neighbours/offers-16.yaml", "--chain", "town")
        succeed("submit", "town/grid", "interval_target", target, "--chain", "town")
        until(lambda: len(bills_of_the_buyer()) >= len(released), "grid")
    assert_has(bills_of_the_buyer(), released)
    succeed("audit", "town/valley", "--quiet")
