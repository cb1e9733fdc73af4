"""The law of the liar: whatever one region declares, the hub goes on, and no honest region loses more than a bound.

    loss <= (deviation + estimates + metered deviations) * (own price + margin) + rent

The loss is the worth of the region's deviation at its own price, less what it receives beyond its transfer. Energies
and prices count without their signs. The margin is the range of the prices at its own ends, plus half of that at all
borders, plus twice that for each group above the region. Without coupling, it is at least the cap on offers.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.region import INTERVAL_REGION, RegionIntervals
from coordinator.interval.chain.sheets import lines as sheet_lines
from coordinator.interval.chain.sheets.books import find_entry
from coordinator.interval.statements.pools import Contribution, Pool, PoolPart
from coordinator.interval.statements.sheets import BilledEnergy, Declaration, SheetResult
from coordinator.interval.statements.shipments import Batch, Shipment
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.market.offers import MICRO
from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.sheets.bench import CENT, PRICE, WH, Bench, Grid, hour, region_of
from tests.coordinator.interval.sheets.mishaps import connected, drawn_bench, drawn_offers, final_hours
from tests.coordinator.interval.sheets.separate import PRICE_CAP, TOLERANCE_MWH, TOLERANCE_SHARE, Agreement
from tests.coordinator.ledger.support import codes

pytestmark = pytest.mark.slow

CARRIERS = ("electricity", "gas", "steam")
BELIEVED_MWH = 1000
"""The hub of the bench ignores a reading above this."""
UNPLANNED_UPLIFT = 100
"""Each MWh of demand bears so much uplift beyond what the plan explains."""
DRAWS = 50


# Lies.


def any_number(pick, unit, most=INT64_MAX):
    """Return a number that is plausible, tiny or absurd."""
    size = pick.choice([0, 1, most, *(round(pick.uniform(0, top) * unit) for top in (3, 20, 100, 999, 20_000))])
    return pick.choice([-1, 1]) * min(size, most)


def some(pick, items):
    return sorted(item for item in items if pick.random() < 0.6)


def any_declaration(pick, bench):
    lines = [line for _, own, _ in connected(bench) for line in own] + ["tie-unknown"]
    gas = [(line, "gas") for line in lines if "gas" in line]
    price = pick.choice([any_number(pick, PRICE), INT64_MAX])
    energies = (
        BilledEnergy(one, any_number(pick, WH), abs(any_number(pick, WH)) * pick.randrange(2), price)
        for one in pick.choice([CARRIERS, some(pick, CARRIERS)])
    )

    def any_part(subject):
        return PoolPart(subject, *(any_number(pick, 100 * MICRO, 2**127 - 1) for _ in range(5)))

    costs = (
        Contribution(pool, tuple(some(pick, [*bench.regions, "x"])), tuple(map(any_part, pick.choices(CARRIERS, k=3))))
        for pool in some(pick, Pool)
    )
    return Declaration(
        version=pick.choice([0, 1, 2, 2**32 - 1]),
        is_billed=pick.random() < 0.8,
        was_alone=pick.random() < 0.5,
        energies=tuple(energies),
        other_ends=tuple(pick.choice([gas, gas, [(line, pick.choice(CARRIERS)) for line in some(pick, lines)]])),
        imports_wh=tuple((line, any_number(pick, WH)) for line in some(pick, lines)),
        turnover_wh=abs(any_number(pick, WH)),
        assumed_wh=any_number(pick, WH),
        costs=tuple(costs),
    )


# The bound.


def metered_deviation(final, region, line, liar):
    """Return the most that the meters of a tie-line can count beyond its schedule, in MWh."""
    if final.disagreement is None or not line.startswith("tie-"):
        return 0
    scheduled = final.agreed[region].ends[line][0] if final.agreed else 0
    honest = [
        mwh * (-1 if end == region else 1)
        for (name, end), mwh in final.readings.items()
        if name == line and end != liar
    ]
    counted = [*honest]
    if liar in line[-2:] and not honest:
        counted += [-BELIEVED_MWH, BELIEVED_MWH]
    elif liar in line[-2:]:
        (shown,) = honest
        tolerance = TOLERANCE_MWH + TOLERANCE_SHARE * abs(shown)
        by_rule = {"schedule": [], "smaller": [0], "mean": [(shown - BELIEVED_MWH) / 2, (shown + BELIEVED_MWH) / 2]}
        counted += [shown - tolerance, shown + tolerance, *by_rule[final.disagreement]]
    return max((abs(mwh - scheduled) for mwh in counted), default=0)


def groups_above(final, member):
    (hub,) = (name for name, members in final.members.items() if member in members)
    return [] if hub == TOP else [hub, *groups_above(final, hub)]


def least_received(final, region, liar):
    """Return the least that an honest region receives in one grid, beyond its transfer."""
    bills = final.bills[region].values()
    net = sum(bill.mwh for bill in bills)
    agreed = final.agreed.get(region) or Agreement(0, {"": (0, own_price(final, region))})
    deviation = net - agreed.export
    energy = abs(deviation) + sum(abs(bill.mwh) for bill in bills if bill.is_estimate)
    energy += sum(metered_deviation(final, region, line, liar) for line in final.lines if region in line[-2:])
    prices = [price for one in final.agreed.values() for _, price in one.ends.values()] or [0]
    groups = groups_above(final, region)
    own = [price for _, price in agreed.ends.values()]
    margin = max(own) - min(own) + (max(prices) - min(prices)) * (0.5 + 2 * len(groups))
    margin = max(margin, PRICE_CAP * (region in final.alone))
    rent = sum(max(0, final.agreed[one].rent) for one in (region, *groups) if one in final.agreed)
    return deviation * agreed.price - energy * (abs(agreed.price) + margin) - rent


def most_shared_micro(pool, part):
    """Return the most that a region pays the others for a shared cost, given what it has declared itself."""
    unplanned = UNPLANNED_UPLIFT * MICRO * part.demand // WH if pool is Pool.UPLIFT else 0
    return max(0, part.amount_micro) + part.cost_limit_micro + unplanned


def own_price(final, region):
    bills = final.bills[region].values()
    net = sum(bill.mwh for bill in bills)
    return sum(bill.mwh * bill.price for bill in bills) / net if net > 1 / WH else final.alone[region]


# Many draws against the ledger of one hub.


class Stage:
    """A hub that has coupled an hour, or failed to. The test writes the declarations of all regions."""

    def __init__(self, pick, bench, cut_off):
        self._pick = pick
        self.bench = bench
        bench.trade(drawn_offers(pick, bench))
        self._planned = bench.trade(drawn_offers(pick, bench), cut_off)
        bench.rest()
        self._state = bench.net.hub.state
        bench.billed = {(hour(number), name): (0, False) for number in range(2) for name in self._planned}
        self._grids = [final for number, final in final_hours(bench) if number == 1]
        self._carriers = [carrier for carrier, _, _ in connected(bench)]

    def check_draw(self):
        pick, bench = self._pick, self.bench
        liar = pick.choice(bench.regions)
        finals = [self._truth(final) for final in self._grids]
        honest = {region: self._declaration(finals, region) for region in bench.regions if region != liar}
        told = [(region, one) for region, one in honest.items() if one is not None]
        told += [(liar, any_declaration(pick, bench)) for _ in range(pick.randint(1, 3))]
        results = self._settled(pick.sample(told, len(told)))
        for region, declaration in honest.items():
            least = sum(least_received(final, region, liar) for final in finals if region in final.bills)
            got = sum(due.beyond_transfer_micro for due in results[region].dues) / MICRO
            assert got >= least - CENT, f"{region} loses more than its bound to {liar}"
            parts = {
                (one.pool, part.subject): part for one in (declaration or Declaration()).costs for part in one.parts
            }
            for key, micro in results[region].shared_micro.items():
                assert -micro <= most_shared_micro(key[0], parts[key])

    def _truth(self, final):
        """Return a grid with deviations on its lines, and with bills and readings that mostly show them."""
        pick = self._pick
        bills = {region: {} for region in final.bills}
        readings = {}
        exports = Counter({region: one.export for region, one in final.agreed.items()})
        for line in final.lines:
            more = pick.choice([0, pick.uniform(-20, 20)])
            for region, mwh in zip(line[-2:], (more, -more), strict=True):
                exports[region] += mwh
                if final.disagreement and line.startswith("tie-") and pick.random() < 0.9:
                    readings[line, region] = -mwh - (final.agreed[region].ends[line][0] if final.agreed else 0)
        for region, own in final.bills.items():
            bill = next(iter(own.values()))
            estimate = pick.choice([0, 0, pick.uniform(-10, 0)])
            error = estimate * pick.uniform(-1, 1)
            bills[region]["measured"] = bill._replace(mwh=exports[region] + error - estimate)
            bills[region]["estimated"] = bill._replace(mwh=estimate, is_estimate=True)
        return replace(final, bills=bills, readings=readings)

    def _declaration(self, finals, region):
        """Return what an honest region declares, or None if it may be silent."""
        pick = self._pick
        own = {carrier: final for carrier, final in zip(self._carriers, finals, strict=True) if region in final.bills}
        was_alone = region in own["electricity"].alone
        energies = []
        for carrier, final in own.items():
            bills = final.bills[region]
            net = sum(bill.mwh for bill in bills.values()) - (0 if was_alone else final.agreed[region].export)
            price = round(own_price(final, region) * PRICE) if was_alone else 0
            energies.append(BilledEnergy(carrier, round(net * WH), round(-bills["estimated"].mwh * WH), price))
        gas = tuple((line, "gas") for line in (own["gas"].lines if "gas" in own else ()) if region in line[-2:])
        readings = ((key, mwh) for final in own.values() for key, mwh in final.readings.items())
        imports_wh = tuple(sorted((line, round(mwh * WH)) for (line, end), mwh in readings if end == region))
        demand_wh = pick.randrange(50) * WH
        parts = {
            Pool.LOSSES: PoolPart.of_losses(pick.randrange(90) * MICRO, demand_wh, 40 * demand_wh),
            Pool.UPLIFT: PoolPart("electricity", -pick.randrange(900) * MICRO, demand_wh, 2000 * MICRO),
            Pool.RESERVE: PoolPart("steam", -pick.randrange(200) * MICRO, demand_wh, 500 * MICRO),
        }
        pools = pick.choice([(), Pool])
        costs = tuple(Contribution(pool, tuple(self.bench.regions), (parts[pool],)) for pool in pools)
        has_news = any(one.net_wh or one.estimated_wh for one in energies) or gas or imports_wh or costs
        if has_news or any(final.alone for final in finals):
            return Declaration(1, True, was_alone, tuple(energies), gas, imports_wh, costs=costs)
        return None

    def _settled(self, told):
        """Give the hub these declarations. Check that its debts are its results, and return those by region."""
        bench, hub = self.bench, self.bench.net.hub
        hub.state = self._state
        before = [unpaid_micro(bench.hub(), number) for number in range(len(bench.regions))]
        sent = Counter()
        requests = []
        for region, declaration in told:
            counts = channel(bench.hub(), bench.regions.index(region)).counts
            shipment = Shipment.of_sheet(region, hour(1), declaration)
            batch = Batch(counts.received + sent[region], counts.confirmed, (shipment,))
            requests.append(("v0", bench.chains[region].statement(batch.topic, batch.encode(), hub)))
            sent[region] += 1
        assert not any(codes(hub.grow(requests).applied))
        hub.blocks.pop()
        results = {}
        for number, region in enumerate(bench.regions):
            result = results[region] = find_entry(bench.hub(), hour(1), number).result or SheetResult()
            received = sum(due.beyond_transfer_micro for due in result.dues) + sum(result.shared_micro.values())
            # The debts between members add up to zero, and so the results do.
            assert unpaid_micro(bench.hub(), number) - before[number] == received
        return results


def drawn_stage(seed):
    pick = Random(seed)
    bench = drawn_bench(pick, trees=0)
    return Stage(pick, bench, pick.sample(bench.regions, pick.choice([0, 0, 1, 1, 2])))


@pytest.mark.heavy(keep=["21"])
@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(200))
def test_no_declaration_takes_more_from_an_honest_region_than_the_bound(seed):
    stage = drawn_stage(seed)
    for _ in range(DRAWS):
        stage.check_draw()


def test_the_law_fails_without_the_cap_on_a_declared_price(monkeypatch):
    monkeypatch.setattr(sheet_lines, "_HIGHEST_PRICE", INT64_MAX)
    stage = Stage(Random(0), Bench(Grid.of(lines={"ab": 100})), "b")
    with pytest.raises(AssertionError, match="more than its bound"):
        [stage.check_draw() for _ in range(10 * DRAWS)]


# Whole chains, up to the last payment.


def lie(bench, liar, number, declaration):
    """Let a region's quorum finalize a shipment that no bill explains."""
    chain = bench.chains[liar]
    context = chain.books(INTERVAL_REGION)
    RegionIntervals(context).shipments.send(Shipment.of_sheet(liar, hour(number), declaration))
    chain.state = replace(chain.state, tree=context.view.tree)
    chain.block()


def received(bench):
    sums = Counter()
    for name, eur in bench.amounts().items():
        sums[region_of(name)] += eur
    return sums


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(100))
def test_the_market_goes_on_after_any_lie_and_pays_the_honest(seed):
    pick = Random(seed)
    bench = drawn_bench(pick, trees=0.5)
    liar = pick.choice(bench.regions)
    for number in range(2):
        real = bench.trade(drawn_offers(pick, bench), pick.sample(bench.regions, number * pick.randrange(2)))
        real.update({name: pick.choice([0, 0, -3.1, 6.7]) for name in real if name.startswith(("peak", "well"))})
        bench.bill(number, real, [f"load-{pick.choice(bench.regions)}"])
        for _ in range(3):
            lie(bench, liar, pick.randint(0, number), any_declaration(pick, bench))
            bench.net.step()
    bench.pay()
    bench.run(drawn_offers(pick, bench))
    assert hour(bench.hours - 1) in bench.agreements(TOP)
    bench.pay()
    least = Counter()
    for number, final in final_hours(bench):
        for region in final.bills:
            least[region] += final.agreed[region].transfer if region in final.agreed else 0
            least[region] += least_received(final, region, liar) if number < 2 else 0
    got = received(bench)
    assert {one: got[one] for one in bench.regions if one != liar and got[one] < least[one] - CENT} == {}
    assert bench.failures() == []


def test_a_liar_that_denies_its_import_takes_the_worth_of_the_deviation():
    bench = Bench(Grid.of(lines={"ab": 100}))
    bench.run({"base-a": (100, 40), "load-b": 20}, more={"base-a": 10, "load-b": -10})
    lie(bench, "b", 0, Declaration(2, is_billed=True))
    bench.pay()
    (_, final), *_ = final_hours(bench)
    assert least_received(final, "a", "b") == pytest.approx(0)
    assert received(bench) == pytest.approx({"a": 20 * 40, "b": -20 * 40})
