"""PyPSA's power flow of an exported case has the flows of the saved dispatch."""

import pytest

from tests.support.diagnostics import raised
from topology.grid import Branch, Bus, Case, Grid, Resource
from topology.pypsa.reading import pypsa_library
from topology.pypsa.writing import write_pypsa

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::FutureWarning")]


def town(min_mw):
    units = (Resource("plant", "town", min_mw, 30, saved_mw=30), Resource("grid", "head", -500, 500, slack=True))
    return Case(Grid("town", 100.0, (Bus("town", 100), Bus("head")), (Branch("line", "head", "town", 0, 0.1),), units))


@pytest.mark.heavy
def test_the_slack_supplies_the_demand_that_fixed_units_leave(tmp_path):
    assert write_pypsa(town(30), tmp_path / "town") == ()
    network = pypsa_library("town").Network(tmp_path / "town")
    network.lpf()
    assert network.c.lines.dynamic.p0["line"].tolist() == pytest.approx([70])


def test_a_note_names_the_free_units_that_lose_their_saved_power(tmp_path):
    assert raised("not-exported", write_pypsa(town(0), tmp_path / "town")).subjects == ("plant",)
