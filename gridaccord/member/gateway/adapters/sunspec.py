"""Inverters, batteries and meters with SunSpec models over Modbus TCP."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, field_validator

from gridaccord.member.gateway.adapters.adapter import REPEAT_S, Address, DeviceError, Unsteerable, imported
from gridaccord.member.gateway.adapters.modbus import Registers, endpoint
from gridaccord.member.gateway.adapters.sunspec_controls import Steering, power_limit, reactive_set_point, set_point
from gridaccord.member.gateway.adapters.sunspec_models import Model, Place, find_models
from gridaccord_base.settings import Strict

_COUNTERS: Mapping[int, Mapping[str, str]] = {
    **{model: {"injected": "WH"} for model in (101, 102, 103)},
    701: {"injected": "TotWhInj", "withdrawn": "TotWhAbs"},
    **{model: {"injected": "WH"} for model in (111, 112, 113)},
    **{model: {"injected": "TotWhExp", "withdrawn": "TotWhImp"} for model in (201, 202, 203, 204, 211, 212, 213, 214)},
}
"""The energy counters of each model. The gateway reads the first of these models that a device has."""
_LEVELS = {713: "SoC", 802: "SoC", 124: "ChaState"}
"""The point of each storage model that has the state of charge in percent."""
_FAULTS: Mapping[int, tuple[str, tuple[int, ...]]] = {
    701: ("InvSt", (6,)),
    713: ("Sta", (2,)),
    802: ("State", (1, 99)),
    **dict.fromkeys((101, 102, 103, 111, 112, 113), ("St", (7,))),
}
"""The point of each model that has the operating state, and its values for a fault or a disconnected battery."""
_RESTING_701 = (1, 2, 5)
"""A healthy inverter is disconnected while it sleeps, starts or shuts down."""
_OTHER_WAY = "enable its controls, or steer it by mqtt or csv"


class SunSpecSettings(Strict):
    """The address of an inverter or a meter, and which of its counters to read."""

    address: Address
    """`HOST:PORT` of the device."""
    device_id: Annotated[int, Field(ge=0, le=255)] = 1
    """The Modbus unit."""
    model: int | None = None
    """The model whose energy is read, such as 203 for a meter behind an inverter."""
    instance: Annotated[int, Field(ge=1)] | None = None
    """Which one to read if the device has that model several times, counted from 1."""
    direction: Literal["injected", "withdrawn"] | None = None
    """The counter to read, as the device sees it. By default, the name of the register decides."""
    revert_s: Annotated[int, Field(ge=2 * REPEAT_S, lt=2**16 - 1)] | None = None
    """Seconds without the gateway after which the device drops an instruction. By default, these are 120."""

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
        """Return whether none of the device's models reports a fault, or that it is disconnected."""
        return self._exchange(self._is_in_service)

    def write(self, power_w: int) -> None:
        """Set or limit the power, rounded towards zero to the device's resolution."""
        self._exchange(
            lambda registers: self._steering(registers).write(power_w, self._safe_w, self._settings.revert_s)
        )

    def check_control(self, lowest: int, highest: int) -> str:
        """Return the point that steers the device, without writing. Raises Unsteerable, or else DeviceError."""
        return self._exchange(
            lambda registers: self._steering(registers).check(lowest, highest, self._settings.revert_s)
        )

    def _exchange[T](self, work: Callable[[Registers], T]) -> T:
        def with_models(registers: Registers) -> T:
            self._places = self._places or find_models(registers)
            try:
                return work(registers)
            except DeviceError:
                self._places = ()  # The device may have been updated or exchanged.
                raise

        try:
            return self._endpoint.exchange(self._settings.device_id, with_models)
        except DeviceError as error:
            kind = Unsteerable if isinstance(error, Unsteerable) else DeviceError
            raise kind(f"{self._settings.address}: {error}") from None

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
        faults = []
        for number, (point, values) in _FAULTS.items():
            if (model := self._model(registers, number)) is None:
                continue
            state = model.value(point) if model.has(point) else None
            if state is not None:
                faults.append(state in values)
            if model.has("ConnSt"):
                faults.append(not model.value("ConnSt") and state not in _RESTING_701)
        if not faults:
            raise self._lacks("operating state")
        return not any(faults)

    def _steering(self, registers: Registers) -> Steering:
        models = partial(self._model, registers)
        if self._absorbs:
            steering = set_point(models)
            lacking = "set point for a battery (WSet or WSetPct of model 704, or InWRte and OutWRte of 124)"
        else:
            steering = power_limit(models)
            lacking = "power limit in model 123 or 704"
        if steering is None:
            raise Unsteerable(f"{self._lacks(lacking)}; {_OTHER_WAY}")
        return steering


class ReactiveInverter(Inverter):
    """Sets reactive power, so it writes var instead of W. `sign` is -1 if the device counts absorption as positive."""

    def __init__(self, settings: SunSpecSettings, safe_var: int, sign: int) -> None:
        super().__init__(settings, safe_var)
        self._sign = sign

    def _steering(self, registers: Registers) -> Steering:
        if steering := reactive_set_point(partial(self._model, registers), self._sign):
            return steering
        lacking = "VarSet or VarSetPct in model 704, nor VArWMaxPct or VArMaxPct in 123"
        raise Unsteerable(f"{self._lacks(lacking)}; {_OTHER_WAY}")
