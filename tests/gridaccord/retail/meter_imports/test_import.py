"""`gridaccord readings import`, from the file to the bills. The load is scheduled for 100 Wh an interval."""

from __future__ import annotations

import json
from datetime import datetime, timedelta, timezone
from itertools import permutations

import pytest

from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow

METER = "load.withdrawn"


@pytest.fixture
def site(utility):
    made = utility(offer_w=400)
    for _ in range(6):
        made.interval()
    return made


@pytest.mark.heavy(keep=["order0"])
@pytest.mark.parametrize("order", [*permutations(({1: 11, 2: 12}, {3: 13, 4: 14}, {5: 15, 6: 16}))][1::2])
def test_files_of_interval_values_may_come_in_any_order(site, order):
    known = {}
    for values_wh in order:
        site.load_file(METER, "interval", values_wh)
        known |= values_wh
        assert site.billed_wh() == [known.get(step, 100) for step in range(1, 7)]
    height = site.chain.state.header.height
    assert "0 imported, 6 unchanged" in site.load_file(METER, "interval", known)
    assert site.chain.state.header.height == height
    site.check()


@pytest.mark.heavy(keep=["interval-first0-revised0"])
@pytest.mark.parametrize(
    ("kind", "first", "revised"),
    [
        ("interval", {1: 10, 2: 10, 3: 10}, {1: 25, 2: 2}),
        ("register", {0: 0, 1: 10, 2: 20, 3: 30}, {1: 25, 2: 27, 3: 37}),
    ],
)
def test_other_values_replace_final_ones_only_on_request(site, kind, first, revised):
    site.load_file(METER, kind, first)
    assert "give --replace" in raised("conflicting-readings", site.load_file(METER, kind, revised, code=1))
    assert site.billed_wh()[:3] == [10, 10, 10]
    site.load_file(METER, kind, revised, "--replace")
    assert site.billed_wh()[:3] == [25, 2, 10]
    assert "0 imported" in site.load_file(METER, kind, revised, "--replace")
    site.check()


def test_doubtful_values_are_listed_and_all_others_imported(site):
    output = site.load_file(METER, "register", {0: 50, 1: 10**9, 2: 70, 3: 0, 4.002: 91, 9: 200}, code=1)
    assert "3 imported, 0 unchanged, 3 left out" in output
    assert all(text in output for text in ("cannot carry", "the register falls", "check --time-zone"))
    assert site.billed_wh() == [10, 10, 10, 11, 100, 100]


def test_a_strict_import_signs_nothing_while_values_are_in_doubt(site):
    values_wh = {-10_000: 1, 0: 50, 1: 60, 2: 70, 3: 0, 9: 200}
    height = site.chain.state.header.height
    output = site.load_file(METER, "register", values_wh, "--strict", "--quiet", code=1)
    assert raised("readings-too-old", output)
    assert raised("falling-register", output)
    assert raised("impossible-readings", output)
    assert site.chain.state.header.height == height
    output = site.load_file(METER, "register", {0: 50, 1: 60}, "--strict", "--quiet", "--json")
    assert json.loads(output)["diagnostics"] == []


def test_an_accepted_doubt_is_still_in_the_result(site):
    file = site.folder / "values.csv"
    file.write_text(f"end,usage Wh,quality\n{site.time(1)},7,\n{site.time(2)},5,guess\n")
    command = "import", file, "--meter", METER, "--register", "--strict", "--quiet"
    site.run(*command, code=1)
    assert site.billed_wh()[0] == 100
    output = site.run(*command, "--accept", "quality-marks-estimates")
    assert output.startswith("CAUTION: readings")
    assert raised("estimates-left-out", output)
    assert site.billed_wh()[0] == 7


def test_interval_values_fill_a_gap_between_registers(site):
    site.load_file(METER, "register", {0: 1000, 6: 1060})
    assert "do not fit" in site.load_file(METER, "interval", {3: 5}, code=1)
    site.load_file(METER, "interval", {1: 30, 6: 2})
    assert site.billed_wh() == [30, 7, 7, 7, 7, 2]


def test_a_nem12_file_with_half_hours_and_both_directions(site):
    day = datetime.fromtimestamp(site.seconds(0), timezone(timedelta(hours=10)))
    lines = ["100,NEM12,203003190000,MDP,RETAILER"]
    for suffix, value in (("E1", "0.5"), ("B1", "0.1")):
        lines += [f"200,NMI0000001,E1B1,1,{suffix},N1,7,kWh,30,", f"300,{day:%Y%m%d},{f'{value},' * 48}A,,,,"]
    file = site.folder / "nem12.csv"
    file.write_text("\n".join([*lines, "900\n"]))
    site.step += 96
    assert "--resource" in site.run("import", file, code=1)
    assert "--register" in site.run("import", file, "--resource", "load", code=1)
    assert "does not count" in site.run("import", file, "--meter", METER, code=1)
    assert "no meter 'NMI2'" in site.run("import", file, "--meter", "NMI2=load", code=1)
    site.run("import", file, "--resource", "load", "--register")
    assert site.billed_wh() == [200] * 6
    assert "96 unchanged" in site.run("import", file), "the points are now known by their names"
