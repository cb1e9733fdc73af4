"""A summary begins with the answer, fits one screen, and says what it leaves out."""

import json
import re
import shutil
import textwrap
from types import SimpleNamespace

import pytest
import yaml

from gridaccord.cli import run as run_command
from gridaccord.screen import Section, doubt_section, remark_sections, show_screen, whole
from gridaccord.strictness import all_codes
from gridaccord_base.diagnostics import Code, Kind
from gridaccord_base.text import count_of, counted
from gridaccord_base.verdicts import Reason, diagnostic_lines
from tests.examples.support import EXAMPLES
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord, hour
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow

JANUARY = EXAMPLES / "rts_gmlc/2020-01-27"


def rows(text):
    return sum(len(textwrap.wrap("x" * len(line), 120)) or 1 for line in text.splitlines())


def code(name, kind):
    return Code(name, kind, "", "mend it", ("costs",) * kind.casts_doubt)


def test_a_count_chooses_singular_or_plural():
    sentences = [count_of(count, "[line is|lines are] full [MW]") for count in (0, 1, 1000)]
    assert sentences == ["0 lines are full [MW]", "1 line is full [MW]", "1,000 lines are full [MW]"]
    assert counted("[line|lines]", ["[a|b]"]) == "1 line ([a|b])"


def test_long_lists_share_the_screen_and_say_that_they_are_cut(capsys):
    sections = [Section([name] * 50) for name in "ab"]
    show_screen(sections, details=False)
    *lines, last = capsys.readouterr().out.splitlines()
    assert lines == [*"a" * 11, "a  (+38 lines)", *"b" * 10, "b  (+39 lines)"]
    assert last.endswith("--details adds 77 lines")
    show_screen(sections, details=True)
    assert capsys.readouterr().out == "a\n" * 50 + "b\n" * 50


def test_no_kind_of_doubt_is_hidden_and_hidden_input_is_named(capsys):
    diagnostics = [code(f"c{number}", Kind.SUSPECT_INPUT)(f"{name}{number}") for number in range(30) for name in "ab"]
    diagnostics.append(code("spare", Kind.UNUSED_INPUT)("a column is not used"))
    show_screen([doubt_section(diagnostics), *remark_sections(diagnostics)], details=False)
    first, *lines, last = capsys.readouterr().out.splitlines()
    assert first == "CAUTION: costs may be wrong, because of 60 suspect inputs"
    assert [line.split()[1] for line in lines] == [f"a{number};" for number in range(30)]
    assert last.endswith("adds 31 lines (spare)")


@pytest.mark.heavy(keep=["command1"])
@pytest.mark.parametrize("command", [["clear", "--regions", "12", "--ac"], ["couple", "--hours", "2", "--losses"]])
def test_a_public_case_fits_and_loses_no_diagnostic(command):
    arguments = [command[0], JANUARY, "--security", "n-1", "--quiet", *command[1:]]
    summary = gridaccord(*arguments).out
    everything = gridaccord(*arguments, "--details").out
    assert rows(summary) <= 24 < rows(everything)
    assert summary.index("security ") < summary.index("objective ")
    assert "critical path" not in summary
    assert "critical path" in everything
    for name in ("outage-splits-grid", "n-1-only-branches", "unused-reserve-series"):
        assert summary.count(name) == everything.count(name) == 1


@pytest.mark.slow
def test_a_run_prints_a_warning_once_and_its_audit_begins_with_the_result(tmp_path):
    shutil.copytree(EXAMPLES / "five_buses/grid", tmp_path / "grid")
    keys = {"case": "grid", "intervals": 1, "organizations": 1, "security": "n-1", "devices": {"meters": 20}}
    (tmp_path / "day.yaml").write_text(json.dumps({"name": "day", **keys}))
    run = gridaccord("run", tmp_path / "day.yaml", "--in-process", "-o", tmp_path / "run")
    assert run.out.startswith("verified")
    assert rows(run.out) <= 24
    assert (run.out + run.err).count("[event: n-1-only-branches]") == 1
    assert "n-1-only-branches" in run.out
    node = next(tmp_path.glob("run/consortium/*/chains")).parent
    assert gridaccord("audit", node).out.split()[:3] == ["result", "valid", "optimum"]


@pytest.mark.slow
def test_a_run_with_the_options_of_make_run_answers_four_questions_in_35_lines(tmp_path):
    """The unit at 10 EUR/MWh serves the 20 MW of each hour, and about 1 % more for losses."""
    buses = [Bus("a", area="north"), Bus("b", 19.0, area="south"), Bus("c", area="south"), Bus("d", 1.0, area="lane")]
    ends = ("ab", "bc", "ac", "cd")
    lines = (Branch(start + end, start, end, 0.05, 0.1, ratings=Ratings(50.0)) for start, end in ends)
    units = (Resource("coal", "a", 5.0, 90.0), Resource("gas", "b", 0.0, 90.0))
    costs = (CostRow("coal", polynomial=(0.0, 10.0)), CostRow("gas", polynomial=(0.0, 40.0)))
    series = (SeriesRow(hour(number), "demand", "b", 19.0) for number in range(2))
    write_csv_folder(Case(Grid("day", 100.0, (*buses,), (*lines,), units), costs, (*series,)), tmp_path / "grid")
    keys = yaml.safe_load((EXAMPLES / "rts_gmlc/feeders.yaml").read_text())
    keys = {name: keys[name] for name in ("security", "emergency_factor", "losses", "commitment", "feeder_committee")}
    keys |= {"committee": 1, "bid_in_parent": ["lane"], "devices": {"meters": 6, "flexible_share": 0}}
    (tmp_path / "day.yaml").write_text(json.dumps({"name": "day", "case": "grid", **keys}))
    run = gridaccord("run", tmp_path / "day.yaml", "--in-process", "--strict", "-o", tmp_path / "run")
    assert run.code == 0, run.err
    printed = (run.err + run.out).splitlines()
    # `make run` has four more hours, and a payment between households.
    assert len(printed) + 4 + 1 <= 35, run.err + run.out
    assert [line for line in printed if len(line.split()) > 30] == []
    texts = {line[:16].strip(): line[17:] for line in run.out.splitlines()}
    assert texts["trade"].startswith("consumers bought 40.00 MWh of electricity in 2 h, at 10.")
    cost, paid, to_producers, to_operators = (
        float(amount) for amount in re.findall(r"-?\d+\.\d\d", texts["total cost"] + texts["who paid"])
    )
    assert 400 < cost < 408
    assert (paid, to_producers, to_operators) == pytest.approx((cost, cost, 0), abs=0.02)
    assert texts["proof"].endswith("yet proves 2 of 2 intervals optimal within 0.01 EUR/h")
    assert texts[""].startswith("it trusts the validators")
    assert texts["report"].startswith(str(tmp_path / "run" / "report.html"))
    assert "warned above" not in texts
    assert "warning" not in run.err + run.out


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("keys", "reservation"),
    [
        ({"faults": [{"kind": "silent", "interval": 0, "region": "west"}]}, "this leaves out excluded areas"),
        ({"groups": ["north", ["south", "west"]]}, "and the hubs whose ledgers it lacks: "),
    ],
    ids=["excluded", "tree"],
)
def test_the_proof_of_a_member_says_what_it_leaves_open(tmp_path, keys, reservation):
    scenario = scenario_file(tmp_path, intervals=1, west=True, committee=1, batteries=[], **keys)
    assert reservation in gridaccord("run", scenario, "--in-process", "-o", tmp_path / "run").out


def test_a_run_shows_the_last_step_of_a_plan_and_any_step_after_a_silence(capsys, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: now_s)
    monkeypatch.setattr(run_command, "time", clock)
    now_s = 0
    progress = run_command._Progress(quiet=False)
    for now_s, line in ((0, "planning"), (1, " a"), (70, " b"), (71, " c"), (72, " cost"), (73, "trading")):  # noqa: B007
        progress.say(line)
    assert capsys.readouterr().err.splitlines() == ["planning", " b", " cost", "trading"]


@pytest.mark.slow
@pytest.mark.parametrize(("look_ahead_h", "total"), [(0, "360,000.00"), (168, "294,000.00")])
def test_a_study_says_how_far_the_optimum_can_be(tmp_path, look_ahead_h, total):
    """Coal saves 72,000 a day, so its start for 150,000 pays back only on the third day."""
    units = {"coal": ("a", "coal", 50, 120, 0, 20), "gas": ("a", "gas", 0, 200, 0, 50)}
    market = market_of({"a": "A"}, units, {"demand:a": [100] * 72}, starts={"coal": 150_000})
    write_csv_folder(market.study().case, tmp_path / "grid")
    keys = {"case": "grid", "commitment": True, "look_ahead_h": look_ahead_h, "devices": {"flexible_share": 0}}
    (tmp_path / "days.yaml").write_text(json.dumps({"name": "days", **keys}))
    summary = gridaccord("study", tmp_path / "days.yaml", "--workers", "1", "-o", tmp_path / "out").out
    assert f"{total} EUR" in summary
    assert ("may cost up to 66,000 less, mainly because of the short sight" in summary) == (look_ahead_h == 0)


@pytest.mark.parametrize("name", ["shed-demand", "overload", "store-shortfall", "plan-shortfall", "missing-pickup"])
def test_a_full_screen_keeps_the_reasons_for_a_failure(capsys, name):
    (failure,) = (known("it has failed") for known in all_codes() if known.name == name)
    events = [*(code(f"c{number}", Kind.EVENT)(f"event {number}") for number in range(30)), failure]
    check = Section(["NOT passed", "harmless", Reason("too hot")], least=1)
    show_screen([check, whole("x" * 30), doubt_section(events), *remark_sections(events)], details=False)
    summary = capsys.readouterr().out
    assert summary.startswith("NOT passed\ntoo hot  (+1 line)\n")
    assert "it has failed" in summary
    assert any("it has failed" in line for line in diagnostic_lines(events))


FULL_LINE = """function mpc = full_line
mpc.version = '2';
mpc.baseMVA = 100;
mpc.bus = [
1 3 0 0 0 0 1 1 0 220 1 1.02 0.95;
2 2 300 80 0 0 1 1 0 220 1 1.02 0.95;
];
mpc.gen = [
1 200 0 200 -200 1 100 1 500 0;
2 100 0 20 -20 1 100 1 300 0;
];
mpc.branch = [
1 2 0.005 0.05 0.01 200 200 200 0 0 1 -360 360;
1 2 0.005 0.05 0.01 200 200 200 0 0 1 -360 360;
];
mpc.gencost = [
2 0 0 2 20 0;
2 0 0 2 60 0;
];
"""


@pytest.mark.slow
@pytest.mark.parametrize("command", ["clear", "run"])
def test_a_summary_says_why_the_ac_check_fails(tmp_path, command):
    """After the outage of one line, the other carries its rating in MW, and reactive power besides."""
    (tmp_path / "case.m").write_text(FULL_LINE)
    keys = {"case": "case.m", "security": "n-1", "organizations": 1, "devices": {"meters": 4, "flexible_share": 0}}
    (tmp_path / "hour.yaml").write_text(json.dumps({"name": "hour", **keys}))
    arguments = {
        "clear": [tmp_path / "case.m", "--security", "n-1"],
        "run": [tmp_path / "hour.yaml", "--in-process", "-o", tmp_path / "run"],
    }
    summary = gridaccord(command, *arguments[command], "--ac").out
    assert "2 secured outages fail the AC check" in summary
    assert "carries 109.5 % of its emergency rating" in summary


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--benefit"]])
def test_a_study_warns_on_standard_error(tmp_path, options):
    market = market_of({"a": "A"}, {"gas": ("a", "gas", 0, 50, 0, 50)}, {"demand:a": [100, 100]})
    write_csv_folder(market.study().case, tmp_path / "grid")
    added = {"add": "unit", "id": "hydro", "bus": "a", "max_mw": 10, "marginal_cost": 4}
    (tmp_path / "day.yaml").write_text(json.dumps({"name": "day", "case": "grid", "changes": [added]}))
    study = gridaccord("study", tmp_path / "day.yaml", "--workers", "1", "-o", tmp_path / "out", *options)
    assert "are shed" in raised("shed-demand", study.err)
    assert "warning:" not in study.out
    assert "shed-demand" in study.out
