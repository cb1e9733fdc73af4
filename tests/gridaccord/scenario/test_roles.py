"""A resource's role follows from what it is, and never from what it is called."""

import pandas as pd
import pytest

import gridaccord as ga
from actors.fleet.roles import Identity, Role, registered_identities
from coordinator.interval.chain.region_records import Resource
from gridaccord.planning.market import market_of


def test_each_resource_of_a_market_has_its_role_and_own_name():
    units = pd.DataFrame({"bus": "a", "min_mw": [0, -9, -9], "max_mw": [9, 9, 0]}, ["load-x", "abroad", "buyers"])
    case = {
        "buses": pd.DataFrame({"area": {"a": "A"}}),
        "units": units.assign(kind=["battery", "market", "heat"]),
        "series": pd.DataFrame({"demand:a": 1.0}, pd.date_range("2030-01-07", periods=24, freq="h", tz="UTC")),
        "stores": pd.DataFrame({"bus": "a", "max_mwh": 2, "charge_mw": 1, "discharge_mw": 1}, ["in case"]),
    }
    sizes = {"bus": "a", "power_mw": 1, "energy_mwh": 2}
    study = ga.Study(
        case,
        batteries=[{"name": "hill", **sizes}],
        vehicles=[{"name": "van", "used_mwh": 1, "injects": True, **sizes}],
        chp_plants=[{"name": "mill", "bus": "a", "power_mw": 1, "fuel_per_mwh": 9, "tank_mwh": 2, "drawn_mw": 1}],
        households=[{"name": "elm", "count": 1, "buses": ["a"], "battery_kwh": 5}],
    )
    identities = market_of(study.scenario, study.case, on_chains=False, with_plans=False).identities
    assert set(identities.values()) == {
        Identity(Role.PRODUCER, "load-x", "battery"),
        Identity(Role.PRODUCER, "abroad", "market"),
        Identity(Role.ELASTIC_DEMAND, "buyers", "heat"),
        Identity(Role.LOAD, "a", "load"),
        Identity(Role.LOAD, "elm-001", "household"),
        Identity(Role.STORE, "elm-001", "battery", gives_back=True),
        Identity(Role.STORE, "hill", "battery", gives_back=True),
        Identity(Role.STORE, "in case", "storage", gives_back=True),
        Identity(Role.STORE, "van", "vehicle"),
        Identity(Role.STORE, "mill", "chp", burns_fuel=True),
    }


def test_resources_on_chains_have_roles_without_a_scenario():
    resources = {
        "load-a": Resource("a", "", "load"),
        "shedding": Resource("a", "", "load"),
        "hill": Resource("a", "", "battery"),
        "boiler": Resource("a", "", "heat", -9, 0),
        "fuel-cell": Resource("cell", "", "generator"),
        "cable": Resource("end", "", "link losses"),
    }
    roles = [identity.role for identity in registered_identities(resources, {"a"}).values()]
    assert roles == [Role.LOAD, Role.PRODUCER, Role.STORE, Role.ELASTIC_DEMAND, Role.CONVERTER, Role.LINK_LOSSES]


class Withholding:
    def __init__(self, share):
        self.share = share

    def offer(self, unit):
        return [(self.share * power_mw, price) for power_mw, price in unit.cost]


@pytest.mark.parametrize(("share", "producers", "consumers"), [(1, 0, 4050), (0.3, 1800, 1800)])
def test_elastic_demand_is_a_consumer(share, producers, consumers):
    """Demand is 100 - price, and energy costs 10. Competitors sell 90 MW at 10, and Cournot's two sell 60 MW at 40."""
    units = ["one", "two", "buyers"]
    case = {
        "buses": pd.DataFrame({"area": {"a": "A"}}),
        "units": pd.DataFrame({"bus": "a", "min_mw": [0, 0, -100], "max_mw": [100, 100, 0]}, units),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": [10, 10, 100], "c2": [0, 0, 0.5]}, units),
    }
    result = ga.Study(case).simulate({"one": Withholding(share), "two": Withholding(share)})
    assert result.regions["producer_surplus"]["A"].sum() == pytest.approx(producers, abs=0.5)
    assert result.regions["consumer_surplus"]["A"].sum() == pytest.approx(consumers, abs=0.5)
