"""A fault changes only what it names, so that a run with it can be compared with a run without it."""

import re

import pytest

import gridaccord as ga
from actors.regions.region_gateway import RegionGateway
from gridaccord.runs.consortium import with_patience
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.faults import _TARGETS, Fault, FaultKind
from tests.gridaccord.runs.support import METERS, events, interrupt, scenario_file
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow
TARGETS = {
    "validators": "bravo",
    "region": "north",
    "line": "1",
    "resource": "unit-G",
    "extra_mw": -5,
    "share": 0.5,
    "factor": 0.5,
    "organizations": ["delta"],
    "delay_ms": 1,
}


def fault(kind, interval=1, **keys):
    return {"kind": kind, "interval": interval, **{key: TARGETS[key] for key in _TARGETS[kind]}, **keys}


def scenario_in(folder, delay_ms=0, **keys):
    defaults = {"intervals": 3, "batteries": [], "pace": {}, "cluster": {"network": "simulated", "delay_ms": delay_ms}}
    return ga.read_scenario(scenario_file(folder, **defaults | keys))


@pytest.mark.heavy
def test_no_kind_of_fault_changes_a_genesis_or_the_settings_of_a_node(tmp_path):
    plain = scenario_in(tmp_path, west=True, parallel=True, devices={"meters": 20, "tie_meters": True})

    def founded(scenario, name):
        folder = prepare(scenario, RunFolder(tmp_path / name), resume=False).folder.home("alpha")
        return [file.read_bytes() for file in (folder / "node.yaml", *sorted(folder.glob("chains/*/genesis*")))]

    expected = founded(plain, "plain")
    assert len(expected) == 5
    for kind in FaultKind:
        faulty = plain.model_copy(update={"faults": (Fault(**fault(kind)),)})
        assert founded(faulty, kind) == expected, kind
        assert with_patience(faulty, 300).pace == with_patience(plain, 300).pace, kind


@pytest.mark.heavy
def test_a_harmless_fault_keeps_the_time_to_payment_and_a_lost_validator_slows_trading(tmp_path):
    def measured(name, *faults):
        result = ga.run(scenario_in(tmp_path / name, delay_ms=50, faults=[*faults]), tmp_path / name / "run")
        return result.tables["performance"].to_pylist()[0]

    plain = measured("plain")
    harmless = measured("harmless", fault("delay", interval=2))
    cut_off = measured("cut off", fault("partition", interval=0, intervals=9))
    assert harmless["payment_median_s"] == pytest.approx(plain["payment_median_s"], rel=0.01)
    assert cut_off["trading_s"] > plain["trading_s"]
    # Other validators lead, and a leader's own transaction needs one delay less.
    assert cut_off["payment_median_s"] >= plain["payment_median_s"] - 2 * 0.05


@pytest.mark.heavy
@pytest.mark.parametrize("overlap", [True, False])
def test_only_its_key_ends_the_overlap_and_lying_meters_hold_back_only_the_last_bill(overlap, tmp_path):
    faults = [fault("line_outage"), fault("silent", region="west"), fault("lying_meters", intervals=9)]
    scenario = scenario_in(tmp_path, west=True, parallel=True, organizations=1, faults=faults, overlap=overlap)
    result = ga.run(scenario, tmp_path / "run")
    assert result.verified
    order = [(event["kind"], event.get("number")) for event in events(result.folder)]
    for number in (0, 1):
        assert (order.index(("interval_opened", number + 1)) < order.index(("interval_ended", number))) == overlap
    bills = result.tables["bills"].to_pandas()
    assert set(bills[bills["region"] == "south"]["interval"].dt.hour) == {0, 1}
    refused = result.tables["faults"].to_pandas().query("kind == 'refused_readings'")
    assert set(refused["interval"].dt.hour) == {1, 2}


@pytest.mark.heavy
def test_a_run_that_resumes_behind_the_gate_of_an_outage_does_not_announce_it_again(tmp_path, monkeypatch):
    """Line 1 carries two thirds of the flow, so both lines let 75 MW pass. Line 3 alone lets 50 MW pass."""
    devices = {"meters": METERS, "flexible_share": 0}
    scenario = scenario_in(tmp_path, parallel=True, organizations=1, devices=devices, faults=[fault("line_outage")])

    def fail(*_):
        raise OSError("the disk has failed")

    with monkeypatch.context() as patch:
        patch.setattr(RunFolder, "save_interval", fail)
        with pytest.raises(OSError, match="the disk has failed"):
            ga.run(scenario, tmp_path / "run")
    monkeypatch.setattr(RegionGateway, "open_ties", lambda *_: pytest.fail("the outage is announced again"))
    result = ga.run(scenario, tmp_path / "run", resume=True)
    assert result.verified
    assert result.dispatch["G"].tolist() == pytest.approx([60, 50, 70])


def four_hours(folder, *faults):
    """Write a scenario whose load takes 60, 80, 70 and 90 MWh."""
    keys = {"organizations": 1, "batteries": [], "pace": {}, "cluster": {"network": "simulated"}}
    return scenario_file(folder, intervals=4, devices={"meters": METERS, "flexible_share": 0}, faults=[*faults], **keys)


def billed_mwh(tables):
    bills = tables["bills"].to_pandas().query("resource == 'load-b'")
    return (-bills.groupby("interval")["metered_mwh"].last()).tolist()


def test_false_bills_begin_in_their_interval_and_outlast_an_interruption(tmp_path):
    scenario = four_hours(tmp_path, fault("false_bills", region="south"))
    interrupt(scenario, tmp_path / "run", in_interval=3)
    assert RunFolder(tmp_path / "run").progress().next_interval > 1
    result = ga.run(scenario, tmp_path / "run", resume=True)
    assert billed_mwh(result.tables) == pytest.approx([60, 40, 35, 45])


@pytest.mark.heavy
def test_a_theft_is_shown_beside_its_intervals_and_with_the_energy_that_bills_lack(tmp_path):
    scenario = four_hours(tmp_path, fault("slow_meters", intervals=2, share=1))
    ran = gridaccord("run", scenario, "-o", tmp_path / "run")
    shown = re.findall(r"^(?:2035-05-01T|  fault )(\w+):", ran.err, re.MULTILINE)
    assert shown == ["00", "begins", "01", "02", "ends", "03"]
    tables = ga.read_tables(tmp_path / "run")
    assert billed_mwh(tables) == pytest.approx([60, 40, 35, 90], abs=1e-4)
    (suspect,) = tables["suspects"].to_pylist()
    assert [suspect[key] for key in ("missing_mwh", "missing_share", "missing_eur")] == pytest.approx([75, 0.25, 3000])
