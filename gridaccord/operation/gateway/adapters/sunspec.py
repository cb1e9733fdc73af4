"""Inverters, batteries and meters with SunSpec models over Modbus TCP."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Literal, TypeVar

from pydantic import Field, field_validator

from gridaccord.operation.gateway.adapters.adapter import REPEAT_S, Address, DeviceError, imported
from gridaccord.operation.gateway.adapters.modbus import Registers, endpoint
from gridaccord.operation.gateway.adapters.sunspec_models import Model, Place, find_models
from gridaccord_base.settings import Strict

_COUNTERS: Mapping[int, Mapping[str, str]] = {
    **{model: {"injected": "WH"} for model in (101, 102, 103)},
    701: {"injected": "TotWhInj", "withdrawn": "TotWhAbs"},
    **{model: {"injected": "WH"} for model in (111, 112, 113)},
    **{model: {"injected": "TotWhExp", "withdrawn": "TotWhImp"} for model in (201, 202, 203, 204, 211, 212, 213, 214)},
}
"""The energy counters of each model. The gateway reads the first of these models that a device has."""
_FULL_POWER = {
    123: ((121, "WMax"), (120, "WRtg"), (702, "WMax"), (702, "WMaxRtg")),
    704: ((702, "WMax"), (702, "WMaxRtg"), (121, "WMax"), (120, "WRtg")),
}
"""For each model of controls, the points that give the power at 100 %. A setting overrides the rating."""
_LEVELS = {713: "SoC", 802: "SoC", 124: "ChaState"}
"""The point of each storage model that has the state of charge in percent."""
_FAULTS = {701: ("InvSt", 6), 802: ("State", 99), **dict.fromkeys((101, 102, 103, 111, 112, 113), ("St", 7))}
"""The point of each model that has the operating state, and its value for a fault."""
_REVERT_S = 4 * REPEAT_S
_ENABLED = _IN_WATTS = 1
_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class _Function:
    """The points of one way to control power. The last two take the place of the first two when `timer` runs out."""

    value: str
    switch: str
    timer: str
    later_value: str = ""
    later_switch: str = ""


_LIMIT_123 = _Function("WMaxLimPct", "WMaxLim_Ena", "WMaxLimPct_RvrtTms")
_LIMIT_704 = _Function("WMaxLimPct", "WMaxLimPctEna", "WMaxLimPctRvrtTms", "WMaxLimPctRvrt", "WMaxLimPctEnaRvrt")
_SET_POINT_704 = _Function("WSet", "WSetEna", "WSetRvrtTms", "WSetRvrt", "WSetEnaRvrt")
_VAR_704 = _Function("VarSet", "VarSetEna", "VarSetRvrtTms", "VarSetRvrt", "VarSetEnaRvrt")
_VAR_PERCENT_704 = _Function("VarSetPct", "VarSetEna", "VarSetRvrtTms", "VarSetPctRvrt", "VarSetEnaRvrt")
_VAR_PERCENT_123 = _Function("VArWMaxPct", "VArPct_Ena", "VArPct_RvrtTms")
_IN_VARS_704 = 4
_OF_FULL_POWER_704 = 0
_OF_FULL_POWER_123 = 1


class SunSpecSettings(Strict):
    """The address of an inverter or a meter, and which of its counters to read."""

    address: Address
    device_id: Annotated[int, Field(ge=0, le=255)] = 1
    model: int | None = None
    """The model whose energy is read, such as 203 for a meter behind an inverter."""
    instance: Annotated[int, Field(ge=1)] | None = None
    """Which one to read if the device has that model several times, counted from 1."""
    direction: Literal["injected", "withdrawn"] | None = None
    """The counter to read, as the device sees it. By default, the name of the register decides."""
    revert_s: Annotated[int, Field(ge=2 * REPEAT_S, lt=2**16 - 1)] | None = None
    """Seconds without the gateway after which the device drops an instruction."""

    @field_validator("model")
    @classmethod
    def _check_model(cls, model: int | None) -> int | None:
        if model is not None and model not in _COUNTERS:
            raise ValueError(f"no energy is read from model {model}; choose one of {sorted(_COUNTERS)}")
        return model

    def connect(self, folder: Path) -> Inverter:
        """Return the adapter."""
        return Inverter(self)


class Inverter:
    """Reads the energy of a SunSpec device, and controls its power.

    A device that `absorbs` power, such as a battery, gets a set point. Others get an upper limit. `safe_w` is the power
    that the device should fall back to if the gateway goes silent.
    """

    def __init__(self, settings: SunSpecSettings, safe_w: int | None = None, *, absorbs: bool = False) -> None:
        """Raises ConfigurationError if a library is missing."""
        imported("sunspec2")
        self._settings, self._safe_w, self._absorbs = settings, safe_w, absorbs
        self._endpoint = endpoint(settings.address)
        self._places: Sequence[Place] = ()
        self.rollover_wh: int | None = None
        """The energy at which the counter of the last reading returns to zero, if it ever does."""

    def read(self) -> int:
        """Return the device's energy counter in Wh."""
        return self._exchange(self._read)

    def power_w(self) -> int:
        """Return the present power, with the sign that the device gives it. An inverter's injection is positive."""
        return self._exchange(lambda registers: int(self._measuring(registers).value("W")))

    def level(self, unit: str) -> float:
        """Return the state of charge in percent."""
        return self._exchange(self._level)

    def is_in_service(self) -> bool:
        """Return whether none of the device's models reports a fault."""
        return self._exchange(self._is_in_service)

    def write(self, power_w: int) -> None:
        """Set or limit the power, rounded towards zero to the device's resolution."""
        self._exchange(lambda registers: self._write(registers, power_w))

    def _exchange(self, work: Callable[[Registers], _T]) -> _T:
        def with_models(registers: Registers) -> _T:
            self._places = self._places or find_models(registers)
            try:
                return work(registers)
            except DeviceError:
                self._places = ()  # The device may have been updated or exchanged.
                raise

        try:
            return self._endpoint.exchange(self._settings.device_id, with_models)
        except DeviceError as error:
            raise DeviceError(f"{self._settings.address}: {error}") from None

    def _model(self, registers: Registers, number: int) -> Model | None:
        places, instance = [place for place in self._places if place.model == number], self._settings.instance
        if not places:
            return None
        if (instance is None and len(places) > 1) or (instance or 1) > len(places):
            raise DeviceError(f"the device has {len(places)} of model {number}; choose one with `instance`")
        return Model(registers, places[(instance or 1) - 1])

    def _lacks(self, what: str) -> DeviceError:
        return DeviceError(f"the device has no {what}; its models are {[place.model for place in self._places]}")

    def _measuring(self, registers: Registers) -> Model:
        wanted = self._settings.model
        # No other model stands in for a counter that fails, because two counters never show the same total.
        models = (self._model(registers, number) for number in ([wanted] if wanted else _COUNTERS))
        model = next(filter(None, models), None)
        if model is None:
            raise self._lacks(f"model {wanted or 'with an energy counter'}")
        return model

    def _read(self, registers: Registers) -> int:
        model, direction = self._measuring(registers), self._settings.direction or "injected"
        counter = _COUNTERS[model.number].get(direction)
        if counter is None:
            raise self._lacks(f"{direction} energy in model {model.number}, so give `model` or `direction`")
        energy_wh, self.rollover_wh = int(model.value(counter)), model.rollover(counter)
        return energy_wh

    def _level(self, registers: Registers) -> float:
        for number, point in _LEVELS.items():
            if (model := self._model(registers, number)) and model.has(point):
                return float(model.value(point))
        raise self._lacks("state of charge in model 713, 802 or 124")

    def _is_in_service(self, registers: Registers) -> bool:
        faults = [
            model.value(point) == fault
            for number, (point, fault) in _FAULTS.items()
            if (model := self._model(registers, number)) and model.has(point)
        ]
        if not faults:
            raise self._lacks("operating state")
        return not any(faults)

    def _write(self, registers: Registers, power_w: int) -> None:
        controls = self._model(registers, 704)
        if self._absorbs and controls is not None and controls.has("WSet_SF"):
            controls.ensure("WSetMod", _IN_WATTS)
            self._apply(controls, _SET_POINT_704, power_w, self._safe_w, is_release_safe=False)
            return
        if power_w < 0:
            raise DeviceError(f"an inverter cannot be set to {power_w} W; that needs WSet of model 704")
        function = _LIMIT_704
        if controls is None or not controls.has("WMaxLimPct_SF"):
            controls, function = self._model(registers, 123), _LIMIT_123
        if controls is None:
            raise self._lacks("power limit in model 123 or 704")
        full_w = self._full_power_w(registers, controls)
        safe = None if self._safe_w is None else 100 * min(self._safe_w / full_w, Fraction(1))
        self._apply(controls, function, 100 * min(power_w / full_w, Fraction(1)), safe, is_release_safe=safe == 100)

    def _full_power_w(self, registers: Registers, controls: Model) -> Fraction:
        for number, name in _FULL_POWER[controls.number]:
            model = self._model(registers, number)
            if model is not None and model.has(name):
                if not model.value(name):
                    raise DeviceError(f"{name} of model {number} is 0 W, so no limit can be given in percent")
                return model.value(name)
        raise self._lacks("implemented maximum power in model 120, 121 or 702")

    def _apply(
        self,
        controls: Model,
        function: _Function,
        value: Fraction | int,
        safe: Fraction | int | None,
        *,
        is_release_safe: bool,
    ) -> None:
        """Write a value, and set the revert timer so that it never leads away from the safe state.

        A device that takes no later value is released from control when the timer runs out.
        """
        revert_s, reverts_safely = self._settings.revert_s, is_release_safe
        try:
            if safe is not None and controls.has(function.later_value, function.later_switch):
                controls.ensure(function.later_value, safe)
                controls.ensure(function.later_switch, _ENABLED)
                reverts_safely = True
            if reverts_safely:
                revert_s = revert_s or _REVERT_S
            elif value == safe:
                revert_s = None
            if controls.has(function.timer):
                controls.ensure(function.timer, revert_s or 0)
            elif self._settings.revert_s:
                raise DeviceError(f"the device does not implement {function.timer}; leave out revert_s")
        finally:  # A device that refuses the timer must still get its power.
            controls.set(function.value, value)
            controls.set(function.switch, _ENABLED)


class ReactiveInverter(Inverter):
    """Sets reactive power, so it writes var instead of W. `sign` is -1 if the device counts absorption as positive."""

    def __init__(self, settings: SunSpecSettings, safe_var: int, sign: int) -> None:
        super().__init__(settings)
        self._safe_var = safe_var
        self._sign = sign

    def _write(self, registers: Registers, power_var: int) -> None:
        controls, function = self._reactive_controls(registers)
        per_var = self._sign if function is _VAR_704 else 100 * self._sign / self._full_power_w(registers, controls)
        self._apply(
            controls, function, power_var * per_var, self._safe_var * per_var, is_release_safe=not self._safe_var
        )

    def _reactive_controls(self, registers: Registers) -> tuple[Model, _Function]:
        """Put the device into the first mode that it supports."""
        for number, scale_factor, mode_point, mode, function in (
            (704, "VarSet_SF", "VarSetMod", _IN_VARS_704, _VAR_704),
            (704, "VarSetPct_SF", "VarSetMod", _OF_FULL_POWER_704, _VAR_PERCENT_704),
            (123, "VArPct_SF", "VArPct_Mod", _OF_FULL_POWER_123, _VAR_PERCENT_123),
        ):
            controls = self._model(registers, number)
            if controls is not None and controls.has(scale_factor, function.value):
                controls.ensure(mode_point, mode)
                return controls, function
        raise self._lacks("VarSet or VarSetPct in model 704, nor VArWMaxPct in model 123")
