"""The OpenADR 3.1 objects that clients send, and the errors that the server returns."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime, timedelta
from http import HTTPStatus
from typing import Annotated, Any, Self

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    TypeAdapter,
    ValidationError,
    field_validator,
    model_validator,
)

from gridaccord_base.errors import GridAccordError
from gridaccord_base.setting_errors import explain

Json = dict[str, Any]
Text = Annotated[str, Field(min_length=1, max_length=128)]
USAGE = "USAGE"
REPORT_DESCRIPTOR = "REPORT_PAYLOAD_DESCRIPTOR"
_DURATION = re.compile(r"-?P(?=T?\d)(\d+Y)?(\d+M)?(\d+[DW])?(T(\d+H)?(\d+M)?(\d+(\.\d+)?S)?)?", re.ASCII)
_FIXED_LENGTH = TypeAdapter(timedelta)


def _duration(given: object) -> str:
    """Keep an ISO 8601 duration as it was written, because days, months and years have no fixed length."""
    if isinstance(given, str) and _DURATION.fullmatch(given):
        return given
    if not re.match(r"[-+]?P[^T]*[YM]", str(given)):
        with suppress(ValidationError):  # Some clients send seconds, or forms such as PT0.5H.
            return str(_FIXED_LENGTH.dump_python(_FIXED_LENGTH.validate_python(given), mode="json"))
    raise ValueError("is not a duration; write it like PT15M or P1M")


Duration = Annotated[str, BeforeValidator(_duration)]


class Problem(GridAccordError):
    """An error for the client. `error` is its OAuth2 code, which only the token endpoint uses."""

    def __init__(self, status: int, detail: str, error: str = "") -> None:
        super().__init__(detail)
        self.status, self.error = HTTPStatus(status), error

    @property
    def document(self) -> Json:
        """The content of the reply."""
        found = {"title": self.status.phrase, "status": self.status.value, "detail": str(self)}
        return {**found, "error": self.error, "error_description": str(self)} if self.error else found


class Sent(BaseModel):
    """Base class of all objects that clients send. Unknown keys are ignored, as the specification allows."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    @classmethod
    def read(cls, content: object) -> Json:
        """Validate an object, and return it without its unknown keys. Raises Problem."""
        try:
            return cls.model_validate(content).model_dump(mode="json", exclude_none=True)
        except ValidationError as error:
            raise Problem(400, explain(error, cls, content)) from None


class Point(Sent):
    """A point of a curve."""

    x: float
    y: float


class ValuesMap(Sent):
    """A list of values, and their type, such as USAGE."""

    type: Text
    values: list[bool | int | float | str | Point]

    @model_validator(mode="after")
    def _check_usage(self) -> Self:
        if self.type == USAGE and not (self.values and all(type(value) in (int, float) for value in self.values)):
            raise ValueError(f"{USAGE} needs numbers; give the energy in kWh")
        return self


class Period(Sent):
    """The time of one interval, or of all intervals of a report."""

    start: datetime | None = None
    duration: Duration | None = None
    randomizeStart: Duration | None = None


class ReportInterval(Sent):
    """The values of one interval."""

    id: int
    intervalPeriod: Period | None = None
    payloads: list[ValuesMap]


class ReportData(Sent):
    """What a report says about one resource."""

    resourceName: Text
    intervalPeriod: Period | None = None
    intervals: Annotated[list[ReportInterval], Field(min_length=1)]


class PayloadDescriptor(Sent):
    """Describes one type of value in a report, for example its unit and accuracy."""

    payloadType: Text
    readingType: str | None = None
    units: str | None = None
    accuracy: float | None = None
    confidence: int | None = None
    objectType: str = REPORT_DESCRIPTOR

    @field_validator("objectType", mode="before")
    @classmethod
    def _only_type(cls, given: object) -> str:
        """OpenADR 3.0 lets clients send any text here, but 3.1 demands this one in replies."""
        return REPORT_DESCRIPTOR


class Report(Sent):
    """A report on an event."""

    eventID: Text
    clientName: Text
    reportName: str | None = None
    payloadDescriptors: list[PayloadDescriptor] | None = None
    resources: Annotated[list[ReportData], Field(min_length=1)]


class Ven(Sent):
    """A virtual end node (VEN): a client's device or software that talks to this server."""

    venName: Text
    attributes: list[ValuesMap] | None = None


class Resource(Sent):
    """A device that a VEN controls."""

    resourceName: Text
    venID: Text
    attributes: list[ValuesMap] | None = None
