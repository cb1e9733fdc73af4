"""The hub's quorum falsifies each field of its statements in turn. A member finds each change that matters."""

from collections import Counter
from dataclasses import fields, is_dataclass, replace
from functools import partial
from random import Random

import pytest
from google.protobuf.message import Message

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, Transfer, decode_hub_message
from coordinator.interval.statements.groups import Results, Watched
from coordinator.interval.statements.topics import HUB_STEPS, Interval, Step
from coordinator.market.tree.layout import TOP
from coordinator.node.setup.interval_files import GROUPS, encode_groups
from coordinator.node.setup.interval_genesis import public_files, write_files
from gridaccord.audit.joint_optimum import HubReplay, joint_optimum
from protos.gridaccord.v1 import coupling_pb2, tree_pb2
from tests.coordinator.interval.interval_support import IntervalNet
from tests.coordinator.interval.tree.support import OPENS_S, TreeNet, curves
from tests.support.coupling import MW, generator, small_market

pytestmark = pytest.mark.slow
HOUR = Interval(OPENS_S, 3600)
TIE_METERS = {"tolerance_wh": 1000, "disagreement": "mean", "patience_s": 5, "collateral": 0, "unbilled_per_mille": 80}


def triangle():
    """Three regions with a link. A line inside A and the tie-line between A and B are full."""
    lines = [(3, 0, 0.1), (0, 1, 0.1), (1, 2, 0.1), (2, 0, 0.1)]
    offers = [generator(f"g{bus}", bus, (100 * MW, price)) for bus, price in enumerate((20, 40, 32, 19))]
    demand_w = dict.fromkeys(range(3), 50 * MW)
    return small_market(lines, "ABCA", offers, demand_w, limits_mw={0: 30, 1: 25}, links=[(0, 1, -5, 5)])


class Market:
    """One interval on chains in memory. The hub `liar` signs `false` instead of its first message on a topic."""

    def __init__(self, folder, liar, topic=None, false=None):
        market = triangle()
        if liar == "flat":
            offers = [*curves(market).values()]
            buses = [{name: bus for name, (bus, _) in own.items()} for own in offers]
            self.net = net = IntervalNet(market.cut(), buses, OPENS_S, computes_once=True, tie_meters=TIE_METERS)
            for number, own in enumerate(offers):
                net.offer(number, HOUR, {name: curve for name, (_, curve) in own.items()})
            net.target = HOUR
            self.hubs, self.regions, public = {liar: net.hub}, net.regions, net.public
        else:
            self.net = net = TreeNet(market, [["A", "B"], "C"])
            net.validators = {name: [pair[0]] * 2 for name, pair in net.validators.items()}
            net._audit = lambda: None
            net.open()
            self.hubs = {name: net.chains[name] for name in net.tree.groups}
            self.regions, public = [net.chains[name] for name in net.regions], net.tree.public
        self.replays = {}
        for name, hub in self.hubs.items():
            write_files(folder / name, public_files(public.interconnection, public.equivalents))
            if liar != "flat":
                (folder / name / GROUPS).write_bytes(encode_groups(net.tree))
            self.replays[name] = HubReplay(folder / name, hub.state.view)
        self.said = {}
        self._lies = {topic: false}
        self._read = Counter()
        self.hubs[liar].statement = partial(self._sign, self.hubs[liar], self.hubs[liar].statement)

    def _sign(self, hub, sign, topic, message, target, *signers):
        if target is hub and topic.step in HUB_STEPS:
            self.said[topic] = message
            message = self._lies.pop(topic, message)
        return sign(topic, message, target, *signers)

    def outcome(self):
        """Return "found" as soon as the audit fails, or else the final schedules, prices and transfers."""
        for _ in range(200):
            self.net.step()
            for name, hub in self.hubs.items():
                for final in hub.blocks[self._read[name] :]:
                    self.replays[name].add(final.block, final.applied)
                self._read[name] = len(hub.blocks)
            if joint_optimum([*self.replays.values()]).failures:
                return "found"
            if all(HubIntervals.of(hub.state.view).last == HOUR for hub in self.hubs.values()):
                break
        for _ in range(4):
            self.net.step()
        books = [RegionIntervals.of(region.state.view) for region in self.regions]
        paid = [HubIntervals.of(hub.state.view).escrow.positions() for hub in self.hubs.values()]
        return [own.positions(HOUR) for own in books], paid


def other(value, draw):
    """Return a value that differs by more than rounding."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value + max(1, abs(value) // draw.randint(5, 50))
    return value + ("x" if isinstance(value, str) else b"x")


def false_messages(message, draw):
    """Yield the name of each field of a protobuf message, with the message after a change of that field."""
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        is_list = hasattr(value, "append")
        if field.message_type:
            place = draw.randrange(len(value)) if is_list and value else 0
            for name, inner in false_messages(value[place] if is_list else value, draw) if value else ():
                copy = type(message).FromString(message.SerializeToString())
                (getattr(copy, field.name)[place] if is_list else getattr(copy, field.name)).CopyFrom(inner)
                yield f"{field.name}.{name}", copy
            continue
        copy = type(message).FromString(message.SerializeToString())
        if not is_list:
            setattr(copy, field.name, other(value, draw))
        elif value:
            place = draw.choice([place for place, entry in enumerate(value) if entry] or [0])
            getattr(copy, field.name)[place] = other(value[place] or MW, draw)
        else:
            getattr(copy, field.name).append({field.TYPE_BYTES: b"x", field.TYPE_STRING: "x"}.get(field.type, 1))
        yield field.name, copy


def false_values(value, draw, kinds, name=""):
    """Yield the same for a record. `kinds` has the type of each field that holds an encoded message."""
    if isinstance(value, bytes) and (kind := kinds.get(name)):
        if issubclass(kind, Message):
            found = false_messages(kind.FromString(value), draw) if value else ()
            yield from ((f"{name}.{inner}", false.SerializeToString()) for inner, false in found)
        else:
            yield from ((inner, false.encode()) for inner, false in false_values(kind.decode(value), draw, kinds))
    elif is_dataclass(value):
        for field in fields(value):
            for inner, false in false_values(getattr(value, field.name), draw, kinds, field.name):
                yield f"{name}.{inner}".lstrip("."), replace(value, **{field.name: false})
    elif isinstance(value, tuple) and value:
        place = draw.randrange(len(value))
        yield f"{name} lacks one", value[:place] + value[place + 1 :]
        for inner, false in false_values(value[place], draw, kinds, name):
            yield inner, (*value[:place], false, *value[place + 1 :])
    elif value not in ((), None):
        yield name, other(value, draw)


def lies(said, is_flat, draw):
    """Yield a name, a topic and a false message: for the last statement of each kind, and each of its fields."""
    last = {(topic.step, message[:1]): topic for topic, message in said.items()}
    for topic in last.values():
        true = decode_hub_message(said[topic])
        kinds = {"message": Results, "opening": Watched} | dict.fromkeys(("members", "received"), tree_pb2.MemberResult)
        if is_flat:
            computed = coupling_pb2.CouplingResult if topic.step is Step.RESULT else coupling_pb2.BoundaryState
            kinds = {"message": computed, "opening": coupling_pb2.RoundOpening}
        found = [*false_values(true, draw, kinds), ("blame", Blamed((1,), "no reason"))]
        if isinstance(true, Agreed):
            first, second, *others = true.regions
            moved = Transfer(first.name, first.amount + 1), Transfer(second.name, second.amount - 1)
            found.append(("moved money", replace(true, regions=(*moved, *others))))
        for name, false in found:
            try:
                yield (
                    f"{topic.step.name if isinstance(true, Computed) else type(true).__name__} {name}",
                    topic,
                    false.encode(),
                )
            except DecodeError:
                continue


@pytest.mark.heavy(keep=["0-hub"])
@pytest.mark.parametrize("liar", ["flat", TOP, "group 1"])
@pytest.mark.parametrize("seed", range(4))
def test_an_audit_finds_each_false_field_that_changes_a_price_a_schedule_or_a_payment(tmp_path, liar, seed):
    honest = Market(tmp_path, liar)
    right = honest.outcome()
    assert joint_optimum([*honest.replays.values()]).proven_intervals == 1
    assert all(right[0]), "each region has a schedule"
    told = lies(honest.said, liar == "flat", Random(seed))
    outcomes = {name: Market(tmp_path, liar, topic, false).outcome() for name, topic, false in told}
    assert [name for name, outcome in outcomes.items() if outcome not in ("found", right)] == []
    found = {name for name, outcome in outcomes.items() if outcome == "found"}
    assert {"Agreed moved money", "Agreed objective_micro_per_h", "Agreed gap_micro_per_h", "Agreed blame"} < found
    assert any("price" in name for name in found)
