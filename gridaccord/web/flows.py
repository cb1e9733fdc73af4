"""The scheduled flows between regions, from the hub's last statements about an interval. Nothing is executed again."""

from __future__ import annotations

from collections import defaultdict
from statistics import fmean
from typing import NamedTuple

from actors.fleet.production import per_mwh
from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.statements.decisions import Agreed, Computed, HubMessage, decode_hub_message
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import HUB_STEPS, Step
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import DONE
from coordinator.market.coupling.wire import topology_without
from coordinator.node.setup.home import INTERCONNECTION
from coordinator.node.setup.interval_files import terms_folder
from gridaccord.web.ledgers import Json, OpenLedger
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.region_files import read_interconnection
from topology.regions import Interconnection, link_name
from topology.units import UNLIMITED_W, W_PER_MW

_ANGLE_PER_RAD = 2**40
_Tie = tuple[float, float | None]
"""The flow of a tie-line in W, and the mean of the prices per MWh at its ends."""


class Line(NamedTuple):
    """The schedule of a tie-line or link. `limit_w` holds in the direction of the flow, and is None without a limit."""

    name: str
    from_region: str
    to_region: str
    flow_w: int
    limit_w: int | None
    loading: float | None
    price_per_mwh: float | None
    is_in_service: bool


def interconnection_of(ledger: OpenLedger, files: bytes) -> Interconnection | None:
    """Return a hub's tie-lines under the terms whose files have this digest, or None if its folder lacks them."""
    file = terms_folder(ledger.path.parent, files) / INTERCONNECTION
    return read_interconnection(file) if file.exists() else None


def lines(ledger: OpenLedger, grid: Interconnection, ended: Ended, from_height: int) -> list[Line]:
    """Return the tie-lines and links between regions in a coupled interval, or nothing if the ledger does not tell."""
    last = _last_messages(ledger, ended, from_height)
    result, state, agreed = (last.get(step) for step in HUB_STEPS)
    if not (isinstance(result, Computed) and isinstance(state, Computed) and isinstance(agreed, Agreed)):
        return []
    (cleared,) = pb.CouplingResult.FromString(result.message).intervals
    ties: list[_Tie] | None = [(tie.power_w, per_mwh(tie.price)) for tie in agreed.ties]
    if not ties:  # The agreement lists tie-lines only if their meters are settled.
        ties = _ties_by_angles(ledger, grid, ended, cleared, pb.BoundaryState.FromString(state.message))
    if ties is None:
        return []
    out = HubIntervals.of(ledger.state.view).ties_out(ended.interval)
    columns = zip(
        (*grid.tie_names, *map(link_name, grid.link_ids)),
        (*grid.boundary_region[grid.tie_from], *grid.link_from_region),
        (*grid.boundary_region[grid.tie_to], *grid.link_to_region),
        (*grid.tie_flow_min_w, *grid.link_min_w),
        (*grid.tie_flow_max_w, *grid.link_max_w),
        (*ties, *((flow_w, None) for flow_w in cleared.link_w)),
        strict=True,
    )
    scheduled = []
    for name, near, far, min_w, max_w, (flow_w, price) in columns:
        bound_w = int(max_w if flow_w >= 0 else -min_w)
        limit_w = bound_w if bound_w < UNLIMITED_W else None
        loading = None if limit_w is None or limit_w <= 0 else abs(round(flow_w)) / limit_w
        if near != far:
            ends = grid.region_names[near], grid.region_names[far]
            scheduled.append(Line(name, *ends, round(flow_w), limit_w, loading, price, name not in out))
    return scheduled


def borders(ledger: OpenLedger, grid: Interconnection, ended: Ended, from_height: int) -> list[Json]:
    """Return the flow between each pair of regions, the mean price of its tie-lines, and their highest loading."""
    place = {name: number for number, name in enumerate(grid.region_names)}
    by_pair = defaultdict[tuple[int, ...], list[Line]](list)
    for line in lines(ledger, grid, ended, from_height):
        by_pair[tuple(sorted((place[line.from_region], place[line.to_region])))].append(line)
    rows: list[Json] = []
    for pair, parallel in sorted(by_pair.items()):
        first, second = (grid.region_names[number] for number in pair)
        prices = [line.price_per_mwh for line in parallel if line.price_per_mwh is not None]
        rows.append(
            {
                "from": first,
                "to": second,
                "mw": sum(line.flow_w if line.from_region == first else -line.flow_w for line in parallel) / W_PER_MW,
                "price": round(fmean(prices), 4) if prices else None,
                "loading": max((line.loading for line in parallel if line.loading is not None), default=None),
            }
        )
    return rows


def _last_messages(ledger: OpenLedger, ended: Ended, from_height: int) -> dict[Step, HubMessage]:
    """Return the hub's messages in the last round of an interval."""
    found: dict[Step, HubMessage] = {}
    query = "SELECT height, payload FROM blocks WHERE height BETWEEN ? AND ? AND instr(payload, ?) ORDER BY height DESC"
    for height, payload in ledger.connection.execute(query, (from_height, ended.height, ended.interval.encode())):
        for signed, receipt in reversed(list(zip(decode_payload(payload), ledger.receipts(height), strict=False))):
            if receipt.code == DONE and signed.transaction.kind == STATEMENT:
                statement = Statement.decode(signed.transaction.content)
                if statement.topic.interval == ended.interval and statement.topic.step in HUB_STEPS:
                    found.setdefault(statement.topic.step, decode_hub_message(statement.message))
        if len(found) == len(HUB_STEPS):
            break
    return found


def _ties_by_angles(
    ledger: OpenLedger, grid: Interconnection, ended: Ended, cleared: pb.IntervalResult, state: pb.BoundaryState
) -> list[_Tie] | None:
    """Compute the flows from the angles at the boundary. Return None if the hub no longer knows that topology."""
    books = HubIntervals.of(ledger.state.view)
    out = books.ties_out(ended.interval)
    unchanged = (books.terms(ended.interval.start_s) or books.parameters).topology
    known = topology_without(unchanged, out), books.topology(ended.interval)
    ((angle, difference),) = ((one.angle, one.price_difference) for one in state.intervals)
    if state.scope.topology_id not in known or len(angle) != len(grid.boundary_ids):
        return None
    ties: list[_Tie] = []
    for tie, (name, near, far) in enumerate(zip(grid.tie_names, grid.tie_from, grid.tie_to, strict=True)):
        flow_w = int(grid.tie_susceptance_w_per_rad[tie]) * (angle[near] - angle[far]) / _ANGLE_PER_RAD
        price = per_mwh(cleared.energy_price[0] + (difference[near] + difference[far]) // 2)
        has_one_price = len(cleared.energy_price) == 1
        ties.append(
            (0, None) if name in out else (flow_w + grid.tie_shift_flow_w[tie], price if has_one_price else None)
        )
    return ties
