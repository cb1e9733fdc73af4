"""Commit units with PyPSA and HiGHS: commit_with_pypsa.py FOLDER GAP MOST_CPU_SECONDS. See `large_commitment`."""

import json
import signal
import sys
import time
from pathlib import Path

import pypsa


def main(folder: Path, gap: float, most_s: float) -> None:
    network = pypsa.Network(folder / "grid.nc")
    network.remove("Generator", network.generators.index)
    for name, attributes in json.loads((folder / "generators.json").read_text()).items():
        network.add("Generator", name, **attributes)
    started_s = time.process_time()
    # The time limit of HiGHS follows the wall clock. This timer counts CPU time, and ends the process.
    signal.setitimer(signal.ITIMER_PROF, most_s)
    options = {"threads": 1, "mip_rel_gap": gap}
    status, condition = network.optimize(
        solver_name="highs", solver_options=options, io_api="direct", log_to_console=True
    )
    if status != "ok":
        sys.exit(f"PyPSA ended as {condition}")
    bound = network.model.solver_model.getInfo().mip_dual_bound
    figures = {"cost": network.objective, "bound": bound, "cpu_s": time.process_time() - started_s}
    (folder / "figures.json").write_text(json.dumps(figures))


if __name__ == "__main__":
    main(Path(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3]))
