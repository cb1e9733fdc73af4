"""The page of a run answers its reader's questions first: who paid, what went wrong, and what limits the market."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

import gridaccord as ga
from gridaccord.report.faults import fault_spans
from gridaccord.report.totals import trade_texts
from gridaccord.results.overview import run_overview
from tests.gridaccord.test_report import in_a_browser
from tests.gridaccord.web.browser import opened_browser
from tests.support.simulated_runs import simulated_runs

EAST_MW = (100, 100, 100, 100, 250, 100)
SERIES = (f"2030-01-08T{16 + hour}:00:00+01:00,50,{mw}" for hour, mw in enumerate(EAST_MW))
TABLES = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area\nmine,west\ncity,east",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,rating_b_mw,rating_c_mw\n"
    "tie,mine,city,0.05,0.1,40,40,40\ntwin,mine,city,0.05,0.1,70,70,70",
    "units": "id,bus,kind,min_mw,max_mw\ncoal,mine,coal,0,300\ngas,city,gas,0,150\noil,city,oil,0,300",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ngas,0,80\noil,0,150",
    "series": "\n".join(["time,demand:mine,demand:city", *SERIES]),
}


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Return six hours in which `tie` must have room for the outage of `twin`. In the third, `twin` is really out."""
    folder = tmp_path_factory.mktemp("questions")
    (folder / "case").mkdir()
    for name, text in TABLES.items():
        (folder / f"case/{name}.csv").write_text(text + "\n")
    fault = {"kind": "line_outage", "interval": 2, "region": "east", "line": "twin"}
    keys = {"security": "n-1", "losses": True, "faults": [fault], "devices": {"meters": 12, "flexible_share": 0}}
    with simulated_runs():
        assert ga.Study(folder / "case", organizations=1, **keys).run(output=folder / "run", in_process=True).verified
    return folder / "run"


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    with opened_browser(tmp_path_factory.mktemp("profile")) as one:
        yield one


@pytest.fixture
def page(browser, run):
    browser.call("Emulation.setEmulatedMedia", media="", features=[])
    browser.open((run / "report.html").as_uri(), width=1280)
    yield browser
    assert browser.errors == []


def on_the_page(test):
    return pytest.mark.slow(in_a_browser(test))


def each(page, selector, value):
    return page.run(f"[...document.querySelectorAll({selector!r})].map((one) => {value})")


def rows(page, selector):
    return each(page, f"{selector} > .scroll tbody tr", "[...one.cells].map((cell) => cell.textContent)")


def amounts(page, selector):
    """Return the numbers of the last three columns of each row, by its name."""
    return {name: [*map(number, cells[-3:])] for name, *cells in rows(page, selector)}


def number(text):
    return float(text.replace(",", "").replace("\N{MINUS SIGN}", "-"))


def figure(page, name):
    return float(*each(page, f'[data-figure="{name}"]', "one.dataset.value"))


def bottom(page, selector):
    return each(page, selector, "one.getBoundingClientRect().bottom")[0]


@on_the_page
def test_the_first_screen_has_who_paid_as_the_terminal_prints_it(page, run):
    printed = trade_texts(run_overview(run), has_all_regions=True)["who paid"]
    paid = [figure(page, f"paid/{name}") for name in ("consumers", "producers", "operators")]
    assert paid == pytest.approx([*map(number, re.findall(r"[\d,]+\.\d\d", printed))], abs=0.005)
    assert f"Consumers paid\n\n{paid[0]:,.0f} EUR" in page.text("#tiles")
    assert bottom(page, "#tiles") < 800
    assert page.text("#period").startswith("8 Jan 16:00 to 8 Jan 22:00 2030")


@on_the_page
def test_no_two_tiles_repeat_a_sum_of_money(page):
    sums = [text for text in each(page, ".tile p", "one.textContent") if text.endswith(" EUR")]
    assert f"{figure(page, 'production_eur'):,.0f} EUR" in sums
    assert len(sums) == len({*sums})


@on_the_page
def test_payments_add_up_and_the_refund_of_losses_is_no_rent(page, run):
    bills = amounts(page, "#bills")
    names = [*bills]
    left = names.index("left after the bills")
    for column in range(3):
        values = [cells[column] for cells in bills.values()]
        assert sum(values[: left - 2]) == pytest.approx(bills["all bills"][column], abs=2)
        assert bills["due from other areas"][column] - bills["all bills"][column] == pytest.approx(values[left], abs=1)
        assert sum(values[left + 1 :]) == pytest.approx(values[left], abs=1)
    totals = run_overview(run).totals
    assert totals["loss_refund"] > 10
    assert bills["refund of losses"][2] == pytest.approx(totals["loss_refund"], abs=1)
    assert bills["remainder: congestion rent"][2] == pytest.approx(totals["congestion_rent"], abs=1)


@on_the_page
def test_a_fault_is_at_the_top_in_the_charts_and_on_the_map(page):
    assert rows(page, "#faults")[0][:2] == ["line outage: twin (mine\N{EN DASH}city)", "8 Jan 18:00 to 19:00"]
    assert bottom(page, "#faults") < 800
    for chart in ("#prices", "#mix", "#heat"):
        assert len(each(page, f"{chart} .marked", "1")) == 1
    assert "out of service" not in page.text("#network")
    page.click("#faults button")
    assert "out of service" in page.text("#network")
    assert each(page, "#prices .marked", "one.x.baseVal.value") == each(page, "#prices .chosen", "one.x.baseVal.value")
    assert page.charts().faults == []


@on_the_page
@pytest.mark.filterwarnings("ignore:.*`n-1` covers only branches")
def test_the_faults_have_their_cost_against_a_study_without_them(page, run):
    """Both lines together were already limited to what `tie` can carry alone, so the outage only adds losses."""
    keys = {"security": "n-1", "losses": True, "devices": {"flexible_share": 0}}
    without = ga.Study(run.parent / "case", **keys).simulate().totals["total_cost"]
    cost = figure(page, "total_cost_eur") - without
    assert cost == pytest.approx(20, abs=0.005), "0.4 MW more losses, half from coal at 20 and half from gas at 80"
    assert [figure(page, "faults/without"), figure(page, "faults/cost")] == pytest.approx([without, cost], abs=0.05)
    assert re.match(rf"The faults cost 20(\.00)? EUR\. A study .* {without:,.0f} EUR", page.text("#fault-cost"))
    page.run("DATA.fault_cost = { left_out: 'with `commitment`, plans differ' }; showFaults()")
    assert page.text("#fault-cost") == "The cost of the faults is left out: with commitment, plans differ."


@on_the_page
def test_one_table_has_the_limits_with_their_ends_and_outages(page):
    """Without losses, the shadow price would be the difference of the prices: four times 60 and once 130, or 60."""
    tie, twin = (f"{name} (mine\N{EN DASH}city)" for name in ("tie", "twin"))
    after, intact = rows(page, "#binding-limits")
    assert (after[:3], after[4]) == ([tie, twin, "5"], "8 Jan 16:00")
    assert (intact[:3], intact[4]) == ([tie, "\N{EN DASH}", "1"], "8 Jan 18:00")
    assert [number(after[3]), number(intact[3])] == pytest.approx([74, 60], rel=0.05)
    assert "1 of 2 lines reaches a limit, now or after an outage" in page.text("#tiles")
    page.click("#binding-limits button")
    for line in ('#network [data-branch="tie"]', "#graph .pair path:nth-child(2)"):
        assert each(page, line, "one.getAttribute('stroke')") == ["var(--binding)"]


@on_the_page
def test_the_dearest_bus_and_hour_have_names_also_by_touch(page):
    assert "highest at bus city, 8 Jan 20:00" in page.text("#tiles")
    assert rows(page, "#peaks")[0] == ["city", "east", "8 Jan 20:00", "150.00"]
    page.run("document.getElementById('heat').scrollIntoView({ behavior: 'instant', block: 'center' })")
    (box,) = each(page, "#heat image", "one.getBoundingClientRect().toJSON()")
    touch = {"x": box["x"] + box["width"] * 0.75, "y": box["y"] + box["height"] * 0.75}
    page.call("Input.dispatchTouchEvent", type="touchStart", touchPoints=[touch])
    page.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])
    assert page.wait_for("#tip", "150.00").split()[:5] == ["8", "Jan", "20:00", "bus", "city"]


def luminance(color):
    shares = (int(part) / 255 for part in re.findall(r"\d+", color))
    linear = [share / 12.92 if share < 0.04045 else ((share + 0.055) / 1.055) ** 2.4 for share in shares]
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]


@on_the_page
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_dearest_bus_stands_out(page, scheme):
    page.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
    (bus,) = each(page, '[data-bus="city"] circle', "getComputedStyle(one).fill")
    (card,) = each(page, "#buses", "getComputedStyle(one).backgroundColor")
    darker, lighter = sorted(map(luminance, (bus, card)))
    assert (lighter + 0.05) / (darker + 0.05) >= 3


@on_the_page
def test_a_printed_chart_names_the_chosen_area(page):
    page.click("#mix-choice button:last-child")
    chosen = page.text("#mix-choice button:last-child")
    page.call("Emulation.setEmulatedMedia", media="print")
    assert page.text("#supply .titled").split() == ["Supply", "and", "demand", chosen]


@on_the_page
def test_an_open_table_follows_the_slider(page):
    page.click("#network summary")
    page.wait_for("#network details", "80.00")
    page.run("Object.assign(document.getElementById('network-slider'), { value: 4 }).dispatchEvent(new Event('input'))")
    assert "150.00" in page.text("#network details[open]")


@pytest.mark.heavy(keep=["390"])
@on_the_page
@pytest.mark.parametrize("width", [390, 1280])
def test_nothing_is_cut_without_a_sign(page, width):
    page.resize(width)
    page.run("document.querySelectorAll('details').forEach((one) => { one.open = true; })")
    is_cut = "one.scrollWidth > one.clientWidth + 1"
    is_silent = f"{is_cut} && !getComputedStyle(one, '::before').content.includes('scrolls')"
    page.until(f"![...document.querySelectorAll('.scroll')].some((one) => {is_silent})")
    assert not any(each(page, "html, nav, .tile, .card", is_cut))
    assert any(each(page, "#area-table .scroll", is_cut)) == (width == 390)
    page.run("document.querySelector('#area-table .scroll').scrollLeft = 95")
    misleads = """(cell) => {
      const digits = new Range();
      digits.selectNodeContents(cell);
      const [text, box] = [digits, cell.closest(".scroll")].map((one) => one.getBoundingClientRect());
      const isCut = text.width > 0 && (text.left < box.left - 1 || text.right > box.right + 1);
      return isCut && getComputedStyle(cell).filter === "none";
    }"""
    page.until(f"![...document.querySelectorAll('.scroll td.number')].some({misleads})")


def test_a_fault_lasts_until_its_recovery_or_to_the_end_and_counts_once():
    starts = [datetime(2030, 1, 1, tzinfo=UTC) + timedelta(hours=hour) for hour in range(6)]
    events = [
        ("fault", "silent", 0),
        ("fault", "silent", 0),
        ("fault", "partition", 1),
        ("recovered", "partition", 1),
        ("recovered", "silent", 2),
        ("fault", "kill_validators", 2),
        ("fault", "silent", 4),
    ]
    table = pa.Table.from_pylist(
        [{"kind": kind, "fault": fault, "target": "west", "interval": starts[at]} for kind, fault, at in events]
    )
    spans = [(span["fault"], span["first"], span["last"]) for span in fault_spans(table, starts)]
    assert spans == [("silent", 0, 1), ("partition", 1, 1), ("kill_validators", 2, 2), ("silent", 4, 5)]
