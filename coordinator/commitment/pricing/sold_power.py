"""The power that an interval's positions have sold, against which real time settles the room of responders.

A day ahead, a responder has sold its position, and the room for what it would pick up at the sold flows. As with
reserve in a two-settlement market, real time pays only for the deviation:

    payment = shadow price of room * (highest power - position - sold room)

Room that a derate takes away costs at most what it has earned a day ahead (the no-pay rule of reserve markets). A unit
without any power forfeits just that, so no owner gains by overstating an outage.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from coordinator.commitment.model import Assets, Plan
from coordinator.commitment.pricing.result import Bid, Priced
from coordinator.commitment.pricing.settlement import day_ahead_room_rents, feeder_room_costs
from coordinator.commitment.pricing.sharing import Sharing
from coordinator.ledger.formats.codec import Int64, Int128, Record
from coordinator.market.fixed_point import PRICE_BITS
from topology.grid import terminal_site
from topology.pickup import PowerRange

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
    `feeder_room` has the `feeder_room_costs` of these.
    """

    site_w: _ByName
    link_w: _ByName
    highest_w: _ByName
    angles: _ByName = ()
    room_rents: tuple[tuple[str, Int128], ...] = ()
    stated_w: _ByName = ()
    feeder_room: tuple[tuple[str, Int128], ...] = ()

    @staticmethod
    def of(assets: Assets, plan: Plan, priced: Priced, sharing: Sharing | None, number: int) -> SoldPower:
        """Return the power of a region's result."""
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
        return SoldPower(
            tuple(site_w.items()), link_w, highest_w, angles, tuple(room_rents.items()), stated_w, feeder_room
        )

    def injections_w(self, link_ends: Iterable[tuple[str, str, int]]) -> Counter[str]:
        """Return the injection at each site. Each end of a link has its id, its bus, and 1 if it delivers, else -1."""
        injections_w = Counter(dict(self.site_w))
        link_w = dict(self.link_w)
        for link, bus, sign in link_ends:
            injections_w[bus] += sign * link_w.get(link, 0)
        return injections_w

    def with_room_w(self, terminal: str, pickup_w: int) -> int:
        """Return a responder's position plus its sold room, if it would pick up this much at the sold flows.

        It has sold no room beyond its highest power, even if room was missing, or if its share has grown since.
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
