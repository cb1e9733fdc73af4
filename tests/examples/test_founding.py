"""The guide to the founding gives the right amounts, with few commands and three files of each member."""

from __future__ import annotations

import json
import re
from itertools import takewhile
from pathlib import Path

import pytest

from tests.docs.pages import blocks, walk
from tests.examples.support import proves, text_of
from tests.examples.surprises import surprises_in, unannounced
from tests.gridaccord.support import gridaccord
from tests.support.installed import Installed

GUIDE = "guides/founding"
WALK = [GUIDE]
OF_GATEWAYS = {"meter not read|no reading came from|offers (not opened|refused)|refused the offers": "may miss a gate"}
POWERS_MW = {
    "alpha": {"load-lake": -80, "load-mill": -120, "unit-steam": 280, "unit-turbine": 0},
    "beta": {"load-ridge": -60, "load-town": -160, "unit-breeze": 140, "unit-diesel": 0},
}
"""Wind and steam cover the 420 MW. The tie-lines carry 31.6 of 70 MW and 48.4 of 50, so steam sets one price."""


@pytest.fixture(scope="module")
def walked(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, installed: Installed) -> Path:
    """Follow the guide. The nodes raise alerts until offers arrive, so only the gateways' logs are judged."""
    folder = tmp_path_factory.mktemp("reader")
    walk(WALK, folder, installed, rewrite=request.config.getoption("--rewrite"))
    return folder


def test_a_member_needs_six_commands_and_three_files_and_four_commands_for_its_mirror() -> None:
    steps = blocks(GUIDE)
    lines = [line for step in steps if step.runs for line in step.text.splitlines() if "beta" in line]
    commands = [command for line in lines for command in re.findall(r"gridaccord (member keys|\w+)", line)]
    for_mirror = ["status", "backup", "restore", "serve"]
    assert commands == ["member keys", "prepare", "assemble", "serve", *for_mirror, "gateway", "bills"]
    files = {file for line in lines for file in re.findall(r"\S+\.yaml", line) if not file.startswith("alpha/")}
    assert files == {"terms.yaml", "valley.yaml", "beta/gateway-valley.yaml"}


@pytest.mark.slow
@pytest.mark.processes
@proves("consortium/devices.py")
def test_each_owner_is_paid_for_its_metered_energy(walked: Path, tmp_path: Path) -> None:
    shown = re.search(r"(\S+) +valley +load-town .* 22\.00 +-1\.333 +-29", (walked / "bills.txt").read_text())
    for owner, powers_mw in POWERS_MW.items():
        rows = json.loads(gridaccord("bills", walked / owner, "--last", "1000", "--json").out)
        rows = [row for row in rows if row["interval"].startswith(shown[1])]
        assert {row["resource"]: row["paid"] for row in rows} == pytest.approx(
            {name: 22 * power_mw * 30 / 3600 for name, power_mw in powers_mw.items()}, abs=1e-4
        )
        assert not any(row["owed"] or row["suspended"] for row in rows)

    for owner in POWERS_MW:
        assert '"serving"' in (walked / f"{owner}-mirror.log").read_text()
        assert (walked / owner / "mirror.json").exists()

    excerpt = next(step.text for step in blocks(GUIDE) if "FILL_IN" in step.text)
    assert excerpt.splitlines()[0] == "load-town:"
    draft = (walked / "beta" / "gateway-valley.yaml.old").read_text()
    assert "".join(f"  {line}\n" for line in excerpt.splitlines()[:4]) in draft
    assert "".join(f"  {line}\n" for line in excerpt.splitlines()[4:]) in draft

    billed_s = (walked / "bills.txt").stat().st_mtime
    for log in ("coast-gateway.log", "valley-gateway.log"):
        lines = (walked / log).read_text().splitlines(keepends=True)
        early = takewhile(lambda line: not line.startswith("{") or json.loads(line)["time"] < billed_s, lines)
        (tmp_path / log).write_text("".join(early))
    assert unannounced(surprises_in(tmp_path), OF_GATEWAYS, text_of(GUIDE)) == []
