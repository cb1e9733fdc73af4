"""The verification computes money independently: it equals the run to the micro-unit, and finds wrong formulas."""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from coordinator.escrow.protocol.netting import MeterRule, MeterRules
from coordinator.interval.chain.exchange_before_v10 import amounts_due
from coordinator.interval.chain.hub_ties import TieRules
from coordinator.interval.chain.region_records import Position
from coordinator.interval.chain.sheets import formula as sheet_formula
from coordinator.interval.chain.totals_before_v10 import Exchange
from coordinator.interval.conduct.suspects import Bearer, Substitute, Suspect, SuspectRules, Suspects
from coordinator.interval.metering import energy
from coordinator.interval.metering.energy import Register, metered
from coordinator.interval.metering.suspicion import Suspicion, estimated
from coordinator.interval.statements import schedules
from coordinator.interval.statements.changes import TieLine
from coordinator.interval.statements.decisions import TieSchedule
from coordinator.interval.statements.schedules import Metered, credit, worth_micro
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling import congestion_rent
from coordinator.market.coupling.congestion_rent import settle
from gridaccord.verification.bill_rules import Street, billed_wh, credit_micro, energy_wh, metering_points
from gridaccord.verification.exchange_before_v10 import exchange_micro
from gridaccord.verification.money import MoneyChecks
from gridaccord.verification.transfer_rules import transfers_micro
from gridaccord.verification.verdict import Check
from tests.coordinator.market.test_coupling_equals_central import feasible
from tests.gridaccord.results.run_folders import RunMaker
from tests.support.coupling import couple, open_session
from tests.support.random_grids import Recipe, make_market, recipes
from tests.support.run_records import read_run


@pytest.fixture(scope="module")
def checks_of_a_wrong_run(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, Check]:
    """Return the checks of an hour whose validators all compute money by wrong formulas."""
    with pytest.MonkeyPatch.context() as patch:
        # credit: rounds down, and not half to even.
        patch.setattr(schedules, "divide_half_even", lambda amount, unit: amount // unit)
        # metered: only half of the schedule replaces a silent meter.
        patch.setattr(energy, "scheduled_wh", lambda power_w, duration_s, *_: power_w * duration_s // 7200)
        # settled: a deviation costs twice the price.
        patch.setattr(sheet_formula, "worth_micro", lambda energy_wh, price: worth_micro(energy_wh, 2 * price))
        # settle: compensations for loop flows go to the wrong regions.
        loop_flows = congestion_rent._loop_flow_exact
        patch.setattr(congestion_rent, "_loop_flow_exact", lambda *agreed: loop_flows(*agreed)[::-1])
        maker = RunMaker.of(1)
        maker.couple(0)
        checks = MoneyChecks(read_run(maker.write(tmp_path_factory.mktemp("wrong") / "run")))
        checks.run()
    return {check.name: check for check in checks.checks}


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("formula", "check", "element"),
    [
        ("credit", "bills", "load-101"),
        ("metered", "metered_energy", "load-101"),
        ("settled", "sheets", "amount for electricity"),
        ("settle", "transfers", "transfer"),
    ],
)
def test_a_check_fails_where_the_run_computes_by_a_wrong_formula(
    checks_of_a_wrong_run: Mapping[str, Check], formula: str, check: str, element: str
) -> None:
    found = checks_of_a_wrong_run[check]
    assert element in {failure.element for failure in found.failures}, f"a wrong {formula} passes"


HOUR = Interval(0, 3600)
WATTS = st.integers(-(10**10), 10**10)
PRICES = st.integers(-(2**50), 2**50)
ENERGIES_WH = st.none() | WATTS | st.sampled_from([7, -7, 2**40, 2**40 + 1, -(2**62)])
"""Some values exceed the energy of any resource or tie-line in an hour."""


@pytest.mark.slow
@given(power_w=WATTS, points=st.lists(ENERGIES_WH, max_size=5), duration_s=st.sampled_from([60, 900, 3600]))
def test_the_energy_of_a_resource_equals_that_of_the_validators(
    power_w: int, points: list[int | None], duration_s: int
) -> None:
    meters = {"load": [(Register(f"m{number}", 1),) for number in range(len(points))]}
    grown_wh = {f"m{number}": shown for number, shown in enumerate(points) if shown is not None}
    for distrust in (0, 333):
        positions = {"load": Position(power_w, 0, "alice", distrust_per_mille=distrust)}
        (row,) = metered(grown_wh, meters, Interval(0, duration_s), positions)
        assert energy_wh(points, power_w, duration_s, distrust) == row.energy_wh


@pytest.mark.slow
@given(
    shown=st.lists(st.none() | st.integers(0, 10**6), min_size=1, max_size=4),
    check_wh=st.dictionaries(st.integers(0, 3), st.integers(0, 10**6), max_size=2),
    missing=st.dictionaries(st.integers(0, 3), st.integers(0, 10**6), max_size=3),
    feeder=st.tuples(st.none() | st.integers(0, 10**7), st.booleans()),
    rules=st.tuples(st.integers(0, 100), st.sampled_from(Substitute), st.sampled_from(Bearer)),
)
def test_the_energy_of_suspects_equals_that_of_the_validators(
    shown: list[int | None],
    check_wh: dict[int, int],
    missing: dict[int, int],
    feeder: tuple[int | None, bool],
    rules: tuple[int, Substitute, Bearer],
) -> None:
    """Each meter belongs to a resource of its own, whose schedule is 0."""
    names = [f"street.{number}" for number in range(len(shown))]
    checks = {names[number]: wh for number, wh in check_wh.items() if number < len(names)}
    suspected = {names[number]: share for number, share in missing.items() if number < len(names)}
    agreed = SuspectRules(1, 1, *rules, ())
    feeder_wh, is_short = feeder
    assume(suspected or is_short)
    shares = {name: Fraction(share, 1000) for name, share in suspected.items()}
    street = Street(feeder_wh, dict(zip(names, shown, strict=True)), checks, shares, is_short)

    read = {**street.shown_wh, "street.feeder": feeder_wh, **{f"{name}.check": wh for name, wh in checks.items()}}
    rows = [Suspect(name, share) for name, share in (suspected | ({"street.feeder": 1} if is_short else {})).items()]
    meters = {name: [(Register(name, -1),)] for name in names}
    found = estimated(
        {name: wh for name, wh in read.items() if wh is not None},
        meters,
        HOUR,
        {name: Position(0, 0, "alice") for name in names},
        {"street.feeder": names},
        Suspicion(Suspects(tuple(rows)), agreed, frozenset(checks)),
    )
    assert {row.resource: -row.energy_wh for row in found} == {
        name: wh or 0 for name, wh in billed_wh(street, agreed).items()
    }


@pytest.mark.slow
@given(power_w=WATTS, metered_wh=WATTS, duration_s=st.sampled_from([60, 900, 3600]), lmp=PRICES, spread=PRICES.map(abs))
def test_a_credit_equals_that_of_the_chain(
    power_w: int, metered_wh: int, duration_s: int, lmp: int, spread: int
) -> None:
    own = credit_micro(power_w, metered_wh, duration_s, lmp, spread)
    assert own == credit(power_w, lmp, metered_wh, duration_s, spread)


@pytest.mark.slow
@given(
    rule=st.sampled_from(MeterRule),
    flow_w=WATTS,
    price=PRICES,
    into=st.tuples(ENERGIES_WH, ENERGIES_WH),
    tolerance_wh=st.sampled_from([0, 10**9]),
    uncovered=st.sampled_from([(), (), ("A",), ("C",)]),
)
def test_metered_exchange_equals_the_amounts_of_the_hub(
    rule: MeterRule,
    flow_w: int,
    price: int,
    into: tuple[int | None, int | None],
    tolerance_wh: int,
    uncovered: tuple[str, ...],
) -> None:
    rules = TieRules((TieLine("tie-1", "A", "B", 2**40),), MeterRules(tolerance_wh, rule), 1)
    stated = {name: [Metered("tie-1", shown)] for name, shown in zip("AB", into, strict=True) if shown is not None}
    due = amounts_due(rules, Exchange(HOUR, (TieSchedule(flow_w, price),)), stated, "ABC", uncovered)
    own = exchange_micro(rules, {"tie-1": (flow_w, price)}, stated, uncovered, HOUR.duration_s)
    assert tuple(own[name] for name in "ABC") == due


@pytest.mark.heavy
@given(recipes(most_buses=12))
@settings(max_examples=25)
def test_transfers_between_regions_equal_those_of_the_hub(recipe: Recipe) -> None:
    market = make_market(recipe)
    assume(feasible(market))
    session = open_session(market)
    outcome = couple(session, market).outcome.public
    agreed = settle(session.public, outcome, 900)
    regions, owners = transfers_micro(session.public, outcome, (), 900)
    assert [regions[transfer.region] for transfer in agreed.transfers] == [item.total for item in agreed.transfers]
    assert dict(owners) == agreed.link_receipts


def test_names_of_registers_determine_their_resource_and_metering_point() -> None:
    names = ("load.injected", "load.withdrawn", "load.injected.h1", "a.injected.injected", "load", "load.injected.a.b")
    owners = {"load": "alice", "a.injected": "alice"}
    assert metering_points(dict.fromkeys(names, "alice"), owners) == {
        "load": [{"load.injected": 1, "load.withdrawn": -1}, {"load.injected.h1": 1}],
        "a.injected": [{"a.injected.injected": 1}],
    }
    assert metering_points(dict.fromkeys(names, "bob"), owners) == {}


@pytest.mark.parametrize(("outer_wh", "silent", "billed"), [(400, [], 400), (450, [], 450), (900, ["shop"], 400)])
def test_the_estimates_of_an_inner_and_an_outer_feeder_add_up(outer_wh: int, silent: list[str], billed: int) -> None:
    """Beside a silent meter, the suspect pays its usual missing share, and pays it only once."""
    rules = SuspectRules(1, 1, 0, Substitute.FEEDER, Bearer.EVERYONE, ())
    found = estimated(
        {"house": 300, "town.street.feeder": 400, "town.feeder": outer_wh},
        {"load": [(Register("house", -1),)]},
        HOUR,
        {"load": Position(0, 0, "alice")},
        {"town.feeder": ["house", *silent], "town.street.feeder": ["house"]},
        Suspicion(Suspects((Suspect("house", 333),)), rules, frozenset()),
    )
    assert found == [Metered("load", -billed, substituted=True, estimated_wh=billed - 300)]


@pytest.mark.parametrize(("power_w", "billed_wh"), [(-1000, -30 - 7), (0, -30 - 7), (1000, 500 - 30 - 7)])
def test_a_point_without_its_injection_keeps_its_withdrawal(power_w: int, billed_wh: int) -> None:
    points = [(Register("a.injected", 1), Register("a.withdrawn", -1)), (Register("b.withdrawn", -1),)]
    shown_wh, positions = {"a.withdrawn": 30, "b.withdrawn": 7}, {"r": Position(power_w, 0, "bob")}
    (row,) = metered(shown_wh, {"r": points}, Interval(0, 3600), positions)
    assert row.substituted
    assert row.energy_wh == energy_wh([None, -7], power_w, 3600, withdrawals_wh=[30]) == billed_wh
