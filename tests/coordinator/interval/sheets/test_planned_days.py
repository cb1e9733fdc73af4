"""The law of settlement in runs with a plan: day-ahead sales, reserve, starts and a bidding feeder.

The regions a, b and c lie in a row, and the feeder f hangs on c. In a run, one owner has all resources of a region.
The separate program gets only the run's prices, schedules, positions and final readings.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random

import pytest

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_claims import amount_to_repay
from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.ledger.machine.accounts import balance
from coordinator.market.offers import MICRO
from gridaccord.results.run_grid import open_run
from tests.coordinator.interval.sheets.bench import CENT, region_of
from tests.coordinator.interval.sheets.separate import Agreement, Bill, Hour, in_proportion
from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import unit

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]

HOURS = 2
RESERVE_MW = 20
PEAKER = "unit-peaker-b"
PEAKER_COST = 50
LINES = ("ab", "bc")


@dataclass(frozen=True)
class Reserve:
    """A reserve for the demand at some buses. Its only holder is in a, and may fail in some hours."""

    buses: str
    price: int
    fails_in: tuple[int, ...] = ()


@dataclass(frozen=True)
class Day:
    """`forecast` and `actual` have the MW at each bus in each hour. Without `actual`, the plan has no prices."""

    forecast: dict[str, list[float]]
    actual: dict[str, list[float]] | None = None
    ratings: tuple[int, int] = (300, 300)
    start_cost: int = 600
    reserves: dict[str, Reserve] = field(default_factory=dict)
    faults: tuple[dict, ...] = ()

    def market(self):
        has_feeder = "f" in self.forecast
        units = {"coal-a": unit("a", 0, 100, 20), "peaker-b": unit("b", 10, 200, PEAKER_COST)}
        units |= {"oil-c": unit("c", 0, 300, 300)} | {f"{name}-a": unit("a", 0, 30, 900) for name in self.reserves}
        units |= {"wind-f": unit("f", 0, 8, 1)} if has_feeder else {}
        ratings = dict(zip(LINES, self.ratings, strict=True)) | ({"cf": 300} if has_feeder else {})
        market = market_of(
            {bus: bus for bus in "abc" + "f" * has_feeder},
            units,
            {f"demand:{bus}": mw for bus, mw in self.forecast.items()},
            {ends: (*ends, 0.1, mw) for ends, mw in ratings.items()},
            {"peaker-b": self.start_cost},
        )
        keys = {"cluster": {"network": "simulated"}, "devices": {"flexible_share": 0}, "overlap": False}
        keys |= {"faults": [*self.faults]}
        keys |= {"bid_in_parent": ["f"]} if has_feeder else {}
        if self.actual is None:
            return market.with_keys(**keys, commitment=True)
        return market.with_tables(**self._real_time_tables()).with_keys(**keys, day_ahead=True)

    def _real_time_tables(self):
        actual = {f"demand:{bus}": mw for bus, mw in self.actual.items()}
        members = []
        for name, reserve in self.reserves.items():
            actual[f"unit_in_service:{name}-a"] = [int(number not in reserve.fails_in) for number in range(HOURS)]
            members += [(name, None, f"{name}-a"), *((name, bus, None) for bus in reserve.buses if bus != "f")]
        if not members:
            return {"actual": hourly(actual)}
        listed = rows(["id", "area", "unit"], **{str(place): row for place, row in enumerate(members)})
        held = {f"{name}-a": (one.price, 30) for name, one in self.reserves.items()}
        offers = rows(["up_price", "up_mw"], **held, **{"peaker-b": (0, 0)})
        reserves = listed.set_index("id").assign(required_mw=RESERVE_MW)
        return {"actual": hourly(actual), "commitment/reserves": reserves, "commitment/reserve_offers": offers}


def drawn_day(seed):
    """Return a day in which the peaker gives nothing, or more than its minimum."""
    pick = Random(seed)
    buses = pick.choice(["abc", "abcf"])
    forecast = {bus: [pick.randrange(4, 15) + 0.3 for _ in range(HOURS)] for bus in buses}
    forecast["c"] = [mw + 25 for mw in forecast["c"]]
    high = forecast | {"c": [mw + pick.choice([0, 95]) for mw in forecast["c"]]}
    faults = [
        {"kind": "deviation", "interval": pick.randrange(HOURS), "resource": f"load-{bus}", "extra_mw": extra_mw}
        for bus, extra_mw in zip(pick.sample(buses, pick.randint(1, 2)), (3.7, 1.9), strict=False)
    ]
    faults += [{"kind": "late_readings", "interval": 0, "share": 0.5}] * pick.randrange(2)
    common = {
        "ratings": (pick.choice([70, 300]), pick.choice([110, 300])),
        "start_cost": pick.randrange(200, 900),
        "faults": tuple(faults),
    }
    if pick.random() < 0.3:
        return Day(high, **common)
    reserves = {
        name: Reserve(served, pick.randrange(3, 15), pick.choice([(), (), (0,), (1,)]))
        for name, served in pick.sample([("west", "b"), ("east", "cf"), ("wide", "bcf")], pick.randrange(3))
    }
    return Day(pick.choice([forecast, forecast, high]), high, reserves=reserves, **common)


# The separate program.


def by_hour(run, table):
    """Return the last row about each resource, for each hour."""
    frame = run.tables[table].to_pandas()
    frame = frame.sort_values("version") if "version" in frame else frame
    return [{row.resource: row for row in own.itertuples()} for _, own in frame.groupby("interval")]


def on_hub(resource):
    return region_of(resource).replace("f", "c")


def flows(injections):
    """Return the flow on each line of the row, given the MWh of each resource."""
    return {line: sum(mwh for name, mwh in injections.items() if on_hub(name) <= line[0]) for line in LINES}


def for_energy(bills):
    """Return the amounts for an hour's energy in real time."""
    prices = {on_hub(name): row.lmp_eur_per_mwh for name, row in bills.items()}
    scheduled = flows({name: row.scheduled_mwh for name, row in bills.items()})
    agreed = {}
    for region in "abc":
        own = {line: mwh for line, mwh in scheduled.items() if region in line}
        ends = {line: (mwh if region == line[0] else -mwh, prices[region]) for line, mwh in own.items()}
        transfer = sum(mwh * (prices[line[0]] + prices[line[1]]) / 2 for line, (mwh, _) in ends.items())
        agreed[region] = Agreement(transfer, ends)
    own = {
        region: {name: Bill(row.metered_mwh, prices[region]) for name, row in bills.items() if on_hub(name) == region}
        for region in "abc"
    }
    return Hour({"hub": [*"abc"]}, [*LINES], own, agreed, {}).amounts("hub")


def for_positions(bills, positions):
    """Return what the day-ahead prices add: to each position, and to the rent of each line's sold flow."""
    real_time = {on_hub(name): row.lmp_eur_per_mwh for name, row in bills.items()}
    gains = {on_hub(name): row.price_eur_per_mwh - real_time[on_hub(name)] for name, row in positions.items()}
    amounts = Counter({name: row.position_mw * gains[on_hub(name)] for name, row in positions.items()})
    for (start, end), mwh in flows({name: row.position_mw for name, row in positions.items()}).items():
        amounts.update({f"neutral-{bus}": mwh * (gains[end] - gains[start]) / 2 for bus in (start, end)})
    return amounts


def for_reserves(day, number):
    amounts = Counter()
    for name, reserve in day.reserves.items():
        cost = 0 if number in reserve.fails_in else RESERVE_MW * reserve.price
        demand = {f"load-{bus}": mw[number] for bus, mw in day.forecast.items() if bus in reserve.buses}
        amounts.update({f"unit-{name}-a": cost, **in_proportion(-cost, demand)})
    return amounts


def for_uplift(day, hours, for_its_positions):
    """Return what makes the peaker whole, and each load's share by its metered energy."""
    runs = [bills[PEAKER] for bills in hours]
    starts = sum(now > 0 and not before for before, now in pairwise([0, *(row.scheduled_mwh for row in runs)]))
    margin = sum(row.scheduled_mwh * (row.lmp_eur_per_mwh - PEAKER_COST) for row in runs) + for_its_positions
    uplift = max(0, starts * day.start_cost - margin)
    demand = {f"load-{bus}": -sum(bills[f"load-{bus}"].metered_mwh for bills in hours) for bus in day.forecast}
    return {PEAKER: uplift, **in_proportion(-uplift, demand)}


def right_amounts(day, run):
    """Return the money of `owner-R` and `neutral-R`."""
    hours = by_hour(run, "bills")
    amounts = Counter()
    for number, positions in enumerate(by_hour(run, "positions") if day.actual else ()):
        amounts.update(for_positions(hours[number], positions))
        amounts.update(for_reserves(day, number))
    amounts.update(for_uplift(day, hours, amounts[PEAKER]))
    for bills in hours:
        amounts.update(for_energy(bills))
    sums = Counter()
    for name, eur in amounts.items():
        sums[name if name.startswith("neutral") else f"owner-{region_of(name)}"] += eur
    return sums


# The chains.


def amounts_on_chains(run):
    """Return the money of `owner-R` and `neutral-R` before shares of deficits, and check that no sum is open."""
    ledgers = open_run(run.folder)
    owners = dict(run.tables["bills"].to_pandas()[["region", "owner"]].to_numpy())
    # No interval follows the last bills, so the hub has not collected their debts.
    hub = HubIntervals.of(ledgers.hub.view())
    amounts = Counter()
    for number, region in enumerate(hub.parameters.regions):
        amounts[f"neutral-{region}"] += (unpaid_micro(hub, number) + amount_to_repay(hub, number)) / MICRO
    for chain in (*ledgers.regions, *ledgers.feeders):
        view = chain.view()
        books = RegionIntervals.of(view)
        assert abs(open_micro(books)) < CENT * MICRO
        amounts[f"owner-{chain.name}"] += balance(view, owners[chain.name], "EUR") / MICRO
        amounts[f"neutral-{chain.name}"] += balance(view, "neutral", "EUR") / MICRO
        for interval in charged_intervals(books, Reason.DEFICIT):
            for payer, line in charges(books, Reason.DEFICIT, interval).items():
                amounts["owner-f" if payer == "feeder-f" else f"owner-{chain.name}"] -= line.amount / MICRO
                amounts[f"neutral-{chain.name}"] += line.amount / MICRO
    return dict(amounts)


@pytest.mark.heavy(keep=["13"])
@pytest.mark.sample(1, keep=[13])
@pytest.mark.parametrize("seed", range(300))
def test_every_account_has_the_amount_of_the_separate_program(seed, tmp_path):
    day = drawn_day(seed)
    run = day.market().run(tmp_path)
    amounts = amounts_on_chains(run)
    assert amounts == pytest.approx(dict.fromkeys(amounts, 0) | right_amounts(day, run), abs=CENT)


def test_a_deviation_from_a_day_ahead_sale_has_the_price_of_real_time(tmp_path):
    """c buys 40 MWh at 20 a day ahead. In the first hour it needs 60, and its full line raises its price to 300.

    a's plant then gives 3 MWh too little, and c's oil makes up for it. The peaker is too dear to start.
    """
    less = {"kind": "deviation", "interval": 0, "resource": "unit-coal-a", "extra_mw": -3}
    more = {"kind": "deviation", "interval": 0, "resource": "unit-oil-c", "extra_mw": 3}
    day = Day({"c": [40, 40]}, {"c": [60, 40]}, ratings=(50, 300), start_cost=10**6, faults=(less, more))
    rent = (10 - 3) * (300 - 20) / 2
    owners = {"owner-a": (47 + 40) * 20, "owner-b": 0, "owner-c": -80 * 20 - 20 * 300 + 13 * 300}
    right = owners | {"neutral-a": rent, "neutral-b": rent, "neutral-c": 0}
    assert amounts_on_chains(day.market().run(tmp_path)) == pytest.approx(right, abs=CENT)
