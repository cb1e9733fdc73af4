"""Plans and changes of the grid name their doubts, and a strict plan stops before it signs."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.interval.chain.region import CONNECTION, GRID_CHANGE
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.grids import BranchChange, GridChange
from coordinator.ledger.machine.agreements import Agreement
from coordinator.ledger.machine.state import PROPOSE, SIGNAL
from coordinator.node.network.client import Client
from gridaccord.cli.consortium.serve import carry_out
from gridaccord.member.daily_plans.states import Reports
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.member.daily_plans.support import HOUR_S, M, at, hours, pilot, series, write
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

pytestmark = pytest.mark.slow
FREE_ENGINE = {"cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nsun,0,0\n"}


async def signal(home, change):
    async with Client(home.settings.listen, home.credentials("gateway")) as client:
        await carry_out(client, home, "hub", SIGNAL, change.encode())


def test_a_strict_plan_registers_nothing_until_its_doubts_are_accepted(tmp_path, monkeypatch):
    with pilot(tmp_path, series([0.65] * 2) | FREE_ENGINE) as live:
        monkeypatch.setattr("gridaccord.cli.plan.asyncio", SimpleNamespace(run=lambda main: live.call("town", main)))
        day = ("--from", "2030-03-30T00:00+01:00", "--hours", "2", "--alone", "--quiet")
        command = ("plan", live.programs.home("town"), tmp_path / "case", *day, "--strict")
        refused = gridaccord(*command, "--accept", "unit-without-cost")
        assert (refused.code, refused.out) == (1, "")
        assert "storage-bat" in raised("forecast-ends-with-day", refused.err)
        with live.view("town", "town") as view:
            assert not DayAhead.of(view).models(hours(0, 2), HOUR_S).singles()
        accepted = (*command, "--accept", "unit-without-cost,forecast-ends-with-day")
        planned = gridaccord(*accepted).out
        assert planned.startswith("CAUTION: costs")
        assert "engine" in raised("unit-without-cost", planned)
        assert raised("unit-without-cost", gridaccord(*accepted, "--json").json["diagnostics"])
        next(tmp_path.rglob("plan-diagnostics.json")).unlink()
        assert raised("plan-set-before", gridaccord(*accepted, "--json").json["diagnostics"])
        without_store = gridaccord(*accepted, "--again", "--without", "storage-bat", "--json").json
        assert codes_of(without_store["diagnostics"]) == ["unit-without-cost"]
        write(tmp_path / "case", series([0.65] * 2, first=2))
        (next_day,) = live.plan(hours(2, 2), ["town"], is_priced=False, alone=True)
        assert raised("state-from-chain", next_day.diagnostics).subjects == ("unit-engine",)


def test_a_strict_check_of_a_gateway_fails_on_its_forecast(tmp_path):
    with pilot(tmp_path, series([0.65] * 2) | FREE_ENGINE):
        rated = "time,demand:square,rating:vale\n2030-03-30T00:00+01:00,1,5\n2030-03-30T01:00+01:00,1,5\n"
        settings = "{home: nodes/town, chain: town, plan: {forecast: case, day_s: 7200, lead_s: 3600}}"
        write(tmp_path, {"town.yaml": settings})
        command = ("gateway", tmp_path / "town.yaml")
        checks = [gridaccord(*command, "--check", *options) for options in ((), ("--strict",))]
        assert [check.code for check in checks] == [0, 1]
        assert "engine" in raised("unit-without-cost", checks[1].out)
        write(tmp_path, {"case/series.csv": rated})
        refused = gridaccord(*command, "--check")
        assert refused.code
        assert "rating:vale changes the grid" in refused.err
        assert "add --check" in gridaccord(*command, "--strict").err


def test_a_plan_names_what_changes_during_its_day(tmp_path):
    with pilot(tmp_path, series([0.65] * 2)) as live:
        live.send("town", GRID_CHANGE, GridChange("slip", at(0), branches=(BranchChange("none", in_service=False),)))
        reports = Reports(available_w={"unit-engine": 3 * M // 2, "storage-bat": 0})
        (town,) = live.plan(hours(0, 2), ["town"], alone=True, reports=reports)
        shown = gridaccord("grid", "show", live.programs.home("town"), "--json").json
    assert raised("unit-planned-with-outage", town.diagnostics).subjects == ("unit-engine",)
    assert raised("resource-not-planned", town.diagnostics).subjects == ("storage-bat",)
    for diagnostics in (town.diagnostics, shown["diagnostics"]):
        assert "slip" in raised("grid-change-skipped", diagnostics)


def test_a_withdrawal_names_the_stranded_resource_and_the_gate_that_closed_meanwhile(tmp_path, monkeypatch):
    def submit_after_the_gate(*_):
        live.clear(0)
        live.send("town", GRID_CHANGE, GridChange("fair", at(0)))

    stall = NamedResource("stall", Resource("fair", "town", "load", -M, 0))
    monkeypatch.setattr("gridaccord.cli.consortium.grid.with_client", submit_after_the_gate)
    with pilot(tmp_path, series([0.65] * 2)) as live:
        live.send("town", GRID_CHANGE, GridChange("fair", at(0), buses=("fair",)))
        live.send("town", PROPOSE, Agreement(("town",), at(1) * 1000, CONNECTION, stall.encode()))
        shown = gridaccord("grid", "withdraw", live.programs.home("town"), "fair").err
    assert "stall has no bus fair" in raised("change-removes-bus", shown)
    assert "before 2030-03-30T00:00:00Z" in raised("change-begins-late", shown)


def test_a_day_with_too_many_intervals_of_the_market_is_refused_with_its_limit(tmp_path, monkeypatch):
    monkeypatch.setattr("gridaccord.member.daily_plans.day.MARKET_INTERVALS_MAX", 2)
    with pilot(tmp_path, series([0.65] * 3)) as live, pytest.raises(ConfigurationError, match="or 7,200 s; plan a"):
        live.plan(hours(0, 3), ["town"], alone=True)


def test_a_plan_before_version_10_notes_a_ramp_that_binds(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", 9)
    # Beside 1.5 MW of water, the engine must give 1.7 MW in the second hour. It reaches that only from 1 MW.
    with pilot(tmp_path, series([2.2, 3.2]) | {"stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n"}) as live:
        (planned,) = live.plan(hours(0, 2), ["town"], is_priced=False, alone=True)
        assert raised("prices-without-ramps", planned.diagnostics).subjects == ("unit-engine",)


@pytest.mark.parametrize("version", [9, 10])
def test_a_change_of_the_grid_notes_an_outdated_plan_only_before_version_10(tmp_path, monkeypatch, version):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", version)
    with pilot(tmp_path, series([0.65] * 2)) as live:

        def checked(start):
            write(tmp_path, {"fair.yaml": f"{{name: fair, buses: [fair], from: '2030-03-30T{start}+01:00'}}"})
            ran = gridaccord("grid", "change", live.programs.home("town"), tmp_path / "fair.yaml", "--check")
            assert ran.code == 0, ran.err
            return ran.err

        assert "plan-ignores-grid-change" not in checked("01:00")
        live.plan(hours(0, 2), ["town"], alone=True)
        if version == 9:
            assert "2030-03-29T23:00:00Z" in raised("plan-ignores-grid-change", checked("01:00"))
        else:
            assert "plan-ignores-grid-change" not in checked("01:00")
        assert "plan-ignores-grid-change" not in checked("02:00")


def test_a_gateway_says_what_the_profit_of_its_strategy_lacks(tmp_path, monkeypatch):
    offer = "{steps: [{power_w: 1000, price_per_mwh: 50}], strategy: {class: 'own:AtCost'}}"
    settings = f"{{home: nodes/town, chain: town, devices: {{unit-engine: {{offer: {offer}}}}}}}"
    own = "class AtCost:\n    def offer(self, unit):\n        return unit.cost\n"
    command = ("gateway", tmp_path / "town.yaml")
    with pilot(tmp_path, series([0.65] * 2)):
        write(tmp_path, {"own.py": own, "town.yaml": settings})
        checked = gridaccord(*command, "--check", "--strict")
        assert checked.code == 0, checked.out + checked.err
        assert "unit-engine" in raised("strategy-profit-incomplete", checked.out)
        monkeypatch.setattr("gridaccord.cli.gateway.Gateway", lambda *_, **__: SimpleNamespace(run=AsyncMock()))
        started = gridaccord(*command)
        assert "strategy-profit-incomplete" in started.out + started.err
        write(tmp_path, {"town.yaml": settings.replace(", strategy: {class: 'own:AtCost'}", "")})
        assert "strategy-profit-incomplete" not in gridaccord(*command, "--check").out
