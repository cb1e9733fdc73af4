"""Chooses the points of a SunSpec device that steer its active or reactive power, and writes them.

Choosing only reads the device, so the gateway can check it before the first offer.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from fractions import Fraction

from gridaccord.member.gateway.adapters.adapter import REPEAT_S, DeviceError, Unsteerable
from gridaccord.member.gateway.adapters.sunspec_models import Model

Models = Callable[[int], Model | None]
"""Returns a device's model with this number, if it has one."""
_FULL_POWER = {
    123: ((121, "WMax"), (120, "WRtg"), (702, "WMax"), (702, "WMaxRtg")),
    704: ((702, "WMax"), (702, "WMaxRtg"), (121, "WMax"), (120, "WRtg")),
    124: ((124, "WChaMax"),),
}
"""For each model of controls, the points that give the power at 100 %. A setting overrides the rating."""
_FULL_DISCHARGE = (*_FULL_POWER[704], (702, "WDisChaRteMaxRtg"))
_FULL_CHARGE = (*_FULL_POWER[704], (702, "WChaRteMaxRtg"))
"""Some batteries show a maximum power of 0. Their percentage then refers to the rating in its direction."""
_FULL_INJECTED_VAR = ((121, "VArMaxQ1"), (120, "VArRtgQ1"))
_FULL_ABSORBED_VAR = ((121, "VArMaxQ4"), (120, "VArRtgQ4"), *_FULL_INJECTED_VAR)
_REVERT_S = 4 * REPEAT_S
_ENABLED = 1
_BOTH_RATES = 0b11
_FROM_GRID = 1


@dataclass(frozen=True, slots=True)
class _Function:
    """The points of one way to control power. The `later` ones take the place of the first two when `timer` runs out.

    `mode` is the point and the value that select this way, if it shares its switch with others.
    """

    value: str
    switch: str
    timer: str
    later_value: str = ""
    later_switch: str = ""
    mode: tuple[str, int] | None = None


_LIMIT_123 = _Function("WMaxLimPct", "WMaxLim_Ena", "WMaxLimPct_RvrtTms")
_LIMIT_704 = _Function("WMaxLimPct", "WMaxLimPctEna", "WMaxLimPctRvrtTms", "WMaxLimPctRvrt", "WMaxLimPctEnaRvrt")
_WATTS_704 = _Function("WSet", "WSetEna", "WSetRvrtTms", "WSetRvrt", "WSetEnaRvrt", ("WSetMod", 1))
_PERCENT_704 = _Function("WSetPct", "WSetEna", "WSetRvrtTms", "WSetPctRvrt", "WSetEnaRvrt", ("WSetMod", 0))
_RATES_124 = _Function("OutWRte", "StorCtl_Mod", "InOutWRte_RvrtTms")
_VAR_704 = _Function("VarSet", "VarSetEna", "VarSetRvrtTms", "VarSetRvrt", "VarSetEnaRvrt", ("VarSetMod", 4))
_VAR_PERCENT_704 = _Function(
    "VarSetPct", "VarSetEna", "VarSetRvrtTms", "VarSetPctRvrt", "VarSetEnaRvrt", ("VarSetMod", 0)
)
_VAR_OF_WATTS_123 = _Function("VArWMaxPct", "VArPct_Ena", "VArPct_RvrtTms", mode=("VArPct_Mod", 1))
_VAR_OF_VARS_123 = _Function("VArMaxPct", "VArPct_Ena", "VArPct_RvrtTms", mode=("VArPct_Mod", 2))


@dataclass(frozen=True, slots=True)
class Steering:
    """A function of a device. If it takes percent, `full` has the power at 100 % of absorption and of injection.

    `sign` is -1 if the device counts absorption as positive.
    """

    controls: Model
    function: _Function
    full: tuple[Fraction, Fraction] | None = None
    unit: str = "W"
    sign: int = 1

    @property
    def _is_limit(self) -> bool:
        return self.function in (_LIMIT_123, _LIMIT_704)

    def check(self, lowest: int, highest: int, revert_s: int | None) -> str:
        """Return the name of the point. Raises Unsteerable if the device cannot follow such instructions."""
        self._value(lowest)
        self._value(highest)
        self._check_timer(revert_s)
        return f"{self.function.value} of model {self.controls.number}"

    def _check_timer(self, revert_s: int | None) -> None:
        if revert_s and not self.controls.has(self.function.timer):
            raise Unsteerable(f"the device does not implement {self.function.timer}; leave out revert_s")

    def _value(self, power: int) -> Fraction:
        if self.full is None:
            return Fraction(self.sign * power)
        full = self.full[power > 0]
        if self._is_limit and power < 0:
            raise Unsteerable(f"an inverter's limit cannot be set to {power:,} W; give the device a negative lowest_w")
        if abs(power) > full and not self._is_limit:
            problem = f"{self.function.value} reaches {int(full):,} {self.unit}, but not {abs(power):,}"
            raise Unsteerable(f"{problem}; narrow the range in the gateway's file")
        return 100 * self.sign * min(power / full, Fraction(1))

    def write(self, power: int, safe: int | None, revert_s: int | None) -> None:
        """Write a power, rounded towards zero. Raises DeviceError."""
        controls = self.controls
        function = self.function
        value = self._value(power)
        if function.mode:
            controls.ensure(*function.mode)
        try:
            self._set_timer(value, None if safe is None else self._value(safe), revert_s)
        finally:  # A device that refuses the timer must still get its power.
            if function is _RATES_124:
                _set_rates(controls, value)
            else:
                controls.set(function.value, value)
                controls.set(function.switch, _ENABLED)
        # Some devices acknowledge a switch that they ignore.
        now = controls.reread()
        if now.has(function.switch) and not now.value(function.switch):
            raise DeviceError(f"the device has left {function.switch} off; allow control over Modbus")

    def _set_timer(self, value: Fraction, safe: Fraction | None, wanted_s: int | None) -> None:
        """Set the revert timer so that it never leads away from the safe state.

        A device that takes no later value is released from control when the timer runs out.
        """
        controls = self.controls
        function = self.function
        reverts_safely = safe == 100 if self._is_limit else self.unit == "var" and not safe
        if safe is not None and controls.has(function.later_value, function.later_switch):
            controls.ensure(function.later_value, safe)
            controls.ensure(function.later_switch, _ENABLED)
            reverts_safely = True
        self._check_timer(wanted_s)
        revert_s = wanted_s
        if reverts_safely:
            revert_s = wanted_s or _REVERT_S
        elif value == safe:
            revert_s = None
        if controls.has(function.timer):
            controls.ensure(function.timer, revert_s or 0)


def _set_rates(storage: Model, percent: Fraction) -> None:
    """Close the window between the limits of discharging and of charging to one power. A negative limit forces power.

    The limit that rises goes first, so that the window is never empty in between.
    """
    rates = [("OutWRte", percent), ("InWRte", -percent)]
    for name, rate in rates if percent >= storage.value("OutWRte") else reversed(rates):
        storage.set(name, rate)
    storage.set("StorCtl_Mod", _BOTH_RATES)
    if percent < 0 and storage.has("ChaGriSet"):
        storage.ensure("ChaGriSet", _FROM_GRID)


def _full(models: Models, points: Sequence[tuple[int, str]]) -> Fraction | None:
    """Return the size of the first of these points that has one. Some devices show 0 for a setting that they lack."""
    values = (model.value(name) for number, name in points if (model := models(number)) and model.has(name))
    return next((abs(value) for value in values if value), None)


def _in_percent(models: Models, controls: Model, function: _Function, unit: str = "W", sign: int = 1) -> Steering:
    absorbed = injected = _FULL_POWER[controls.number]
    if function is _VAR_OF_VARS_123:
        absorbed = _FULL_ABSORBED_VAR
        injected = _FULL_INJECTED_VAR
    elif function is _PERCENT_704:
        absorbed = _FULL_CHARGE
        injected = _FULL_DISCHARGE
    most_injected = _full(models, injected)
    if most_injected is None:
        names = ", ".join(f"{name} of model {number}" for number, name in injected)
        raise Unsteerable(f"the device has no implemented maximum power above 0 ({names}), so it takes no percent")
    most_absorbed = None if absorbed is injected else _full(models, absorbed)
    return Steering(controls, function, (most_absorbed or most_injected, most_injected), unit, sign)


def power_limit(models: Models) -> Steering | None:
    """Return the upper limit of a generator's power, if it has one. Raises DeviceError."""
    for number, function in ((704, _LIMIT_704), (123, _LIMIT_123)):
        if (controls := models(number)) and controls.has("WMaxLimPct_SF"):
            return _in_percent(models, controls, function)
    return None


def set_point(models: Models) -> Steering | None:
    """Return the set point of a battery, if it has one. A limit cannot stand in for it. Raises DeviceError."""
    if controls := models(704):
        has_watts = controls.has("WSet_SF")
        if controls.has("WSetPct_SF", "WSetPct"):
            # Some batteries list both points, but follow only the percentage. So it counts unless it is coarse.
            is_fine = controls.value("WSetPct_SF") < 0 and _full(models, _FULL_DISCHARGE)
            if is_fine or not has_watts:
                return _in_percent(models, controls, _PERCENT_704)
        if has_watts:
            return Steering(controls, _WATTS_704)
    if (storage := models(124)) and storage.has("StorCtl_Mod", "OutWRte", "InWRte", "InOutWRte_SF"):
        return _in_percent(models, storage, _RATES_124)
    return None


def reactive_set_point(models: Models, sign: int) -> Steering | None:
    """Return the first set point of reactive power that the device has. Raises DeviceError."""
    for number, scale_factor, function in (
        (704, "VarSet_SF", _VAR_704),
        (704, "VarSetPct_SF", _VAR_PERCENT_704),
        (123, "VArPct_SF", _VAR_OF_WATTS_123),
        (123, "VArPct_SF", _VAR_OF_VARS_123),
    ):
        if (controls := models(number)) and controls.has(scale_factor, function.value):
            if function is _VAR_704:
                return Steering(controls, function, None, "var", sign)
            return _in_percent(models, controls, function, "var", sign)
    return None
