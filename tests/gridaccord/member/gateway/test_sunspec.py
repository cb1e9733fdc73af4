"""The SunSpec adapter against devices that are built from the SunSpec Alliance's model definitions."""

import json
import os
from importlib.resources import files
from pathlib import Path

import pytest

from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.adapters.connections import Control, ReactiveControl
from gridaccord.member.gateway.settings import DeviceSettings
from tests.gridaccord.member.gateway.sunspec_device import device

INVERTER = {"ID": 103, "WH": 7, "WH_SF": 0}
METER = {"ID": 203, "TotWhExp": 11, "TotWhImp": 22, "TotWh_SF": 1}
DER = {"ID": 701, "TotWhInj": 2**53 + 1, "TotWhAbs": 0, "TotWh_SF": 0}
TEN_KW = {"ID": 121, "WMax": 1000, "WMax_SF": 1}
LIMIT = {"ID": 123, "WMaxLimPct": 1000, "WMaxLimPct_SF": -1, "WMaxLim_Ena": 0, "WMaxLimPct_RvrtTms": 10}
LIMIT_POINTS = ("WMaxLimPct", "WMaxLim_Ena", "WMaxLimPct_RvrtTms")


def meter(server, register="injected", **settings):
    meters = {register: {"sunspec": {"address": server.address, **settings}}}
    return DeviceSettings(meters=meters).meters[register].connect(Path())


def control(server, safe_w=0, lowest_w=0, **settings):
    sunspec = {"address": server.address, **settings}
    return Control(sunspec=sunspec, lowest_w=lowest_w, highest_w=10_000, safe_w=safe_w).connect(Path())


@pytest.mark.parametrize(
    ("model", "register", "energy_wh", "rollover_wh"),
    [
        *(({"ID": n, "WH": 2**32 - 1, "WH_SF": 0}, "injected", 2**32 - 1, 2**32) for n in (101, 102, 103)),
        ({"ID": 103, "WH": 2900, "WH_SF": -2}, "injected", 29, 42_949_673),
        *(({"ID": n, "WH": 4711.5}, "injected", 4711, None) for n in (111, 112, 113)),
        *((METER | {"ID": n}, "injected", 110, 10 * 2**32) for n in (201, 202, 203, 204)),
        (METER, "withdrawn.h17", 220, 10 * 2**32),
        *(({"ID": n, "TotWhImp": 5.0}, "withdrawn", 5, None) for n in (211, 212, 213, 214)),
        (DER, "injected", 2**53 + 1, None),
        (DER, "withdrawn", 0, None),
    ],
)
def test_energy_and_the_width_of_its_counter(model, register, energy_wh, rollover_wh):
    with device(model) as server:
        adapter = meter(server, register)
        assert (adapter.read(), adapter.rollover_wh) == (energy_wh, rollover_wh)


@pytest.mark.parametrize("base", [0, 40_000, 50_000])
def test_every_base_address_is_found(base):
    with device(INVERTER, base=base) as server:
        del server.memory[-2:]
        assert meter(server).read() == 7


@pytest.mark.parametrize(
    "model",
    [INVERTER | {"WH": 0}, {"ID": 103, "WH": 7}, {"ID": 113}, {"ID": 113, "WH": 1e999}, {"ID": 701, "TotWh_SF": 0}],
)
def test_a_counter_that_is_not_implemented_is_no_reading(model):
    with device(model, METER) as server, pytest.raises(DeviceError, match="not implement"):
        meter(server).read()


def test_the_sample_device_of_the_sunspec_alliance():
    text = (files("sunspec2") / "tests/test_data/device_1547.json").read_text()
    sample = json.loads(text.replace("WMaxLim", "WMaxLimPct"))  # Its names differ from the published model 704.
    with device(*sample["models"][1:]) as server:
        energy_wh = [meter(server, register).read() for register in ("injected", "withdrawn")]
        assert energy_wh == server.points(701, "TotWhInj", "TotWhAbs")
        control(server).write(int(server.points(702, "WMax")[0]) // 4)
        assert server.points(704, "WMaxLimPct", "WMaxLimPctEna") == [25, 1]


def test_the_user_chooses_among_several_counters():
    with device(INVERTER, METER, METER | {"TotWhImp": 33}) as server:
        with pytest.raises(DeviceError, match=r"no withdrawn energy in model 103.*\[1, 103, 203, 203\]"):
            meter(server, "withdrawn").read()
        with pytest.raises(DeviceError, match="has 2 of model 203; choose one with `instance`"):
            meter(server, model=203).read()
        assert meter(server, model=203, instance=2, direction="withdrawn").read() == 330


def test_models_that_have_moved_are_not_misread():
    with device(INVERTER) as server:
        adapter = meter(server)
        adapter.read()
        server.load({"ID": 113, "WH": 8.0})
        with pytest.raises(DeviceError, match="has moved"):
            adapter.read()
        assert adapter.read() == 8
    with pytest.raises(DeviceError, match="Connection refused"):
        adapter.read()


def test_a_maximum_power_that_is_not_implemented_is_not_65535():
    unknown = {"ID": 121, "WMax_SF": 0}
    with device(unknown, LIMIT) as server:
        with pytest.raises(DeviceError, match="no implemented maximum power"):
            control(server).write(1000)
        server.load({"ID": 120, "WRtg": 4000, "WRtg_SF": 0}, unknown, LIMIT)
        control(server).write(1000)
        assert server.points(123, "WMaxLimPct") == [25]


@pytest.mark.parametrize(
    ("settings", "power_w", "points"),
    [
        ({}, 2_509, [25, 1, 0]),
        ({"revert_s": 300}, 2_500, [25, 1, 300]),
        ({"revert_s": 300}, 0, [0, 1, 0]),
        ({"safe_w": 10_000}, 2_500, [25, 1, 120]),
    ],
)
def test_the_timer_of_model_123_never_ends_the_safe_state(settings, power_w, points):
    with device(TEN_KW, LIMIT) as server:
        control(server, **settings).write(power_w)
        assert server.points(123, *LIMIT_POINTS) == points


@pytest.mark.parametrize(
    ("name", "lowest_w", "power_w", "values"),
    [("WMaxLimPct", 0, 5000, [50, 10]), ("WSet", -9000, -5009, [-5000, 1000])],
)
def test_model_704_falls_back_to_the_safe_state_by_itself(name, lowest_w, power_w, values):
    points = [name + end for end in ("", "Rvrt", "Ena", "EnaRvrt", "RvrtTms")]
    controls = {"ID": 704, "WSetMod": 0, f"{name}_SF": 1, **dict.fromkeys(points, 0)}
    with device({"ID": 702, "WMaxRtg": 10, "W_SF": 3}, controls) as server:
        control(server, 1000, lowest_w).write(power_w)
        assert server.points(704, *points, "WSetMod") == [*values, 1, 1, 120, int(name == "WSet")]


@pytest.mark.parametrize(("positive", "sign"), [("injection", 1), ("absorption", -1)])
@pytest.mark.parametrize(
    ("model", "scale_factor", "points", "value", "mode"),
    [
        (704, "VarSet_SF", ("VarSet", "VarSetMod", "VarSetEna", "VarSetRvrtTms"), -3000, 4),
        (704, "VarSetPct_SF", ("VarSetPct", "VarSetMod", "VarSetEna", "VarSetRvrtTms"), -30, 0),
        (123, "VArPct_SF", ("VArWMaxPct", "VArPct_Mod", "VArPct_Ena", "VArPct_RvrtTms"), -30, 1),
    ],
)
def test_reactive_power_arrives_with_the_sign_of_the_maker(
    tmp_path, positive, sign, model, scale_factor, points, value, mode
):
    with device(TEN_KW, {"ID": model, scale_factor: -1, **dict.fromkeys(points, 2)}) as server:
        settings = ReactiveControl(
            sunspec={"address": server.address}, positive=positive, lowest_var=-4000, highest_var=0
        )
        settings.connect(tmp_path).write(-3000)
        assert server.points(model, *points) == [sign * value, mode, 1, 120]


def test_the_safe_state_arrives_although_the_device_closes_the_connection():
    with device(TEN_KW, LIMIT) as server:
        adapter = control(server)
        adapter.write(5000)
        server.closes_at_write = True
        adapter.write(0)
        assert server.points(123, *LIMIT_POINTS) == [0, 1, 0]


def test_a_refused_timer_is_reported_and_the_limit_still_arrives():
    with device(LIMIT, TEN_KW) as server:
        server.read_only.add(40_077)
        with pytest.raises(DeviceError, match=r"refused WMaxLimPct_RvrtTms.*illegal data address"):
            control(server).write(0)
        assert server.points(123, *LIMIT_POINTS) == [0, 1, 10]


@pytest.mark.heavy
def test_more_devices_than_select_can_watch():
    adapters, open_files = [], len(os.listdir("/dev/fd"))
    for _ in range(5):
        with device(INVERTER) as server:
            adapters += [meter(server, device_id=number) for number in range(1, 221)]
            assert {adapter.read() for adapter in adapters[-220:]} == {7}
    assert len(os.listdir("/dev/fd")) < open_files + 50


@pytest.mark.parametrize("function", [6, 16])
def test_a_device_needs_only_one_function_to_write(function):
    with device(TEN_KW, LIMIT) as server:
        server.functions = {3, function}
        control(server).write(4000)
        assert server.points(123, *LIMIT_POINTS) == [40, 1, 0]
        server.functions = {3}
        with pytest.raises(DeviceError, match="illegal function"):
            control(server).write(2000)
