"""Four organizations on four hosts found three regions with three commands each, and trade at the joined prices."""

import json
import os
import shlex
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from benchmarks.host_cluster import ROOT, HostCluster
from tests.coordinator.node.setup.three_regions import (
    MEMBERS,
    OWNERS,
    SEATS,
    Founding,
    interval,
    leaks,
    prices_in,
)
from tests.support.programs import needs

pytestmark = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="creates network namespaces")
HOSTS = {name: number for number, name in enumerate(MEMBERS, 1)}


@pytest.fixture
def cluster():
    with TemporaryDirectory(prefix="hosts-", dir="/tmp") as folder:
        cluster = HostCluster(Path(folder) / "hosts")
        try:
            cluster.do("up", len(HOSTS), ROOT, sys.base_prefix, sys.prefix)
            yield cluster
        finally:
            cluster.do("down")


@pytest.mark.processes
@pytest.mark.slow
@needs("unshare", "ip", "pgrep")
def test_nobody_receives_the_private_data_of_others(cluster, tmp_path):
    files = Founding(tmp_path)
    homes = {name: cluster.home(host) for name, host in HOSTS.items()}

    def start(name, command):
        return cluster.start("on", HOSTS[name], f"PYTHONPATH={ROOT} {sys.executable} -m gridaccord.cli {command}")

    def everybody(command):
        for process in [start(name, command(name)) for name in MEMBERS]:
            cluster.finish(process)

    def send(sender, file):
        for home in (home for name, home in homes.items() if name != sender):
            (home / file).parent.mkdir(exist_ok=True)
            shutil.copy(homes[sender] / file, home / file)

    for region, owner in OWNERS.items():
        shutil.copytree(tmp_path / region, homes[owner] / region)
        shutil.copy(tmp_path / f"{region}.yaml", homes[owner])
    own_files = {owner: f"{region}.yaml" for region, owner in OWNERS.items()}
    everybody(lambda name: f"member keys {name} --address 10.213.0.{HOSTS[name]}:7100")
    for name in MEMBERS:
        send(name, f"{name}/member.yaml")
        shutil.copy(files.terms, homes[name])
    everybody(lambda name: f"prepare {name} terms.yaml {own_files.get(name, '')}")
    for name in MEMBERS:
        send(name, f"{name}.part")
    everybody(lambda name: f"assemble {name} *.part --json > assembled.json")
    assert len({json.loads((home / "assembled.json").read_text())["fingerprint"] for home in homes.values()}) == 1

    nodes = [start(name, f"serve {name} 2> node.log") for name in MEMBERS]
    everybody(lambda name: f"status {name} --wait")
    for kind, content in (
        ("interval_offers", lambda region: files.offers(region, 0)),
        ("interval_target", lambda _: json.dumps(interval(0))),
    ):
        commands = {one: f"submit {OWNERS[one]} {kind} {shlex.quote(content(one))} --chain {one}" for one in OWNERS}
        for process in [start(OWNERS[region], command) for region, command in commands.items()]:
            cluster.finish(process)
    chains = {region: homes[owner] / owner / "chains" / region for region, owner in OWNERS.items()}
    ledgers = [folder / "ledger.sqlite" for folder in chains.values()]
    cluster.wait_until(nodes[0], lambda: all(prices_in(ledger, 0) for ledger in ledgers), "schedules")
    prices = {name: price for ledger in ledgers for name, price in prices_in(ledger, 0).items()}
    assert prices == pytest.approx(files.joined_prices(), abs=1e-3)

    secrets = {region: (folder / "region.secret").read_bytes() for region, folder in chains.items()}
    for name, home in homes.items():
        for region, seats in SEATS.items():
            assert bool(leaks(home.rglob("*"), [region], secrets)) == (name in seats), (name, region)
    for host, node in zip(HOSTS.values(), nodes, strict=True):
        cluster.do("crash", host)
        node.wait()
