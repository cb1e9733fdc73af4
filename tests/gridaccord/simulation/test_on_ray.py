"""The README's strategy gives the same nodal results in memory and on a Ray cluster with validators and meters."""

import json
import subprocess
import sys

import pytest

from tests.actors.cluster.ray_nodes import environment, ray_nodes
from tests.docs.pages import blocks

pytestmark = pytest.mark.slow

COMPARISON = """
import json
nodal, honest = study.simulate({"101_STEAM_3": Markup()}), study.simulate()
print(json.dumps({
    "verified": run.verified,
    "shapes": [run.prices.shape, nodal.prices.shape],
    "price_error": (run.prices - nodal.prices).abs().max(skipna=False).max(skipna=False),
    "power_error": (run.dispatch - nodal.dispatch)["101_STEAM_3"].abs().max(skipna=False),
    "effect": (run.dispatch - honest.dispatch)["101_STEAM_3"].abs().max(),
    "costs": [run.totals["production_cost_eur"], nodal.totals["production_cost"]],
}))
"""


@pytest.mark.processes
def test_the_example_has_equal_results_in_memory_and_on_ray(tmp_path):
    (example,) = (block for block in blocks("README") if block.language == "python")
    # The strategy changes the first hour already. A few meters are enough for their bills.
    smaller = 'hours=2, devices={"meters": 210, "flexible_share": 0}, market={"step_s": 300}'
    (tmp_path / "study.py").write_text(example.text.replace("hours=24", smaller) + COMPARISON)
    with ray_nodes() as nodes:
        nodes.add()
        variables = environment() | {"RAY_ADDRESS": nodes.address, "MPLBACKEND": "agg"}
        shown = subprocess.check_output([sys.executable, "study.py"], cwd=tmp_path, env=variables, timeout=1700)
    found = json.loads(shown.splitlines()[-1])
    assert found["verified"]
    assert found["shapes"] == [[2, 73]] * 2
    assert found["price_error"] < 1e-5
    assert found["power_error"] < 1e-4 < 1 < found["effect"]
    assert found["costs"][0] == pytest.approx(found["costs"][1], rel=1e-8)
