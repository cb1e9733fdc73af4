"""PyPSA's own power flow confirms the voltages of a market on its network."""

import pytest

import gridaccord as ga
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, network_at
from topology.case_files import accepted, read_case
from topology.csv_folder import write_csv_folder
from topology.pypsa.reading import case_of_network

pytestmark = [WITHOUT_ADVICE, pytest.mark.slow, pytest.mark.filterwarnings("ignore::UserWarning")]
TAPPED = {"type": "0.4 MVA 20/0.4 kV", "tap_position": -1}
NAMEPLATE = {"s_nom": 0.4, "r": 0.014, "x": 0.06, "g": 0.004, "b": -0.02}


def lane(transformer):
    network = network_at()
    network.set_snapshots(HOURS[:2])
    network.add("Bus", "mv", v_nom=20, v_mag_pu_set=1.01)
    network.add("Bus", ["lv", "end"], v_nom=0.4, v_mag_pu_min=0.95, v_mag_pu_max=1.05)
    network.add("Generator", "grid", bus="mv", control="Slack", p_nom=1, p_min_pu=-1, marginal_cost=100)
    network.add("Generator", "solar", bus="end", p_nom=0.1, marginal_cost=1)
    network.add("Transformer", "t", bus0="mv", bus1="lv", **transformer)
    network.add("Line", "cable", bus0="lv", bus1="end", x=0.04, r=0.1, s_nom=0.19)
    network.add("Load", "house", bus="end", p_set=0.004, q_set=0.001)
    return network


def confirmed_dispatch(network, folder):
    """Return the dispatch of the converted network, at which PyPSA and the AC check must find the limit."""
    write_csv_folder(accepted(case_of_network(network, "lane"), "lane"), folder)
    assert not read_case(folder).reactive.unmodelled
    result = ga.Study(folder, voltage=True).simulate(ac=True)
    network.generators_t.p_set["solar"] = result.dispatch["solar"].to_numpy()
    network.lpf()  # A flat start fails behind a phase shift of 150 degrees.
    network.pf(use_seed=True)
    assert network.buses_t.v_mag_pu["end"].tolist() == pytest.approx([1.05, 1.05], abs=1e-4)
    assert result.ac.intervals["highest_voltage_pu"].tolist() == pytest.approx([1.05, 1.05], abs=1e-4)
    return result.dispatch


@pytest.mark.heavy
def test_a_tap_position_counts(tmp_path):
    assert confirmed_dispatch(lane(TAPPED), tmp_path)["solar"].iloc[0] == pytest.approx(0.0271, abs=1e-4)


@pytest.mark.heavy
@pytest.mark.parametrize(("side", "ratio"), [(0, 0.98), (1, 1.02)])
def test_a_tap_ratio_counts_on_either_side(tmp_path, side, ratio):
    network = lane({"tap_side": side, "tap_ratio": ratio, "num_parallel": 2, **NAMEPLATE})
    assert confirmed_dispatch(network, tmp_path)["solar"].max() < 0.04


def test_set_points_follow_their_series(tmp_path):
    network = lane(TAPPED)
    network.buses_t.v_mag_pu_set["mv"] = [0.99, 1.015]
    network.generators_t.q_set["solar"] = [-0.005, 0.005]
    network.add("Load", "battery", bus="end", p_set=[-0.004, 0.002], q_set=[0.001, 0])
    assert confirmed_dispatch(network, tmp_path)["battery"].tolist() == [0.004, -0.002]


@pytest.mark.heavy
def test_only_the_first_slack_of_an_island_balances_it():
    network = lane(TAPPED)
    network.generators["control"] = "Slack"
    slacks = [unit.slack for unit in case_of_network(network, "lane").grid.resources]
    network.lpf()
    assert slacks == (network.generators["control"] == "Slack").tolist() == [True, False]
