"""The keys that commands print with `--json`.

To record a release, run this file with that release's Python in its unpacked data: `python json_keys.py FILE`.
"""

import json
import sys
from pathlib import Path

from typer.testing import CliRunner

from gridaccord.cli import app

COMMANDS = (
    "validate inputs/grid",
    "clear inputs/grid --check --prices",
    "couple inputs/grid",
    "simulate-faults --seeds 1",
    "audit run/consortium/alpha/chains/hub",
    "report run",
    "bills run/consortium/alpha",
    "origin run/consortium/bravo",
    "trace run unit-coal 2024-03-01T07:00Z",
)


def keys(value, path=""):
    """Return the paths of all keys in a JSON value."""
    if isinstance(value, list):
        return {found for item in value for found in keys(item, f"{path}[]")}
    if isinstance(value, dict) and path != ".code":  # The keys in `code` are hashes of the sources.
        return {found for key, item in value.items() for found in (f"{path}.{key}", *keys(item, f"{path}.{key}"))}
    return set()


def printed_keys(command):
    """Return the keys that a command prints, or none if it fails."""
    words = command.replace("simulate ", "simulate-faults ").split()  # Archives up to 0.9.0 spell it so.
    ran = CliRunner().invoke(app, [*words, "--json"], catch_exceptions=False)
    return set() if ran.exit_code else keys(json.loads(ran.stdout))


if __name__ == "__main__":
    recorded = {command: sorted(found) for command in COMMANDS if (found := printed_keys(command))}
    Path(sys.argv[1]).write_text(json.dumps(recorded, indent=1), encoding="utf-8")
