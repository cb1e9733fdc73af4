"""Contracts on a market's bills see import and export apart, in the hour in which they flowed. Energy costs 50/MWh."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import CONTRACTS, RegionContracts, id_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Contracts, Offset, Terms
from coordinator.interval.statements.schedules import Bill, Flows, Metered
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.accounts import balance
from gridaccord.audit.run_ledgers import chain_file
from gridaccord.results.region_history import read_region_history
from gridaccord.retail.meter_imports.own_meters import OwnMeters
from gridaccord.verification.contract_rules import due_micro, settled_intervals
from tests.coordinator.extensions.contracts.economy_support import Region, hour
from tests.gridaccord.retail.meter_imports import utility
from tests.gridaccord.retail.meter_imports.utility import START_S, Utility

pytestmark = pytest.mark.slow
AT_FOUR = (Offset(0, 4 * 3600 - START_S % 86_400),)
NIGHT = "billed + withdrawn_wh * (hour >= 7 ? 400 : 200) + 2400000 * duration_s / day_s"
ROOF = "billed + withdrawn_wh * 300 - injected_wh * 80"


class Supplied(Utility):
    """Bob's load has a contract with Alice. The first hour begins at four o'clock. Carol operates the grid."""

    def five_hours(self, taken_wh, given_wh=0):
        """The second and third hour have no market."""
        for number in range(5):
            self.interval(has_schedule=number not in (1, 2))
        self.load_file("load.withdrawn", "interval", dict(enumerate(taken_wh, 1)))
        if given_wh:
            self.load_file("load.injected", "interval", dict.fromkeys(range(1, 6), given_wh))

    def cost(self):
        """Return what Bob has paid in all. The independent check must find the same payments."""
        assert self.finding() is None
        history = read_region_history(chain_file(self.path))
        settled, paid = settled_intervals(history), RegionContracts.of(history.view).payments(id_of(self.terms))
        assert sum(due_micro(self.terms, history, settled, one, ()) for one in settled) == sum(dict(paid).values())
        return -balance(self.chain.state.view, "bob", "EUR")


@pytest.fixture
def supplied(tmp_path, monkeypatch, request):
    region = utility.region

    def make(formula, values=(), hours=(0, 99), **options):
        terms = Terms("tariff", "bob", "alice", ("load",), *(START_S + 3600 * one for one in hours), formula, values)
        terms = replace(terms, offsets=AT_FOUR)

        def with_contract(**changes):
            model = region(operator="carol", **changes)
            section = {"grace_s": 0, "payments_per_block": 99, "agreed": [Contracts((terms,)).encode().hex()]}
            model.modules, model.sections = (*model.modules, CONTRACTS), {**model.sections, "contracts": section}
            return model

        monkeypatch.setattr(utility, "region", with_contract)
        site = Supplied(tmp_path, monkeypatch, length_s=3600, offer_w=1000, **options)
        request.addfinalizer(site.close)
        site.terms = terms
        return site

    return make


@pytest.mark.heavy(keep=["hours2-3-2500000"])
@pytest.mark.parametrize(
    ("hours", "version", "cost"),
    [((0, 99), 3, 3_300_000), ((0, 99), 2, 3_900_000), ((2, 99), 3, 2_500_000), ((0, 2), 3, 1_300_000)],
)
def test_hours_without_a_market_keep_their_price_and_standing_charge(supplied, hours, version, cost):
    site = supplied(NIGHT, hours=hours, version=version)
    site.five_hours([2000] * 5)
    assert site.cost() == cost


def test_import_and_export_do_not_cancel(supplied):
    site = supplied(ROOF)
    site.five_hours([1000] * 5, 1000)
    assert site.cost() == 1_100_000


def test_a_correction_that_only_moves_energy_between_hours_changes_the_payment(supplied):
    site = supplied(NIGHT)
    site.five_hours([2000] * 5)
    site.load_file("load.withdrawn", "interval", {3: 3000, 4: 1000}, "--replace")
    assert site.cost() == 3_100_000


def test_a_block_tariff_counts_all_that_was_withdrawn(supplied):
    values = ("first_price", 100 * 10**6), ("first_wh", 2500), ("further_price", 200 * 10**6)
    site = supplied(TEMPLATES["block_tariff"].formula, values)
    site.five_hours([1000] * 5, 400)
    assert site.cost() == 2500 * 100 + 2500 * 200 - 2000 * 50


def test_the_grid_operator_delivers_the_readings_of_a_household(supplied):
    site = supplied("0")
    site.organization, block = "carol", site.block
    site.own = OwnMeters(site.own.ledger, site, site.own.state)
    site.interval()
    site.interval()
    site.block = lambda *requests, **options: block(*requests, **options, signer="carol")
    site.load_file("load.withdrawn", "register", {0: 100_000, 1: 101_000, 2: 103_000})
    assert (site.billed_wh(), site.cost()) == ([1000, 2000], 3000 * 50)


@pytest.mark.parametrize(
    ("version", "parts", "code"),
    [(3, ((2, 7),), ""), (3, ((2, 8),), "malformed"), (3, ((0, 0), (2, 7)), "malformed")],
)
def test_flows_must_add_up_to_the_bill(version, parts, code):
    region = Region(version=version)
    region.clear(hour(1))
    bill = Bill(1, (Metered("load", -5),), Flows(3600, (("load", parts),)).encode())
    assert region.state(Topic(hour(1), Step.METERED, 0, 1), bill.encode()) == code
