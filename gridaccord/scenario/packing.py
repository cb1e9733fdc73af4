"""Turns the values of a Python program into those of a scenario: plain numbers, and classes as source code.

A class from a script or a notebook has no module that other processes could import. `packed` therefore writes a module
that holds a copy of it. Like any strategy's code, this module travels inside the scenario.
"""

from __future__ import annotations

import base64
import inspect
import io
import sys
import sysconfig
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import date
from functools import partial
from os import PathLike, fspath
from pathlib import Path
from typing import Any

import cloudpickle
from pydantic import BaseModel

from actors.fleet.strategies import PACKED
from gridaccord_base.text import suggestion

_MAIN = "__main__"
_OURS = ("actors", "gridaccord")
_SOURCE = """import base64, pickle, sys
if sys.version_info[:2] != ({major}, {minor}):
    raise RuntimeError("this copy of {name} was made with Python {major}.{minor}; use that version")
{name} = pickle.loads(base64.b64decode("{content}"))
"""


def plain(value: Any) -> Any:
    """Return a value with NumPy's and pandas' numbers and arrays, paths, dates and settings as JSON has them."""
    if isinstance(value, type):
        return value
    if isinstance(value, Mapping):
        return {key: item if key == "class" else plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple | range):
        return [plain(item) for item in value]
    if isinstance(value, BaseModel):
        return value.model_dump(mode="json")
    if isinstance(value, PathLike):
        return fspath(value)
    if isinstance(value, date):
        return value.isoformat()
    return plain(value.tolist()) if hasattr(value, "tolist") else value


def class_path(given: object) -> str:
    """Return `module:Class` for a class, or for an object of it."""
    kind = given if isinstance(given, type) else type(given)
    return f"{kind.__module__}:{kind.__name__}"


def packed(entry: Any) -> Any:
    """Return an entry of `strategies` or `own_stores` whose `class` any process can load. Raises ValueError.

    The given `class` may be a class, an object, or `__main__:Class`. Any other entry stays as it is.
    """
    given = entry.get("class") if isinstance(entry, Mapping) else None
    if isinstance(given, str) and given.startswith(f"{_MAIN}:") and entry.get("code") is None:
        given = _of_program(given.partition(":")[2])
    if given is None or isinstance(given, str | int | float | list | dict | date):
        return entry
    if not isinstance(given, type) and entry.get("parameters"):
        raise ValueError("an object takes no `parameters`; give its class instead")
    name, content = class_path(given).partition(":")[2], base64.b64encode(_pickled(given)).decode()
    code = _SOURCE.format(name=name, content=content, major=sys.version_info.major, minor=sys.version_info.minor)
    return {**entry, "class": f"{PACKED}:{name}", "code": code}


def _of_program(name: str) -> type:
    classes = {key: value for key, value in vars(sys.modules[_MAIN]).items() if isinstance(value, type)}
    if name not in classes:
        raise ValueError(f"the running program has no class {name}{suggestion(name, classes)}")
    return classes[name]


def _pickled(given: object) -> bytes:
    file = io.BytesIO()
    try:
        with _own_modules_copied(given):
            _RepeatablePickler(file).dump(given)
    except Exception as error:
        remedy = "open files and connections in its methods, when they are first needed"
        raise ValueError(f"{class_path(given)} cannot be sent to other processes ({error}); {remedy}") from None
    return file.getvalue()


def _defining_modules(given: object) -> set[str]:
    if isinstance(given, partial):
        return _defining_modules(given.func)
    if inspect.ismethod(given):
        return _defining_modules(given.__self__)
    if inspect.isfunction(given):
        return {given.__module__}
    return {kind.__module__ for kind in (given if isinstance(given, type) else type(given)).__mro__}


@contextmanager
def _own_modules_copied(given: object) -> Iterator[None]:
    """Include the code of a function, or of a class and its bases, if their modules are not installed.

    Other machines lack these modules, and a resumed sweep must notice that the code has changed.
    """
    installed = [sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")]
    names = _defining_modules(given) - {_MAIN} - cloudpickle.list_registry_pickle_by_value()
    modules = [
        module
        for name in names
        if name.partition(".")[0] not in _OURS
        and (module := sys.modules.get(name))
        and (file := getattr(module, "__file__", None))
        and not any(map(Path(file).is_relative_to, installed))
    ]
    for module in modules:
        cloudpickle.register_pickle_by_value(module)
    try:
        yield
    finally:
        for module in modules:
            cloudpickle.unregister_pickle_by_value(module)


class _RepeatablePickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Leaves out the random id that cloudpickle gives each class, so that a resumed sweep recognizes the class."""

    def reducer_override(self, value: object) -> Any:
        reduced = super().reducer_override(value)
        if reduced is not NotImplemented and reduced[0].__name__ == "_make_skeleton_class":
            *definition, _, extra = reduced[1]
            return (reduced[0], (*definition, None, extra), *reduced[2:])
        return reduced
