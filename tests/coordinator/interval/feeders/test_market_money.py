"""What a parent pays or charges a feeder reaches the feeder's chain. All energy costs 40 micro-units per Wh."""

from itertools import permutations

import pytest

from coordinator.extensions.treasury.bank import BANK_PAYMENT, ISSUER, BankPayment
from coordinator.interval.chain.region import parent_bills
from coordinator.interval.chain.region.books import Paid
from coordinator.interval.chain.region.charges import Reason, charges, share
from coordinator.interval.chain.region.feeder_accounts import MISMATCH_EVENT
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT, feeder_mail, parent_mail
from coordinator.interval.chain.region.recovery import RECOVERED_EVENT
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.shipments import BATCH_MAX
from coordinator.interval.statements.topics import Step, Topic
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import hour
from tests.coordinator.interval.feeders.chains import COLLATERAL, Chains


def awaited_micro(chains, name):
    """Return the money from the parent that a feeder's neutral account has not counted as income yet."""
    entries = chains.of(name).records.items(parent_bills.AWAITED_KEY)
    return sum(parent_bills.Awaited.decode(value).difference for _, value in entries)


def lines(chains, name, reason, number=1):
    return {owner: line.amount for owner, line in charges(chains.of(name), reason, hour(number)).items()}


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
@pytest.mark.parametrize("sign", [1, -1], ids=["export", "import"])
def test_the_order_of_the_bills_makes_no_deficit(order, sign):
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    steps = (
        lambda: chains.bill("B", 1, town=500 * sign, unit=-500 * sign),
        lambda: chains.bill("town", 1, unit=800 * sign, bob=-300 * sign),
        lambda: chains.carry_down("town"),
    )
    for number in (*order, 2):
        steps[number]()
        assert (chains.earned("town"), chains.mismatches()) == (0, [0, 0, 0])
        assert not chains.events("town", RECOVERED_EVENT)
    held = [chains.held("town", owner) for owner in ("alice", "bob", PARENT_ACCOUNT, "neutral")]
    assert held == [32_000 * sign, -12_000 * sign, -20_000 * sign, 0]
    assert chains.held("B", "feeder-town") == 20_000 * sign


def test_energy_that_only_the_tie_line_shows_is_a_deficit_until_a_correction():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("town", 1, bob=-300)
    assert awaited_micro(chains, "town") == 12_000
    chains.bill("B", 1, town=-400, unit=400)
    chains.carry_all()
    assert (lines(chains, "town", Reason.DEFICIT), chains.held("town", "neutral")) == ({"bob": -4000}, 0)
    chains.bill("B", 1, 2, town=-300, unit=300)
    chains.carry_all()
    assert (chains.held("town", "bob"), chains.held("town", "neutral")) == (-12_000, 0)
    assert awaited_micro(chains, "town") == 0


@pytest.mark.parametrize("silent", ["town", "B"])
def test_a_bill_that_covers_a_missed_interval_makes_no_deficit(silent):
    chains = Chains()
    rows = {"B": lambda wh: {"town": -wh, "unit": wh}, "town": lambda wh: {"bob": -wh}}
    for number, names in enumerate((("B", "town"), {"B", "town"} - {silent}, ("B", "town")), start=1):
        chains.schedule_down(number, *names)
        for name in names:
            chains.bill(name, number, **rows[name](200 if (number, name) == (3, silent) else 100))
            chains.carry_all()
            assert chains.earned("town") == 0
    assert (chains.held("town", "bob"), chains.held("town", "neutral")) == (-12_000, 0)
    assert not chains.events("town", RECOVERED_EVENT)


def bill_three_levels(chains):
    chains.schedule("A", 1, transfer=900, loss_surplus=900)
    chains.schedule_down(1, "village", "lane")
    # The village withdraws 600 of the 900 Wh in A. Its own demand is 800 Wh, and a quarter of that is the lane's.
    chains.bill("A", 1, village=-600, bob=-300, unit=900)
    chains.carry_all()
    chains.bill("lane", 1, bob=-150, carol=-50)
    chains.bill("village", 1, lane=-200, bob=-600, unit=200)
    chains.carry_all()


def test_shared_sums_reach_the_gross_demand_of_each_level_and_follow_corrections():
    chains = Chains()
    bill_three_levels(chains)
    assert lines(chains, "A", Reason.LOSS_REFUND) == {"bob": 245, "feeder-village": 655}
    assert lines(chains, "village", Reason.LOSS_REFUND) == {"bob": 491, "feeder-lane": 164}
    # The lane's own unit supplies 400 Wh more, which no tie-line's meter sees. Each of the 1,500 Wh now gets 0.6.
    chains.bill("lane", 1, 2, bob=-550, carol=-50, unit=400)
    chains.carry_all()
    assert lines(chains, "A", Reason.LOSS_REFUND) == {"bob": 180, "feeder-village": 720}
    assert lines(chains, "village", Reason.LOSS_REFUND) == {"bob": 360, "feeder-lane": 360}
    assert lines(chains, "lane", Reason.LOSS_REFUND) == {"bob": 330, "carol": 30}
    assert [chains.earned(name) for name in ("village", "lane")] == [0, 0]


def test_a_bill_that_follows_the_schedule_needs_no_letter():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    assert chains.carry_up("town")
    assert not chains.carry_down("town")
    chains.bill("town", 1)
    assert not chains.carry_up("town")


@pytest.mark.parametrize("older", ["A", "village"])
def test_a_feeder_counts_with_its_meter_unless_both_chains_have_version_10(older):
    chains = Chains(versions={older: 9})
    bill_three_levels(chains)
    assert lines(chains, "village", Reason.LOSS_REFUND) == {"bob": 450, "feeder-lane": 150}
    assert lines(chains, "lane", Reason.LOSS_REFUND) == {"bob": 112, "carol": 38}
    chains.bill("lane", 1, 2, bob=-100, carol=-100)
    assert lines(chains, "lane", Reason.LOSS_REFUND) == {"bob": 75, "carol": 75}
    assert [chains.earned(name) for name in ("village", "lane")] == [0, 0]


def test_a_days_uplift_goes_by_the_energy_of_the_whole_day():
    chains = Chains()
    uplift = Reason.SHARE_OF_SIDE_PAYMENTS
    for number, payer in enumerate(("bob", "carol"), start=1):
        chains.schedule_down(number, "B", "town")
        chains.bill("B", number, town=-100 * number, unit=100 * number)
        chains.bill("town", number, **{payer: -100 * number})
    with chains.edited("B") as books:
        share(books, uplift, hour(2), {"feeder-town": 300}, -900, from_s=hour(1).start_s)
        feeder_mail(books, "town").send_shipments()
    chains.carry_all()
    assert lines(chains, "town", uplift, 2) == {"bob": -300, "carol": -600}
    chains.bill("town", 1, 2, bob=0, carol=-100)
    assert lines(chains, "town", uplift, 2) == {"carol": -900}


@pytest.mark.parametrize(
    ("unit_wh", "expected"),
    [(-290, {"alice": -870, "bob": -30}), (5, {"bob": -900})],
    ids=["the unit withdraws", "the unit injects"],
)
def test_demand_bears_no_uplift_for_what_a_feeder_imports_beyond_it(unit_wh, expected):
    chains = Chains()
    uplift = Reason.SHARE_OF_SIDE_PAYMENTS
    chains.schedule_down(1, "B", "town")
    chains.bill("B", 1, town=unit_wh - 10, unit=10 - unit_wh)
    chains.bill("town", 1, unit=unit_wh, bob=-10)
    with chains.edited("B") as books:
        share(books, uplift, hour(1), {"feeder-town": 10 - unit_wh}, -900)
        feeder_mail(books, "town").send_shipments()
    chains.carry_all()
    assert lines(chains, "town", uplift) == expected


def test_a_small_load_does_not_bear_the_parents_deficit_for_an_exporting_feeder():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("town", 1, unit=390, bob=-10)
    chains.bill("B", 1, town=380)
    chains.carry_all()
    assert lines(chains, "town", Reason.DEFICIT_OF_PARENT) == {"alice": -38 * 390, "bob": -38 * 10}


def test_a_feeder_without_demand_shares_its_parents_deficit_by_all_energy():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("town", 1, unit=300, bob=100)
    chains.bill("B", 1, town=400)
    chains.carry_all()
    assert lines(chains, "town", Reason.DEFICIT_OF_PARENT) == {"alice": -12_000, "bob": -4000}
    assert chains.held("town", "neutral") == 0


@pytest.mark.parametrize(("unit_wh", "expected"), [(410, {"alice": -16_000}), (5, {"bob": round(-4000 * 5 / 110)})])
def test_the_money_of_a_position_goes_to_the_side_that_causes_it(unit_wh, expected, monkeypatch):
    """These chains have no day-ahead market, so the parent's deficit stands in for a position."""
    monkeypatch.setitem(parent_bills._PASSED_ON_AS, Reason.DEFICIT, Reason.POSITIONS)
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("town", 1, unit=unit_wh, bob=-10)
    chains.bill("B", 1, town=unit_wh - 10, unit=105 * (unit_wh < 10))
    chains.carry_all()
    assert lines(chains, "town", Reason.POSITIONS) == expected


def test_a_silent_feeder_is_billed_and_catches_up_over_several_letters():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    for version in range(1, BATCH_MAX + 3):
        chains.bill("B", 1, version, town=-version, unit=version)
    chains.carry_all()
    assert chains.held("town", PARENT_ACCOUNT) == 40 * (BATCH_MAX + 2)
    assert feeder_mail(chains.of("B"), "town").channel.waiting == 2


def test_beyond_its_collateral_a_feeder_owes_its_bills_and_cannot_bid_until_a_bank_payment():
    def refusal(number):
        chains.sign("town", Topic(hour(number), Step.GATE), b"")
        chains.sign("town", Topic(hour(number), Step.CURVE), Curve(-5, ()).encode())
        chains.carry_all()
        return parent_mail(chains.of("town")).read.refusal

    chains = Chains()
    chains.schedule_down(1, "B", "town")
    chains.bill("B", 1, town=-300_000, unit=300_000)
    chains.bill("town", 1, bob=-300_000)
    assert chains.of("B").owed("feeder-town") == COLLATERAL - 12_000_000
    assert refusal(2) == "no_collateral"
    paid = BankPayment("feeder-town", ISSUER, "January", "EUR", 12_000_000)
    assert chains.chains["B"].block((BANK_PAYMENT, paid.encode())) == [""]
    assert refusal(3) == ""
    assert [chains.held("town", owner) for owner in (PARENT_ACCOUNT, "neutral", "bob")] == [0, 0, -12_000_000]


def test_a_feeder_confirms_a_payout_up_to_its_claim():
    def confirm(amount, signer="carol"):
        payment = BankPayment(PARENT_ACCOUNT, ISSUER, "January", "EUR", amount)
        return chains.chains["town"].block((BANK_PAYMENT, payment.encode()), signer=signer)[0]

    chains = Chains()
    deposit = pb.Transfer(to="feeder-town", asset="EUR", amount=700).SerializeToString()
    assert chains.chains["B"].block(("transfer", deposit), signer="alice") == [""]
    chains.carry_all()
    assert [confirm(701), confirm(500, "bob"), confirm(500)] == ["no_collateral", "not_payee", ""]
    chains.carry_all()
    assert (chains.held("B", "feeder-town"), chains.held("town", PARENT_ACCOUNT)) == (200, -200)
    assert chains.held("B", "neutral") == chains.held("town", "neutral") == 0


def test_a_feeder_that_has_dropped_confirmed_bills_books_their_sum_and_says_so():
    chains = Chains()
    chains.schedule_down(1, "B", "town")
    before = chains.chains["town"].state
    chains.bill("B", 1, town=-100, unit=100)
    chains.carry_down("town")
    chains.schedule("town", 2)
    chains.carry_all()
    chains.drop_blocks("town", before)
    assert chains.mismatches() == [0, 0, -4000]
    chains.schedule("B", 2)
    chains.carry_all()
    assert [Paid.decode(payload).amount for payload in chains.events("town", MISMATCH_EVENT)] == [-4000]
    assert chains.held("town", "neutral") == chains.earned("town") == -4000
