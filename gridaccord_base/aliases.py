"""Makes the import paths of earlier releases work, as the table in `moved` lists them.

An old path gives the same module object as the new one, so patches, pickles and `isinstance` work across both. Nothing
is imported before a program asks for it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from operator import attrgetter
from types import CodeType, ModuleType

from gridaccord_base.moved import MEMBERS, MODULES, NAMES, PARAMETERS

_WITH_OLD_NAMES = {*NAMES, *MEMBERS, *PARAMETERS}


def install() -> None:
    """Let Python find the old paths. A second call changes nothing."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


def current_path(module: str) -> str:
    """Return today's name of a module."""
    if module in MODULES:
        return MODULES[module]
    package, _, name = module.rpartition(".")
    if not package:
        return module
    path = f"{current_path(package)}.{name}"
    return MODULES.get(path, path)


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        current = current_path(name)
        if current != name:
            found = find_spec(current)
            return found and ModuleSpec(name, _OldModule(current, str(found.origin)), origin=found.origin)
        spec = PathFinder.find_spec(name, path) if name in _WITH_OLD_NAMES else None
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _WithOldNames(name, spec.loader.path)
        return spec


class _OldModule(SourceFileLoader):
    """Answers the import of an old path with the module `name`."""

    def exec_module(self, module: ModuleType) -> None:
        # An import returns the entry of sys.modules, even if the loader has replaced it.
        sys.modules[module.__name__] = import_module(self.name)

    def get_code(self, fullname: str) -> CodeType:
        """Return the code that `python -m` runs for the old path."""
        source = f"import runpy; runpy.run_module({self.name!r}, run_name='__main__', alter_sys=True)"
        return compile(source, f"<{fullname}>", "exec")


class _WithOldNames(SourceFileLoader):
    """Loads a module as usual, and lets it find the names that have left it."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        if self.name in NAMES:
            vars(module)["__getattr__"] = partial(_old_name, self.name)
        for path, new_name in MEMBERS.get(self.name, {}).items():
            setattr(*_place(module, path), _OldMember(new_name))
        for path, new_names in PARAMETERS.get(self.name, {}).items():
            place = _place(module, path)
            setattr(*place, _with_old_parameters(getattr(*place), new_names))


def _place(module: ModuleType, path: str) -> tuple[object, str]:
    *owners, name = path.split(".")
    return reduce(getattr, owners, module), name


class _OldMember:
    """Stands for a method or a field that has another name or place today."""

    def __init__(self, place: str) -> None:
        self._home, _, self._name = place.rpartition(":")

    def __get__(self, instance: object, owner: type) -> object:
        if not self._home:
            return getattr(owner, self._name, self) if instance is None else attrgetter(self._name)(instance)
        if instance is None:
            return self
        name, _, member = self._name.partition(".")
        taker = getattr(import_module(self._home), name)
        return getattr(taker(instance), member) if member else partial(taker, instance)


def _with_old_parameters(function: Callable[..., object], new_names: Mapping[str, str]) -> Callable[..., object]:
    @wraps(function)
    def call(*arguments: object, **named: object) -> object:
        return function(*arguments, **{new_names.get(name, name): value for name, value in named.items()})

    vars(call)["old_parameters"] = new_names
    return call


def _old_name(module: str, name: str) -> object:
    if name not in NAMES[module]:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    home, _, new_name = NAMES[module][name].partition(":")
    return attrgetter(new_name or name)(import_module(home))
