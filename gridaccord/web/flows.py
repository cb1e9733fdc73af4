"""The scheduled flows between regions, from the hub's last statements about an interval. Nothing is executed again."""

from __future__ import annotations

from collections import Counter
from statistics import fmean

from actors.fleet.production import per_mwh
from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.statements.decisions import Agreed, Computed, HubMessage, decode_hub_message
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import HUB_STEPS, Step
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import DONE
from coordinator.market.coupling.wire import topology_without
from gridaccord.web.ledgers import Json, OpenLedger
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.regions import Interconnection
from topology.units import W_PER_MW

_ANGLE_PER_RAD = 2**40
_Tie = tuple[float, float | None]
"""The flow of a tie-line in W, and the mean of the prices per MWh at its ends."""


def borders(ledger: OpenLedger, grid: Interconnection, ended: Ended, from_height: int) -> list[Json]:
    """Return the flow over tie-lines and links between each pair of regions, and the mean price of these tie-lines."""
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
    near = (*grid.boundary_region[grid.tie_from], *grid.link_from_region)
    far = (*grid.boundary_region[grid.tie_to], *grid.link_to_region)
    flows_w, prices = Counter[tuple[int, int]](), dict[tuple[int, int], list[float]]()
    for first, second, (flow_w, price) in zip(near, far, (*ties, *((w, None) for w in cleared.link_w)), strict=True):
        pair = min(first, second), max(first, second)
        flows_w[pair] += round(flow_w if first < second else -flow_w)
        prices.setdefault(pair, []).extend(() if price is None else (price,))
    return [
        {
            "from": grid.region_names[pair[0]],
            "to": grid.region_names[pair[1]],
            "mw": flow_w / W_PER_MW,
            "price": round(fmean(prices[pair]), 4) if prices[pair] else None,
        }
        for pair, flow_w in sorted(flows_w.items())
        if pair[0] != pair[1]
    ]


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
