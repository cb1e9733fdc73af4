"""Solve the network that `benchmarks.studies` wrote with PyPSA and HiGHS.

    python benchmarks/peers/with_pypsa.py NETWORK.nc PRICES.npz HOURS_AT_ONCE [TANGENTS]

No constraint links the hours, so they are solved in parts. A whole year at once would need too much memory.
"""

from __future__ import annotations

import logging
import sys
import time
from importlib.metadata import version

import numpy as np
import pypsa


def prices_of(path: str, hours_at_once: int, tangents: int = 0) -> np.ndarray:
    """Return the LMP of each hour and bus. With `tangents`, the lines have losses."""
    network = pypsa.Network(path)
    for first in range(0, len(network.snapshots), hours_at_once):
        status = network.optimize(
            list(network.snapshots[first : first + hours_at_once]),
            solver_name="highs",
            solver_options={"threads": 1, "output_flag": False},
            transmission_losses={"mode": "tangents", "segments": tangents} if tangents else False,
            io_api="direct",
            include_objective_constant=False,
        )
        if status[0] != "ok":
            sys.exit(f"PyPSA ended with {status}")
    return np.asarray(network.buses_t.marginal_price[network.buses.index])


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    pypsa.options.general.allow_network_requests = False
    started_s = time.process_time()
    prices = prices_of(sys.argv[1], *map(int, sys.argv[3:]))
    np.savez(sys.argv[2], prices=prices, cpu_s=time.process_time() - started_s, version=version("pypsa"))
