"""The section `tie_meters` on its way to the hub, and the advice to have one."""

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import first_tie_rules
from coordinator.node.setup.founding import exchange
from coordinator.node.setup.founding.amendment import Amendment
from coordinator.node.setup.interval_settings import TieMeters
from gridaccord.audit.run_ledgers import node_views
from tests.coordinator.node.setup.three_regions import MEMBERS, Founding, start_ledgers
from tests.gridaccord.member.gateway.test_draft import EXAMPLE
from tests.gridaccord.support import gridaccord

LATER = {"opens": "2030-01-02T00:00:00+00:00"}


def founded(folder, **market):
    founding = Founding(folder, **market).prepare_all()
    for name in MEMBERS:
        founding.fingerprint(name)
        start_ledgers(folder / name)
    return founding


def new_meters(founding):
    return Amendment(*exchange.read_parts(founding.folder / "alpha", founding.parts)).terms.tie_meters


def test_the_default_section_is_that_of_earlier_releases():
    earlier = {"tolerance_wh": 1000, "disagreement": "schedule", "patience_s": 600}
    assert TieMeters().section() == earlier | {"collateral": 0, "unbilled_per_mille": 80}


@pytest.mark.slow
def test_the_share_reaches_genesis_and_new_terms(tmp_path):
    founded(tmp_path, tie_meters={"tolerance_per_mille": 25})
    assert first_tie_rules(HubIntervals.of(node_views(tmp_path / "alpha")["hub"])).meters.tolerance_per_mille == 25
    assert new_meters(Founding(tmp_path, **LATER, tie_meters={"tolerance_per_mille": 25}).prepare_all()) is None
    later = Founding(tmp_path, **LATER, tie_meters={}).prepare_all()
    assert new_meters(later).meters.tolerance_per_mille == 10


@pytest.mark.slow
def test_a_hub_of_version_9_gets_only_the_default_share(tmp_path, monkeypatch):
    monkeypatch.setattr(exchange, "NEWEST_VERSION", 9)
    founded(tmp_path)
    assert Founding(tmp_path, **LATER, tie_meters={}).prepare_all().amend("alpha", "--dry-run").code == 0
    later = Founding(tmp_path, **LATER, tie_meters={"tolerance_per_mille": 25}).prepare_all()
    refused = later.amend("alpha", "--dry-run")
    assert refused.code != 0
    assert "tolerance_per_mille: needs protocol version 10; upgrade the hub first" in refused.err


@pytest.mark.slow
@pytest.mark.parametrize("market", [{}, {"tie_meters": {}}])
def test_prepare_proposes_tie_meters_unless_the_terms_have_them(tmp_path, market):
    out = Founding(tmp_path, **market).prepare("alpha").out
    assert ("in north, alpha registers LINE.injected and LINE.withdrawn for tie-" in out) == (not market)


@pytest.mark.slow
def test_init_names_the_ends_that_each_operator_would_meter(tmp_path):
    out = gridaccord("init", EXAMPLE / "consortium.yaml", "-o", tmp_path / "out").out
    assert "Add `tie_meters: {}` to `intervals`" in out
    assert "in coast, alpha registers LINE.injected" in out
    assert "in valley, beta registers LINE.injected" in out
