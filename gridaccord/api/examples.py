"""The examples that come with the package. A copy has the paths that the manual uses."""

from __future__ import annotations

from dataclasses import dataclass
from os import PathLike
from pathlib import Path
from shutil import copyfile

from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion

FOLDER = "examples"


@dataclass(frozen=True, slots=True)
class Example:
    """An example's subject, and the command to begin with: `gridaccord COMMAND FILE OPTIONS`.

    `needs` names the examples whose files it uses. An example without a command is a program: `python FILE`.
    """

    subject: str
    command: str
    file: str
    options: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()


EXAMPLES = {
    "five_buses": Example("a first market: two areas, six hours", "run", "day.yaml"),
    "rts_gmlc": Example("the RTS-GMLC test system: three areas, 73 buses, 3,000 meters", "run", "day.yaml"),
    "tie_line": Example("the worth of a second tie-line: two regions, four weeks", "study", "base.yaml"),
    "expansion": Example(
        "how much to build: wind, a link, a battery and gas, in two weather years", "study", "plan.yaml"
    ),
    "carriers": Example("electricity, heat and gas", "run", "day.yaml"),
    "five_carriers": Example("a week of electricity, gas, heat, cold and water", "couple", "summer"),
    "community": Example("200 households, an energy community and contracts", "run", "day.yaml"),
    "village": Example("solar roofs under a larger grid, with voltages inside their limits", "run", "noon.yaml"),
    "street": Example("invoices for households, from their meter files", "invoice", ".", ("--month", "2025-06")),
    "wind": Example("a wrong forecast: day-ahead prices, reserve and real time", "run", "morning.yaml"),
    "strategies": Example("units that learn to bid", "run", "market.yaml"),
    "flexibility": Example("batteries, vehicles and heat pumps", "run", "week.yaml", needs=("strategies",)),
    "notebooks": Example("notebooks on storage and bids", "sweep", "../rts_gmlc/sweep.yaml", needs=("rts_gmlc",)),
    "consortium": Example(
        "nodes of five organizations", "init", "consortium.yaml", ("-o", "northern"), ("five_buses",)
    ),
    "gateway": Example("real meters and an inverter", "init", "consortium.yaml", ("-o", "quick"), ("five_buses",)),
    "county": Example("a utility that a community joins", "init", "utility.yaml", ("-o", "county"), ("consortium",)),
    "unattended": Example("three utilities whose nodes, gateways and devices run by the clock", "", "."),
}


def example_folder(name: str) -> Path:
    """Return the folder of an example inside the installed package, or in the checkout."""
    if name not in EXAMPLES:
        raise ConfigurationError(f"there is no example {name}{suggestion(name, EXAMPLES)}")
    package = Path(__file__).parents[1]
    return (package if (package / FOLDER).is_dir() else package.parent) / FOLDER / name


def copy_example(name: str, output: str | PathLike[str] = FOLDER) -> list[Path]:
    """Copy an example to `output/name`, and the examples that it needs beside it.

    Existing files stay as they are. Return those of them that differ from the example.
    """
    changed = []
    for folder in (example_folder(name), *map(example_folder, EXAMPLES[name].needs)):
        for file in sorted(folder.rglob("*")):
            if file.is_dir() or "__pycache__" in file.parts:
                continue
            copy = Path(output) / file.relative_to(folder.parent)
            if not copy.exists():
                copy.parent.mkdir(parents=True, exist_ok=True)
                copyfile(file, copy)
            elif copy.read_bytes() != file.read_bytes():
                changed.append(copy)
    return changed
