"""Each benchmark runs as a command on a tiny input, and its results are right."""

import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from typing import NamedTuple

import numpy as np
import pytest

from actors.cluster import connection
from benchmarks import security
from benchmarks.processes import ROOT, environment
from benchmarks.studies import at_one_node, first_hours, measured, write_case
from tests.benchmarks import tiny_inputs
from tests.docs import forking
from tests.support.programs import program
from topology.case_files import read_case


class Run(NamedTuple):
    """A command after `python -m benchmarks.`, and a pattern that its output must match.

    `{name}` in the command is the path that this function of `tiny_inputs` returns. `missable` matches the criteria
    that a tiny input or a busy machine may miss. All others must pass.
    """

    command: str
    shows: str
    missable: str = "$^"
    programs: tuple[str, ...] = ()


FORKED_RUNS = (
    Run("admm --cases 118_ieee --cap 3", "118_ieee .* not within 3"),
    Run("commitment --beside-pypsa {matpower_folder}/case30.m", "the other's bound: met", "of PyPSA's time"),
    Run("fleet --quick", r"10,000 devices: [1-9][\d,]+ per second", "signing takes|time per device"),
    Run("saved_flows {raw_file}", "three.raw: equal: 2 of 2 branches"),
    Run("values --against HEAD --now HEAD --only own/ramp+reserve", r"\d+ values are compared with HEAD, and 0 col"),
    Run("mirror --payments 5 --delays-ms 20", "PASS  each confirmed payment is on the mirror", "adds at most"),
    Run("consensus --sizes 4 --views 3", "PASS .*final"),
    Run("contracts --quick --fewest 60", r"600 contracts: \S+ s in 3 blocks"),
    Run("follower --regions 2", r"checking is cheaper: x \d", "checking is cheaper"),
    Run("restart --against HEAD --days 1 --resources 20", r"bills --last 1: .*ratio \d"),
    Run("erasure --resources 1 --megabytes 40", r"other days: \d.*\nerasing 40 MB: memory grows by \d MB"),
    Run("matpower {matpower_folder}", r"PASS  price within 0\.01: \S+ in 1 cases"),
    Run("seasonal --days 14 --step 12 --buses 3 --part-days 7", "the cost differs by .*: met", "times"),
    Run("stages {rts_gmlc} --rows plexos", r"the cost differs by .0\.00%: met"),
    Run("payments {rts_gmlc} {prescient_markets}", r"revenue( +48,000){3}[\s\S]* 0 of 78 figures"),
    Run("coupling --most-buses 30 --regions 2", "PASS .*objective"),
    Run("ledger --quick --tiny", "PASS  the audit's memory does not grow"),
    Run("meters --buses 2", r"\n0 of [1-9][\d,]+ honest meters accused"),
    Run("studies {rts_gmlc} --pypsa-days 1", "24 hours, 2 buses\n.*\n.*\n.*unequal prices: 0\n", "times as fast"),
    Run("table_reading --hours 20 --meters 20", "meters +1,9\\d\\d values", "times as long"),
    Run("theft --seeds 1 --meters 1000 --quick", "PASS  95 % of the slow meters are named", "1 in 10,000 honest"),
    Run("carriers --networks 1 --only-random", r"\| 1 random networks \| 3 \|"),
    Run(
        "ac_outages {recorded_outages} tests/gridaccord/markets/security/grids --cases four_substations",
        "PASS  the same outages fail",
        "CPU time",
    ),
    Run("contingencies --cases 14_ieee", "PASS  both find the same overloads", "CPU time"),
    Run("contingencies --secured --cases 39_epri", "PASS  each of its overloads is listed"),
    Run("seasonal --days 14 --step 12 --buses 3", "the cost differs by .*: met", "times"),
    Run("seasonal {pypsa_network} --fixed --step 12", "the cost differs by .*: met", "times"),
    Run("security --cases 14_ieee,30_ieee,57_ieee", "PASS  the cost is within 1e-6 of the central program"),
    Run("benefit --cases 1", "within the stated error in 1 of 1 cases: met"),
    Run("sweep_memory --hours 3 --short-hours 2", "PASS  memory grows"),
    Run("ac_check unused {feeders} tiny", r"\| tiny \| 3 \| 0\.994 to 1\.07\d \| \S+e-0[5-9] \| \S+e-0[4-9] \|"),
    Run("commitment --days 2020-07-06", r"mean 0\.\d\d%.*\nbroken limits: 0"),
    Run("pglib --most-buses 30", "PASS  objectives equal .*: 6 base and 6 api"),
    Run("stages {rts_gmlc} --year 1", r"day 2: \S+ CPU s", "times as long"),
    Run("voltages {recorded_pandapower} {feeders}/tiny --days grid", r"PASS  voltages[\s\S]*: -0\.\d\d%", "CPU time"),
    Run("connection_limits {feeders}/tiny/grid.json --every 4", r"\| grid \| 1 \| 6 \| 6 \| 0 \| 0 \| [1-9]"),
    Run("day --cases 118_ieee", r"118_ieee .*e-1\d"),
    Run("large_clearing --only 'N-1, 2000_goc'", r"N-1, 2000_goc .* 44,584,6\d\d\.\d\d"),
    Run("security --cases 14_ieee --losses", "PASS  losses are produced within 2 %"),
    Run("losses --hours 2", "PASS  LMPs are within 0.02", "at most"),
    Run("sizing examples {pypsa_candidates}", r"\| town \| ([\d,.]+) \| \1 \|"),
    Run("sizing cuts {pypsa_candidates} --all --step 12 --years 2 --workers 1", r"2 years, 1 workers: cost [1-9]"),
    Run("sizing pypsa {pypsa_candidates} --all --years 2 --method simplex", r"simplex, 2 years: cost [1-9]"),
    Run("sizing circuits --cases garver fixed", "PASS  fixed gives 200"),
    Run("sizing secure {rts_gmlc} --years 2 --days 1 --workers 1", "PASS  a study of the plan repeats its cost"),
    Run("week --seed 0 --days 1 --no-report", "PASS .*0 of 1 fail"),
    Run("adequacy --samples 200", "PASS  two areas: lole_h within", "memory grows"),
    Run("feeder_curves --feeders 2,3 --buses 10 --hours 1", "PASS  the cost equals that of a flat hub", "CPU for"),
    Run("bidding_feeders --feeders 3 --hours 1", "PASS  the cost equals that of one region", "CPU is within"),
    Run(
        "real_feeders many examples/village/grid --feeders 5,5 --workers 1 --hours 1",
        "PASS  workers change no result",
        "grows by|gain from workers",
    ),
    Run(
        "features --sizes tiny --hours 2 --seed 2 --only '^losses: (simulate|coupled)|^plain: gridaccord clear'",
        "PASS  all work ends without an error: 3 of 3 .*\n(.*PyPSA.*\n){2}PASS  losses, tiny: the cost",
        "speed against PyPSA",
    ),
    Run("features --scenario examples/tie_line/base.yaml --against HEAD", r"base.yaml .*\d\.\d\d . +\d\.\d\d . - "),
    Run("first_prices --against . --rounds 1", r"clear: \d+\.\d\d CPU s before, \d+\.\d\d now", "of the time"),
    Run("invoices --houses 20", "PASS  20 houses are right", "times as long"),
    Run("pypsa_benefit {pypsa_towns} --link coast town 10 --battery coast 5 --part-days 1", "undivided: 12,000 "),
    Run("pypsa_examples {pypsa_network}", r"\| day \| 4 \|"),
    Run("random_commitment --cases 1", "broken limits: 0\n.*above it: 0"),
    Run("tree --regions 2,4 --group-size 2 --intervals 1", "PASS  objective equals the central optimum", "CPU for"),
    Run("simulated_network validators regions --tiny", "PASS  2 validators verify.*\nPASS  2 regions verify"),
)
REAL_RUNS = (
    Run("run_speed --against HEAD --tiny", "AIM MET  evening.yaml has the same bills", "share of"),
    Run("simulated_network day timing --against HEAD --tiny", "PASS  load changes no count", "share of|networks agree"),
    Run(
        "soak --memory-only --intervals 28 --window 8 --folder {empty}",
        "PASS  late readings corrected all bills",
        "memory is flat",
    ),
    Run("large_runs example --tiny --hours 1", "PASS  example: verified and coupled"),
    Run("long_runs {rts_gmlc} --days 1 --meters 10 --kill", r"\| 1 (\| \d+ ){4}\| \d+% \|"),
    Run("meter_import --meters 10 --validators 1 --intervals 2", "all 2 bills equal the file's sums"),
    Run("run --devices 300 --regions 2 --intervals 1", "PASS .*: 600 readings per interval, 0 regions"),
    Run("run --devices 300 --regions 2 --intervals 1 --memory", "PASS .*: verified"),
    Run("gateway --meters 5 --minutes 10", "PASS  no reading is lost", programs=("mosquitto",)),
    Run("service --quick --delays-ms 10", r"final transactions, three signers .* 900", "finality"),
    Run("interruptions --count 1 --scenario {scenario}", "1 interruptions: 0 differences", "over 20"),
    Run("feeder_chains --feeders 2 --households 1", "PASS  each run is verified"),
    Run(
        "pathways --days 1 --buses 6 --workers 1 --patience 100",
        "PASS  the search resumes after a kill.*\nPASS  the cost is PyPSA's",
        "as fast as|memory",
    ),
    Run("many_regions --regions 3", "PASS  both runs are verified"),
    Run(
        "many_regions --ray --regions 2 --committee 2 --actors 2 --intervals 2",
        r" [1-9]\d?\.\d% . +\d+\.\d .\n[\s\S]*PASS  the run is verified",
        "times the mean",
    ),
    Run("tree_run --case 30_ieee --regions 3 --group-size 2 --intervals 1", "PASS  the tree is verified"),
    Run("parts {rts_gmlc} --weeks 1 --parts 2 --workers 2", r"PASS  the cost is the same: .0\.00%", "times|multiple"),
    Run(
        "divided_run --days 2 --part-days 1 --validators 1",
        "PASS  all runs are verified.*\nPASS  the parts have the bills",
        "times|serial|gain from",
    ),
    Run("web --quick", r"with visitors .* [1-9]", "keeps up|finality"),
    Run(
        "first_report --repository {repository} --against HEAD --rounds 1",
        r"HEAD: \d+ s \(install \d+, plan \d+, start \d+, intervals \d+, r",
        "the share of",
    ),
    Run(
        "first_report --repository {repository} --against HEAD --plain",
        r"AIM M\w+  the share of the time .* at most 0\.8",
        "the share of",
    ),
)
"""These start real nodes or Ray."""
RUNS = (*FORKED_RUNS, *REAL_RUNS)
WITHOUT_RUN = {
    "idle_chain": "test_idle_chain.py runs it",
    "lost_hosts": "needs test hosts, on which test_lost_hosts.py runs its steps",
    "processes": "starts the nodes of other benchmarks",
    "skipping_clock": "is the clock of the benchmark of gateways",
    "timed_work": "does the work of the benchmark of features",
    "tariffs": "needs PySAM; test_tariffs.py runs our side",
}
UNTRIED_OPTIONS = {"--quick", "--cases", "--assume"}
"""The first two only choose cases. The last one names an environment with ASSUME, which the tests do not have."""
_MISSED = re.compile(r"^FAIL .*|.*NOT MET$|.* [1-9]\d* over 20$", re.MULTILINE)


def options_by_benchmark(commands):
    options = defaultdict(set)
    for command in commands:
        options[command.split()[0]] |= set(re.findall(r"--[a-z-]+", command))
    return options


def test_each_benchmark_has_a_tiny_run():
    folder = ROOT / "benchmarks"
    modules = {file.stem for file in folder.glob("*.py") if '"__main__"' in file.read_text(encoding="utf-8")}
    packages = {file.parent.name for file in folder.glob("*/__main__.py")}
    assert (modules | packages) - {*WITHOUT_RUN} == {*options_by_benchmark(run.command for run in RUNS)}


def test_each_command_of_the_manual_has_a_tiny_run_with_its_options():
    pages = ("docs/measurements.md", "benchmarks/README.md")
    page = "\n".join((ROOT / name).read_text(encoding="utf-8") for name in pages)
    shown = options_by_benchmark(re.findall(r"(?:`|-m )benchmarks\.(\w[^`#\n]*)", page))
    tried = options_by_benchmark(run.command for run in RUNS)
    assert {*shown} - {*WITHOUT_RUN} == {*tried}
    assert [(name, option) for name in shown for option in shown[name] - tried[name] - UNTRIED_OPTIONS] == []


@pytest.mark.heavy(keep=["consensus --sizes 4 --views 3", "contracts --quick --fewest 60"])
@pytest.mark.parametrize("run", FORKED_RUNS, ids=lambda run: run.command)
def test_a_tiny_run(run, tmp_path_factory):
    check(run, forking.programs() / "python", tmp_path_factory)


@pytest.mark.processes
@pytest.mark.slow
@pytest.mark.parametrize("run", REAL_RUNS, ids=lambda run: run.command)
def test_a_tiny_run_with_real_processes(run, tmp_path_factory):
    check(run, sys.executable, tmp_path_factory)


def check(run, python, tmp_path_factory):
    paths = {
        name: getattr(tiny_inputs, name)(tmp_path_factory.mktemp(name)) for name in re.findall(r"{(\w+)}", run.command)
    }
    folders = [*(os.path.dirname(program(name)) for name in run.programs), *os.get_exec_path()]
    done = subprocess.run(
        [python, "-m", *(word.format(**paths) for word in shlex.split(f"benchmarks.{run.command}"))],
        cwd=ROOT,
        env=environment() | {"PATH": os.pathsep.join(folders)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    print(done.stdout)
    missed = _MISSED.findall(done.stdout)
    assert re.search(run.shows, done.stdout)
    assert [line for line in missed if not re.search(run.missable, line)] == []
    assert done.returncode == bool(missed)
    assert not (missed and "Traceback" in done.stdout)


@pytest.mark.slow
@pytest.mark.parametrize(("case", "most_rounds"), [("14_ieee", 4), ("30_ieee", 4), ("57_ieee", 3)])
def test_each_tiny_case_is_secured_in_few_rounds(case, most_rounds):
    """The benchmark limits only their average, in which one case could hide another."""
    assert security.measure(case, regions=4, losses=False)["rounds"] <= most_rounds


@pytest.mark.heavy
def test_assume_gets_the_market_that_the_study_gets(tmp_path):
    single, arrays = at_one_node(first_hours(read_case(tiny_inputs.rts_gmlc(tmp_path / "given")), 2))
    assert {name: values.tolist() for name, values in arrays.items()} == {
        "demand_mw": [100, 100],
        "available_mw": [[200, 20], [200, 20]],
        "cost_per_mwh": [20, 0],
    }
    assert np.allclose(measured(sys.executable, "gridaccord", write_case(single, tmp_path / "node")).prices, 20)


def test_the_connection_has_the_names_that_earlier_trees_import():
    """`checked_out` gives those trees today's connection to Ray."""
    assert {"OWN_CLUSTER", "alive_nodes", "connect", "connected", "is_own_cluster"} <= vars(connection).keys()
