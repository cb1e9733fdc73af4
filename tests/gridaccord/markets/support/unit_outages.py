"""A city whose plant can fail."""

import json

import pytest

from tests.gridaccord.markets.support.secured_cases import LINES
from tests.gridaccord.support import gridaccord

RIGID = {"devices": {"flexible_share": 0}}
STAGES = [{}, {"commitment": True}, {"day_ahead": True}]
CITY = {
    "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,500",
    "branches": LINES + "line,north,south,0,0.1,300,360",
    "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,900,3\ncoal,south,0,200,\ngas,south,0,400,1",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ncoal,0,20\ngas,0,60",
}
"""If coal fails, three quarters of its power come over the line: hydro + 0.75 coal <= 360.

A MW of that limit saves 50 with hydro, and 40 / 0.75 with coal. So coal makes 200 MW, hydro 210 and gas 90. The
shadow price is 50, and coal gets 60 - 0.75 * 50 = 22.5. The rent is 50 * 360.
"""
LIMIT = "branch line after the outage of unit-coal"


def cleared(case, security, *words):
    ran = gridaccord("clear", case, "--security", security, "--prices", "--check", "--json", *words)
    assert ran.code == 0, ran.err
    found = json.loads(ran.out)
    assert found["objective"] == pytest.approx(found["central"]["objective"])
    return found
