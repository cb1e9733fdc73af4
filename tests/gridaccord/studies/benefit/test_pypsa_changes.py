"""Changes and ratings of a PyPSA network apply to all circuits of a line, and name a doubtful size."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.pypsa_networks import cost_and_shed, town, with_double_line
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy(keep=["change0-80"])
@pytest.mark.parametrize(
    ("change", "imported_mw"),
    [
        ({"change": "line", "id": "double", "rating_mw": 80}, 80),
        ({"remove": "line", "id": "double"}, 0),
        ({"remove": "line", "id": "double:2"}, 20),
        ({"add": "line", "id": "new", "like": "double"}, 80),
    ],
)
def test_a_change_means_all_circuits_of_a_line(change, imported_mw):
    study = ga.Study(with_double_line(town()), changes=[change])
    assert cost_and_shed(study) == (4 * (10 * imported_mw + 60 * (100 - imported_mw)), 0)


@pytest.mark.heavy
def test_the_benefit_and_the_use_of_a_line_count_all_its_circuits():
    study = ga.Study(with_double_line(town()), changes=[{"change": "line", "id": "double", "rating_mw": 80}])
    result = study.benefit(workers=1)
    assert result.benefit == pytest.approx(8000)
    assert result.assets[["energy_mwh", "utilization", "earnings"]].iloc[0].tolist() == pytest.approx([320, 1, 16_000])


@pytest.mark.heavy(
    keep=[
        "change1-70 MW mean a nominal size of 100 MW-size-not-nominal",
        "change2-40 MW are now available at all times-resized-unit-without-profile",
    ]
)
@pytest.mark.parametrize(
    ("change", "doubt", "code"),
    [
        (
            {"add": "unit", "id": "new", "like": "sun", "max_mw": 40},
            "40 MW mean a nominal size of 50 MW",
            "size-not-nominal",
        ),
        (
            {"change": "line", "id": "double", "rating_mw": 70},
            "70 MW mean a nominal size of 100 MW",
            "size-not-nominal",
        ),
        (
            {"change": "unit", "id": "unbuilt", "max_mw": 40},
            "40 MW are now available at all times",
            "resized-unit-without-profile",
        ),
        (
            {"add": "link", "id": "new", "like": "planned", "max_mw": 40},
            "carries power in one direction",
            "resized-link-one-way",
        ),
        ({"add": "link", "id": "new", "like": "planned", "max_mw": 40, "min_mw": -40}, None, None),
        ({"change": "unit", "id": "cheap", "max_mw": 40}, None, None),
        ({"add": "unit", "id": "new", "like": "sun"}, None, None),
    ],
)
def test_a_size_that_means_something_else_than_in_pypsa_gets_a_warning(change, doubt, code):
    network = with_double_line(town())
    network.lines["s_max_pu"] = 0.7
    for name, size_mw in (("sun", 10), ("unbuilt", 0)):
        network.add("Generator", name, bus="town", p_nom=size_mw, p_max_pu=[0, 0.5, 0.8, 0.2])
    network.add("Link", "planned", bus0="town", bus1="coast", p_nom=0, p_min_pu=-1)
    warnings = ga.Study(network, changes=[change]).case.warnings
    assert [doubt in text for text in warnings if text.startswith("changes[0]: ")] == ([True] if doubt else [])
    if code:
        assert raised(code, warnings).subjects == (change["id"],)


def test_a_file_rates_all_circuits_of_a_line(tmp_path):
    (tmp_path / "rating.csv").write_text("UTC,MW\n" + "".join(f"2030-01-01 0{hour}:00,80\n" for hour in range(4)))
    series = [{"file": tmp_path / "rating.csv", "element": "rating", "id": "double"}]
    assert cost_and_shed(ga.Study(with_double_line(town()), series=series)) == (8000, 0)
