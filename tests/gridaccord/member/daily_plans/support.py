"""Two regions with real nodes and gateways, on a simulated clock. A town imports from the hydro plant of the upland.

Gates close only on request. Until then, each day begins as the plan before leaves it.
"""

from __future__ import annotations

import asyncio
import itertools
import math
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import yaml

from actors.virtual_time.clock import Clock
from actors.virtual_time.processes import Process
from benchmarks.week.consortium import Program, SimulatedConsortium
from benchmarks.week.global_clock import simulated_time
from coordinator.extensions.day_ahead.board import Board
from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.topics import Interval
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from examples.unattended.physics import Grid
from gridaccord.audit.run_ledgers import LEDGER, open_view
from gridaccord.member.daily_plans.day import Request
from gridaccord.member.daily_plans.feeder_planner import planner_of
from gridaccord.member.daily_plans.forecast import Forecast
from gridaccord.scenario.scenario import LOOK_AHEAD_H
from tests.support.shortcuts import shortcuts
from topology.case_files import read_case

HOUR_S = 3600
M = 10**6
ZONE = ZoneInfo("Europe/Berlin")
OPENS_S = round(datetime(2030, 3, 30, tzinfo=ZONE).timestamp())
"""The second day has 23 hours."""
REGIONS = ("upland", "town")
STORES = "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency,initial_mwh\nbat,square,0.6,0.3,0.3,0.9,{}\n"
FILES = {
    "system.csv": "key,value\nbase_mva,1\n",
    "buses.csv": "id,area\ndam,upland\npass,upland\nsquare,town\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\n"
    "ridge,dam,pass,0,0.01,20\nvale,pass,square,0,0.01,20\n",
    "units.csv": "id,bus,kind,min_mw,max_mw,ramp_mw_per_h\n"
    "hydro,dam,hydro,0,1.5,\nsun,pass,solar,0,1,\nengine,square,gas,0.6,2,0.7\n",
    "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nsun,0,0\nengine,0,200\n",
    "stores.csv": STORES.format(0.2),
    "commitment/units.csv": "id,min_up_h,on_before\nengine,2,false\n",
    "commitment/starts.csv": "unit,cost\nengine,30\n",
}
RESERVE = {
    "commitment/reserves.csv": "id,direction,required_mw\nspinning,up,0.1\n",
    "commitment/reserve_offers.csv": "id,up_price\nhydro,2\nengine,5\n",
}


def series(demand_mw, first=0, sun_mw=None):
    """Return hourly series that begin `first` hours after the market opens."""
    rows = zip(itertools.count(first), zip(demand_mw, sun_mw or [0] * len(demand_mw), strict=True))
    lines = (f"{datetime.fromtimestamp(at(hour), ZONE).isoformat()},{mw:.3f},{sun:.3f}\n" for hour, (mw, sun) in rows)
    return {"series.csv": "time,demand:square,available:sun\n" + "".join(lines)}


def weather(hours):
    """Return series in which the engine must run around midnight."""
    demand_mw = [1.4 + 0.8 * math.cos((hour + 1) * math.pi / 12) + hour / 500 for hour in range(hours)]
    return series(demand_mw, sun_mw=[max(0, -0.9 * math.cos(hour * math.pi / 12)) for hour in range(hours)])


def at(hours):
    return OPENS_S + round(hours * HOUR_S)


def hours(first, count):
    return Interval(at(first), count * HOUR_S)


def write(folder: Path, files) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")
    return folder


def prices(planned, site="square"):
    return [price / M for price in dict(planned.priced.prices)[site]]


def sold_mw(planned, name):
    return [power_w / M for sold in planned.priced.positions if sold.name == name for power_w in sold.power_w]


class Pilot:
    """Each region has an organization of its name. The upland's node runs the hub."""

    def __init__(self, folder, clock, loop, programs, settings):
        self.settings = settings
        self.folder = folder
        self.clock = clock
        self.run = loop.run_until_complete
        self.programs = programs

    def start_gateway(self, region, **keys):
        days = {} if "at" in keys else {"day_s": 4 * HOUR_S, "lead_s": HOUR_S}
        plan = {"forecast": "case", "day_ahead": True, **days, **keys}
        write(
            self.folder, {f"{region}.yaml": yaml.safe_dump({"home": f"nodes/{region}", "chain": region, "plan": plan})}
        )
        self.run(self.programs.start(Program.GATEWAY, region))

    def kill(self, region, program=Program.GATEWAY):
        self.run(self.programs.kill(program, region))

    def skip_to(self, hour):
        self.run(self.clock.skip_to(at(hour)))

    def until(self, condition):
        for _ in range(400):
            if value := condition():
                return value
            self.run(asyncio.sleep(0.25))
        raise AssertionError(self.alerts())

    def view(self, chain, organization="upland"):
        return open_view(Home(self.programs.home(organization)).chain_folder(chain) / LEDGER)

    def plan_at(self, region, hour):
        with self.view(region, region) as view:
            return DayAhead.of(view).plan_at(at(hour))

    def planned(self, region, hour):
        """Wait for the plan that covers a time."""
        return self.until(lambda: self.plan_at(region, hour))

    def round(self):
        with self.view("hub") as view:
            return max((rounds.round for rounds in Board.of(view).days().values()), default=-1)

    def alerts(self, kind=Kind.PLANNING):
        return " ".join(alert.text for _, alert in self.programs.alerts() if alert.kind is kind)

    def together(self, mains):
        async def gathered():
            return await asyncio.gather(*(Process(name, main).main for name, main in mains))

        return self.run(gathered())

    def plan(
        self, day, regions=REGIONS, case="case", is_priced=True, organization=None, look_ahead_h=LOOK_AHEAD_H, **options
    ):
        """Do what `gridaccord plan` does in these regions. Return the result of each."""
        request = Request(Forecast(read_case(self.folder / case), case, is_priced, look_ahead_h), day, **options)

        async def main(region):
            return await planner_of(Home(self.programs.home(organization or region)), region).plan(request)

        return self.together((region, lambda region=region: main(region)) for region in regions)

    def call(self, organization, coroutine):
        return self.together([(organization, lambda: coroutine)])[0]

    def send(self, region, kind, record):
        calls = NodeCalls(self.programs.home(region), region)
        reply = self.call(region, calls.send(kind, record.encode()))
        assert not reply.code, reply.detail

    def clear(self, hour, **curves_by_region):
        """Offer for an hour, and clear it."""
        self.skip_to(hour)
        for region, curves in curves_by_region.items():
            self.send(region, "interval_offers", Offers(hours(hour, 1), tuple(sorted(curves.items()))))
        for region in REGIONS:
            self.send(region, "interval_target", hours(hour, 1))
        self.run(self.programs.work(self.clock.now_s() + 60))


@contextmanager
def pilot(
    folder: Path,
    files,
    battery_owner="town",
    first_hour=-1,
    is_shared=False,
    voltage=False,
    town=None,
    feeders=None,
    **market,
) -> Iterator[Pilot]:
    """Found a consortium with `FILES` and these, and start its nodes. Both validate a town that `is_shared`.

    `market` has further settings of its intervals. With a `grid` among them, it needs no files. `feeders` has the
    parent of each further region.
    """
    regions = (*REGIONS, *(feeders or ()))
    write(folder / "case", FILES | files)
    assets = {"assets": [{"name": "EUR", "issuer": "upland"}]}
    money = {
        "limits": {"EUR": 10**12},
        "accounts": [{"owner": owner, "asset": "EUR", "balance": 10**11} for owner in regions],
    }
    itself = {region: region for region in regions}
    settings = {
        "name": "pilot",
        "organizations": [{"name": name, "address": f"127.0.0.1:{port}"} for port, name in enumerate(regions, 7001)],
        "chains": [
            {"name": "hub", "role": "hub", "validators": ["upland"], **assets},
            *({"name": region, "role": "region", "validators": [region], **assets, **money} for region in regions),
        ],
        "intervals": {
            "grid": "case",
            "voltage": voltage,
            "opens": datetime.fromtimestamp(OPENS_S, UTC),
            "owners": itself,
            "stepper": itself,
            "collateral": 10**10,
            "resources": [{"name": "storage-bat", "bus": "square", "kind": "battery", "owner": battery_owner}],
            **market,
        },
        "day_ahead": {"join_s": 8, "round_s": 10},
    }
    settings["chains"][2] |= town or {}
    for chain in settings["chains"][3:]:
        chain["parent"] = feeders[chain["name"]]
    if is_shared:
        settings["chains"][2]["validators"] = list(REGIONS)
    clock = Clock(at(first_hour))
    with simulated_time(clock) as loop, shortcuts(), (folder / "log.jsonl").open("w", encoding="utf-8") as log:
        founded = datetime.fromtimestamp(at(-48), UTC)
        create_consortium(Consortium.model_validate(settings), folder / "nodes", founded, folder)
        programs = SimulatedConsortium(folder, Grid(clock.now_s(), HOUR_S), log)
        with programs.connected():
            try:
                for region in regions:
                    loop.run_until_complete(programs.start(Program.NODE, region))
                yield Pilot(folder, clock, loop, programs, settings)
            finally:
                for program, organization in sorted(programs.processes):
                    loop.run_until_complete(programs.kill(program, organization))
