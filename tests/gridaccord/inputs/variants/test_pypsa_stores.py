"""A `Store` of PyPSA has its power and its losses in links. Entries of `changes` that miss this get a warning."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.pypsa_networks import town
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
LARGER = {"change": "store", "id": "cells", "max_mwh": 600}
COPY = {"add": "store", "id": "new", "like": "cells", "bus": "town"}


def town_with_battery():
    """Three hours at 10 precede three at 60. The links could shift 300 MWh, but the store holds 150."""
    network = town(periods=2, step_h=3)
    network.add("Generator", "plant", bus="town", p_nom=500, marginal_cost=[10, 60])
    network.add("Bus", "battery", carrier="battery")
    network.add("Store", "cells", bus="battery", e_nom=150)
    network.add("Link", "charger", bus0="town", bus1="battery", p_nom=100)
    network.add("Link", "discharger", bus0="battery", bus1="town", p_nom=100)
    return network


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("change", "doubt", "code"),
    [
        (LARGER, "give a higher `charge_mw` and `discharge_mw`", "resized-store-keeps-power"),
        (LARGER | {"max_mwh": 100}, None, None),
        (COPY, "lacks the converters at bus battery", "store-without-converters"),
        (COPY | {"charge_efficiency": 0.9}, None, None),
    ],
)
def test_a_store_that_differs_from_pypsas_gets_a_warning(change, doubt, code):
    warnings = ga.Study(town_with_battery(), changes=[change]).case.warnings
    assert [doubt in text for text in warnings if f"store {change['id']}" in text] == ([True] if doubt else [])
    if code:
        assert raised(code, warnings).subjects == (change["id"],)


def test_a_stated_power_gets_no_warning():
    network = town_with_battery()
    network.add("StorageUnit", "unit", bus="town", p_nom=50, max_hours=1)
    network.links.loc["charger", "p_nom"] = 50
    changes = [LARGER | {"id": "unit"}, LARGER | {"max_mwh": 150, "discharge_mw": 50}, LARGER]
    assert not [text for text in ga.Study(network, changes=changes).case.warnings if "keeps a power" in text]
    [text] = [text for text in ga.Study(network, changes=[LARGER]).case.warnings if "keeps a power" in text]
    assert text.endswith("give a higher `discharge_mw`")


@pytest.mark.heavy
def test_the_remedy_gives_the_benefit_of_a_larger_store():
    result = ga.Study(town_with_battery(), changes=[LARGER | {"charge_mw": 200, "discharge_mw": 200}]).benefit(
        workers=1
    )
    assert result.benefit == pytest.approx((300 - 150) * (60 - 10), abs=0.1)
    assert not result.warnings["with"]


@pytest.mark.heavy
@pytest.mark.parametrize("size", [0, 3e-10, 4.5e-7, 2e-6])
def test_a_store_that_the_optimum_has_not_built_changes_nothing(size):
    network = town_with_battery()
    network.stores[["e_nom", "e_cyclic"]] = size, True
    network.links["p_nom"] = size / 1000
    study = ga.Study(network, changes=[{"change": "unit", "id": "plant", "max_mw": 90}])
    assert study.adequacy(2, workers=1).eens_mwh == pytest.approx(6 * 10, abs=1e-3)
    cheap = {"add": "unit", "id": "cheap", "bus": "town", "max_mw": 10, "marginal_cost": 5}
    assert ga.Study(network, changes=[cheap]).benefit(workers=1).benefit == pytest.approx(30 * (5 + 55), abs=0.1)


@pytest.mark.heavy
def test_a_charger_is_refused_as_a_converter():
    with pytest.raises(ga.GridAccordError, match="charger is a converter"):
        ga.Study(town_with_battery(), changes=[{"change": "link", "id": "charger", "max_mw": 200}])
