"""The law of orders: whatever happens to beta's machines, each confirmed order exists exactly once.

No other order exists twice, and all money adds up. Only a loss of all copies, which the operator accepts by name, may
remove an order. A seed draws the orders and the mishaps between them. The operator does what the guides say.

The orders of one draw have the amounts 1, 8, 64, ... micro-EUR, so each octal digit of a payee's balance counts how
often one amount was paid. An amount belongs to one order, or to two equal invoices with different keys.
"""

import random
import shutil
import time
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.coordinator.node.mishaps.story import EUR, START_EUR, union_in
from tests.support.simulation import Simulation

MISHAPS_IN_A_DRAW = 4
"""Each brings at most two amounts, so beta can pay all."""
_SETTLING_S = 25
"""A node that has started has asked its witnesses after this time."""


@dataclass
class Order:
    digit: int
    crosses_regions: bool
    key: str
    is_confirmed: bool = False
    confirmed_s: float = 0.0
    is_aborted: bool = False
    """The hub has decided against this payment between regions, so it must never be paid."""


@dataclass
class Operator:
    """Beta's operator. `node` is the machine that runs as beta's node."""

    union: object
    chance: random.Random
    node: str = "beta"
    has_mirror: bool = False
    orders: list = field(default_factory=list)
    diary: list = field(default_factory=list)
    """What has happened, for the message of a failure."""

    @property
    def home(self):
        return self.union.homes[self.node]

    def note(self, text):
        self.diary.append(f"{time.time() % 10_000:.2f} s: {text}")

    # Orders.

    def send(self, order, machine=None):
        command = self.union.pay if order.crosses_regions else self.union.transfer
        options = ("--key", order.key) if order.key else ()
        ran = command(machine or self.node, f"{8**order.digit / EUR:.6f}", *options)
        if ran.code == 0 and not order.is_confirmed:
            order.is_confirmed = True
            order.confirmed_s = time.time()
        order.is_aborted |= "not paid:" in ran.err
        self.note(f"{machine or self.node}: {order}: {(ran.out + ran.err).strip()[-200:]}")

    def order(self, machine=None):
        """Enter one order, or two equal invoices. Some orders have no key, and are never repeated."""
        digit = len({order.digit for order in self.orders})
        crosses_regions = self.chance.random() < 0.35
        keys = self.chance.choice([[f"invoice-{digit}"]] * 3 + [[f"rent-{digit}-a", f"rent-{digit}-b"], [""]])
        for key in keys:
            self.orders.append(Order(digit, crosses_regions, key))
            self.send(self.orders[-1], machine)

    def repeat(self, machine=None):
        if keyed := [order for order in self.orders if order.key]:
            self.send(self.chance.choice(keyed), machine)

    # Mishaps.

    def kill_during_an_order(self):
        program = self.union.programs[self.node]
        Simulation.current.loop.call_later(self.chance.uniform(0, 0.08), program.kill)
        self.order()
        time.sleep(0.1)
        self.union.kill(self.node)
        self.restart()

    def kill_another_member(self):
        member = self.chance.choice(["alpha", "gamma"])
        self.union.kill(member)
        time.sleep(self.chance.uniform(0, 5))
        self.union.start(member)

    def lose_the_disk(self):
        backed_up_s = time.time()
        self.union.succeed("backup", self.home, "-o", "nightly")
        self.order()
        self.union.kill(self.node)
        shutil.rmtree(self.home)
        if self.has_mirror:
            self.promote()
        else:
            self.union.succeed("restore", "nightly", self.home)
            self.accept_loss(backed_up_s)
        shutil.rmtree("nightly")

    def return_from_an_image(self):
        imaged_s = time.time()
        shutil.copytree(self.home, "image")
        time.sleep(self.chance.choice([0, 0, 20]))
        self.order()
        time.sleep(self.chance.choice([0, 0, 20]))
        self.union.kill(self.node)
        shutil.rmtree(self.home)
        Path("image").rename(self.home)
        self.go_on_from_what_is_left(imaged_s)

    def empty_the_folder(self):
        backed_up_s = time.time()
        self.union.succeed("backup", self.home, "-o", "nightly")
        self.order()
        self.union.kill(self.node)
        for pattern in ("*.sqlite*", "sign.guard", "consensus.journal"):
            for file in self.home.glob(f"chains/valley/{pattern}"):
                file.unlink()
        self.go_on_from_what_is_left(backed_up_s, backup="nightly")
        shutil.rmtree("nightly")

    def switch_the_mirror_off(self):
        if not self.has_mirror:
            return self.order()
        self.union.kill("mirror")
        time.sleep(self.chance.choice([0, 40]))
        self.order()
        if self.chance.random() < 0.5:
            self.union.kill(self.node)
            self.promote()
        else:
            self.union.start("mirror")
            time.sleep(10)

    def promote_beside_the_old_machine(self):
        """The old machine is only cut off. It takes an order, and later returns."""
        if not self.has_mirror:
            return self.repeat()
        self.union.cut_off("beta")
        self.promote()
        self.order("beta")
        self.repeat()
        self.union.reconnect()
        time.sleep(15)
        assert not self.union.is_running("beta")

    # Remedies.

    def restart(self):
        self.union.start(self.node)
        self.union.succeed("status", self.home, "--wait")

    def promote(self):
        self.note("the mirror is promoted")
        if not self.union.is_running("mirror"):
            self.union.start("mirror")
            time.sleep(5)
        self.union.promote()
        self.node = "mirror"
        self.has_mirror = False

    def go_on_from_what_is_left(self, saved_s, backup=None):
        """Start a folder that lacks blocks, and enter an order. Do more only if the node does not go on by itself."""
        self.union.start(self.node)
        time.sleep(_SETTLING_S)
        self.orders.append(Order(len({order.digit for order in self.orders}), False, f"probe-{len(self.orders)}"))
        self.send(probe := self.orders[-1])
        if probe.is_confirmed:
            return
        self.union.kill(self.node)
        if self.has_mirror:
            return self.promote()
        if backup:
            shutil.rmtree(self.home)
            self.union.succeed("restore", backup, self.home)
        self.accept_loss(saved_s)

    def accept_loss(self, saved_s):
        """Give up the blocks of which no copy is left. The hub still has the payments between regions."""
        self.note("the operator accepts the loss")
        self.union.succeed("recover", self.home, "reports", "--accept-loss", "--chain", "valley")
        shutil.rmtree("reports", ignore_errors=True)
        for order in self.orders:
            if order.confirmed_s >= saved_s and not order.crosses_regions:
                order.is_confirmed = False
        self.restart()

    # The law.

    def balances_micro(self):
        holders = (("beta", self.node, "valley"), ("delta", self.node, "valley"), ("alpha", "alpha", "coast"))
        return [round(self.union.balance_eur(machine, owner, chain) * EUR) for owner, machine, chain in holders]

    def check(self):
        """Check the balances, once no payment is under way between the regions."""
        for _ in range(60):
            if sum(self.balances_micro()) == START_EUR * EUR:
                break
            time.sleep(5)
        story = "\n".join(self.diary)
        left, within, across = self.balances_micro()
        assert left + within + across == START_EUR * EUR, story
        for digit in {order.digit for order in self.orders}:
            equal = [order for order in self.orders if order.digit == digit]
            paid = (across if equal[0].crosses_regions else within) // 8**digit % 8
            confirmed = sum(order.is_confirmed for order in equal)
            possible = sum(not order.is_aborted for order in equal)
            assert confirmed <= paid <= possible, f"digit {digit}\n{story}"


MISHAPS = (
    Operator.order,
    Operator.repeat,
    Operator.kill_during_an_order,
    Operator.kill_another_member,
    Operator.lose_the_disk,
    Operator.return_from_an_image,
    Operator.empty_the_folder,
    Operator.switch_the_mirror_off,
    Operator.promote_beside_the_old_machine,
)


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(200))
def test_each_confirmed_order_exists_exactly_once(seed, tmp_path):
    chance = random.Random(seed)
    with union_in(tmp_path, seed) as union:
        union.found()
        operator = Operator(union, chance, has_mirror=chance.random() < 0.75)
        if operator.has_mirror:
            union.make_mirror()
        operator.order()
        for mishap in chance.choices(MISHAPS, k=MISHAPS_IN_A_DRAW):
            operator.note(mishap.__name__)
            mishap(operator)
        operator.check()

        # The operator repeats every command with a key. Each such order is then paid once, or aborted.
        for order in (order for order in operator.orders if order.key):
            order.is_confirmed = False
            operator.send(order)
            assert order.is_confirmed != order.is_aborted, "\n".join(operator.diary)
        operator.check()
