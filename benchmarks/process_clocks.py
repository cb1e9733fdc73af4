"""CPU seconds by thread and peak memory of a process and all its descendants, from Linux's /proc.

No code runs inside the measured processes.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

_PROC = Path("/proc")
HAS_PROC = (_PROC / "self" / "task").is_dir()
_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_PARENT, _USER, _SYSTEM = 1, 11, 12
"""Positions in /proc/PID/stat after the process's name: its parent, and its CPU times in ticks."""


class Role(StrEnum):
    """The role of a process in a run."""

    VALIDATORS = "validators"
    GATEWAY = "gateway"
    FLEET = "fleet"
    AUDIT = "audit"
    RUNNER = "runner"
    RAY = "ray"
    """All processes of Ray except the actors."""


_ACTORS = (
    (("ray::ValidatorHost", "ray::validators-"), Role.VALIDATORS),
    (("ray::RegionActor",), Role.GATEWAY),
    (("ray::DeviceFleet",), Role.FLEET),
)
"""How the process titles of actors begin. Ray uses the class, and during a call the actor's name if it has one."""


@dataclass(frozen=True, slots=True)
class Thread:
    """A thread of a process with a role. `name` comes from the system and may change."""

    process: int
    thread: int
    role: Role = field(compare=False)
    name: str = field(compare=False)


Clocks = dict[Thread, float]
"""CPU seconds of each thread since it started."""


def clocks(root: int) -> Clocks:
    """Return the CPU seconds of all threads of a process and its descendants. Raises RuntimeError without /proc."""
    if not HAS_PROC:
        raise RuntimeError("CPU seconds by thread need /proc, which this system does not have; measure on Linux")
    found: Clocks = {}
    for process, role in processes(root).items():
        for task in _listed(_PROC / str(process) / "task"):
            with suppress(OSError):
                name, fields = _stat(task)
                seconds = (int(fields[_USER]) + int(fields[_SYSTEM])) / _TICKS_PER_S
                found[Thread(process, int(task.name), role, name)] = seconds
    return found


def process_cpu_s(process: int) -> float:
    """Return the CPU seconds of a process with all threads that it has ever had, or 0 if it has ended."""
    with suppress(OSError):
        fields = _stat(_PROC / str(process))[1]
        return (int(fields[_USER]) + int(fields[_SYSTEM])) / _TICKS_PER_S
    return 0.0


def cpu_difference(before: Clocks, after: Clocks) -> Clocks:
    """Return the CPU seconds between two samples. Threads that have ended in between do not count."""
    return {thread: seconds - before.get(thread, 0.0) for thread, seconds in after.items()}


def processes(root: int) -> dict[int, Role]:
    """Return a process and all its descendants, with their roles."""
    children: dict[int, list[int]] = {}
    for process in _listed(_PROC):
        if process.name.isdecimal():
            with suppress(OSError):
                children.setdefault(int(_stat(process)[1][_PARENT]), []).append(int(process.name))
    found, waiting = {root: Role.RUNNER}, [root]
    while waiting:
        for child in children.get(waiting.pop(), []):
            found[child] = role_of(_title(child))
            waiting.append(child)
    return found


def peak_mb(process: int) -> float:
    """Return the largest resident set of a process, or 0 if the process has ended."""
    return _status_mb(process, "VmHWM:")


def private_mb(process: int) -> float:
    """Return the resident memory of a process now, without libraries and other files, or 0 if it has ended."""
    return _status_mb(process, "RssAnon:")


def proportional_mb(process: int) -> float:
    """Return the resident memory of a process now, with its share of shared pages, or 0 if it has ended."""
    return _status_mb(process, "Pss:", "smaps_rollup")


def _status_mb(process: int, field: str, file: str = "status") -> float:
    with suppress(OSError):
        for line in (_PROC / str(process) / file).read_text(encoding="utf-8").splitlines():
            if line.startswith(field):
                return int(line.split()[1]) * 1024 / 1e6
    return 0.0


def role_of(title: str) -> Role:
    """Return the role of a process below the runner, by its title."""
    if ".audit_worker" in title:
        return Role.AUDIT
    return next((role for heads, role in _ACTORS if title.startswith(heads)), Role.RAY)


def _title(process: int) -> str:
    with suppress(OSError):
        return (_PROC / str(process) / "cmdline").read_bytes().decode(errors="replace")
    return ""


def _stat(folder: Path) -> tuple[str, list[str]]:
    """Return the name, which may contain any character, and the fields after it."""
    head, _, tail = (folder / "stat").read_text(encoding="utf-8", errors="replace").rpartition(")")
    return head.partition("(")[2], tail.split()


def _listed(folder: Path) -> Iterator[Path]:
    with suppress(OSError):
        yield from list(folder.iterdir())
