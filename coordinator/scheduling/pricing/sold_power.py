"""The power that an interval's positions have sold, against which real time settles the room of responders.

A day ahead, a responder has sold its position, and the room for what it would pick up with the shares and flows
of that market. As with reserve in a two-settlement market, real time pays only for the deviation:

    payment = shadow price of room * (highest power - position - sold room)

Room that a derate takes away costs at most what it has earned a day ahead (the no-pay rule of reserve markets). A unit
without any power forfeits just that, so no owner gains by overstating an outage.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from coordinator.ledger.formats.codec import Int64, Int128, Record
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.scheduling.model import Assets, Plan
from coordinator.scheduling.pricing.result import Bid, Priced
from coordinator.scheduling.pricing.settlement import day_ahead_room_rents, feeder_room_costs
from coordinator.scheduling.pricing.sharing import Sharing
from topology.grid import TERMINAL, Terminal, terminal_site
from topology.pickup import PowerRange, shares_in_force

_ByName = tuple[tuple[str, Int64], ...]


def sold_ranges_w(assets: Assets, plan: Plan, bids: Iterable[Bid], number: int) -> dict[str, PowerRange]:
    """Return the range with which each bid and each running unit was sold, by the id of its terminal."""
    outputs = {bid.name: bid.output(number) for bid in bids}
    for unit, planned in zip(assets.units, plan.units, strict=True):
        if planned.on[number] and (output := unit.output(number)):
            outputs[unit.name] = output
    return {terminal_site(name): (output.min_w, output.max_w) for name, output in outputs.items()}


@dataclass(frozen=True, slots=True)
class SoldPower(Record):
    """The injection at each site after losses, the flow on each link, and the highest power at each terminal.

    `angles` are those of the `Border`. `room_rents` has what the room above each position has earned, in W times
    micro-units per MWh. `stated_w` has the losses in bidding feeders, as the plan has secured them.
    `feeder_room` has the `feeder_room_costs` of these. `awarded` has each terminal that could pick up, with the share
    that the plan has awarded it, or 0. `islands` has the number and the shares of each terminal's `SoldIsland`.
    """

    site_w: _ByName
    link_w: _ByName
    highest_w: _ByName
    angles: _ByName = ()
    room_rents: tuple[tuple[str, Int128], ...] = ()
    stated_w: _ByName = ()
    feeder_room: tuple[tuple[str, Int128], ...] = ()
    awarded: _ByName = ()
    islands: tuple[tuple[str, tuple[Int64, Int64]], ...] = ()

    @staticmethod
    def of(
        assets: Assets, plan: Plan, priced: Priced, sharing: Sharing | None, shares: Mapping[str, int], number: int
    ) -> SoldPower:
        """Return the power of a region's result. `shares` are those of its plan in this interval, by terminal."""
        site_w = Counter[str]()
        for position in priced.positions:
            site_w[position.site] += position.power_w[number]
        ranges_w = sold_ranges_w(assets, plan, priced.book.bids, number)
        highest_w = tuple((site, most_w) for site, (_, most_w) in ranges_w.items() if site in site_w)
        for bus, loss_w in sharing.losses.losses_w if sharing and sharing.losses else ():
            site_w[bus] -= loss_w[number]
        terms = priced.terms
        cleared = terms.intervals[number]
        links = (link.name for link in terms.networks[cleared.network].links)
        link_w = tuple(zip(links, cleared.link_w, strict=True))
        angles = terms.borders[number].angles if terms.borders else ()
        _, room_rents = day_ahead_room_rents(priced, number, terms.room_rows(number))
        stated_w = tuple((name, lost_w[number]) for name, lost_w in sharing.stated_losses_w) if sharing else ()
        feeder_room = tuple(feeder_room_costs(priced, number).items())
        # A bid that nobody has registered has no name, but it has picked up all the same.
        for bid, position in zip(reversed(priced.book.bids), reversed(priced.positions), strict=False):
            if not bid.name and position.site.endswith(TERMINAL):
                ranges_w[position.site] = bid.output(number).min_w, bid.output(number).max_w
        able = (site for site, (least_w, most_w) in ranges_w.items() if site in site_w and least_w < most_w)
        awarded = tuple((site, shares.get(site, 0)) for site in able)
        islands = tuple(
            (terminal, (island.numbers[number], island.shares[number]))
            for island in (sharing.islands if sharing else ())
            for terminal in island.terminals
        )
        rents = tuple(room_rents.items())
        return SoldPower(
            tuple(site_w.items()), link_w, highest_w, angles, rents, stated_w, feeder_room, awarded, islands
        )

    def shares_at(self, terminals: Iterable[Terminal]) -> dict[str, int]:
        """Return the share of each responder of the day-ahead market among these terminals."""
        awarded = dict(self.awarded)
        return {site: share for site, share in shares_in_force(terminals, awarded).items() if share and site in awarded}

    def injections_w(self, link_ends: Iterable[tuple[str, str, int]]) -> Counter[str]:
        """Return the injection at each site. Each end of a link has its id, its bus, and 1 if it delivers, else -1."""
        injections_w = Counter(dict(self.site_w))
        link_w = dict(self.link_w)
        for link, bus, sign in link_ends:
            injections_w[bus] += sign * link_w.get(link, 0)
        return injections_w

    def with_room_w(self, terminal: str, pickup_w: int) -> int:
        """Return a responder's position plus its sold room, if it would pick up this much at the sold flows.

        It has sold no room beyond its highest power, even if room was missing.
        """
        return min(dict(self.site_w).get(terminal, 0) + pickup_w, dict(self.highest_w).get(terminal, 0))

    def least_rent_exact(self, terminal: str, highest_w: int, price: int) -> int:
        """Return the lowest real-time rent of a responder's room, in W times a fixed-point price.

        `price` is the sum of the real-time shadow prices of its room. They lower the price at its terminal, so their
        part here makes the unit buy back a missing position at the LMP:

            least rent = -price * missing position - day-ahead rent * lost room / room above the position
        """
        position_w = dict(self.site_w).get(terminal, 0)
        room_w = dict(self.highest_w).get(terminal, 0) - position_w
        left_w = highest_w - position_w
        earned_exact = max(dict(self.room_rents).get(terminal, 0), 0) << PRICE_BITS
        lost_w = room_w - max(left_w, 0)
        return price * min(left_w, 0) - (earned_exact * lost_w // room_w if lost_w > 0 else 0)
