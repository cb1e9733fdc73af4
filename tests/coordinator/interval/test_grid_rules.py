"""The rules for changed grids: what the chains store and refuse, and which summaries the other regions accept."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.interval.chain.region import GRID_CHANGE
from coordinator.interval.chain.region_grids import RegionGrids
from coordinator.interval.statements.decisions import Committed
from coordinator.interval.statements.grids import (
    AS_AT_GENESIS,
    BranchChange,
    BranchModel,
    GridChange,
    GridSummary,
    Limits,
    summary_topic,
)
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.own_grid import without_secret
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.view import Records, View
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.interval.interval_support import RULES
from tests.coordinator.interval.test_interval_hub import HOUR, NEXT, TOPOLOGY, Net
from tests.coordinator.interval.test_intervals import net_of, rts_day

MW = 10**6


def up_to(mw: int) -> Limits:
    return Limits(-mw * MW, mw * MW, -mw * MW, mw * MW)


def state(net: Net, region: str, interval: Interval, number: int) -> str:
    """Submit a summary that differs from all earlier ones. Return the receipt's code."""
    return net.relay(region, summary_topic(interval, number), GridSummary(bytes([number])).encode())


def commit_all(net: Net) -> list[str]:
    assert net.waits_for is not None
    message = Committed(net.books.topology(HOUR), b"root").encode()
    return net.say(Step.COMMIT, message=message, attempt=net.waits_for.attempt)


def test_only_the_operator_changes_the_grid() -> None:
    region, content = net_of(1)[0].regions[0], GridChange("x", 0, buses=("new",)).encode()
    assert [region.block((GRID_CHANGE, content), signer=name) for name in ("alice", "bob")] == [["not_operator"], [""]]


def test_a_summary_counts_once_and_from_its_interval_on() -> None:
    net = Net()
    assert [state(net, "A", NEXT, number) for number in (2, 1, 1)] == ["again", "", "again"]
    assert net.books.topology(HOUR) == TOPOLOGY != net.books.topology(NEXT)
    assert net.relay("A", summary_topic(NEXT, 2), AS_AT_GENESIS) == ""
    assert net.books.topology(NEXT) == TOPOLOGY


def test_a_region_cannot_fill_the_hub_with_summaries() -> None:
    net = Net()
    assert {state(net, "A", Interval(3600 * number, 3600), number) for number in range(1, 9)} == {""}
    assert len([*net.books.records.items(b"grid/")]) == 1


def test_late_summaries_restart_an_interval_twice_for_each_region_and_use_up_no_attempt() -> None:
    net = Net()
    assert net.say(Step.COMMIT, "A", "B") == ["", ""]
    for name in net.names:
        assert [state(net, name, HOUR, number) for number in (1, 2, 3)] == ["", "", "unexpected"]
    assert commit_all(net) == ["", "", ""]
    assert net.waits_for == Topic(HOUR, Step.SUBMIT, 6, 1)
    assert net.books.taking_part(net.books.running) == (0, 1, 2)


def test_the_topology_is_final_once_all_have_committed() -> None:
    net = Net()
    assert net.say(Step.COMMIT) == ["", "", ""]
    assert [state(net, "A", interval, 1) for interval in (HOUR, NEXT)] == ["unexpected", ""]
    assert net.books.topology(HOUR) == TOPOLOGY


HOURS = st.integers(0, 12)


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from("abc"), HOURS, HOURS, st.booleans(), st.integers(0, 2)), max_size=12))
def test_a_change_replaces_its_namesake_only_in_open_intervals(
    announced: list[tuple[str, int, int, bool, int]],
) -> None:
    """Compare with a list of hours, in which each change overwrites all open ones."""
    grids, hours, now = RegionGrids(Records(View(StateTree()), b"")), [dict[str, GridChange]() for _ in range(30)], 0
    for name, start, length, is_empty, waited in announced:
        change, now = GridChange(name, start, start + length + 1, () if is_empty else ("bus",)), now + waited
        grids.add(change, now, now - 2)
        for hour in range(now, 30):
            hours[hour].pop(name, None)
            if start <= hour < change.until_s and not is_empty:
                hours[hour][name] = change
        known = range(max(0, now - 2), 30)
        assert [grids.at(hour) for hour in known] == [tuple(hours[hour].values()) for hour in known]


def test_the_state_forgets_old_changes_and_limits_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("coordinator.interval.chain.region_grids.NAMES_MAX", 5)
    grids = RegionGrids(Records(View(StateTree()), b""))
    for hour in range(50):
        grids.add(GridChange(f"rating {hour}", hour, hour + 1, ("bus",)), hour, hour - 2)
    assert (len(grids.planned()), grids.count) == (3, 50)
    for name in "abcde":
        grids.add(GridChange(name, 99, buses=("bus",)), 50, 48)
    with pytest.raises(Rejected, match="5 changes are in force"):
        grids.add(GridChange("f", 99, buses=("bus",)), 50, 48)
    grids.add(GridChange("a", 50), 50, 48)
    assert [one.name for one in grids.at(99)] == [*"bcde"]


@pytest.fixture(scope="module")
def public() -> PublicNetwork:
    cut, _ = rts_day(1)
    return PublicNetwork(
        cut.interconnection, [RegionAgent(one, RULES, b"").boundary_equivalent() for one in cut.regions]
    )


@pytest.mark.parametrize(("near_mw", "far_mw", "limit_mw"), [(30, None, 30), (900, None, 500), (900, 700, 700)])
def test_a_tie_line_gets_the_lower_rating_of_its_ends(
    public: PublicNetwork, near_mw: int, far_mw: int | None, limit_mw: int
) -> None:
    stated = [(k, GridSummary(ties=(("118", up_to(mw)),)).encode()) for k, mw in ((0, near_mw), (2, far_mw)) if mw]
    changed = changed_public(public, tuple(stated)).network.interconnection
    tie = changed.tie_ids.index("118")
    assert (changed.tie_flow_min_w[tie], changed.tie_flow_max_w[tie]) == (-limit_mw * MW, limit_mw * MW)


def negated(message: pb.BoundaryEquivalent) -> None:
    message.laplacian_fine[:] = [-value for value in message.laplacian_fine]


@pytest.mark.parametrize(
    "spoil",
    [
        negated,
        lambda message: message.boundary_bus.reverse(),
        lambda message: message.laplacian_fine.pop(),
        lambda message: message.internal_component.__setitem__(0, 2**32 - 1),
        lambda message: message.internal_component.__setitem__(0, 1),
        lambda message: message.laplacian_fine.__setitem__(0, 2**62),
        lambda message: message.link_end.add(link=0),
        lambda message: setattr(message.scope, "asset", "USD"),
    ],
)
def test_a_spoilt_equivalent_is_left_out_and_the_others_count(
    public: PublicNetwork, spoil: Callable[[pb.BoundaryEquivalent], object]
) -> None:
    message = pb.BoundaryEquivalent.FromString(public.equivalents[0])
    spoil(message)
    fair = GridSummary(ties=(("118", up_to(30)),)).encode()
    found = changed_public(public, ((0, GridSummary(message.SerializeToString()).encode()), (2, fair)))
    assert [*found.unusable] == [0]
    assert found.network.equivalents == public.equivalents
    assert 30 * MW in found.network.interconnection.tie_flow_max_w


def test_a_region_cannot_rate_the_tie_lines_of_others(public: PublicNetwork) -> None:
    found = changed_public(public, ((1, GridSummary(ties=(("118", up_to(1)),)).encode()),))
    assert "does not end in it" in found.unusable[1]


def test_validators_skip_a_change_that_makes_the_grid_singular(public: PublicNetwork) -> None:
    own, line = without_secret(rts_day(1)[0].regions[0], public, "EUR"), BranchModel("101", "new", 100 * MW)
    pair = [
        BranchChange("a", None, up_to(9), line),
        BranchChange("b", None, up_to(9), replace(line, susceptance_w_per_rad=-100 * MW)),
    ]
    outage = GridChange("outage", 0, branches=(BranchChange("25", False),))
    found = own.version((outage, GridChange("cancelling", 0, buses=("new",), branches=tuple(pair))))
    assert found.summary == own.version((outage,)).summary != AS_AT_GENESIS
    assert [reason.split(":")[0] for reason in found.skipped] == ["change cancelling"]
