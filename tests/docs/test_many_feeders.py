"""The guide's study of a hundred feeders works with three copies of our own village in place of SimBench's feeder."""

from __future__ import annotations

import re
from pathlib import Path

import pandas as pd
import pytest

from tests.docs.pages import PAGES, ROOT, walk
from tests.support.installed import Installed

pytestmark = pytest.mark.slow

PAGE = "guides/feeders"
SMALLER = {
    "pip install simbench\npython save_feeder.py": "true",
    "case: rural.json": "case: rural",
    "rural-*-8": "rural-*-green",
    "copies: 100": "copies: 3",
    " form\n": "\n",
}
MORE = """
```python
# who_pays.py
import pandas as pd

import gridaccord as ga


def surpluses(folder):
    study = ga.read_study(folder)
    money = study.payments.sum().sub(study.costs.sum(), fill_value=0)
    party = pd.Series("generators", money.index)
    party[money.index.str.startswith("load-")] = "other demand"
    party[money.index.str.match("vehicle-|heat-pump-")] = "households"
    amounts = money.groupby(party).sum()
    amounts["congestion rent"] = study.totals["congestion_rent"]
    return amounts


table = pd.DataFrame({name: surpluses(f"results/{name}") for name in ("fixed", "flexible")})
table.loc["together"] = table.sum()
print(table.assign(gain=table.flexible - table.fixed).to_string(float_format="{:,.2f}".format))
```

```sh
python who_pays.py
{ cat flexible.yaml; echo 'committee: 1'; } | sed 's/intervals: 24/intervals: 1/' > three.yaml
gridaccord run three.yaml --in-process -o results/three
```

```text
  feasible       yes: supply meets demand, and no line is overloaded; feeders keep their AC voltage and current limits
  paid           yes: every bill follows from schedule, price and meter, and all money adds up
```
"""
"""Further steps, which divide the saving among the parties, and run the same market on chains."""
_FIGURES = re.compile(r"```text\nsaving of[^`]*```")
_ABOVE_THE_VILLAGE = re.compile(r"\b(?:coast|city|hill|wind|gas|peaker)\b")


def save_village(folder: Path) -> None:
    """Write the village without the towns above it. Its substation becomes the external grid."""
    source = ROOT / "examples/village/grid"
    for file in source.rglob("*.csv"):
        table = pd.read_csv(file, dtype=str)
        table = table[~table.iloc[:, 0].str.contains(_ABOVE_THE_VILLAGE)]
        table = table.loc[:, ~table.columns.str.contains(_ABOVE_THE_VILLAGE)]
        if "slack" in table:
            table.loc[table.id == "tap-changer", ["min_mw", "max_mw", "slack"]] = ["-1", "1", "true"]
        target = folder / file.relative_to(source)
        target.parent.mkdir(parents=True, exist_ok=True)
        table.to_csv(target, index=False)


def test_the_gains_add_up_and_the_run_is_verified(
    tmp_path: Path, installed: Installed, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = _FIGURES.sub("", PAGES[PAGE].read_text(encoding="utf-8").partition("## Study a hundred feeders")[2])
    for large, small in SMALLER.items():
        assert large in text
        text = text.replace(large, small)
    (tmp_path / "guide.md").write_text(text + MORE, encoding="utf-8")
    monkeypatch.setitem(PAGES, PAGE, tmp_path / "guide.md")
    save_village(tmp_path / "rural")

    walk([PAGE], tmp_path, installed)

    output = (tmp_path / "output").read_text(encoding="utf-8").replace(",", "")
    rows = re.findall(r"^([a-z ]+?)(?: +-?\d+\.\d\d){2} +(-?\d+\.\d\d)$", output, re.MULTILINE)
    gains = {party: float(gain) for party, gain in rows}
    assert {"generators", "households", "other demand", "congestion rent", "together"} <= gains.keys()
    fixed, flexible = map(float, re.findall(r"^total cost +([\d.]+) EUR", output, re.MULTILINE)[:2])
    assert gains["together"] == pytest.approx(fixed - flexible, abs=0.02)
    assert gains["together"] > 1
    assert gains["households"] > 1
