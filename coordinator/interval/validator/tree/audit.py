"""Checks the agreements on the chains of a tree, and joins them to the agreement that a single hub would have made."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import groupby

import numpy as np

from coordinator.interval.statements.decisions import Agreed, Transfer
from coordinator.interval.validator.tree.group_duty import group_agreement
from coordinator.interval.validator.tree.round import Round
from coordinator.interval.validator.tree.top_duty import top_agreement
from coordinator.interval.validator.verdicts import difference
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.wire import HUB, expect, integers
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed
from coordinator.market.tree.hub import GroupHub
from coordinator.market.tree.outcome import whole_outcome
from coordinator.market.tree.proof import Exchange, composed
from coordinator.market.tree.public import PublicTree
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import IntArray


@dataclass(frozen=True, slots=True)
class HubAgreement:
    """The agreement of one hub, with the hub after its last round, and the exchange with each member."""

    agreed: Agreed
    excluded: tuple[int, ...]
    hub: GroupHub
    exchanges: list[Exchange]

    @staticmethod
    def checked(ended: Round, agreed: Agreed) -> HubAgreement:
        """Raises ProtocolError or CertificateError unless the agreement follows from the last round."""
        expect(ended.is_accepted, HUB, "not every member has accepted the result")
        is_top = ended.known.name == ended.known.tree.top
        due = top_agreement(ended) if is_top else group_agreement(ended, _received(agreed))
        expect(agreed == due, HUB, difference(agreed, due))
        return HubAgreement(agreed, ended.running.excluded, ended.hub, ended.exchanges)


def _received(agreed: Agreed) -> int:
    return -sum(one.amount for one in agreed.owners)


@dataclass(frozen=True, slots=True)
class WholeAgreement:
    """The agreement of all regions. `excluded` has their numbers in the grid, also for the regions of excluded groups.

    `unwatched_ties` names the tie-lines inside groups without an agreement, unless a hub above has kept their limits.
    `curves` has the numbers of the regions that sent a curve. `outcome` lacks their flowgates.
    """

    agreed: Agreed
    outcome: PublicOutcome
    excluded: tuple[int, ...]
    unwatched_ties: tuple[str, ...]
    curves: tuple[int, ...] = ()


def check_fit(tree: PublicTree, of_hubs: Mapping[str, HubAgreement], decided: Collection[str]) -> None:
    """Check that each group has passed on what the hub above has agreed. Raises ProtocolError and CertificateError.

    `decided` are the hubs of which it is known whether they have agreed.
    """
    for name in sorted(of_hubs.keys() - {tree.top}):
        larger, place = tree.places[name]
        if larger not in decided:
            continue
        own = of_hubs[name]
        expect(larger in of_hubs and place not in of_hubs[larger].excluded, HUB, f"{name} has agreed without {larger}")
        is_passed_on = of_hubs[larger].agreed.regions[place].amount == _received(own.agreed)
        expect(is_passed_on, HUB, f"{name} pays its members another amount than the hub above has agreed")
        upwards = of_hubs[larger].exchanges[place]
        if composed(own.hub.network, upwards.result, own.exchanges, own.hub.rules).encode() != upwards.certificate:
            raise CertificateError("tree", name, "its certificate does not follow from those of its members")


def joined(
    tree: PublicTree, of_hubs: Mapping[str, HubAgreement], duration_s: int, unseen: Collection[str] = ()
) -> WholeAgreement:
    """Verify the proof of an interval across all hubs that have agreed. Raises ProtocolError and CertificateError.

    The transfer of an excluded group is shown as its regions would share it, although the group keeps the money.
    If the ledgers of some hubs are `unseen`, the result is right only for the regions directly below the others.
    """
    whole, proof, amounts, left_out = tree.public.interconnection, dict[str, Exchange](), dict[str, int](), list[str]()
    for name, one in of_hubs.items():
        proof |= zip(tree.groups[name], one.exchanges, strict=True)
        amounts |= {transfer.name: transfer.amount for transfer in one.agreed.regions}
        for place, member in enumerate(tree.groups[name]):
            if place in one.excluded or (member in tree.groups and member not in of_hubs and member not in unseen):
                left_out.append(member)
    check_fit(tree, of_hubs, tree.groups.keys() - unseen)
    hubs = [of_hubs[name].hub for name in tree.groups if name in of_hubs]
    outcome = whole_outcome(whole, hubs, _link_end_prices(tree, proof))
    watched = set[int]()
    for name, one in of_hubs.items():
        for place in one.excluded if one.hub.rules.watches_excluded_groups else ():
            ties = tree.limits_from_outside(tree.groups[name][place])[0]
            outcome = _with_tie_limits(tree, outcome, ties, *one.hub.on_lines_of(place))
            watched.update(ties)
    inside = [group for member in left_out for group in reversed([*tree.within(member)])]
    for group in inside:
        network = tree.networks[group]
        pull = network.angle_rows(network.public.sum_flowgates).T @ from_fixed(outcome.sum_price, PRICE_BITS)
        ties, rows = tree.inner_limits(group)
        pull += rows.T @ from_fixed(outcome.tie_shadow_price[integers(ties)], PRICE_BITS)
        for values, source, bits in (
            (outcome.boundary_angle, np.zeros(network.size), ANGLE_BITS),
            (outcome.boundary_price, np.asarray(pull), PRICE_BITS),
        ):
            values[network.buses] = network.interior.values(values[network.outline.boundary], source, bits)
    amounts = {one.region: one.total for one in settle(tree.public, outcome, duration_s).transfers} | amounts
    inner_ties = (tie for one in map(tree.networks.__getitem__, inside) for tie in one.ties[one.inner_ties].tolist())
    return WholeAgreement(
        replace(
            of_hubs[hubs[-1].name].agreed, regions=tuple(Transfer(name, amounts[name]) for name in whole.region_names)
        ),
        outcome,
        regions_in(tree, left_out),
        tuple(whole.tie_names[tie] for tie in inner_ties if tie not in watched),
        regions_in(tree, (name for hub in hubs for name in hub.curves)),
    )


def _with_tie_limits(
    tree: PublicTree, outcome: PublicOutcome, ties: list[int], shadow_price: IntArray, violation_w: IntArray
) -> PublicOutcome:
    """Return the outcome in which these tie-lines are flowgates."""
    of_ties = np.stack([outcome.tie_shadow_price, outcome.tie_violation_w])
    of_ties[:, integers(ties)] = shadow_price, violation_w
    return replace(
        outcome,
        tie_shadow_price=of_ties[0],
        tie_violation_w=of_ties[1],
        flowgates=(*outcome.flowgates, *map(tree.public.tie_flowgate, ties)),
        shadow_price=np.append(outcome.shadow_price, shadow_price),
    )


def regions_in(tree: PublicTree, members: Iterable[str]) -> tuple[int, ...]:
    """Return the numbers of all regions in these members, in ascending order."""
    return tuple(sorted(region for member in members for region in tree.outlines[member].regions.tolist()))


def _link_end_prices(tree: PublicTree, proof: Mapping[str, Exchange]) -> IntArray:
    """Return the price at each link end. A region of an excluded group has stated none, and its links are idle."""
    names, prices = tree.public.interconnection.region_names, list[int]()
    for region, ends in groupby(tree.public.link_ends, lambda end: end.region):
        found = proof.get(names[region])
        prices += (
            tree_pb2.MemberCertificate.FromString(found.certificate).link_end_price if found else (0 for _ in ends)
        )
    return integers(prices)
