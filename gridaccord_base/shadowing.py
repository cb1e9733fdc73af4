"""Notices a user's file that Python would import in place of one of GridAccord's packages."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path

from gridaccord_base.errors import GridAccordError
from gridaccord_base.release import PACKAGES, ROOT


class ShadowedPackage(GridAccordError, ImportError):
    """A module of the user has the name of a package of GridAccord."""


def check_packages() -> None:
    """Raise ShadowedPackage if a package is hidden. The command `gridaccord` ends with one line instead."""
    for name in PACKAGES:
        loaded = sys.modules.get(name)
        origin = getattr(loaded, "__file__", None) if loaded else getattr(find_spec(name), "origin", None)
        if origin and Path(origin).resolve() != (ROOT / name / "__init__.py").resolve():
            problem = f"{origin} hides GridAccord's own package `{name}`; rename it, or move it off Python's path"
            # Python imports the package `gridaccord` before any command can catch an error.
            if Path(*sys.argv[:1]).stem == "gridaccord" or _is_run_as_module():
                sys.exit(f"error: {problem}")
            raise ShadowedPackage(problem)


def _is_run_as_module() -> bool:
    """While `python -m` imports the packages of its module, the program's name is `-m`."""
    return sys.argv[:1] == ["-m"] and bool({"gridaccord", "gridaccord.cli"} & {*sys.orig_argv})
