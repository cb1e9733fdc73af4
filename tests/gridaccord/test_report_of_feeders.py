"""The page of a study ranks hundreds of feeders by congestion, and stays small."""

import pytest

from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_report import embedded, in_a_browser
from tests.gridaccord.web.browser import opened_browser

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

COUNT = 200
MARKUP = "<img src=x>"


def shown_figures(browser):
    pairs = "[...document.querySelectorAll('[data-figure]')].map((one) => [one.dataset.figure, one.dataset.value])"
    return dict(browser.run(pairs))


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    """Return a study of three hours, in which gas sets the price of 50.

    Each feeder has wind behind a cable for 100 kW. It fills the cable of feeder n for n % 4 hours, and else gives
    40 kW. It costs n / 10, so a full cable leaves a difference in price of 50 - n / 10.
    """
    areas = {"plant": "town"}
    units = {"gas": ("plant", "gas", 0, 100, 0, 50)}
    series = {"demand:plant": [50] * 3}
    lines = {}
    for number in range(COUNT):
        name = f"f{number}"
        areas[name] = name
        units[f"wind-{name}"] = (name, "wind", 0, 0.2, 0, number / 10)
        series[f"available:wind-{name}"] = [0.2 if hour < number % 4 else 0.04 for hour in range(3)]
        ends = ("plant", name) if number % 8 < 4 else (name, "plant")
        lines[MARKUP if number == 3 else f"cable-{name}"] = (*ends, 0.1, 0.1)
    folder = tmp_path_factory.mktemp("feeders") / "study"
    market_of(areas, units, series, lines).with_keys(bid_in_parent=["f*"]).study().simulate(output=folder)
    assert gridaccord("report", folder).code == 0
    return folder


def test_the_most_congested_feeders_come_first_and_only_they_have_charts(study):
    document = embedded(study)
    feeders = document["bidding"]["feeders"]
    numbers = [number for hours in (3, 2, 1) for number in range(hours, COUNT, 4)]
    congested = feeders[: len(numbers)]
    assert [feeder["name"] for feeder in congested] == [f"f{number}" for number in numbers]
    assert [feeder["congested_h"] for feeder in feeders] == [3] * 50 + [2] * 50 + [1] * 50 + [0] * 50
    assert [feeder["price_difference"] for feeder in congested] == pytest.approx(
        [50 - n / 10 for n in numbers], abs=1e-3
    )
    assert [feeder["export_mwh"] for feeder in congested] == pytest.approx([0.12 + 0.06 * (n % 4) for n in numbers])
    assert [feeder["loading"] for feeder in feeders] == [1] * 150 + [0.4] * 50
    assert [bool(feeder["series"]) for feeder in feeders] == [True] * 20 + [False] * 180


def test_the_other_sections_count_the_feeders_in_their_area(study):
    document = embedded(study)
    assert (document["regions"], [bus["bus"] for bus in document["buses"]]) == (["town"], ["plant"])
    assert document["mix"]["town"]["wind"] == pytest.approx([17, 14, 11])
    assert (study / "report.html").stat().st_size < 200_000


@in_a_browser
def test_a_browser_shows_the_ranking_and_names_as_text(study, tmp_path):
    with opened_browser(tmp_path) as browser:
        browser.open((study / "report.html").as_uri())
        assert browser.text("#bidding-name") == "Feeder f3"
        assert MARKUP in browser.text("#bidding-limits")
        assert browser.run("document.querySelectorAll('img[src=x]').length") == 0
        assert "town: 4 of 200 feeders" in browser.run("document.getElementById('graph').textContent")
        charts = browser.charts()
        assert "loading of the fullest branches in the feeder" in charts.names
        assert charts.faults == []
        browser.type("#bidding-search", "F198")
        assert "Only the 20 most congested feeders have charts" in browser.wait_for("#bidding-facts")
        assert browser.text("#bidding-count") == "1 of 200 feeders, the most congested first"
        assert shown_figures(browser)["feeder_congested_h/f198"] == "2"
        assert "loading of the fullest branches in the feeder" not in browser.charts().names
        assert browser.errors == []
