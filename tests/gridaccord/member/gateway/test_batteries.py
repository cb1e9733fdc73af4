"""The gateway steers batteries as their makers build them, or else refuses them."""

import struct
from pathlib import Path

import pytest

from gridaccord.member.gateway.adapters.adapter import DeviceError, Unsteerable
from gridaccord.member.gateway.adapters.connections import ReactiveControl
from tests.gridaccord.member.gateway import makers
from tests.gridaccord.member.gateway.sunspec_device import device
from tests.gridaccord.member.gateway.test_sunspec import LIMIT, LIMIT_POINTS, TEN_KW, control


def reactive(server, positive="injection"):
    settings = ReactiveControl(
        sunspec={"address": server.address}, positive=positive, lowest_var=-4000, highest_var=4000
    )
    return settings.connect(Path())


def test_a_hybrid_inverter_forces_its_battery_and_leaves_its_roof_alone():
    with device(*makers.HYBRID) as server:
        start = 2 * (server.addresses[124, "OutWRte"] - server.base)
        widths = []
        server.after_write = lambda: widths.append(sum(struct.unpack_from(">hh", server.memory, start)))
        battery = control(server, lowest_w=-5000)
        for power_w in (3000, -3000, 0, 5000, -1):
            battery.write(power_w)
            assert makers.hybrid_window_w(server) == pytest.approx((power_w, power_w))
        assert min(widths) == 0, "the two limits never cross"
        assert server.points(123, *LIMIT_POINTS) == [100, 0, 0]


@pytest.mark.parametrize(
    ("settings", "power_w", "timer_s"), [({}, 1000, 0), ({"revert_s": 90}, 1000, 90), ({"revert_s": 90}, 0, 0)]
)
def test_the_timer_of_model_124_never_ends_the_safe_state(settings, power_w, timer_s):
    with device(*makers.HYBRID) as server:
        control(server, lowest_w=-5000, **settings).write(power_w)
        assert server.points(124, "InOutWRte_RvrtTms") == [timer_s]


@pytest.mark.parametrize(
    ("positive", "power_var", "percent"),
    [("injection", -3000, -60), ("injection", 3000, 50), ("absorption", -3000, 60)],
)
def test_reactive_power_is_a_share_of_the_maximum_in_its_direction(positive, power_var, percent):
    with device(*makers.HYBRID) as server:
        server.read_only.add(server.addresses[123, "VArPct_Mod"])
        reactive(server, positive).write(power_var)
        assert server.points(123, "VArMaxPct", "VArPct_Mod", "VArPct_Ena", "VArPct_RvrtTms") == [percent, 2, 1, 120]


@pytest.mark.parametrize("power_w", [3000, 0, -2510])
def test_a_battery_that_follows_only_the_percentage(power_w):
    with device(*makers.FRANKLIN) as server:
        control(server, 500, -5000).write(power_w)
        assert makers.franklin_power_w(server) == pytest.approx(power_w)
        assert server.points(704, "WSetPctRvrt", "WSetRvrtTms", "WMaxLimPctEna") == [10, 120, 0]
        with pytest.raises(Unsteerable, match="WSetPct reaches 5,000 W, but not 50,000"):
            control(server, lowest_w=-5000).check_control(-50_000, 50_000)


@pytest.mark.parametrize(
    ("ratings", "power_w", "percent"),
    [({"WChaRteMaxRtg": 4000}, -2000, -50), ({"WChaRteMaxRtg": 4000}, 2000, 40), ({"WMaxRtg": 8000}, -2000, -25)],
)
def test_the_rating_of_each_direction_counts_only_without_a_maximum_power(ratings, power_w, percent):
    _, capacity, controls, _ = makers.FRANKLIN
    with device(capacity | ratings, controls) as server:
        control(server, lowest_w=-4000).write(power_w)
        assert server.points(704, "WSetPct") == [percent]


def test_a_switch_that_the_device_ignores_is_an_error():
    with device(*makers.FRANKLIN) as server:
        server.ignored = {server.addresses[704, name] for name in makers.FRANKLIN_IGNORES}
        with pytest.raises(DeviceError, match="has left VarSetEna off"):
            reactive(server).write(1000)


@pytest.mark.parametrize(
    ("models", "problem"),
    [
        (makers.KOSTAL, "no set point for a battery"),
        ((TEN_KW, LIMIT), "no set point for a battery"),
        ((*makers.HYBRID[:-1], makers.HYBRID[-1] | {"WChaMax": 0}), "no implemented maximum power"),
        ((*makers.HYBRID[:-1], makers.HYBRID[-1] | {"WChaMax": 2000}), "reaches 2,000 W, but not 3,000"),
    ],
)
def test_a_battery_that_cannot_be_steered_gets_no_write(models, problem):
    with device(*models) as server:
        before = bytes(server.memory)
        battery = control(server, lowest_w=-3000)
        with pytest.raises(Unsteerable, match=problem):
            battery.check_control(-3000, 3000)
        with pytest.raises(Unsteerable, match=problem):
            battery.write(3000)
        assert server.memory == before
