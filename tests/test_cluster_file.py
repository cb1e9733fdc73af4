"""Ray's cluster launcher accepts cluster.yaml, both as it is and with the commented variant for a cloud."""

from __future__ import annotations

import re
import subprocess
from io import BytesIO
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest
import yaml

from actors.cluster.sources import source_archive
from tests.support.programs import program

CLUSTER = Path(__file__).parents[1] / "cluster.yaml"


def launched(config: dict[str, Any]) -> dict[str, Any]:
    """Return the configuration after the launcher has prepared and checked it. Raises the launcher's errors."""
    from ray.autoscaler._private.util import prepare_config, validate_config

    prepared: dict[str, Any] = prepare_config(config)
    validate_config(prepared)
    return prepared


def test_the_launcher_accepts_it_for_existing_machines() -> None:
    given = yaml.safe_load(CLUSTER.read_text(encoding="utf-8"))
    prepared = launched(given)
    assert prepared["provider"]["type"] == "local"
    (kind,) = prepared["available_node_types"].values()
    assert kind["min_workers"] == len(given["provider"]["worker_ips"])


def test_the_launcher_accepts_the_commented_variant_for_a_cloud() -> None:
    text = CLUSTER.read_text(encoding="utf-8")
    _, _, comment = text.partition("# In a cloud")
    lines = [line.removeprefix("#").removeprefix(" ") for line in comment.splitlines()]
    start = next(place for place, line in enumerate(lines) if line.startswith("provider:"))
    cloud = yaml.safe_load("\n".join(lines[start:]))
    given = {key: value for key, value in yaml.safe_load(text).items() if key != "min_workers"}
    prepared = launched({**given, **cloud})
    assert prepared["head_node_type"] == "head"
    assert prepared["available_node_types"]["worker"]["min_workers"] == 3


def test_the_launcher_refuses_unknown_keys() -> None:
    given = yaml.safe_load(CLUSTER.read_text(encoding="utf-8"))
    with pytest.raises(Exception, match="workers_least"):
        launched({**given, "workers_least": 3})


@pytest.mark.slow
def test_rsync_copies_every_module_and_the_examples_but_no_environment(tmp_path: Path) -> None:
    excluded = [f"--exclude={one}" for one in yaml.safe_load(CLUSTER.read_text(encoding="utf-8"))["rsync_exclude"]]
    command = [program("rsync"), "-a", "--dry-run", "--out-format=%n", *excluded, f"{CLUSTER.parent}/", tmp_path]
    copied = set(subprocess.check_output(command, text=True).splitlines())
    assert {*ZipFile(BytesIO(source_archive())).namelist(), "examples/five_buses/day.yaml"} <= copied
    assert ".venv/" not in copied


def test_it_has_only_addresses_for_documentation() -> None:
    assert set(re.findall(r"\d+\.\d+\.\d+\.(?=\d)", CLUSTER.read_text(encoding="utf-8"))) == {"192.0.2.", "127.0.0."}
