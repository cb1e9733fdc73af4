"""Networks as people save them cost what PyPSA finds, or get a message that names the remedy."""

import sys
from pathlib import Path

import pytest
import yaml

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.sections import Devices
from gridaccord.studies.sweep.combinations import Study
from gridaccord.studies.sweep.market_day import run_day
from tests.gridaccord.support import gridaccord
from tests.topology.pypsa.support import WITHOUT_ADVICE, cost_of, network_at, optimum
from topology.case_files import read_case
from topology.csv_folder import write_csv_folder
from topology.errors import GridError
from topology.pypsa.reading import case_of_network

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]
USUAL, NETWORKS = yaml.safe_load(Path(__file__).with_name("networks.yaml").read_text(encoding="utf-8")).values()


def saved(folder, name=None, **files):
    for file, text in (USUAL | NETWORKS.get(name, {}) | files).items():
        if isinstance(text, str):
            (folder / f"{file}.csv").write_text(text, encoding="utf-8")
    return folder


@pytest.mark.heavy(keep=["co2_bus"])
@pytest.mark.parametrize("name", NETWORKS)
def test_a_network_costs_what_pypsa_finds(tmp_path, capfd, name):
    found = gridaccord("clear" if "one_snapshot" in name else "couple", saved(tmp_path, name), "--json").json
    assert found.get("scenarios", [found])[0]["objective"] == pytest.approx(NETWORKS[name]["cost"], abs=0.005)
    assert not capfd.readouterr().out, "the solver's output would spoil the JSON"


@pytest.mark.heavy(keep=["d,south,lv,50,-1,0.75-400"])
@pytest.mark.parametrize(("link", "saving"), [("d,south,lv,50,-1,1", 0), ("d,south,lv,50,-1,0.75", 2 * 10 * 20)])
def test_a_sweep_runs_links_backwards(tmp_path, link, saving):
    path = saved(tmp_path, "low_voltage", links=f"name,bus0,bus1,p_nom,p_min_pu,efficiency\n{link}")
    day = run_day(Scenario(name="back", case=path, devices=Devices(flexible_share=0)), Study(), read_case(path))
    assert sum(one.objective for one in day.intervals) == pytest.approx(2400 - saving)


def test_a_dear_unit_sets_its_price(tmp_path):
    found = gridaccord("clear", saved(tmp_path, "dear_backup"), "--time", "2031-05-05T01:00Z", "--prices", "--json")
    assert [price["lmp"] for price in found.json["prices"]] == pytest.approx([20, 15_000])


def test_without_a_plan_the_approximation_is_named(tmp_path):
    (found,) = gridaccord("couple", saved(tmp_path, "committable"), "--no-plan", "--json").json["scenarios"]
    assert found["objective"] == pytest.approx(4000)
    assert found["warnings"] == ["1 unit keeps its commitment only in a plan, and not in plain dispatch (coal)"]


@pytest.mark.heavy
def test_results_are_used_only_while_they_fit_the_network(tmp_path):
    network = network_at(saved(tmp_path, "reservoir"))
    optimum(network)
    assert "the saved results" in case_of_network(network, "solved", plan=True).warnings[0]
    network.loads_t.p_set["town"] = [130.0, 130.0]
    assert cost_of(case_of_network(network, "changed", plan=True)) == pytest.approx(2 * 100 * 20)


def test_scenarios_count_with_their_probabilities(tmp_path):
    network = network_at(saved(tmp_path))
    network.set_scenarios({"usual": 0.75, "crisis": 0.25})
    network.generators.loc[("crisis", "gas"), "marginal_cost"] = 270.0
    assert cost_of(case_of_network(network, "scenarios")) == pytest.approx(4600 + 0.25 * 20 * 200)


@pytest.mark.heavy
def test_piecewise_costs_and_a_controlled_phase_shifter(tmp_path):
    network = network_at(saved(tmp_path, "trafo_shift"))
    network.transformers[["phase_shift_min", "phase_shift_max"]] = [2.0, 4.0]
    network.add("Generator", "steps", bus="south", p_nom=20.0, marginal_cost={0.0: 0.0, 0.25: 10.0, 1.0: 50.0})
    best = optimum(network)
    assert cost_of(case_of_network(network, "steps", plan=True)) == pytest.approx(best)


@pytest.mark.heavy(keep=["weightings"])
@pytest.mark.parametrize("name", ["low_voltage", "varying_link", "weightings"])
def test_a_network_costs_the_same_as_a_csv_folder(tmp_path, name):
    write_csv_folder(read_case(saved(tmp_path, name), plan=True), tmp_path / "own")
    assert cost_of(read_case(tmp_path / "own")) == pytest.approx(NETWORKS[name]["cost"])


@pytest.mark.heavy(
    keep=[
        "files0-not chosen yet; run `n.optimize()`",
        "files1-generators g: p_min_pu, p_max_pu and p_set conflict",
        "files2-unit g: 1,000,000,000 per MWh is more",
    ]
)
@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"generators": "name,bus,p_nom_extendable\ng,north,True"}, "not chosen yet; run `n.optimize()`"),
        ({"generators": "name,bus,p_nom,p_set\ng,north,10,20"}, "generators g: p_min_pu, p_max_pu and p_set conflict"),
        ({"generators": "name,bus,p_nom,marginal_cost\ng,north,200,1e9"}, "unit g: 1,000,000,000 per MWh is more"),
        ({"generators": "name,bus,p_nom,marginal_cost,e_sum_max\ng,south,200,1,5"}, "no plan for them (infeasible)"),
        ({"links": "name,bus0,bus1,delay\nship,north,south,1"}, "links ship: it has a delay"),
    ],
)
def test_what_cannot_be_cleared_is_named(tmp_path, files, message):
    ran = gridaccord("couple", saved(tmp_path, **files), "--quiet")
    assert ran.code != 0
    assert message in ran.err
    assert len(ran.err.splitlines()) == 1


def test_the_missing_library_is_named(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "pypsa", None)
    with pytest.raises(GridError, match="need the library pypsa; install it with `pip install pypsa`"):
        read_case(tmp_path / "network.nc")
