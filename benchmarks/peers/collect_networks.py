"""A plugin of pytest that saves each network which pandapower's own tests solve.

    NETWORKS=FOLDER PYTHONPATH=benchmarks/peers unshare -n pytest -p collect_networks pandapower/test/loadflow

The tests are in pandapower's repository. Each file has the results, and the options of its call as `user_pf_options`.
`tests/topology/imports/compare_with_pandapower.py` compares these results with ours. A network agrees if it is within
0.0001 pu, and 0.1 % of the largest flow. The manual has the tests of commit `cea23203`, without the two files for VSC.
"""

import json
import os
import re
from pathlib import Path
from typing import Any

import pandapower.run
from pandapower.io_utils import PPJSONEncoder

USUAL_OPTIONS = {
    "calculate_voltage_angles": True,
    "trafo_model": "t",
    "trafo3w_losses": "hv",
    "switch_rx_ratio": 2,
    **dict.fromkeys(("enforce_p_lims", "enforce_q_lims", "distributed_slack", "tdpf"), False),
    **dict.fromkeys(("consider_line_temperature", "neglect_open_switch_branches"), False),
}
solve = pandapower.run._powerflow
seen_results: set[str] = set()


def solve_and_save(net: Any, **arguments: Any) -> None:
    solve(net, **arguments)
    results = (net.res_bus.round(6) + 0.0).to_json()
    if results in seen_results:
        return
    seen_results.add(results)
    options = net._options
    saved = {key: value for key, value in net.items() if not key.startswith("_")}
    saved["user_pf_options"] = {key: options[key] for key, usual in USUAL_OPTIONS.items() if options[key] != usual}
    if not options["voltage_depend_loads"]:
        saved["user_pf_options"]["voltage_depend_loads"] = False
    # Each step of a controller is a network of its own. Empty tables would take most of the time.
    for key in {"controller", "std_types", *(key for key, table in saved.items() if getattr(table, "empty", False))}:
        del saved[key]
    test = re.findall(r"::(\w+)", os.environ.get("PYTEST_CURRENT_TEST", "::import"))[0]
    name = f"{len(seen_results):04}-{test}.{'ac' if options['ac'] else 'dc'}.json"
    Path(os.environ["NETWORKS"], name).write_text(json.dumps(saved, cls=PPJSONEncoder))


pandapower.run._powerflow = solve_and_save
