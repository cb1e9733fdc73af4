"""The layout of the founding guide on the simulated network: a hub of four, and one validator for each region.

A machine has a name, a folder and a node. The four members' machines have their names, and beta's mirror is `mirror`.
"""

import json
import shutil
import time
from contextlib import chdir, contextmanager
from pathlib import Path
from unittest.mock import patch

from coordinator.ledger.machine import accounts
from gridaccord.audit.run_ledgers import read_ledger
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

MEMBERS = ("alpha", "beta", "gamma", "delta")
EUR = 10**6
START_EUR = 500_000
"""Beta's money in the valley."""
FIRST_PORT = 7131
MIRROR_ADDRESS = "127.0.0.1:7139"


class Union:
    """Alpha validates the coast, and beta the valley. The chains have money, but no market."""

    def __init__(self, network):
        self.homes = {name: Path(name) for name in MEMBERS}
        self.programs = {}
        self._network = network
        self._connects = network.connects
        self._typing_at = None

    def found(self, hub=MEMBERS, valley=("beta",), **chain_keys):
        money = {"limits": {"EUR": "900000 EUR"}, "assets": [{"name": "EUR", "issuer": "quorum"}], **chain_keys}
        funds = [{"owner": "beta", "asset": "EUR", "balance": f"{START_EUR} EUR"}]
        terms = {
            "name": "union",
            "organizations": [
                {"name": name, "address": f"127.0.0.1:{port}"} for port, name in enumerate(MEMBERS, FIRST_PORT)
            ],
            "chains": [
                {"name": "hub", "role": "hub", "validators": hub, **chain_keys},
                {"name": "coast", "role": "region", "validators": ["alpha"], **money},
                {"name": "valley", "role": "region", "validators": valley, "accounts": funds, **money},
            ],
        }
        Path("terms.yaml").write_text(json.dumps(terms))
        self.succeed("init", "terms.yaml", "-o", "union")
        for name in MEMBERS:
            Path("union", name).rename(name)
        self.start(*MEMBERS)
        for name in MEMBERS[:2]:
            self.succeed("status", name, "--wait")

    def connects(self, caller, address):
        """Let a command reach only the side of a cut network on which its machine stands."""
        if caller is None and self._typing_at is not None and self._connects(None, address):
            server = self._network.servers[address].process.organization
            return (self._typing_at in self._network.cut_off) == (server in self._network.cut_off)
        return self._connects(caller, address)

    def run(self, *arguments):
        """Run a command on the machine whose folder it names."""
        named = {str(argument) for argument in arguments}
        self._typing_at = next((machine for machine, home in self.homes.items() if str(home) in named), None)
        try:
            return gridaccord(*arguments)
        finally:
            self._typing_at = None

    def succeed(self, *arguments):
        ran = self.run(*arguments)
        assert ran.code == 0, ran.out + ran.err
        return ran

    def start(self, *machines):
        for machine in machines:
            arguments = ("-m", "gridaccord.cli", "serve", str(self.homes[machine].resolve()))
            self.programs[machine] = launch(arguments, Path(f"{machine}.log"))
            self.programs[machine]._process.organization = machine

    def kill(self, *machines):
        for machine in machines:
            self.programs[machine].kill()
        for machine in machines:
            self.programs.pop(machine).wait()

    def is_running(self, machine):
        return machine in self.programs and self.programs[machine].poll() is None

    def log(self, machine):
        return Path(f"{machine}.log").read_text()

    def cut_off(self, *machines):
        self._network.cut_off.update(machines)
        self._network.end_broken_calls()

    def reconnect(self):
        self._network.cut_off.clear()

    def make_mirror(self):
        """Give beta a mirror as the guide does, and wait until it could take over."""
        self.homes["mirror"] = home = Path("second/beta")
        self.succeed("backup", "beta", "-o", "backup")
        self.succeed("restore", "backup", home, "--mirror", MIRROR_ADDRESS)
        shutil.rmtree("backup")
        self.succeed("tls", "request", home)
        self.succeed("tls", "certify", "union", "requests.pem", "-o", "signed.pem")
        self.succeed("tls", "install", home, "signed.pem")
        self.start("mirror")
        for _ in range(40):
            time.sleep(3)
            if self.status("beta")["mirror_is_ready"]:
                return
        raise AssertionError(self.status("beta")["mirror"])

    def promote(self):
        self.succeed("recover", self.homes["mirror"], "reports", "--accept-loss", "--wait")
        self.succeed("status", self.homes["mirror"], "--wait")

    def status(self, machine):
        return self.run("status", self.homes[machine], "--json").json

    def transfer(self, machine, amount_eur, *options):
        """Let beta pay delta within the valley. The command has confirmed the payment if its code is 0."""
        content = json.dumps({"to": "delta", "asset": "EUR", "amount": f"{amount_eur} EUR"})
        return self.run("submit", self.homes[machine], "transfer", content, "--chain", "valley", *options)

    def pay(self, machine, amount_eur, *options):
        """Let beta pay alpha in the other region. The command has confirmed the payment if its code is 0."""
        payment = ("--from", "valley", "--to", "coast:alpha", "--amount", f"{amount_eur}EUR", "--wait")
        return self.run("pay", self.homes[machine], *payment, *options)

    def balance_eur(self, machine, owner="delta", chain="valley"):
        view = read_ledger(self.homes[machine] / "chains" / chain / "ledger.sqlite")
        return accounts.account(view, owner, "EUR").balance / EUR


@contextmanager
def union_in(folder, seed=0):
    """Yield a union that is not founded yet. `folder` is the working folder meanwhile."""
    with chdir(folder), simulated(seed) as simulation:
        union = Union(simulation.network)
        with patch.object(simulation.network, "connects", union.connects):
            yield union
