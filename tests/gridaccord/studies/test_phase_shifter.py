"""A study takes a phase shifter's best angle from PyPSA, or says that it does not."""

import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from topology.pypsa.reading import pypsa_library

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def test_a_study_follows_the_advice_about_a_phase_shifter():
    """At 0 degrees, both branches carry 200 MW of wind, and gas makes 500. The best angle lets all 900 MW through."""
    network = pypsa_library("test").Network()
    network.add("Bus", ["north", "south"], v_nom=380)
    ends = {"bus0": "north", "bus1": "south"}
    network.add("Line", "weak", x=28.88, s_nom=200, **ends)
    network.add("Transformer", "shifter", x=0.2, s_nom=1000, phase_shift_min=-20, phase_shift_max=20, **ends)
    network.add("Generator", ["wind", "gas"], bus=["north", "south"], p_nom=1000, marginal_cost=[5, 80])
    network.add("Load", "city", bus="south", p_set=900)
    with pytest.warns(StudyWarning, match=r"costs may be too high: 1 \(shifter\); .*`plan: true`"):
        assert ga.Study(network).simulate().totals["production_cost"] == pytest.approx(400 * 5 + 500 * 80)
    assert ga.Study(network, plan=True).simulate().totals["production_cost"] == pytest.approx(900 * 5, abs=0.1)
