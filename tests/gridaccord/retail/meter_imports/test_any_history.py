"""Whatever happens to offers, meters, files and processes: after the corrections, each watt-hour is billed once."""

from __future__ import annotations

import asyncio
import os
from random import Random

import pytest

pytestmark = pytest.mark.slow

STEPS, RANGE_WH = 14, 1_000_000
SEEDS = range(int(os.environ.get("GRIDACCORD_METER_SEEDS", "8")))
LOADS = ("home", "mill", "shop")
WIRED, FILED = ("home.withdrawn", "home.injected", "mill.withdrawn.a", "mill.withdrawn.b"), "shop.withdrawn"


class History:
    """Draws what really happens. `paperwork` has the commands that the operator has not run yet."""

    def __init__(self, site, seed):
        self.site, self.random, self.paperwork = site, Random(seed), []
        self.registers_wh = {name: RANGE_WH - self.random.randrange(1, 300_000) for name in WIRED}
        self.true_wh, self.file_wh = dict.fromkeys(LOADS, 0), {}
        self.old_register = "--old", "2500kWh"

    def happens(self, chance):
        return self.random.random() < chance

    def note(self, verb, device, step, *options):
        self.paperwork.append(lambda: self.site.run(verb, device, "--at", self.site.time(step), "--force", *options))

    def flow(self, device, step):
        energy_wh = self.random.randrange(20_000)
        self.true_wh[device.split(".")[0]] += -energy_wh if "injected" in device else energy_wh
        has_rolled, self.registers_wh[device] = divmod(self.registers_wh[device] + energy_wh, RANGE_WH)
        if has_rolled:
            self.note("rollover", device, step, "--register", "1MWh")

    def shown_wh(self, device, step):
        self.flow(device, step - 0.5)
        if self.happens(0.06):
            old_wh, self.registers_wh[device] = self.registers_wh[device], self.random.randrange(RANGE_WH)
            self.note("exchange", device, step - 0.5, "--old", f"{old_wh}Wh", "--new", f"{self.registers_wh[device]}Wh")
        self.flow(device, step)
        true_wh = self.registers_wh[device]
        if self.happens(0.1):
            self.note("correct", device, step, "--register", f"{true_wh}Wh", "--reason", "read on site")
            return self.random.choice((0, true_wh + 70_000, true_wh // 2))
        return self.random.choice((None, None, 999_999_000, 2**32 - 1)) if self.happens(0.25) else true_wh

    def fill_file(self, step):
        self.file_wh[step] = self.random.randrange(40_000)
        self.true_wh["shop"] += self.file_wh[step]
        if self.happens(0.2):
            old, self.old_register = self.old_register, ()
            at_step, new_wh = step - self.random.choice((0.5, 0.1)), self.random.randrange(RANGE_WH)
            self.note("exchange", FILED, at_step, *old, "--new", f"{new_wh}Wh")
        if self.happens(0.4) or step == STEPS:
            values_wh, self.file_wh = self.file_wh, {}
            if self.happens(0.3):
                wrong_wh = {at: self.random.choice((wh, wh // 3, 3 * wh)) for at, wh in values_wh.items()}
                self.paperwork.append(lambda: self._revise(wrong_wh, values_wh))
            else:
                self.paperwork.append(lambda: self.site.load_file(FILED, "interval", values_wh))

    def _revise(self, wrong_wh, values_wh):
        self.site.load_file(FILED, "interval", wrong_wh)
        self.paperwork.append(lambda: self.site.load_file(FILED, "interval", values_wh, "--replace"))

    def catch_up(self, chance):
        while self.paperwork and self.happens(chance):
            self.paperwork.pop(self.random.randrange(len(self.paperwork)))()


@pytest.mark.heavy
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", SEEDS)
def test_billed_energy_equals_true_energy(utility, seed):
    site = utility(loads=LOADS)
    history = History(site, seed)
    site.start_gateway(WIRED)
    site.read(history.registers_wh)
    asyncio.run(site.own.register([FILED]))
    for step in range(1, STEPS + 1):
        if history.happens(0.15):
            site.start_gateway(WIRED)
        if history.happens(0.1):
            site.restart_node()
        shown_wh, silent = (
            {name: history.shown_wh(name, step) for name in WIRED},
            [name for name in LOADS if history.happens(0.2)],
        )
        site.interval(shown_wh, silent, has_schedule=step == 1 or history.happens(0.85))
        history.fill_file(step)
        history.catch_up(0.4)
        site.check()
    history.catch_up(1)
    site.interval(history.registers_wh)
    site.load_file(FILED, "interval", {STEPS + 1: 0})
    site.check()
    assert {name: sum(site.billed_wh(name)) for name in LOADS} == history.true_wh
