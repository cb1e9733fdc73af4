"""A run measures itself. On the simulated clock, work takes no time, so counts and times follow from the protocol."""

import json
import re
import shutil

import pandas as pd
import pytest

from actors.cluster.measurements import ChainWork, FinalBlock, Period, Usage, append_periods
from gridaccord.report.command import create_report
from gridaccord.results.performance import _percentiles, write_performance
from tests.gridaccord.runs.support import events, interrupt, of_kind, run, scenario_file
from tests.gridaccord.test_report import Shown, in_a_browser, opened

pytestmark = pytest.mark.slow
DELAY_S = 0.05


def table(folder, name):
    return pd.read_parquet(folder / "tables" / f"{name}.parquet")


def rows(folder):
    return table(folder, "performance").fillna({"name": "run"}).set_index("name")


def trading_times(folder):
    return [pd.Timestamp(of_kind(events(folder), kind)[0]["at"]) for kind in ("interval_opened", "bills_made")]


@pytest.fixture(scope="module")
def delayed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("performance")
    run(scenario_file(folder, intervals=2, organizations=4, cluster={"delay_ms": 50}), folder / "run", "--in-process")
    return folder / "run"


def test_a_block_is_final_after_three_delays(delayed):
    """The proposal, the votes to notarize and the votes to finalize each cross the network once."""
    measured = rows(delayed)
    assert [*measured.index] == ["run", "hub", "north", "south", "alpha", "bravo", "charlie", "delta"]
    assert measured["finality_median_s"].to_numpy() == pytest.approx(3 * DELAY_S, abs=0.02)


def test_each_block_of_four_validators_takes_three_proposals_and_twenty_one_votes(delayed):
    whole = rows(delayed).loc["run"]
    messages = table(delayed, "messages")
    by_kind = messages.groupby("kind")["messages"].sum()
    by_hand = {"proposal": 3, "notarize": 3 * 3, "finalize": 4 * 3}
    # Each chain may be in the middle of a block when the run ends.
    for kind, count in by_hand.items():
        assert by_kind[kind] == pytest.approx(count * whole["blocks"], abs=3 * count)
    assert whole["votes_per_block"] == pytest.approx(24, rel=0.05)
    assert "nullify" not in by_kind
    # A vote has a tag, a kind, three numbers of 8 bytes, a digest and a signature.
    votes = messages[messages["kind"] == "finalize"]
    assert (votes["size_bytes"] == (2 + 24 + 32 + 64) * votes["messages"]).all()
    assert whole["messages"] == by_kind.sum()


def test_counts_and_times_agree_with_the_ledgers(delayed):
    measured = rows(delayed)
    audited = table(delayed, "chains").set_index("chain")
    assert measured.loc[audited.index, "readings"].to_dict() == audited["readings"].to_dict()
    assert measured.loc["run", "readings"] == audited["readings"].sum() > 0
    # The chains agree on their terms before the first interval, and the hub settles after the last bill.
    blocks = table(delayed, "blocks")
    opened_at, billed_at = trading_times(delayed)
    # Everything happens at multiples of the delay, but the times of blocks and events are rounded.
    margin = pd.Timedelta(milliseconds=2)
    traded = blocks[blocks["time"].between(opened_at - margin, billed_at - pd.Timedelta(seconds=3 * DELAY_S) + margin)]
    by_chain = traded.groupby("chain")["transactions"].sum()
    assert measured.loc[audited.index, "transactions"].to_dict() == by_chain.to_dict()
    assert measured.loc["run", "transactions"] == by_chain.sum() < audited["transactions"].sum()
    intervals = table(delayed, "intervals")
    longest = (intervals["billed_at"] - intervals["gate_closed_at"]).max()
    assert measured.loc["run", "payment_p99_s"] == longest.total_seconds()
    files = (delayed / "consortium").glob("*/chains/*/ledger.sqlite")
    assert measured.loc["run", "disk_mb"] > sum(file.stat().st_size for file in files) / 1e6
    assert measured["cpu_s"].isna().all(), "the nodes have shared one process"


def test_the_median_of_two_regions_lies_between_their_times():
    assert _percentiles("payment", [3.0, 1.0]) == {"payment_median_s": 2.0, "payment_p99_s": 3.0}


def test_a_block_counts_once_and_at_the_time_of_the_first_validator_that_sees_it(delayed, tmp_path):
    copy = shutil.copytree(delayed, tmp_path / "run")
    opened_s, billed_s = (at.timestamp() for at in trading_times(copy))
    early, first, last, late = (FinalBlock(1000 + number, 10**number, 0) for number in range(4))
    seen = {
        "alpha": [(opened_s - 0.002, early), (opened_s, first), (billed_s + 1, last), (billed_s + 1, late)],
        "bravo": [(opened_s + 1, early), (billed_s, last), (billed_s + 0.002, late)],
    }
    for name, blocks in seen.items():
        periods = (Period(at_s - 1, at_s, [ChainWork("hub", [block], [])], [], None) for at_s, block in blocks)
        append_periods(copy / f"logs/{name}.measured", periods)
    write_performance(copy)
    added = rows(copy)[["blocks", "transactions"]] - rows(delayed)[["blocks", "transactions"]]
    assert added.loc[["run", "hub", "alpha", "bravo"]].to_numpy().tolist() == [[2, 110]] * 3 + [[1, 100]]


def test_a_later_report_keeps_the_disk_use_that_the_run_measured(delayed, tmp_path):
    copy = shutil.copytree(delayed, tmp_path / "run")
    next(copy.rglob("ledger.sqlite")).unlink()
    write_performance(copy)
    assert rows(copy)["disk_mb"].tolist() == rows(delayed)["disk_mb"].tolist()
    (copy / "tables/performance.parquet").write_text("damaged")
    write_performance(copy)
    assert rows(copy).loc["run", "disk_mb"] < rows(delayed).loc["run", "disk_mb"]


def test_cpu_adds_up_but_memory_counts_each_process_once_and_a_cut_line_is_skipped(delayed, tmp_path):
    copy = shutil.copytree(delayed, tmp_path / "run")
    opened_s, billed_s = (at.timestamp() for at in trading_times(copy))
    file = copy / "logs/bravo.measured"
    with file.open("a") as stream:
        stream.write('\n{"start_s": 17')
    for usage in (Usage("hub", 1.0, 90_000_000), Usage("hub", 2.0, 70_000_000), Usage("north", 4.0, 50_000_000)):
        append_periods(file, [Period(opened_s, opened_s + 1, [], [], usage)])
    outside = (opened_s - 0.01, billed_s + 0.01)
    append_periods(file, [Period(end_s - 1, end_s, [], [], Usage("hub", 8.0, 0)) for end_s in outside])
    write_performance(copy)
    assert rows(copy).loc[["bravo", "run"], ["cpu_s", "memory_mb"]].to_numpy().tolist() == [[7, 140]] * 2


def test_nodes_in_a_shared_process_have_their_parts_which_add_up_to_the_run(delayed, tmp_path):
    copy = shutil.copytree(delayed, tmp_path / "run")
    opened_s = trading_times(copy)[0].timestamp()
    for name, usage, process in (
        ("alpha", Usage("hub", 1.0, 30_000_000), "here/1"),
        ("bravo", Usage("north", 2.0, 30_000_000), "here/1"),
        ("charlie", Usage("north", 0.5, 30_000_000), "here/1"),
        ("delta", Usage("hub", 4.0, 50_000_000), ""),
    ):
        append_periods(copy / f"logs/{name}.measured", [Period(opened_s, opened_s + 1, [], [], usage, (), process)])
    write_performance(copy)
    used = rows(copy)[["cpu_s", "memory_mb"]].dropna(how="all").T.to_dict("list")
    assert used == {"run": [7.5, 140], "alpha": [1, 30], "bravo": [2, 30], "charlie": [0.5, 30], "delta": [4, 50]}
    sharing = rows(copy)["shared_process"].dropna().to_dict()
    assert sharing == dict.fromkeys(["run", "alpha", "bravo", "charlie"], "here/1")


@pytest.mark.heavy
def test_a_resumed_run_counts_both_parts_but_not_the_pause(tmp_path):
    scenario = scenario_file(tmp_path, intervals=3, organizations=1, clock="wall", interval_s=20)
    interrupt(scenario, tmp_path / "run", in_interval=1)
    events = run(scenario, tmp_path / "run", "--in-process", "--resume")
    whole = rows(tmp_path / "run").loc["run"]
    opened_s = [event["elapsed_s"] for event in of_kind(events, "interval_opened")]
    (billed,) = of_kind(events, "bills_made")
    assert whole["trading_s"] == pytest.approx(opened_s[1] - opened_s[0] + billed["elapsed_s"] - opened_s[2], abs=0.01)
    assert whole["readings"] == table(tmp_path / "run", "chains")["readings"].sum()
    assert whole["messages"] == 0
    assert json.loads((tmp_path / "run/manifest.json").read_text())["tables"]["performance"] == 5


@pytest.mark.heavy
def test_a_bill_that_has_waited_for_the_run_to_resume_has_no_time_to_payment(tmp_path):
    scenario = scenario_file(tmp_path, intervals=3, organizations=1)
    interrupt(scenario, tmp_path / "run", in_interval=1)
    events = run(scenario, tmp_path / "run", "--in-process", "--resume")
    resumed_at = pd.Timestamp(of_kind(events, "run_started")[1]["at"])
    intervals = table(tmp_path / "run", "intervals")
    assert intervals["gate_closed_at"][0] < resumed_at < intervals["billed_at"][0]
    taken_s = (intervals["billed_at"] - intervals["gate_closed_at"]).dt.total_seconds()
    assert rows(tmp_path / "run").loc["run", "payment_p99_s"] == taken_s[1:].max() < taken_s[0]


@in_a_browser
def test_the_report_shows_the_measurements(delayed, tmp_path):
    text, complaints = opened(delayed / "report.html", tmp_path)
    assert complaints == []
    for column in ("finality_median_s", "payment_median_s", "readings_per_s", "messages_per_block"):
        assert float(Shown(text).figures[f"performance/{column}"]) == rows(delayed).loc["run", column]
    assert "nothing verifies it" in text


@in_a_browser
def test_the_report_says_which_nodes_shared_a_process(delayed, tmp_path):
    copy = shutil.copytree(delayed, tmp_path / "run")
    opened_s = trading_times(copy)[0].timestamp()
    for name in ("alpha", "charlie"):
        period = Period(opened_s, opened_s + 1, [], [], Usage("hub", 1.0, 80_000_000), (), "here/1")
        append_periods(copy / f"logs/{name}.measured", [period])
    create_report(copy, print)
    text, complaints = opened(copy / "report.html", tmp_path)
    assert complaints == []
    assert "here/1: alpha, charlie" in text
    assert len(re.findall(r">1\.0</td><td[^>]*>80</td></tr>", text)) == 2, "each node's row has its CPU s and MB"
