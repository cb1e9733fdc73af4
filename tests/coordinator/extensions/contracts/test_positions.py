"""A contract that replaces the market's price also replaces the price of day-ahead positions."""

from dataclasses import replace

import pytest

from coordinator.extensions.contracts.chain import RegionContracts, id_of
from coordinator.extensions.contracts.pays import compile_pays
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.extensions.day_ahead.books import MODELS
from coordinator.extensions.day_ahead.module import DAY_AHEAD
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.machine.versions import NEWEST_VERSION, Rule
from coordinator.settings.contract_file import ContractTerms
from gridaccord.audit.errors import RunError
from gridaccord.cli.accounts.contract import _granted, _tried
from gridaccord.report.contracts import contract_notices
from tests.coordinator.extensions.contracts.economy_support import MODULES, Region, history_of, objections
from tests.coordinator.extensions.day_ahead.test_positions import DAY, OWNERS, M, run, submitted
from tests.coordinator.extensions.day_ahead.test_positions import planned as planned
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import region, state
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow
TARIFF = "billed + withdrawn_wh * rate"


def contract(pays, *resources, percent=100, **keys):
    """Return terms with a rate of 60 EUR/MWh. Bob owns the load, and pays Alice, who owns the units."""
    formula, values, *_ = compile_pays(pays, (("rate", "60 EUR/MWh"),), "EUR")
    return Terms("deal", "bob", "alice", resources, DAY.start_s, DAY.end_s, formula, values, percent * 10_000, **keys)


def after_first_interval(planned, *contracts, version=NEWEST_VERSION, duration_s=3600, has_lapsed=False, oil_mw=0):
    """A day ahead, the load buys 95 MW at 50, gas sells 30, and oil 5. They then have 100, 40 and 0 MW at 70."""
    resources = [{"name": name, "bus": "south", "owner": owner, "kind": "any"} for name, owner in OWNERS.items()]
    market = region(operator="carol", resources=resources, duration_s=duration_s, horizon=20)
    sections = {**Region().chain.sections, **market.sections, "day_ahead": {}}
    sections["contracts"] = sections["contracts"] | {"agreed": [Contracts(contracts).encode().hex()]}
    chain = IntervalChain(modules=(*MODULES, DAY_AHEAD), name="A", sections=sections, version=version)
    if version < Rule.PRICING_RUN.since:
        # Such a chain takes no result that has needed the pricing run.
        terms = replace(planned.priced.terms, most_miss_w=0)
        planned = replace(planned, priced=replace(planned.priced, terms=terms))
    for name, models in planned.models.singles().items():
        assert chain.block((MODELS, models.encode()), signer=OWNERS[name]) == [""]
    assert submitted(chain, planned) == ""
    digest = bytes(32) if has_lapsed else planned.priced.terms.digest
    run(chain, replace(DAY, duration_s=duration_s), (-100, 40, oil_mw), 70, 0, digest)
    return chain


def paid(chain, terms):
    assert objections(history_of(chain)) == []
    return sum(amount for _, amount in RegionContracts.of(chain.state.view).payments(id_of(terms))) / M


def tried(chain, pays, resource):
    keys = {"name": "trial", "payer": "bob", "payee": "alice", "resources": [resource], "covers_percent": 100}
    keys |= {"begins": "2035-01-01T00:00:00Z", "ends": "2036-01-01T00:00:00Z", "currency": "EUR"}
    written = ContractTerms.model_validate(keys | {"pays": pays, "values": {"rate": "60 EUR/MWh"}})
    return _tried(written, [chain.state.view])[1]


LOAD_BILL = 95 * 50 + 5 * 70
GAS_BILL = 30 * 50 + 10 * 70


@pytest.mark.parametrize("parts", [1, 2])
def test_each_contract_replaces_both_prices_as_far_as_it_covers_them(planned, parts):
    due = {
        contract(TARIFF, "load-south", percent=50): (100 * 60 - LOAD_BILL) / 2,
        contract(TARIFF, "load-south", percent=0): 100 * 60 - LOAD_BILL,
        contract("billed + withdrawn_wh * (price + rate)", "load-south", percent=25): 100 * 60 / 4,
        contract("billed + withdrawn_wh * min(price, rate)", "load-south", percent=25): 5 * (60 - 70) / 4,
        contract("injected_wh * (rate - bus_price)", "unit-gas", percent=50, bus="south"): (40 * 60 - GAS_BILL) / 2,
        contract("injected_wh * (rate - mean_price)", "unit-gas", percent=50): (40 * 60 - GAS_BILL) / 2,
        contract("injected_wh * (rate - price)", "unit-oil"): 5 * (70 - 50),
        contract("injected_wh * (rate - price)", "unit-gas", percent=0): 40 * (60 - 70),
    }
    chain = after_first_interval(planned, *due, duration_s=3600 // parts)
    assert [paid(chain, terms) * parts for terms in due] == [*due.values()]
    assert not [*contract_notices(history_of(chain))]


def test_a_community_covers_only_the_shared_part_of_positions(planned):
    pays = TEMPLATES["community"].pays.replace("shared_price", "rate")
    members = contract(pays, "load-south", "unit-gas"), contract(pays, "unit-gas", "load-south")
    chain = after_first_interval(planned, *members)
    assert [paid(chain, terms) for terms in members] == [40 * 60 - GAS_BILL, GAS_BILL - 40 * 60]


def test_two_sales_of_one_plant_cover_its_position_once_on_the_chain_and_in_a_trial(planned):
    pays = TEMPLATES["peer_to_peer"].pays.replace("strike", "rate")
    sales = [replace(contract(pays, "unit-gas", "load-south"), name=name) for name in ("first", "second")]
    chain = after_first_interval(planned, *sales)
    whole = 40 * 60 - GAS_BILL
    assert [paid(chain, terms) for terms in sales] == [whole / 2, whole / 2]
    keys = {"name": "trial", "payer": "bob", "payee": "alice", "resources": sales[0].resources, "covers_percent": 100}
    keys |= {"ends": "2040-01-01T00:00Z", "currency": "EUR", "pays": pays, "values": {"rate": "60 EUR/MWh"}}
    views = [chain.state.view]
    for years, amounts in (((2035, 2035), [whole / 2, whole / 2]), ((2036, 2035), [0, whole])):
        written = [ContractTerms.model_validate(keys | {"begins": f"{year}-01-01T00:00Z"}) for year in years]
        trials = [_tried(terms, views, grants) for terms, grants in zip(written, _granted(written, views), strict=True)]
        assert [rows[0][1] / M for _, rows, _ in trials] == amounts


def test_a_corrected_bill_and_a_trial_keep_the_fixed_price(planned):
    tariff = contract(TARIFF, "load-south")
    chain = after_first_interval(planned, tariff)
    first = planned.intervals[0]
    assert state(chain, Topic(first, Step.METERED, 0, 2), Bill(1, (Metered("load-south", -90 * M),)).encode()) == ""
    assert paid(chain, tariff) == 90 * 60 - (95 * 50 - 5 * 70) == 1000
    assert tried(chain, TARIFF, "load-south") == [(first, 1000 * M)]


def test_positions_add_nothing_if_they_lapse(planned):
    tariff = contract(TARIFF, "load-south")
    assert paid(after_first_interval(planned, tariff, has_lapsed=True), tariff) == 100 * (60 - 70)


def test_a_contract_for_difference_takes_the_day_ahead_price_only_for_sold_energy(planned):
    terms = contract(TEMPLATES["difference"].pays.replace("strike", "rate"), "unit-gas")
    # Gas offers 140 MW in real time.
    assert paid(after_first_interval(planned, terms), terms) == 30 * (60 - 50) + 110 * (60 - 70)


def test_a_formula_may_divide_by_an_energy_that_the_positions_lack(planned):
    """Oil has sold 5 MW, but withdraws 2 MW. No unit has bought anything a day ahead."""
    oil_bill = 5 * 50 - 7 * 70
    unguarded = TEMPLATES["community"].pays.replace("shared_price", "rate").partition(" : ")[2]
    due = {
        contract(f"{TARIFF} * withdrawn_wh / group_withdrawn_wh", "unit-oil", percent=0): oil_bill + 2 * 60,
        contract(f"{TARIFF} * withdrawn_wh / withdrawn_wh", "unit-oil", percent=30): (oil_bill + 2 * 60) * 0.3,
        contract(unguarded, "unit-gas", "unit-oil"): -2 * (60 - 70),
    }
    chain = after_first_interval(planned, *due, oil_mw=-2)
    assert [paid(chain, terms) for terms in due] == pytest.approx([*due.values()], abs=1e-5)


def test_a_formula_without_a_value_for_the_positions_ends_its_contract(planned):
    pays = "injected_wh * rate - billed * (1 + injected_wh / withdrawn_wh)"
    unbounded = contract(pays, "unit-oil")
    tariff = contract(TARIFF, "load-south")
    undefined = replace(tariff, formula=f"{tariff.formula} + 1 / (price - 50000000)")
    chain = after_first_interval(planned, unbounded, undefined, oil_mw=-2)
    for terms in (unbounded, undefined):
        assert (paid(chain, terms), RegionContracts.of(chain.state.view).find(id_of(terms)).problem) == (0, "formula")
    with pytest.raises(RunError, match="day-ahead positions: it divides by an energy of 0"):
        tried(chain, pays, "unit-oil")


def test_an_earlier_chain_names_the_gain_that_it_leaves_with_the_owner(planned):
    tariff = contract(TARIFF, "load-south", percent=50)
    chain = after_first_interval(planned, tariff, version=5)
    assert paid(chain, tariff) == 50 * (60 - 70)
    warning = raised("position-outside-contract", [notice.text for notice in contract_notices(history_of(chain))])
    assert warning.startswith("beside the price of contract deal, its meters gain 950.00")
