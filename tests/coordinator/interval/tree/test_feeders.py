"""A feeder goes upward as a curve on chains too, whether its hub is the top or a group."""

from dataclasses import replace

import pytest

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.groups import Submitted
from coordinator.interval.statements.topics import Step
from protos.gridaccord.v1 import tree_pb2
from tests.coordinator.interval.tree.support import TreeNet
from tests.coordinator.interval.tree.test_agreement import check_optimal, check_paid
from tests.coordinator.market.tree.test_feeders import KW, village
from tests.support.coupling import generator


@pytest.mark.parametrize("tree", [["A", "B", "C", "F"], pytest.param(["A", "B", ["C", "F"]], marks=pytest.mark.heavy)])
def test_validators_that_restart_agree_on_the_curve_and_share_the_lane_fairly(tree):
    market, sent = village(), []
    net = TreeNet(market, tree, restarts=True)
    net.forge = lambda name, topic, message: sent.append((name, topic.step, message)) or message
    first = net.run()
    check_optimal(first, market)
    assert first.curves == (3,)
    assert not first.outcome.flowgates
    (submitted,) = {message for name, step, message in sent if (name, step) == ("F", Step.SUBMIT)}
    assert tree_pb2.MemberSubmission.FromString(Submitted.decode(submitted).message).steps.width_w == [50 * KW, 15 * KW]
    positions = RegionIntervals.of(net.chains["F"].state.view).positions(net.target)
    assert [positions[f"unit-roof-{k}"].power_w for k in range(3)] == [18_750, 18_750, 12_500]

    cheap = replace(market, offers=(*market.offers[:-1], generator("plant", 0, (900 * KW, -5))))
    second = net.run(cheap)
    check_optimal(second, cheap)
    check_paid(net, [first, second])
