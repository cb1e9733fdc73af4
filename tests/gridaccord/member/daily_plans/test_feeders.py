"""The plan of a region expects the curve of a feeder that has joined it, and gives the feeder no position."""

import pytest

from coordinator.interval.chain.region.feeder_terms import FEEDER
from coordinator.interval.statements.letters import NewFeeder
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.network.client import Client
from coordinator.node.setup.home import Home
from gridaccord.cli.consortium.serve import carry_out
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.member.daily_plans.support import FILES, hours, pilot, prices, series, sold_mw, write
from tests.support.diagnostics import raised

pytestmark = pytest.mark.slow


def with_village(head):
    """Return a forecast in which a village takes 0.4 MW. Its plant can give 0.3 MW at 20."""
    return {
        "buses.csv": "id,area,demand_mw\ndam,upland,0\npass,upland,0\nsquare,town,0\ngreen,village,0.4\n",
        "branches.csv": FILES["branches.csv"] + f"spur,{head},green,0,0.01,20\n",
        "units.csv": FILES["units.csv"] + "chp,green,gas,0,0.3,\n",
        "cost_polynomials.csv": FILES["cost_polynomials.csv"] + "chp,0,20\n",
    }


def test_a_plan_expects_the_curve_of_a_feeder(tmp_path):
    async def admit(home):
        change = Change(FEEDER, NewFeeder("village", "square", 100, (bytes(range(32)),), 10**9).encode())
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            await carry_out(client, home, "town", SIGNAL, change.encode())

    with pilot(tmp_path, series([1] * 2) | {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n"}) as live:
        live.call("town", admit(Home(live.programs.home("town"))))
        upland, town = live.plan(hours(0, 2))
        assert sold_mw(upland.planned, "unit-hydro") == pytest.approx([1, 1])
        assert "feeder-village" in raised("feeder-not-forecast", town.diagnostics)

        write(tmp_path / "case", with_village("square"))
        upland, town = live.plan(hours(0, 2), again=True)
        assert sold_mw(upland.planned, "unit-hydro") == pytest.approx([1.1, 1.1])
        assert prices(town.planned) == pytest.approx([50, 50])
        assert sold_mw(town.planned, "load-square") == pytest.approx([-1, -1])
        assert not sold_mw(town.planned, "feeder-village")
        assert "feeder-not-forecast" not in {diagnostic.code for diagnostic in town.diagnostics}

        write(tmp_path / "case", with_village("pass"))
        with pytest.raises(ConfigurationError, match="feeder village must hang on bus square in the forecast"):
            live.plan(hours(0, 2), ["town"], again=True)

        write(
            tmp_path / "case", with_village("square") | {"units.csv": FILES["units.csv"] + "chp,green,gas,0.1,0.3,\n"}
        )
        upland, town = live.plan(hours(0, 2), again=True)
        assert "feeder-village" in raised("resource-not-planned", town.diagnostics)
        assert sold_mw(upland.planned, "unit-hydro") == pytest.approx([1.1, 1.1])
