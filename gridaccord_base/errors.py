"""The base class of GridAccord's errors, and the error for unusable settings."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any


class GridAccordError(Exception):
    """Input was refused, or a check failed. The message names the cause and, if there is one, the remedy."""

    result: Any = None
    """If a simulation fails after its first interval: the `StudyResult` of the intervals before."""

    def __reduce__(self) -> tuple[Any, ...]:
        """Let the error travel between processes, whatever parameters its class has."""
        return _rebuilt, (type(self), self.args), vars(self)


def _rebuilt(kind: type[GridAccordError], arguments: tuple[object, ...]) -> GridAccordError:
    error = kind.__new__(kind)
    error.args = arguments
    return error


class ServiceError(GridAccordError, RuntimeError):
    """Base class: a problem with a node, with settings, or with a call."""


class ConfigurationError(ServiceError):
    """Settings or a folder that cannot be used."""


@contextmanager
def refused_at(place: object, *kinds: type[Exception]) -> Iterator[None]:
    """Turn errors of these kinds into a ConfigurationError that begins with their place."""
    try:
        yield
    except kinds as error:
        raise ConfigurationError(f"{place}: {error}") from None
