"""Limits that hold after an outage (N-1 security), and the search for those that matter.

If a line fails, a fixed share of its flow moves to each other line: the line outage distribution factor. The flow after
an outage is therefore `flow[line] + factor * flow[outage]`, a combination of two flows in the intact grid. Its shadow
price acts like a shadow price on each of these two lines. Prices, rent and the certificate need nothing else.

A grid has millions of such limits, and few of them bind. A clearing begins without any, and adds those that it breaks.
Several lines can fail together, and each then has a factor. A unit or a link fails as the branch of its terminal (see
`topology.terminals`), and `pickup` has the factors of such outages. Any other outage that splits the grid is left out.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from copy import copy
from dataclasses import astuple, dataclass, field, replace
from functools import partial
from itertools import compress
from threading import Lock
from typing import NamedTuple

import numpy as np
from cachetools import LRUCache, cached

from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import FACTOR_BITS, PRICE_BITS, from_fixed, multiply, to_fixed
from coordinator.market.limits import Bounds, LimitResult, Limits, Terms, limit_results, refuse_first
from coordinator.market.offers import MarketRules
from coordinator.market.pickup import Pickup, Replacement, ShareFlows, responding_lines, share_at_buses
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by, to_whole
from topology.contingencies import JointOutage, Security
from topology.dc import DcNetwork, PowerTransferFactors
from topology.grid import AFTER_OUTAGE
from topology.islanding import splitting_branches, splitting_sets
from topology.lost_infeed import Graph, LostInfeed, lost_infeeds
from topology.pickup import NO_SHARES, Responder, Shares
from topology.screening.sieve import NO_EFFECT, Lines, OutageSieve, blocks
from topology.screening.wanted import Wanted
from topology.units import UNLIMITED_W

FACTOR_TOLERANCE = 2.0**-24
"""How far a stated factor may be from a computed one. On 1 GW, this is 60 W."""
_NEAR_LIMIT = 0.05
_IDLE_W = 0.5
_WORST_OUTAGES = 3
"""How many outages of a line become limits at once. More save rounds; fewer keep more lines private."""
FEW_LINES = 500
_KEPT_ENTRIES = 1 << 25
"""The factors of joint outages are kept up to 256 MB."""
_WHOLE = 1 << FACTOR_BITS
ROOM = "room"
"""The kind under which results show the limit of a responder."""


@dataclass(frozen=True)
class OutageLimits(Limits):
    """A table of limits on `flow[line] + factor * flow[outage]`. Factors are in 2**-40.

    `line` and `outage` are positions in a list of lines: the branches of a network, or the flowgates of a coupling.
    `shadow_price` and `violation_w` are as in `Clearing`.

    If several lines fail together, `more` has the others and `more_factor` their factors, with the shape (limits,
    lines). -1 fills each row. If only one line of a joint outage is in service, `more` repeats it with the factor 0.

    Both sides of each row are multiplied by its `weight`, which is 1 by default. A responder's room has a smaller one,
    so that missing room costs less than an overload. `shadow_price` and `violation_w` belong to the multiplied row.

    A limit that `is_kept` has the constant `kept_w` in place of an outage: the last known change of the flow after
    those of excluded regions. Its `outage` repeats its line, with the factor 0.
    """

    line: IntArray
    outage: IntArray
    factor: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    more: IntArray = field(default_factory=lambda: np.zeros((0, 0), dtype=np.int64))
    more_factor: IntArray = field(default_factory=lambda: np.zeros((0, 0), dtype=np.int64))
    weight: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    kept_w: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    _OVERLOADED = "carries more than its emergency rating"

    def __post_init__(self) -> None:
        for name in ("more", "more_factor") if not self.more.size else ():
            object.__setattr__(self, name, np.zeros((len(self.line), 0), dtype=np.int64))
        if not self.weight.size:
            object.__setattr__(self, "weight", np.full(len(self.line), _WHOLE, dtype=np.int64))
        if not self.kept_w.size:
            object.__setattr__(self, "kept_w", np.zeros(len(self.line), dtype=np.int64))

    @staticmethod
    def of_rows(rows: Sequence[tuple[int, Sequence[int], Sequence[int]]]) -> OutageLimits:
        """Return limits without prices. Each is given as its line, the failing lines, and their factors."""
        width = max((len(failing) for _, failing, _ in rows), default=1)
        lines, factors = np.full((len(rows), width), -1, dtype=np.int64), np.zeros((len(rows), width), dtype=np.int64)
        for row, (_, failing, own) in enumerate(rows):
            lines[row, : len(failing)], factors[row, : len(own)] = failing, own
        first = OutageLimits.of(np.array([row[0] for row in rows], dtype=np.int64), lines[:, 0], factors[:, 0])
        return replace(first, more=lines[:, 1:], more_factor=factors[:, 1:])

    @staticmethod
    def of(line: IntArray, outage: IntArray, factor: IntArray) -> OutageLimits:
        """Return limits without prices and violations."""
        return OutageLimits(line, outage, factor, np.zeros_like(line), np.zeros_like(line))

    @classmethod
    def first(cls, network: DcNetwork) -> OutageLimits | None:
        return None if network.security is None else NO_OUTAGE_LIMITS

    @classmethod
    def search(
        cls, network: DcNetwork, rules: MarketRules
    ) -> Callable[[OutageLimits, FloatArray], OutageLimits | None]:
        tolerance_w = min(rules.overload_w(2), rules.tolerance_w // 2)
        return partial(OutageFactors.of(network).extended, tolerance_w=tolerance_w)

    @property
    def terms(self) -> Terms:
        rows, counts = np.arange(len(self)), self.more >= 0
        own, factor, more_factor = self._weights()
        lines = np.concatenate([self.line, self.outage, self.more[counts]])
        weight = np.concatenate([own, factor, more_factor[counts]])
        return Terms(np.concatenate([rows, rows, np.nonzero(counts)[0]]), lines, weight)

    def _weights(self) -> tuple[IntArray, IntArray, IntArray]:
        """Return the weights of the flows on `line`, `outage` and `more`."""
        if not self.is_room.any():
            return self.weight, self.factor, self.more_factor
        more_factor = multiply(self.weight[:, None], self.more_factor).rounded()
        return self.weight, multiply(self.weight, self.factor).rounded(), more_factor

    @property
    def row_weights(self) -> FloatArray:
        return from_fixed(self.weight, FACTOR_BITS)

    @property
    def is_room(self) -> BoolArray:
        """True for each limit on the room of a responder."""
        return np.asarray(self.weight != _WHOLE)

    @property
    def is_kept(self) -> BoolArray:
        return np.asarray((self.line == self.outage) & (self.factor == 0) & ~self.is_joint)

    @property
    def is_priced_room(self) -> BoolArray:
        return np.asarray(self.is_room & (self.shadow_price != 0))

    @property
    def failing_for_room(self) -> list[int]:
        """The lines after whose outage the room of a responder has a price, in ascending order."""
        rows = np.flatnonzero(self.is_priced_room & ~self.is_kept).tolist()
        return sorted({line for row in rows for line in self.failing(row)})

    def is_room_too_dear(self, rules: MarketRules) -> bool:
        """Return whether the room of one responder has a price above half the value of lost load.

        Each outage that lacks room adds its penalty to that price. So the market might shed demand to keep room, and
        must clear again with a lower weight.
        """
        price = multiply(self.weight * self.is_room, np.abs(self.shadow_price)).rounded() >> PRICE_BITS
        return 2 * int(sums_by(self.line, price, 1 + int(self.line.max(initial=0))).max()) > _above_rounding(rules)

    @property
    def is_joint(self) -> BoolArray:
        """True for each limit whose outage is one of `DcNetwork.joint_outages`."""
        return np.asarray((self.more >= 0).any(axis=1))

    def failing(self, limit: int) -> list[int]:
        """Return the lines that fail."""
        return [int(self.outage[limit]), *(line for line in self.more[limit].tolist() if line >= 0)]

    def factors_of(self, limit: int) -> list[int]:
        """Return the factor of each `failing` line."""
        return [self.factor.item(limit), *self.more_factor[limit][self.more[limit] >= 0].tolist()]

    def outage_name(self, limit: int, network: DcNetwork) -> str:
        """Return the id of the failing branch, or the name of the joint outage."""
        ids, present = [network.branch_ids[line] for line in self.failing(limit)], network.branch_ids
        for joint in network.joint_outages if len(ids) > 1 else ():
            if any({*ids} == {one for one in choice if one in present} for choice in joint.choices):
                return joint.name
        return " and ".join(ids)

    def renumbered(self, place: IntArray) -> OutageLimits:
        """Return the limits between the lines of another list. `place` has the position of each line there."""
        more = np.where(self.more >= 0, place[self.more], -1)
        return replace(self, line=place[self.line], outage=place[self.outage], more=more)

    def bounds_w(self, network: DcNetwork) -> Bounds:
        assert network.security is not None, "only a secure network has outages"
        return self.bounds_within(network.security)

    def bounds_within(self, security: Security) -> Bounds:
        """Return the limits of the rows, given the emergency limits of all lines. A row without weight has none."""
        low_w = security.flow_min_w[self.line]
        high_w = security.flow_max_w[self.line]
        if self.kept_w.any():
            low_w = low_w - self.kept_w * (low_w > -UNLIMITED_W)
            high_w = high_w - self.kept_w * (high_w < UNLIMITED_W)
        if not self.is_room.any():
            return low_w, high_w
        has_weight = self.weight > 0
        low_w = np.where(has_weight & (low_w > -UNLIMITED_W), multiply(self.weight, low_w).rounded(), -UNLIMITED_W)
        high_w = np.where(has_weight & (high_w < UNLIMITED_W), multiply(self.weight, high_w).rounded(), UNLIMITED_W)
        return low_w, high_w

    def name(self, row: int, network: DcNetwork) -> tuple[str, str]:
        branch = network.branch_ids[self.line[row]]
        if self.is_kept[row]:
            kind = ROOM if any(terminal.id == branch for terminal in network.terminals) else "outage"
            return kind, f"branch {branch} after an outage in an excluded region"
        if self.weight[row] == _WHOLE:
            return "outage", f"branch {branch} after the outage of {self.outage_name(row, network)}"
        unit = next(terminal.element for terminal in network.terminals if terminal.id == branch)
        return ROOM, f"room of unit {unit} after the outage of {self.outage_name(row, network)}"

    def without_weights(self) -> OutageLimits:
        """Return the rows as results show them: with the true flows, and the price and excess of each W."""
        shadow_price = multiply(self.weight, self.shadow_price).rounded()
        violation_w = to_whole(self.violation_w * (_WHOLE / self.weight.clip(1)))
        whole = np.full_like(self.weight, _WHOLE)
        return replace(self, shadow_price=shadow_price, violation_w=violation_w, weight=whole)

    def results(self, network: DcNetwork, flow_w: IntArray) -> list[LimitResult]:
        plain = self.without_weights()
        outcome = plain.values(flow_w), plain.bounds_w(network), plain.shadow_price, plain.violation_w
        results = limit_results(lambda row: self.name(row, network), *outcome)
        for place, row in enumerate(np.flatnonzero(plain.shadow_price | plain.violation_w).tolist()):
            if results[place].kind == ROOM:
                lines = dict.fromkeys((self.line.item(row), *self.failing(row)))
                factors = zip(lines, (_WHOLE, *self.factors_of(row)), strict=False)
                terms = ((network.branch_ids[line], factor / _WHOLE) for line, factor in factors)
                results[place] = results[place]._replace(terms=tuple(terms))
        return results

    def verified_gap(self, network: DcNetwork, flow_w: IntArray, _price: IntArray, rules: MarketRules) -> int:
        factors, labels = OutageFactors.of(network), network.branch_labels
        factors.check(self, labels)
        gap = self.certified_gap(flow_w, factors.security, labels, rules)
        lacking = factors.screened(flow_w.astype(np.float64), self, rules.tolerance_w).limits
        if len(lacking):
            raise CertificateError("limit", lacking.label(0, labels), self._OVERLOADED)
        return gap

    def __add__(self, other: OutageLimits) -> OutageLimits:
        width = max(self.more.shape[1], other.more.shape[1])
        parts = zip(self._columns(width), other._columns(width), strict=True)
        return OutageLimits(*map(np.concatenate, parts))

    def __getitem__(self, chosen: IntArray | BoolArray) -> OutageLimits:
        return OutageLimits(*(column[chosen] for column in self._columns(self.more.shape[1])))

    def _columns(self, width: int) -> tuple[IntArray, ...]:
        more = self.more, self.more_factor
        if width > self.more.shape[1]:
            filler = np.zeros((len(self), width - self.more.shape[1]), dtype=np.int64)
            more = np.hstack([self.more, filler - 1]), np.hstack([self.more_factor, filler])
        return self.line, self.outage, self.factor, self.shadow_price, self.violation_w, *more, self.weight, self.kept_w

    def combined(self, values: IntArray) -> IntArray:
        """Return `values[line] + factor * values[outage]`, rounded. `values` has an entry or a row for each line."""
        own, first_factor, more_factor = self._weights()
        total = values[self.line]
        if self.is_room.any():
            total = multiply(own if values.ndim == 1 else own[:, None], total).rounded()
        for lines, factor in zip((self.outage, *self.more.T), (first_factor, *more_factor.T), strict=True):
            total = total + multiply(factor if values.ndim == 1 else factor[:, None], values[lines]).rounded()
        return total

    def on_lines(self, lines: IntArray) -> OutageLimits:
        """Return the limits in a network that has only these lines, in ascending order."""
        named = np.c_[self.line, self.outage, self.more]
        kept = self[np.asarray((np.isin(named, lines) | (named < 0)).all(axis=1))]
        return kept.renumbered(np.searchsorted(lines, np.arange(named.max(initial=0) + 1)))

    def label(self, limit: int, labels: Sequence[str]) -> str:
        """Return the name of a limit, given the names of all lines."""
        return (
            f"{labels[self.line[limit]]} after the outage of {' and '.join(labels[one] for one in self.failing(limit))}"
        )

    def certified_gap(self, flow_w: IntArray, security: Security, labels: Sequence[str], rules: MarketRules) -> int:
        """Check these limits in integers, and return their part of the welfare gap. Raises CertificateError."""
        label, is_foreign = partial(self.label, labels=labels), ~security.can_fail[self.outage] & ~self.is_joint
        is_foreign = (is_foreign | (self.line == self.outage)) & ~(self.is_kept & self.is_room)
        refuse_first("range", is_foreign, label, "is no limit of this market")
        return self.gap_of_rows(flow_w, self.bounds_within(security), label, rules)


def _above_rounding(rules: MarketRules) -> int:
    """Two outages that lack room cost exactly half the value of lost load, so rounding must not decide."""
    return rules.value_of_lost_load_micro_per_mwh * 101 // 100


NO_OUTAGE_LIMITS = OutageLimits.of(*np.zeros((3, 0), dtype=np.int64))


class Screened(NamedTuple):
    """Limits that a clearing lacks. It breaks the `overloaded` ones, and comes near the others."""

    limits: OutageLimits
    overloaded: BoolArray


class Joint(NamedTuple):
    """An outage of several lines, with their positions. It has an `infeed` if it takes power from an island."""

    name: str
    lines: IntArray
    infeed: LostInfeed | None = None


def joints_on(outages: Sequence[JointOutage], line_ids: Sequence[str], ends: tuple[IntArray, IntArray]) -> list[Joint]:
    """Return the joint outages of these lines, except those that would split their graph."""
    found = [Joint(one.name, lines) for one in outages if (lines := one.places(line_ids)).size]
    return list(compress(found, (not splits for splits in splitting_sets(*ends, [one.lines for one in found]))))


def joints_of(network: DcNetwork, ends: tuple[IntArray, IntArray]) -> list[Joint]:
    """Return the joint outages of a whole network or a region. `ends` is the graph in which its lines come first."""
    graph = Graph(network.bus_ids, network.branch_ids, *ends)
    terminals = {terminal.id for terminal in network.terminals}
    of_lines = [one for one in network.joint_outages if not one.cut_off and terminals.isdisjoint(one.choices[0])]
    infeeds = (Joint(outage.name, outage.failing, outage) for outage in lost_infeeds(network, graph))
    return [*joints_on(of_lines, network.branch_ids, ends), *infeeds]


def _topology_key(network: DcNetwork) -> Hashable:
    """Return all that the `OutageFactors` of a network without shares depend on."""
    assert network.security is not None, "only a secure network has outages"
    lines = network.from_bus, network.to_bus, network.susceptance_w_per_rad, network.flow_min_w, network.flow_max_w
    outages = network.joint_outages, network.terminals
    return np.stack([*lines, *astuple(network.security)]).tobytes(), network.branch_ids, outages


@dataclass
class _Lasting:
    """The parts of the factors that are the same in all intervals."""

    sieve: OutageSieve | None = None
    replacements: dict[int, Replacement] = field(default_factory=dict)


class OutageFactors:
    """The factors between some lines, in floating point.

    `response(outages)` returns a column for each of these lines: the flow on every line if the line's susceptance, as a
    power, is sent from its start to its end. NaN marks a flow that the caller cannot know. `is_tighter` marks the lines
    whose emergency limits are tighter than their normal ones. Only these are limited by outages that do not affect
    them.

    An outage's number is its line, or the number of lines plus its position in `joints`. The joints that take power
    from an island need a `pickup`, and count only in the factors `with_shares`.
    """

    def __init__(
        self,
        response: Callable[[IntArray], FloatArray],
        susceptance: FloatArray,
        security: Security,
        is_tighter: BoolArray,
        joints: Sequence[Joint] = (),
        pickup: Pickup | None = None,
    ) -> None:
        self.pickup = pickup
        self.shares: ShareFlows | None = None
        self._lasting = _Lasting()
        self._response, self._susceptance, self._is_tighter = response, susceptance, is_tighter
        self.security, self.joints = security, joints
        self._number = {frozenset(one.lines.tolist()): len(susceptance) + at for at, one in enumerate(joints)}
        self._of_joint: dict[int, tuple[FloatArray, FloatArray]] = {}

    def continue_from(self, earlier: OutageFactors) -> None:
        """Reuse what another object has computed. Its lines must be the first of these."""
        self._lasting.sieve = earlier._lasting.sieve

    def with_shares(self, shares: ShareFlows, security: Security) -> OutageFactors:
        """Return the factors of one interval. Its `security` has the ranges of the responders."""
        factors = copy(self)
        factors.shares = shares
        factors.security = replace(security, can_fail=self.security.can_fail)
        factors._of_joint = {}
        return factors

    @classmethod
    def of(cls, network: DcNetwork) -> OutageFactors:
        """Return the factors of a whole network that has outages. Equal large networks share their work."""
        if network.has_pickup and network.security is not None:
            factors = cls._shared(network.with_shares(NO_SHARES))
            assert factors.pickup is not None, "a network with terminals has a pick-up"
            shares = share_at_buses(network), responding_lines(network), network.shares.room_weight
            return factors.with_shares(factors.pickup.share_flows(*shares), network.security)
        if network.branch_count <= FEW_LINES:
            return cls._computed(network)
        return cls._shared(network)

    @classmethod
    @cached(LRUCache(2), key=lambda _, network: _topology_key(network), lock=Lock())
    def _shared(cls, network: DcNetwork) -> OutageFactors:
        return cls._computed(network)

    @staticmethod
    def _computed(network: DcNetwork) -> OutageFactors:
        assert network.security is not None, "only a secure network has outages"
        susceptance = network.susceptance_w_per_rad.astype(np.float64)
        security = network.security.without_outages(splitting_branches(network))
        is_tighter = security.is_tighter_than(network.flow_min_w, network.flow_max_w)
        pickup = Pickup.of(network) if network.has_pickup else None
        joints = joints_of(network, (network.from_bus, network.to_bus))
        found = OutageFactors(PowerTransferFactors(network).response, susceptance, security, is_tighter, joints, pickup)
        # Regions may state an outage by any of its choices.
        for one in network.joint_outages:
            same = [frozenset(one.places(network.branch_ids, at).tolist()) for at in range(len(one.choices))]
            found._number |= dict.fromkeys(same, found._number[same[0]]) if same[0] in found._number else {}
        return found

    def numbers(self, limits: OutageLimits) -> IntArray:
        """Return the number of each limit's outage, or -1 if that outage does not count here."""
        numbers = np.where(self.security.can_fail[limits.outage], limits.outage, -1)
        for limit in np.flatnonzero(limits.is_joint).tolist():
            numbers[limit] = self._number.get(frozenset(limits.failing(limit)), -1)
        return numbers

    def _solved(self, failing: IntArray) -> tuple[FloatArray, FloatArray]:
        """Return two matrices on the flows of failing lines: for the multiples of `response`, and for other flows."""
        response = self._response(failing)
        sent = np.linalg.inv(np.diag(self._susceptance[failing]) - response[failing])
        factors = response @ sent
        factors[failing] = np.nan
        return np.asarray(sent), factors

    def replacement(self, joint: int) -> Replacement:
        """Return the part of a lost infeed's factors that no share changes."""
        if (first := self._lasting.replacements.get(joint)) is None:
            infeed = self.joints[joint].infeed
            assert infeed is not None, "the outage takes power from an island"
            assert self.pickup is not None, "such outages need a pick-up"
            first = self.pickup.replacement(infeed)
            if (len(self._lasting.replacements) + 1) * 2 * first.factors.size <= _KEPT_ENTRIES:
                self._lasting.replacements[joint] = first
        return first

    def _picked_up(self, joint: int) -> tuple[FloatArray, FloatArray]:
        assert self.pickup is not None, "such outages need a pick-up"
        assert self.shares is not None, "such outages need the shares of an interval"
        first = self.replacement(joint)
        return first.sent, self.pickup.factors(first, self.shares)

    def of_joint(self, joint: int) -> tuple[FloatArray, FloatArray]:
        """Return the multiples of `response` that replace a joint outage, and its factors, per W on its lines."""
        if (found := self._of_joint.get(joint)) is None:
            found = self._picked_up(joint) if self.joints[joint].infeed else self._solved(self.joints[joint].lines)
        if (len(self._of_joint) + 1) * found[1].size <= _KEPT_ENTRIES:
            self._of_joint[joint] = found
        return found

    def _weights(self, line: IntArray) -> IntArray:
        """Return the weight of the limits of these lines."""
        if self.shares is None:
            return np.full_like(line, _WHOLE)
        return np.where(self.shares.is_responder[line], self.shares.room_weight, _WHOLE)

    def _single_factors(self, line: IntArray, outage: IntArray) -> FloatArray:
        """Compute the factor of each pair. Its last bits depend on these pairs alone, and not on earlier searches."""
        factors = np.zeros(len(line))
        for block in blocks(np.unique(outage)):
            response = self._response(block)
            pairs = np.flatnonzero((block[0] <= outage) & (outage <= block[-1]))
            column = np.searchsorted(block, outage[pairs])
            divisor = self._susceptance[outage[pairs]] - response[outage[pairs], column]
            factors[pairs] = response[line[pairs], column] / divisor
        return np.where(line == outage, np.nan, factors)

    def check(self, limits: OutageLimits, labels: Sequence[str]) -> None:
        """Raise CertificateError if a limit has a wrong factor, or an outage that does not count."""
        label = partial(limits.label, labels=labels)
        numbers = self.numbers(limits)
        refuse_first("outage", (numbers < 0) | limits.is_kept, label, "is no limit of this market")
        true, stated = self._factors_of(limits), from_fixed(np.c_[limits.factor, limits.more_factor], FACTOR_BITS)
        is_infeed = np.array([self._infeed(number) is not None for number in numbers.tolist()], dtype=np.bool_)
        refuse_first("outage", is_infeed & np.isnan(true[:, 0]), label, "is no limit of this market")
        refuse_first("outage", limits.weight != self._weights(limits.line), label, "has a wrong weight")
        for limit, term in np.argwhere(np.abs(stated - true) > FACTOR_TOLERANCE)[:1]:
            problem = f"its factor is {true[limit, term]:.9f}, not {stated[limit, term]:.9f}"
            raise CertificateError("outage", limits.label(int(limit), labels), problem)

    def with_true_factors(self, limits: OutageLimits) -> OutageLimits:
        """Return the limits with the factors of these lines. An outage that does not count gets the factor 0."""
        true, counts = np.c_[limits.factor, limits.more_factor] * 0, self.numbers(limits) >= 0
        if counts.any():
            true[counts] = to_fixed(np.nan_to_num(self._factors_of(limits[counts])), FACTOR_BITS)
        return replace(limits, factor=true[:, 0], more_factor=true[:, 1:])

    def _infeed(self, number: int) -> LostInfeed | None:
        joint = number - len(self._susceptance)
        return self.joints[joint].infeed if joint >= 0 else None

    def _factors_of(self, limits: OutageLimits) -> FloatArray:
        """Return the factors of each limit's failing lines, in the order of `outage` and `more`."""
        true, single = np.zeros((len(limits), 1 + limits.more.shape[1])), ~limits.is_joint
        true[single, 0] = self._single_factors(limits.line[single], limits.outage[single])
        numbers = self.numbers(limits)
        for limit in np.flatnonzero(~single).tolist():
            failing = [*dict.fromkeys(limits.failing(limit))]
            if infeed := self._infeed(numbers.item(limit)):
                order = [infeed.failing.tolist().index(line) for line in failing]
                factors = self.of_joint(numbers.item(limit) - len(self._susceptance))[1][:, order]
            else:
                factors = self._solved(np.array(failing))[1]
            true[limit, : len(failing)] = factors[limits.line[limit]]
        return true

    def screened(
        self,
        flow_w: FloatArray,
        known: OutageLimits,
        tolerance_w: float,
        margin: float = 0.0,
        lacks_offers: bool = False,
    ) -> Screened:
        """Return the worst outages of each line that they load to more than `1 - margin`, except for `known` ones.

        If the clearing has to break a known limit of a line, return all of the line's other broken limits.
        That waits while the clearing `lacks_offers`, which may still relieve the line.
        """
        line, outage, is_over = self._lacking(flow_w, known, tolerance_w, margin, lacks_offers)
        return Screened(self._limits_of(line, outage), is_over)

    def extended(self, known: OutageLimits, flow_w: FloatArray, tolerance_w: float) -> OutageLimits | None:
        """Return the known limits and those that the flows break or come near, or None if they break no new one."""
        line, outage, is_over = self._lacking(flow_w, known, tolerance_w, _NEAR_LIMIT)
        return known + self._limits_of(line, outage) if is_over.any() else None

    def _lacking(
        self, flow_w: FloatArray, known: OutageLimits, tolerance_w: float, margin: float, lacks_offers: bool = False
    ) -> tuple[IntArray, IntArray, BoolArray]:
        """Return the line and the outage of each limit of `screened`, and whether it is broken."""
        line, outage, after_w = self._loaded(flow_w, tolerance_w, margin, known.line)
        low_w, high_w = self.security.flow_min_w[line] - tolerance_w, self.security.flow_max_w[line] + tolerance_w
        excess_w, count = np.maximum(after_w - high_w, low_w - after_w), len(flow_w) + len(self.joints) + 1
        is_known = np.isin(line * count + outage, known.line * count + self.numbers(known), kind="sort")
        is_over = excess_w > 0
        # Outages that differ only by rounding must come in the same order on every machine.
        order = np.lexsort((outage, -np.ceil(excess_w / (abs(tolerance_w) + 0.37)), line))
        rank = np.empty_like(order)
        rank[order] = np.arange(len(order)) - np.searchsorted(line[order], line[order])
        is_hopeless = np.isin(line, line[is_known & is_over]) & (not lacks_offers)
        is_chosen = ~is_known & ((rank < _WORST_OUTAGES) | (is_over & is_hopeless))
        chosen = order[is_chosen[order]]
        return line[chosen], outage[chosen], is_over[chosen]

    def limit_after_infeed(self, line: int, failing: Collection[int]) -> OutageLimits | None:
        """Return the limit of a line after these lines take power from an island, if that outage counts for it."""
        number = self._number.get(frozenset(failing), -1)
        if not self._infeed(number) or np.isnan(self.of_joint(number - len(self._susceptance))[1][line, 0]):
            return None
        return self._limits_of(np.array([line]), np.array([number]))

    def _limits_of(self, line: IntArray, outage: IntArray) -> OutageLimits:
        single = outage < len(self._susceptance)
        factor = np.zeros_like(line)
        factor[single] = to_fixed(self._single_factors(line[single], outage[single]), FACTOR_BITS)
        limits = OutageLimits.of_rows([*map(self._row, line.tolist(), outage.tolist(), factor.tolist())])
        return replace(limits, weight=self._weights(line))

    def _row(self, line: int, outage: int, factor: int) -> tuple[int, list[int], list[int]]:
        if (joint := outage - len(self._susceptance)) < 0:
            return line, [outage], [factor]
        failing = self.joints[joint].lines.tolist()
        return line, failing * (1 + (len(failing) == 1)), to_fixed(self.of_joint(joint)[1][line], FACTOR_BITS).tolist()

    def overloaded(self, flow_w: FloatArray, tolerance_w: float) -> tuple[IntArray, IntArray, FloatArray]:
        """Return the line, the outage's number and the flow after it, for every limit that these flows break."""
        line, outage, after_w = self._loaded(flow_w, tolerance_w, 0.0, np.arange(len(flow_w)))
        order = np.lexsort((outage, line, np.maximum(outage, len(flow_w) - 1)))
        return line[order], outage[order], after_w[order]

    def _loaded(
        self, flow_w: FloatArray, tolerance_w: float, margin: float, watched: IntArray
    ) -> tuple[IntArray, IntArray, FloatArray]:
        """Return line, outage and the flow after it, for limits within the margin.

        They include the worst outages of each line, and all that overload a `watched` line.
        """
        low_w, high_w = self.security.flow_min_w - tolerance_w, self.security.flow_max_w + tolerance_w
        # The margin lies inside the range, also if a responder's minimum is above 0.
        fall_w = low_w * (1 + margin * np.sign(low_w)) - flow_w
        rise_w = high_w * (1 - margin * np.sign(high_w)) - flow_w
        is_watched = np.zeros(len(flow_w), dtype=np.bool_)
        is_watched[watched] = True
        tie_w = abs(tolerance_w) + 1
        wanted = Wanted(fall_w, rise_w, low_w - flow_w, high_w - flow_w, is_watched, _WORST_OUTAGES, tie_w)
        if (sieve := self._lasting.sieve) is None or len(sieve) < len(flow_w):
            lines = Lines(self._response, self._susceptance, self.security.can_fail, self._is_tighter)
            sieve = self._lasting.sieve = OutageSieve(lines, flow_w, sieve)
        found = [(NO_OUTAGE_LIMITS.line, NO_OUTAGE_LIMITS.outage, np.zeros(0)), *sieve.search(flow_w, wanted)]
        # An idle unit moves nothing, so its outage breaks only the limits that are broken without it.
        is_idle = (np.abs(flow_w) < _IDLE_W) & ((low_w <= flow_w) & (flow_w <= high_w)).all()
        for joint, (_, failing, infeed) in enumerate(self.joints):
            if infeed and is_idle[failing].all():
                continue
            factors = self.of_joint(joint)[1]
            moved_w = factors @ flow_w[failing]
            if (rows := np.flatnonzero((moved_w > rise_w) | (moved_w < fall_w))).size:
                rows = rows[(np.abs(factors[rows]) >= NO_EFFECT).any(axis=1) | self._is_tighter[rows]]
                found.append((rows, np.full_like(rows, len(flow_w) + joint), moved_w[rows]))
        line, outage, moved_w = map(np.concatenate, zip(*found, strict=True))
        return line, outage, flow_w[line] + moved_w


def with_factors_of_shares(limits: OutageLimits, network: DcNetwork, shares: Mapping[str, int]) -> OutageLimits:
    """Return the limits with the factors that other shares give them. These are by terminal."""
    responders = tuple(Responder(terminal, share, 0, UNLIMITED_W) for terminal, share in shares.items())
    return OutageFactors.of(network.with_shares(Shares(responders))).with_true_factors(limits)


def public_name(network: DcNetwork, limits: Limits | None, row: int) -> str:
    """Return the name that a hub gives to one of these limits, or without `limits`, to the limit of a line."""
    if limits is None:
        return f"branch/{network.branch_ids[row]}"
    if isinstance(limits, OutageLimits):
        failing = "+".join(network.branch_ids[line] for line in limits.failing(row))
        return f"{public_name(network, None, limits.line[row])}{AFTER_OUTAGE}{failing}"
    return limits.name(row, network)[1]
