"""Starts a consortium of three utilities on this machine: `python examples/unattended`.

physics   the power that flows, whatever the computers do
sunspec   the registers of the simulated devices
files     the settings and forecasts of the operators
starting  serves the devices, and runs the nodes and gateways
"""

import sys
from importlib import import_module
from pathlib import Path

if __name__ == "__main__":
    # Python runs a folder as a script, but its files import each other as a package.
    example = Path(__file__).resolve().parent
    sys.path[0] = str(example.parent)
    try:
        starting = import_module(f"{example.name}.starting")
    except ModuleNotFoundError as error:
        sys.exit(f"this example needs the library {error.name}; install GridAccord with its extra `gateway`")
    starting.main()
