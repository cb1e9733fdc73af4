"""`prepare` and `init` draft a gateway's file from the grid, and its user only fills in the devices."""

import re
import shutil
from dataclasses import replace

import pytest
import yaml

from gridaccord.cli import gateway as command
from gridaccord.member.gateway.draft import draft_gateway
from gridaccord.member.gateway.settings import GatewaySettings
from tests.coordinator.node.setup.three_regions import Founding, own_grid, write_region
from tests.gridaccord.member.gateway.test_configuration import EXAMPLE, initialized
from tests.gridaccord.support import gridaccord
from topology.case_files import read_case
from topology.grid import CostRow, Resource, StoreRow

GRID = EXAMPLE.parent / "five_buses" / "grid"


def filled_in(text):
    return re.sub(r"FILL_IN: ([\w.-]+)", r"csv: {file: \1.csv}", text)


def drafted(case, *resources, has_tie_meters=False):
    section = {
        "resources": [{"name": name, "owner": "beta"} for name in resources] + [{"name": "load-mill", "owner": "ann"}],
        "ties": [{"name": "tie-4", "owner": "beta"}],
    }
    return draft_gateway(case, "valley", section, "beta", has_tie_meters=has_tie_meters)


def test_a_draft_has_the_limits_and_costs_of_units_and_stores():
    case = read_case(GRID)
    units = (Resource("gas", "town", 20, 50), Resource("pump", "town", -10, 0))
    costs = (CostRow("gas", polynomial=(100, 30)), CostRow("pump", polynomial=(0, 45)))
    lake = StoreRow("lake", "town", 8, 2, 3, charge_efficiency=0.9)
    case = replace(case, grid=replace(case.grid, resources=units), costs=costs, stores=(lake,))
    text = drafted(case, "unit-gas", "unit-pump", "storage-lake", has_tie_meters=True)
    devices = GatewaySettings.model_validate(yaml.safe_load(filled_in(text))).devices
    assert {name: [*device.meters] for name, device in devices.items()} == {
        "unit-gas": ["injected"],
        **{name: ["injected", "withdrawn"] for name in ("unit-pump", "storage-lake", "tie-4")},
    }
    gas, pump, store = devices["unit-gas"], devices["unit-pump"], devices["storage-lake"]
    assert [(one.control.lowest_w, one.control.highest_w) for one in (gas, pump, store)] == [
        (0, 50 * 10**6),
        (-10 * 10**6, 0),
        (-2 * 10**6, 3 * 10**6),
    ]
    # At full load, an hour of gas costs 100 + 50 x 30, which is 32 for each MWh.
    assert (gas.offer.fixed_w, gas.offer.whole_steps) == (0, ((50 * 10**6, 32 * 10**6),))
    assert (pump.offer.fixed_w, pump.offer.whole_steps) == (-10 * 10**6, ((10 * 10**6, 45 * 10**6),))
    assert (store.store.capacity_wh, store.store.charge_efficiency) == (8 * 10**6, 0.9)


def test_a_draft_guesses_no_price():
    devices = yaml.safe_load(drafted(replace(read_case(GRID), costs=()), "unit-diesel", "roof"))["devices"]
    assert [device["offer"] for device in devices.values()] == ["FILL_IN", "FILL_IN"]
    assert drafted(read_case(GRID)) == ""


@pytest.mark.slow
def test_the_draft_of_init_fits_the_chain_once_it_is_filled_in(tmp_path, monkeypatch):
    folder = initialized(EXAMPLE / "consortium.yaml", tmp_path / "quick", "valley")
    coast, valley = sorted(folder.glob("*/gateway-*.yaml"))
    assert (coast, valley) == (folder / "alpha/gateway-coast.yaml", folder / "beta/gateway-valley.yaml")
    ran = gridaccord("gateway", valley)
    assert ran.code == 1
    assert "FILL_IN is left in devices.load-ridge.meters.withdrawn, and in 5 more; replace it" in ran.err
    for file in (coast, valley):
        file.write_text(filled_in(file.read_text()))
    ran = gridaccord("gateway", valley, "--check")
    assert ran.code == 0
    assert "load-town  offers -160,000,000 to 0 W" in ran.out
    assert "unit-diesel  offers 0 to 260,000,000 W" in ran.out

    monkeypatch.setattr(command, "_NODE_START_S", 0)
    ran = gridaccord("gateway", coast)
    assert ran.code == 1
    assert re.search("waiting for the first start of the node\n.*there is no ledger yet", ran.err)


@pytest.mark.slow
def test_prepare_keeps_a_file_that_its_user_has_changed(tmp_path):
    founding = Founding(tmp_path)
    assert "gateway-north.yaml: fill in your devices" in founding.prepare("alpha").out
    file = tmp_path / "alpha" / "gateway-north.yaml"
    assert file.stat().st_mode & 0o077 == 0, "the file has the region's costs"
    own = filled_in(file.read_text())
    file.write_text(own)
    assert "gateway-north.yaml: kept as it is" in founding.prepare("alpha").out
    assert file.read_text() == own


@pytest.mark.slow
@pytest.mark.parametrize("max_mw", [0.01, 5])
def test_prepare_lets_a_region_import_its_demand(tmp_path, max_mw):
    founding = Founding(tmp_path)
    grid = own_grid(founding.grid, "north")
    grid["units"] = [unit | {"min_mw": 0, "max_mw": max_mw} for unit in grid["units"]]
    assert sum(bus["demand_mw"] for bus in grid["buses"]) > max(100 * 0.01, max_mw) * len(grid["units"])
    shutil.rmtree(tmp_path / "north")
    write_region(tmp_path, "north", grid)
    ran = founding.prepare("alpha")
    assert ran.code == 0
    assert "demand" not in ran.err
