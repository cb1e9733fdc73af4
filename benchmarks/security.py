"""Coupling with outages and with losses, compared with an independent central program and with PyPSA.

    python -m benchmarks.security [--losses] [--regions 4] [--pypsa]

Each PGLib case is coupled from scratch, once as it is and once secure against every outage (or with losses). The
reference for losses has the true, curved ones. If it burns power in lines, the costs are not compared.
"""

from __future__ import annotations

import logging
import statistics
import time
from dataclasses import replace
from typing import Annotated, Any

import numpy as np
import typer

from benchmarks.books import split_book
from benchmarks.cases import (
    CasesOption,
    Column,
    Criterion,
    MarketCase,
    Row,
    chosen_cases,
    conclude,
    load_case,
    print_table,
    progress,
    values,
)
from benchmarks.secure_dispatch import secure_optimum
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.session import CouplingSession, Outcome, combined_clearing
from coordinator.market.offers import MICRO
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.islanding import splitting_branches
from topology.regions import cut_network, regions_automatic
from topology.units import W_PER_MW

_CASES, _PYPSA_CASE = 30, "1354_pegase"
_COLUMNS = (
    Column("case", "case"),
    Column("rounds before", "plain_rounds"),
    Column("rounds", "rounds"),
    Column("difference", "difference", ".1e"),
    Column("public lines %", "public", ".0f", 100),
    Column("outage limits", "limits"),
    Column("uncovered losses %", "uncovered", ".2f", 100),
    Column("CPU s", "cpu_s", ".2f"),
)


def coupled(market: MarketCase, network: DcNetwork, regions: int) -> tuple[Outcome, float, float]:
    """Couple from scratch and verify. Return the outcome, the CPU seconds with all setup, and the uncovered losses."""
    started, rules = time.process_time(), market.problem.rules
    cut = cut_network(network, regions_automatic(network, max(2, min(regions, network.bus_count // 10))))
    steps = split_book(cut, market.tabulated.book, rules)
    outcome = CouplingSession(cut, rules).couple(pb.Interval(duration_s=3600), steps)
    seconds, (table, clearing) = time.process_time() - started, combined_clearing(cut, outcome, steps)
    verify(Problem(network, table, rules), clearing)
    true_w = 0 if clearing.losses is None else int(clearing.losses.true_w(clearing.flow_w(network)).sum())
    return outcome, seconds, (true_w - int(clearing.loss_w.sum())) / max(true_w, 1)


def measure(name: str, regions: int, losses: bool) -> Row:
    """Return the figures of a case."""
    market = load_case(name)
    network = build_dc_network(market.case.operated_with(() if losses else "n-1", losses).grid)
    outcome, seconds, uncovered = coupled(market, network, regions)
    optimum = secure_optimum(replace(market.problem, network=network))
    return {
        "case": name,
        "plain_rounds": coupled(market, market.problem.network, regions)[0].rounds,
        "rounds": outcome.rounds,
        "difference": None
        if optimum.burned_mw > 0.01
        else abs(outcome.agreement.objective.per_h / optimum.cost_per_h - 1),
        "public": outcome.active_flowgates / network.branch_count,
        "limits": len(outcome.public.outages),
        "uncovered": uncovered,
        "cpu_s": seconds,
    }


def against_pypsa(name: str, regions: int, limit_s: float) -> Criterion:
    """Compare with PyPSA's security-constrained solve, which keeps the normal limits after an outage."""
    import pypsa

    logging.disable(logging.WARNING)
    market = load_case(name)
    network, steps = build_dc_network(market.case.operated_with("n-1", False).grid), market.problem.steps
    assert network.security is not None, "the network has outages"
    security = replace(network.security, flow_min_w=network.flow_min_w, flow_max_w=network.flow_max_w)
    outcome, own_s, _ = coupled(market, replace(network, security=security), regions)
    peer: Any = pypsa.Network()
    buses, lines = np.array(network.bus_ids), np.array(network.branch_ids)
    peer.add("Bus", buses)
    ends = {"bus0": buses[network.from_bus], "bus1": buses[network.to_bus]}
    peer.add("Line", lines, x=W_PER_MW / network.susceptance_w_per_rad, s_nom=network.flow_max_w / W_PER_MW, **ends)
    peer.add("Load", buses, bus=buses, p_set=steps.withdrawal_w / W_PER_MW)
    offers = {"p_nom": steps.width_w / W_PER_MW, "marginal_cost": steps.price_micro_per_mwh / MICRO}
    peer.add("Generator", [f"step {step}" for step in range(steps.count)], bus=buses[steps.bus], **offers)
    started, options = time.process_time(), {"threads": 1, "time_limit": limit_s, "output_flag": False}
    outages = list(lines[~splitting_branches(network)])
    _, ending = peer.optimize.optimize_security_constrained(
        branch_outages=outages, solver_options=options, io_api="direct"
    )
    peer_s, result = time.process_time() - started, f"ended with {ending}"
    if ending == "optimal":
        optimum = peer.objective + steps.offset_micro_per_h / MICRO
        result = f"differs by {abs(outcome.agreement.objective.per_h / optimum - 1):.1e}"
    detail = f"{own_s:.1f} s against {peer_s:.1f} s of CPU on {name}; PyPSA {pypsa.__version__} {result}"
    return Criterion("at most a fifth of PyPSA's time", 5 * own_s <= peer_s, detail)


def main(
    cases: CasesOption = "",
    regions: Annotated[int, typer.Option(min=2, help="Small cases get fewer regions.")] = 4,
    losses: Annotated[bool, typer.Option("--losses", help="Measure losses instead of outages.")] = False,
    pypsa: Annotated[bool, typer.Option("--pypsa", help="Only compare the time with PyPSA; needs 10 GB.")] = False,
    limit_s: Annotated[float, typer.Option(help="The most seconds for PyPSA's solver.")] = 600,
) -> None:
    """Couple the 30 smallest PGLib cases with outages or losses, and compare them with a central program."""
    if pypsa:
        conclude(
            [against_pypsa(case.name, regions, limit_s) for case in chosen_cases(cases or _PYPSA_CASE, quick=False)]
        )
        return
    rows = []
    for case in chosen_cases(cases, quick=False)[: None if cases else _CASES]:
        rows.append(measure(case.name, regions, losses))
        progress(" ".join(f"{value:.3g}" if isinstance(value, float) else str(value) for value in rows[-1].values()))
    print_table("With losses" if losses else "Secure against every outage", _COLUMNS, rows)
    more = statistics.fmean(values(rows, "rounds")) - statistics.fmean(values(rows, "plain_rounds"))
    worst, uncovered = max(values(rows, "difference")), max(map(abs, values(rows, "uncovered")))
    median = statistics.median(values(rows, "difference"))
    of_losses = [
        Criterion(
            "losses are produced within 2 %", uncovered <= 0.02, f"worst {uncovered:.2%}; {more:.2f} more rounds"
        ),
        Criterion(
            "the cost is within 1 % of the convex optimum",
            worst <= 0.01,
            f"worst {worst:.1e}, median {median:.1e}",
            aim=True,
        ),
    ]
    of_outages = [
        Criterion("the cost is within 1e-6 of the central program", worst <= 1e-6, f"worst {worst:.1e}"),
        Criterion("at most two more rounds on average", more <= 2, f"{more:.2f} more"),
    ]
    conclude(of_losses if losses else of_outages)


if __name__ == "__main__":
    typer.run(main)
