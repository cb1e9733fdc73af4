"""A hub or a tree of hubs, and their regions, as real chains in memory. Each resource has an owner of the same name.

A region has a letter as its name, and one electric bus with `load-R`, `base-R` and `peak-R`. A line is named by the
letters at its ends. Energy is in MWh and positive for injection, and money is in EUR.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

from coordinator.escrow.chain.finalized import hub_books
from coordinator.extensions.contracts.chain import CONTRACTS
from coordinator.extensions.contracts.origin import ORIGIN
from coordinator.extensions.treasury.module import TREASURY
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import debts_micro
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS, RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.recovery import RECOVERY, earned_micro
from coordinator.interval.chain.region.sites import sites_section
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.groups import LARGER_GROUP
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers, Schedule
from coordinator.interval.statements.signed import statements_in
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.state import LISTENER_FAILED
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.offers import Step as OfferStep
from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.interval_chain import COLLATERAL, CREDIT, IntervalChain
from tests.coordinator.interval.interval_support import HUB_NUMBERS, IntervalNet
from tests.coordinator.interval.tree.support import OPENS_S, TreeNet
from tests.coordinator.ledger.support import codes
from topology.case_files import read_case
from topology.dc_builder import build_dc_network
from topology.regions import cut_network

WH = 10**6
"""The Wh in one MWh."""
PRICE = MICRO << PRICE_BITS
"""The price of 1 EUR/MWh."""
CENT = 0.01
LOADS = ("load", "burner")
_BLOCKS_MAX = 300


def hour(number):
    return Interval(OPENS_S + 3600 * (number + 1), 3600)


def region_of(resource):
    return resource.rpartition("-")[2]


@dataclass(frozen=True)
class Grid:
    """Lines, links, pipes and gas links are pairs of a name and a rating in MW.

    A region with a pipe or gas link has a gas bus with `burner-R` and `well-R`. Each region in `turbines` also has
    `turbine-R`, which makes 1 MWh of electricity from 2 MWh of gas.
    """

    lines: tuple = ()
    links: tuple = ()
    pipes: tuple = ()
    gas_links: tuple = ()
    turbines: str = ""

    @staticmethod
    def of(turbines="", **kinds):
        return Grid(turbines=turbines, **{kind: tuple(ratings.items()) for kind, ratings in kinds.items()})

    @property
    def regions(self):
        return sorted({*"".join(name for name, _ in self.lines + self.links), *self._with_gas})

    @property
    def _with_gas(self):
        return sorted({*"".join(name for name, _ in self.pipes + self.gas_links)})

    def sites(self, region):
        """Return the bus or converter of each resource of a region."""
        sites = dict.fromkeys(("base", "load", "peak"), region)
        sites |= dict.fromkeys(("burner", "well") if region in self._with_gas else (), f"gas-{region}")
        sites |= {"turbine": f"turbine-{region}"} if region in self.turbines else {}
        return {f"{kind}-{region}": site for kind, site in sorted(sites.items())}

    def tables(self):
        """Return the header and the rows of each file of the case."""
        return {
            "buses id,area,carrier,demand_mw": [
                *((one, one, "electricity", 1) for one in self.regions),
                *((f"gas-{one}", one, "gas", 1) for one in self._with_gas),
            ],
            "branches id,from_bus,to_bus,reactance_pu,rating_a_mw": [(ab, *ab, 0.1, mw) for ab, mw in self.lines],
            "pipes id,from_bus,to_bus,max_mw": [
                (f"gas-{a}{b}", f"gas-{a}", f"gas-{b}", mw) for (a, b), mw in self.pipes
            ],
            "links id,from_bus,to_bus,min_mw,max_mw,owner": [
                *((f"dc-{ab}", *ab, -mw, mw, "bob") for ab, mw in self.links),
                *((f"gas-{a}{b}", f"gas-{a}", f"gas-{b}", -mw, mw, "bob") for (a, b), mw in self.gas_links),
            ],
            "converters id,from_bus,max_mw,to_bus,efficiency": [
                (f"turbine-{one}", f"gas-{one}", 500, one, 0.5) for one in self.turbines
            ],
            "units id,bus,min_mw,max_mw": [("any", self.regions[0], 0, 1)],
        }


@cache
def _cut(grid):
    with TemporaryDirectory() as folder:
        for head, rows in grid.tables().items():
            name, columns = head.split()
            if rows or name == "branches":
                lines = [columns, *(",".join(map(str, row)) for row in rows)]
                Path(folder, f"{name}.csv").write_text("\n".join(lines) + "\n")
        network = build_dc_network(read_case(Path(folder)).grid)
    return cut_network(network, [region_of(bus) for bus in network.bus_ids])


class _Region(IntervalChain):
    def content(self):
        content = super().content()
        for owner in (resource["owner"] for resource in self.sections[INTERVAL_REGION.name]["resources"]):
            content["participants"].append({"name": owner, "public_key": self.key(owner).hex()})
            content["accounts"].append({"owner": owner, "asset": "EUR", "balance": 0, "credit_limit": CREDIT})
        return content


class _Tree(TreeNet):
    computes_once = True
    watches_clock = True

    def __init__(self, cut, tree, region_chain):
        self.region_chain = region_chain
        buses = [region_of(bus) for bus in cut.network.bus_ids]
        market = SimpleNamespace(cut=lambda: cut, network=cut.network, region_of_bus=buses, offers=(), demand_w={})
        super().__init__(market, tree, opens_s=hour(0).start_s)

    def _audit(self):
        """Leave the audit of the coupling to the tests of trees."""


class Bench:
    """`tree` has nested lists of regions. `meters` is the rule for tie meters that disagree, if there are any."""

    def __init__(self, grid, *, tree=None, meters=None, **settings):
        self.grid, self.cut = grid, _cut(grid)
        self.regions = list(self.cut.interconnection.region_names)
        self.hours = 0
        self.meters = meters
        self.billed = {}
        """The last energy of each resource, and whether that was an estimate, by the hour and the resource."""
        self.readings = {}
        """The import in MWh that each end of a tie-line shows, by the hour and the region."""
        if tree:
            self.net = _Tree(self.cut, tree, self._region_chain)
            self.chains, self.members = self.net.chains, dict(self.net.tree.groups)
            return
        if meters:
            rules = {"tolerance_wh": 1000, "patience_s": 8, "collateral": 0, "unbilled_per_mille": 80}
            settings["tie_meters"] = rules | {"disagreement": meters}
        self.net = IntervalNet(
            self.cut,
            [grid.sites(region) for region in self.regions],
            hour(0).start_s,
            HUB_NUMBERS | {"step_s": 4},
            tie_rows=self._tie_rows,
            gate_closure_s=1,
            limit=100 * COLLATERAL,
            computes_once=True,
            region_chain=self._region_chain,
            **settings,
        )
        self.chains = {TOP: self.net.hub, **dict(zip(self.regions, self.net.regions, strict=True))}
        self.members = {TOP: self.regions}

    def _region_chain(self, *, name, modules, sections, **rest):
        own = sections[INTERVAL_REGION.name]
        links = self.cut.interconnection.joining_links
        own["links"] = [{"name": link, "owner": "bob"} for link, ends in links.items() if name in ends]
        own["resources"] = [
            {"name": one, "bus": site, "owner": one, "kind": "any"} for one, site in self.grid.sites(name).items()
        ]
        modules = [*(module for module in modules if module is not TREASURY), RECOVERY]
        sections[RECOVERY.name] = {"threshold": 0}
        if sites := sites_section(self.cut.regions[self.regions.index(name)].network):
            modules += CONTRACTS, ORIGIN
            sections[CONTRACTS.name] = {"grace_s": 3600, "payments_per_block": 100, "agreed": []}
            sections[ORIGIN.name] = {"kinds": ["wind"], "reserve_ppm": 0, "loss_ppm": 0, "sites": sites}
        return _Region(name=name, modules=(*modules, TREASURY), sections=sections, **rest)

    def _tie_rows(self, number, interval):
        shown = self.readings.get((interval, self.regions[number]))
        return shown and tuple(Metered(f"tie-{line}", round(mwh * WH)) for line, mwh in sorted(shown.items()))

    def books(self, region):
        return RegionIntervals.of(self.chains[region].state.view)

    def hub(self, name=TOP):
        return HubIntervals.of(self.chains[name].state.view)

    # What happens.

    def trade(self, offers, cut_off=()):
        """Couple the next hour, and return the schedule. A load offers its MW, and a unit its MW and its price.

        The statements of the regions and groups that are `cut_off` do not reach their hubs.
        """
        interval = self.net.target = hour(self.hours)
        self.hours += 1
        if isinstance(self.net, IntervalNet):
            self.net.intervals.append(interval)
            self.net.unrelayed = {self.regions.index(region) for region in cut_off}
        else:
            self.net.unrelayed = {*cut_off}
        for region in self.regions:
            curves = {name: _curve(name, offers.get(name)) for name in self.grid.sites(region)}
            requests = [(name, (OFFERS, Offers(interval, ((name, one),)).encode())) for name, one in curves.items()]
            assert not any(codes(self.chains[region].grow(requests).applied))
        for chain in self.chains.values():
            chain.blocks.append(chain.make(time_ms=1000 * interval.start_s))
        self._until(
            lambda: (
                all(self.books(region).has_prices(interval) for region in self.regions)
                and not any(self.hub(name).running for name in self.members)
            )
        )
        self.net.unrelayed = set()
        return Counter({name: one.power_w / WH for name, one in self.positions(self.hours - 1).items()})

    def bill(self, number, energies, estimated=(), regions=None):
        """Make or correct the bills of an hour, in all regions or in some."""
        interval = hour(number)
        for region in regions or self.regions:
            chain, positions = self.chains[region], self.books(region).positions(interval)
            rows = tuple(Metered(name, round(energies[name] * WH), name in estimated) for name in positions)
            topic = Topic(interval, Step.METERED, 0, 1 + max(one.version for one in positions.values()))
            assert chain.block(chain.statement(topic, Bill(chain.state.header.height, rows).encode())) == [""]
            self.billed |= {(interval, row.resource): (row.energy_wh / WH, row.substituted) for row in rows}

    def run(self, offers, cut_off=(), more=None):
        """Trade and bill the next hour. `more` has the injections beyond the schedule."""
        energies = self.trade(offers, cut_off)
        energies.update(more or {})
        self.bill(self.hours - 1, energies)
        return energies

    def meter(self, number, line, at_start, at_end):
        """Let the ends of a tie-line show its flow. None is a missing reading."""
        for region, sign, mwh in zip(line[-2:], (-1, 1), (at_start, at_end), strict=True):
            if mwh is not None:
                self.readings.setdefault((hour(number), region), {})[line] = sign * mwh

    def rest(self):
        """Add blocks until the chains have nothing more to tell each other."""
        self.net.step()
        self._until(lambda: not any(codes(one.applied) for chain in self.chains.values() for one in chain.blocks[-2:]))

    def pay(self):
        """Couple idle hours until the hubs have collected all debts."""
        self.rest()
        for _ in range(6):
            if self._is_paid():
                break
            self.run({f"base-{region}": (1, 10) for region in self.regions})
            self.rest()

    def _is_paid(self):
        held = {region: self._held(region, "neutral") for region in self.regions}
        return not any(debts_micro(self.hub(name)) for name in self.members) and all(
            abs(eur - earned_micro(self.chains[region].state.view) / MICRO) < CENT / 10 for region, eur in held.items()
        )

    def _until(self, condition):
        for _ in range(_BLOCKS_MAX):
            if condition():
                return
            self.net.step()
        raise AssertionError(f"still waiting: { {name: self.hub(name).running for name in self.members} }")

    # What the chains show.

    def positions(self, number):
        return {
            name: one for region in self.regions for name, one in self.books(region).positions(hour(number)).items()
        }

    def _statements(self, name):
        chain = self.chains[name]
        found = (one for block in chain.blocks for one, _ in statements_in(block.block, block.applied.receipts))
        return [one for one in found if one.chain_id == chain.chain_id]

    def agreements(self, name):
        """Return the last agreement of a hub about each interval."""
        decisions = (one for one in self._statements(name) if one.topic.step is Step.DECISION)
        messages = ((one.topic.interval, decode_hub_message(one.message)) for one in decisions)
        return {interval: message for interval, message in messages if isinstance(message, Agreed)}

    def schedules_alone(self, region):
        """Return the schedule of each interval that a region has cleared alone."""
        own = (one for one in self._statements(region) if (one.topic.step, one.topic.attempt) == (Step.SCHEDULE, ALONE))
        return {one.topic.interval: Schedule.decode(one.message) for one in own}

    def _held(self, chain, owner):
        return balance(self.chains[chain].state.view, owner, "EUR") / MICRO

    def amounts(self):
        """Return the money of each owner and each `neutral-R`, before the owners' shares of deficits."""
        amounts = Counter()
        for region in self.regions:
            amounts.update({name: self._held(region, name) for name in self.grid.sites(region)})
            amounts[f"neutral-{region}"] = self._held(region, "neutral")
            for shares in self.deficits(region).values():
                amounts.subtract(shares)
                amounts[f"neutral-{region}"] += sum(shares.values())
        return dict(amounts)

    def deficits(self, region):
        """Return the owners' shares of the deficit in each interval. They are negative."""
        books = self.books(region)
        return {
            interval: {owner: line.amount / MICRO for owner, line in charges(books, Reason.DEFICIT, interval).items()}
            for interval in charged_intervals(books, Reason.DEFICIT)
        }

    def unsettled(self):
        """Return the sums that regions still expect, the debts on hubs, and the money that groups have kept."""
        sums = {f"open in {region}": open_micro(self.books(region)) / MICRO for region in self.regions}
        for name in self.members:
            sums |= {f"debt {pair} on {name}": micro / MICRO for pair, micro in debts_micro(self.hub(name)).items()}
            from_above = hub_books(self.chains[name].state).own_accounts().get((f"owner/{LARGER_GROUP}", "EUR"), 0)
            sums[f"kept by {name}"] = self._held(name, "neutral") + from_above / MICRO
        return {name: eur for name, eur in sums.items() if abs(eur) >= CENT}

    def failures(self):
        """Return the errors in the chains' listeners."""
        receipts = (one for chain in self.chains.values() for block in chain.blocks for one in block.applied.receipts)
        return [event.payload for receipt in receipts for event in receipt.events if event.kind == LISTENER_FAILED]


def _curve(name, offer):
    if name.startswith(LOADS):
        return Curve(-round((offer or 0) * WH), ())
    mw, price = offer or (0, 0)
    return Curve(0, (OfferStep(round(mw * WH), price * MICRO),) if mw else ())
