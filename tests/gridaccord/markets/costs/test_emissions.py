"""Emissions give totals and take a price by every way in, as a calculation by hand and PyPSA find them."""

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.textbook_cases import folder_of, market, rows
from tests.gridaccord.support import gridaccord
from topology.pypsa.reading import pypsa_library
from topology.pypsa.writing import write_pypsa


def town(**series):
    """At 60 per tonne, coal costs 80 and gas 74."""
    units = {"coal": ("b", 0, 100, 0, 20), "gas": ("b", 0, 100, 0, 50), "wind": ("b", 0, 10, 0, 1)}
    tables = market({"b": 0}, units, series={"demand:b": [60, 150], **series})
    return tables | {"units": tables["units"].assign(co2_t_per_mwh=[1, 0.4, None])}


PIECEWISE = {
    "costs": pd.DataFrame({"unit": "coal", "power_mw": [0, 50, 100], "cost_per_h": [0, 1000, 2500]}),
    "cost_polynomials": town()["cost_polynomials"].drop("coal"),
}


@pytest.mark.heavy(keep=["tables2-60-14300-100", "tables3-60-14250-130"])
@pytest.mark.parametrize(
    ("tables", "price", "cost", "co2_t"),
    [
        (town(), 0, 150 * 20 + 40 * 50, 150 + 16),
        (town(), 60, 150 * 74 + 40 * 80, 60 + 40),
        (town() | PIECEWISE, 60, 150 * 74 + 40 * 80, 60 + 40),
        (town(**{"marginal_cost:coal": [5, 30]}), 60, 50 * 65 + 100 * 74 + 40 * 90, 50 + 40 + 40),
        (town(**{"co2_t_per_mwh:gas": [0.4, 0.6]}), 60, 50 * 74 + 100 * 80 + 40 * 86, 20 + 100 + 24),
    ],
)
def test_every_way_in_memory_has_the_same_cost_and_emissions(tables, price, cost, co2_t, tmp_path):
    folder = folder_of(tables, tmp_path)
    (coupled,) = gridaccord("couple", folder, "--co2-price", str(price), "--json").json["scenarios"]
    (swept,) = rows(ga.Study(folder), co2_price=[price])
    for totals in (ga.Study(tables, co2_price=price).simulate().totals, coupled, swept):
        assert [totals["production_cost"], totals["co2_t"]] == pytest.approx([cost + 20, co2_t])
    assert swept["foresight_cost"] == pytest.approx(cost + 20)


def test_plans_and_strategies_know_the_price():
    class Honest(ga.Strategy):
        def offer(self, unit):
            return unit.cost

    tables = town() | {"units": town()["units"].assign(min_mw=[45, 45, 0])}
    result = ga.Study(tables, commitment=True, co2_price=60).simulate({"gas": Honest})
    assert np.allclose(result.emissions[["coal", "gas", "wind"]], [[0, 20, 0], [45, 38, 0]])
    assert np.allclose(result.prices, 74)


def test_a_converter_emits_by_its_input(tmp_path):
    tables = market({"fuel": 0, "heat": 45}, {"well": ("fuel", 0, 100, 0, 10)})
    tables["buses"]["carrier"] = ["gas", "heat"]
    boiler = {"from_bus": "fuel", "max_mw": 99, "to_bus": "heat", "efficiency": 0.9, "co2_t_per_mwh": 0.2}
    result = ga.Study(
        folder_of(tables | {"converters": pd.DataFrame(boiler, ["boiler"])}, tmp_path), co2_price=40
    ).simulate()
    assert [result.totals["co2_t"], result.prices["heat"].iloc[0]] == pytest.approx([10, 20], rel=1e-6)


@pytest.mark.parametrize(
    ("tables", "keys", "message"),
    [
        (town() | {"units": town()["units"].drop(columns="co2_t_per_mwh")}, {}, "no unit in .* emits CO2"),
        (town() | {"units": town()["units"].assign(saved_mw=0)}, {"saved": True}, "keep their saved dispatch"),
        (town(**{"co2_t_per_mwh:coal": [1, 2]}) | PIECEWISE, {}, "co2_t_per_mwh of coal varies"),
        (town(), {"plan": True}, "leave out `plan`"),
    ],
)
def test_a_price_that_cannot_apply_is_refused(tables, keys, message):
    with pytest.raises(ga.GridAccordError, match=f"co2_price.*{message}"):
        ga.Study(tables, co2_price=60, **keys).simulate()


def pypsa_network():
    """Generators with constant and varying efficiencies, and a plant whose exhaust goes into a store."""
    random, network = np.random.default_rng(0), pypsa_library("").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=4, freq="h"))
    network.add("Carrier", ["coal", "gas", "co2", "wind", "AC"], co2_emissions=[0.34, 0.2, -1, 0, 0])
    network.add("Bus", [*"abc", "fuel", "air"], carrier=["AC", "AC", "AC", "wind", "co2"])
    network.add("Line", [*"xyz"], bus0=[*"abc"], bus1=[*"bca"], x=0.1, s_nom=random.uniform(20, 60, 3))
    for bus in "abc":
        network.add("Load", bus, bus=bus, p_set=random.uniform(40, 140, 4))
        for carrier, cost, efficiency in (
            ("coal", 20, random.uniform(0.3, 0.45)),
            ("gas", 55, random.uniform(0.35, 0.6, 4)),
        ):
            keys = {"marginal_cost": cost * random.uniform(0.8, 1.2), "efficiency": efficiency}
            network.add("Generator", f"{carrier} {bus}", bus=bus, carrier=carrier, p_nom=90, **keys)
    network.add("Generator", "supply", bus="fuel", carrier="wind", p_nom=500, marginal_cost=15)
    network.add("Link", "plant", bus0="fuel", bus1="a", bus2="air", efficiency=0.5, efficiency2=0.3, p_nom=100)
    network.add("Store", "sky", bus="air", carrier="co2", e_nom=1e6)
    return network


def limited(network, most_t):
    """Return PyPSA's cost under a limit on emissions, and the price of that limit."""
    network.add("GlobalConstraint", "limit", carrier_attribute="co2_emissions", sense="<=", constant=most_t)
    assert network.optimize(solver_options={"output_flag": False}, include_objective_constant=False)[0] == "ok"
    return network.objective, -network.global_constraints.mu["limit"]


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_price_gives_the_result_of_pypsa_under_the_matching_limit():
    """By duality, the shadow price of a limit leads to its cost plus the price of the permitted emissions."""
    network = pypsa_network()
    case = ga.Study(network).case
    free_t, least_t = (ga.Study(case, co2_price=price).simulate().totals["co2_t"] for price in (0, 999))
    most_t = (free_t + least_t) / 2
    cost, price = limited(network, most_t)
    below, at, above = (ga.Study(case, co2_price=price + step).simulate().totals for step in (-0.01, 0, 0.01))
    assert price > 1
    assert at["net_cost"] == pytest.approx(cost + price * most_t, rel=1e-6)
    assert above["co2_t"] < most_t < below["co2_t"]


@pytest.mark.heavy
def test_an_export_to_pypsa_keeps_emissions(tmp_path):
    """A limit of 150 t moves 40 MWh from coal to gas in the first hour, where a tonne less costs 30 / 0.6."""
    tables = town(**{"co2_t_per_mwh:gas": [0.4, 0.6]})
    write_pypsa(ga.Study(tables).case, tmp_path / "town.nc")
    assert ga.Study(tmp_path / "town.nc").simulate().emissions.sum().to_dict() == pytest.approx(
        {"coal": 150, "gas": 24, "wind": 0}
    )
    cost, price = limited(pypsa_library("").Network(tmp_path / "town.nc"), 150)
    assert [cost, price] == pytest.approx([20 + 110 * 20 + 80 * 50, 50])
