"""Puts the facts that a run's verification takes from its folder under the hub's ledger.

The file `run.json` in the hub's folder has the intervals, the excuses that follow from the faults, and digests of the
run's other files. The hub's validators bind it as they start. It is no part of genesis, because a chain's id decides
the order of its leaders, and that order must not depend on the paths in a stored case.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.file_digests import bound_digests
from coordinator.ledger.storage.files import replace_file
from coordinator.market.tree.layout import TOP
from coordinator.node.setup.bound_files import FileChanged, checked_files, file_digest
from coordinator.node.setup.home import RUN_FACTS
from coordinator.runtime import runtime
from gridaccord.audit.run_ledgers import ChainFile, open_view
from gridaccord.runs.committees import Committees
from gridaccord.runs.partitions import cut_off_in, killed_feeders_in, silent_in
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.faults import Fault, FaultKind
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

_FORMAT = Format("run-facts", 2)
"""Format 1 lacks `true_meters_s`."""
_SALT = "files.salt"
"""The key of the digests. No node has it, so no region can test a guess about the case."""
_MANIFEST = "manifest.json"
_STORES = "stores.json"
_FILES = ("case.npz", "market.json", _STORES, _MANIFEST)
FAULTS_OF_READINGS = (FaultKind.LATE_READINGS, FaultKind.LYING_METERS)


@dataclass(frozen=True, slots=True)
class RunFacts:
    """What a run has set out to do."""

    starts_s: Sequence[int]
    excused: Sequence[Sequence[str]]
    """For each interval, the regions that a fault keeps from the hub, or from their parents."""
    lacks_readings: bool
    digests: dict[str, str]
    unchecked: Sequence[str] = ()
    """The files that could not be compared with their digests."""
    true_meters_s: Sequence[int] = ()
    """The starts of the intervals whose bills no fault falsifies. Their energy must add up."""


def store_facts(folder: RunFolder, scenario: Scenario, committees: Committees, intervals: Sequence[Interval]) -> None:
    """Write the facts of a new run for each node that has the top hub."""
    faults = scenario.faults
    excused = [
        sorted(cut_off_in(committees, faults, at) | silent_in(faults, at) | killed_feeders_in(committees, faults, at))
        for at in range(len(intervals))
    ]
    replace_file(folder.path / _SALT, runtime().random.randbytes(32))
    lacks_readings = any(fault.kind in FAULTS_OF_READINGS for fault in faults)
    starts_s = [interval.start_s for interval in intervals]
    true_s = [start_s for at, start_s in enumerate(starts_s) if not any(_falsifies(fault, at) for fault in faults)]
    facts = RunFacts(starts_s, excused, lacks_readings, _digests(folder), true_meters_s=true_s)
    for hub in folder.consortium.glob(f"*/chains/{TOP}"):
        replace_file(hub / RUN_FACTS, json_text(_FORMAT.stamped(asdict(facts))).encode())


def _falsifies(fault: Fault, number: int) -> bool:
    """Return whether a fault may put a wrong energy into the bills of an interval."""
    if fault.kind is FaultKind.FALSE_BILLS:
        return number >= fault.interval
    if fault.kind is FaultKind.LYING_METERS:
        # The first true reading spreads its energy evenly over the gap and its own interval.
        return fault.lasts(number) or fault.lasts(number - 1)
    return fault.kind is FaultKind.SLOW_METERS and fault.lasts(number)


def _digests(folder: RunFolder) -> dict[str, str]:
    """Return the digests of those files that the folder has."""
    if not (folder.path / _SALT).is_file():
        return {}
    salt = (folder.path / _SALT).read_bytes()
    contents = {name: _fixed_content(folder, name) for name in _FILES if (folder.path / name).is_file()}
    return {name: file_digest(name, data, salt).hex() for name, data in contents.items() if data is not None}


def _fixed_content(folder: RunFolder, name: str) -> bytes | None:
    """Return the part of a file that stays as the run goes on. The manifest stands for the scenario, by its hash."""
    if name == _MANIFEST:
        config_hash = folder.manifest().get("config_hash")
        return None if config_hash is None else json_text(config_hash).encode()
    data = (folder.path / name).read_bytes()
    if name == _STORES and folder.stores():
        # Each day adds targets. They only tell when a store spills, which it may do at any time.
        return json_text([store | {"targets": []} for store in json.loads(data)]).encode()
    return data


def checked_facts(folder: RunFolder, file: Path) -> RunFacts:
    """Return the facts in a file. Raises ConfigurationError if a file of the run has changed since."""
    facts = RunFacts(**_FORMAT.read_json(file))
    digests = _digests(folder)
    for name, digest in facts.digests.items():
        if digests.get(name, digest) != digest:
            raise FileChanged.at(folder.path / name, f"restore it and {_SALT}, or begin a new run")
    return replace(facts, unchecked=[name for name in facts.digests if name not in digests])


def bound_facts(folder: RunFolder, hub: ChainFile) -> RunFacts | None:
    """Return the checked facts of a run, or None if the hub binds none. Raises ConfigurationError."""
    with open_view(hub.path) as view:
        digests = bound_digests(view)
    if RUN_FACTS not in digests:
        return None
    file = hub.path.with_name(RUN_FACTS)
    if RUN_FACTS not in checked_files(file.parent, digests):
        raise ConfigurationError(f"{file}: is missing, although the ledger binds it; copy it from another node")
    return checked_facts(folder, file)
