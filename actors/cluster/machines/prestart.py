"""Lets a new Ray cluster start its workers, and import their code, while the driver does something else."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from ray._private import services

_COUNTS = ("--num_prestart_python_workers", "--maximum_startup_concurrency")


@contextmanager
def prestarted_workers(count: int, modules: Sequence[str]) -> Iterator[None]:
    """Make a Ray node that starts within a `with` block keep `count` workers ready, with these modules imported.

    Ray has no public setting for this: it starts one worker for each CPU, and gives no actor to a worker that has run a
    task. If a version of Ray ignores these settings, actors start as usual.
    """
    start_process = services.start_ray_process
    settings = {
        "RAY_preload_python_modules": ",".join(modules),
        "RAY_num_workers_soft_limit": str(count),
        "RAY_prestart_worker_first_driver": "0",  # Otherwise `ray.init` waits for the workers.
        "OMP_NUM_THREADS": os.environ.get("OMP_NUM_THREADS", "1"),  # Ray would set it only after the imports.
    }

    def start(command: Sequence[str], *arguments: Any, **options: Any) -> Any:
        flags = [word.partition("=")[0] for word in command]
        if _COUNTS[0] in flags:
            command = [
                f"{flag}={count}" if flag in _COUNTS else word for flag, word in zip(flags, command, strict=True)
            ]
            options["env_updates"] = {**(options.get("env_updates") or {}), **settings}
        return start_process([*command], *arguments, **options)

    with patch.object(services, "start_ray_process", start):
        yield
