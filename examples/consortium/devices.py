"""Simulates the meters and units of gateway files whose connections are all CSV files.

    python devices.py alpha/gateway-coast.yaml beta/gateway-valley.yaml

Each unit follows its set point. The loads of a file take their `fixed_w` while one of its units runs. In the middle of
an interval, each meter already shows its register at the end, so that the amounts are exact.
"""

import sys
import time
from collections import Counter
from pathlib import Path

import yaml

INTERVAL_S = 30


def set_point_w(file: Path) -> int:
    """Return the power in the last row that the gateway has written, or 0 before the first."""
    rows = file.read_text(encoding="utf-8").splitlines()[1:] if file.exists() else []
    return int(rows[-1].split(",")[1]) if rows else 0


def powers_w(gateway_file: Path) -> dict[Path, int]:
    """Return the power that each meter counts now, by the meter's file."""
    folder = gateway_file.parent
    devices = yaml.safe_load(gateway_file.read_text(encoding="utf-8"))["devices"]
    controls = {name: device["control"] for name, device in devices.items() if "control" in device}
    units_w = {name: set_point_w(folder / control["csv"]["file"]) for name, control in controls.items()}
    counted_w = {}
    for name, device in devices.items():
        load_w = device["offer"].get("fixed_w", 0) if any(units_w.values()) else 0
        injection_w = units_w.get(name, load_w)
        for register, meter in device["meters"].items():
            counted_w[folder / meter["csv"]["file"]] = max(0, injection_w if register == "injected" else -injection_w)
    return counted_w


def main() -> None:
    energies_ws = Counter[Path]()
    while True:
        for gateway_file in sys.argv[1:]:
            for file, power_w in powers_w(Path(gateway_file)).items():
                energies_ws[file] += power_w * INTERVAL_S
                with file.open("a", encoding="utf-8") as stream:
                    heading = "" if stream.tell() else "register_wh\n"
                    stream.write(f"{heading}{energies_ws[file] // 3600}\n")
        time.sleep(INTERVAL_S - (time.time() - INTERVAL_S / 2) % INTERVAL_S)


if __name__ == "__main__":
    main()
