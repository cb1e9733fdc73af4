"""The limits of connections in a simulation, and the same ones on the chains of a run and at an OpenADR client."""

from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from tests.gridaccord.member.test_openadr import SECRET, serving, write_clients
from tests.gridaccord.support import hour
from tests.support.diagnostics import raised
from tests.support.feeders import feeder_case, sunny_lane
from topology.grid import ControllableLink, SeriesRow

SUN = [SeriesRow(hour(number), "available", "roof-far", mw) for number, mw in enumerate((0.04, 0.001))]


def lane(grid=None, rules=True, **keys):
    return ga.Study(feeder_case(grid or sunny_lane(), (*SUN,)), voltage=True, connection_limits=rules, **keys)


@pytest.mark.slow
def test_the_limits_cut_the_schedule_only_if_the_loads_may_vanish():
    firm, free = (lane(rules={"base_load_share": share}).simulate() for share in (1, 0))
    assert list(free.export_limits) == [f"load-{bus}+roof-{bus}" for bus in ("far", "middle", "near")]
    assert firm.totals["beyond_limits_mwh"] < 50e-6
    assert free.export_limits.iloc[0].to_numpy() == pytest.approx([0.0245, 0.027, 0.026], abs=1e-4)
    assert (free.import_limits.to_numpy() >= 0.0042).all()


def test_a_floor_that_is_not_safe_gets_a_warning():
    with pytest.warns(StudyWarning, match=r"\d connection.* below \w+ floor, .* not safe \(load-far\+roof-far"):
        result = lane(rules={"import_floor_kw": 30}).simulate()
    assert raised("connection-below-floor", result.diagnostics)
    assert result.import_limits.iloc[0, 0] < 0.03


def test_a_feeder_with_a_link_is_refused():
    with pytest.raises(ga.GridAccordError, match="connection_limits: a link or converter ends at bus far"):
        lane(replace(sunny_lane(), links=(ControllableLink("dc", "station", "far", 0, 1),))).simulate()


@pytest.mark.heavy
def test_a_run_certifies_the_limits_of_the_simulation_and_an_openadr_client_reads_them(tmp_path):
    homes = [{"name": "elm", "count": 1, "buses": ["far"], "solar_kw": 5, "battery_kwh": 5, "battery_kw": 2}]
    study = lane(households=homes, organizations=1, devices={"meters": 20})
    simulated, run = study.simulate(coupled=True), study.run(output=tmp_path / "run", in_process=True)
    assert run.verified, run.verification.failures
    assert any("limits of connections" in line for line in run.verification.unchecked)
    table = run.tables["connection_limits"].to_pandas()
    table["connection"] = table.connection.str.replace("unit-", "")
    for column, frame in (("export_limit_mw", simulated.export_limits), ("import_limit_mw", simulated.import_limits)):
        certified = table.pivot(index="interval", columns="connection", values=column)
        assert certified.shape == (2, 4)
        np.testing.assert_array_equal(certified[frame.columns], frame)

    clients = write_clients(tmp_path / "clients.yaml", f"clients: {{far: {{secret: {SECRET}, resources: [load-far]}}}}")
    with (
        serving(tmp_path / "run/consortium/alpha", clients) as (host, port),
        pytest.importorskip("openadr3.api").OpenADRClient(f"http://{host}:{port}") as client,
    ):
        client.fetch_token("far", SECRET)
        (event,) = (one for one in client.events(active="true") if one.event_name.startswith("limits"))
        assert client.event(event.id) == event
    found_kw = [[float(one.values[0]) for one in interval.payloads] for interval in event.intervals]
    last = table[table.connection == "load-far+roof-far"].iloc[-1]
    assert found_kw[-2:] == [pytest.approx([1000 * last.export_limit_mw, 1000 * last.import_limit_mw]), [0, 4.2]]
