"""A node's health is true: its probes, its alerts while it hangs, and its advice about a chain without blocks."""

import asyncio
import io
import json
import os
import re
import shutil
import threading
import time
import urllib.request
from concurrent.futures import Future
from contextlib import contextmanager
from urllib.error import HTTPError, URLError

import pytest
from prometheus_client.parser import text_string_to_metric_families

from actors.cluster.machines.ports import free_ports
from coordinator.ledger.storage import tokens as token_module
from coordinator.node.hosting.writer import Writer
from coordinator.node.node import Node
from coordinator.node.setup.home import LAST_BACKUP, Home
from coordinator.node.setup.log import Level, Log
from gridaccord.web.operators import _node
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord
from tests.support import tokens
from tests.support.simulation import Simulation, launch, simulated

hsm = tokens.hsm
NAMES = ("alpha", "beta", "gamma", "delta")


class Members:
    """The nodes of a hub, each with a metrics page."""

    def __init__(self, folder, count, **chain):
        self.folder = folder
        self.nodes = {}
        ports = iter(free_ports(2 * count))
        members = [
            {"name": name, "address": f"127.0.0.1:{next(ports)}", "metrics": f"127.0.0.1:{next(ports)}"}
            for name in NAMES[:count]
        ]
        terms = {"name": "union", "organizations": members, "chains": [{"name": "hub", **chain}]}
        (folder / "union.yaml").write_text(json.dumps(terms))
        succeed("init", folder / "union.yaml", "-o", folder / "nodes")

    def home(self, name):
        return self.folder / "nodes" / name

    def start(self, *names):
        for name in names:
            self.nodes[name] = serve(self.home(name))

    def stop(self, *names):
        for name in names:
            self.nodes[name].terminate()
            self.nodes[name].wait()


def serve(home):
    return launch(("-m", "gridaccord.cli", "serve", str(home)), home.with_suffix(".log"))


def ask(home, path):
    try:
        with urllib.request.urlopen(f"http://{Home(home).settings.metrics}{path}", timeout=60) as page:
            return 200, page.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()


def probes(home):
    """The node's state may change between two requests, but a wrong route would differ each time."""
    for _ in range(5):
        codes = ask(home, "/healthz")[0], ask(home, "/readyz")[0]
        if (ask(home, "/livez")[0], ask(home, "/health")[0]) == codes:
            return codes
    pytest.fail("etcd's names must not hide a failure")


def metric(home, name, **labels):
    samples = (one for family in text_string_to_metric_families(ask(home, "/metrics")[1]) for one in family.samples)
    return next((sample.value for sample in samples if (sample.name, sample.labels) == (name, labels)), None)


def status(home):
    return gridaccord("status", home, "--json").json


def alerts(home):
    """Return the alerts by kind and subject, without that about the test machine's disk."""
    shown = status(home)
    pairs = zip(shown["alerts"], shown["alert_details"], strict=True)
    return {(one["kind"], one["subject"]): {**one, "text": text} for text, one in pairs if one["kind"] != "disk"}


def everything_shown(home):
    return succeed("status", home) + json.dumps(asyncio.run(_node(home))) + ask(home, "/readyz")[1]


def until(condition):
    deadline_s = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline_s
        time.sleep(0.1)


@pytest.mark.slow
@pytest.mark.heavy(keep=["4-True"])
@pytest.mark.parametrize(("count", "goes_on"), [(3, False), (4, True)])
@simulated()
def test_neighbours_name_a_validator_whose_writes_hang(tmp_path, monkeypatch, count, goes_on):
    members = Members(tmp_path, count)
    members.start(*NAMES[:count])
    time.sleep(50)
    alpha = members.home("alpha")
    assert (probes(alpha), alerts(alpha)) == ((200, 200), {})

    write = Writer.write
    beta = members.nodes["beta"]
    monkeypatch.setattr(Writer, "write", lambda *call: Future() if Simulation.current.running is beta else write(*call))
    began_s = time.time()
    time.sleep(60)
    ((place, alert),) = alerts(alpha).items()
    assert (place, alert["rank"]) == (("peer", "beta"), "warning")
    assert "beta is connected, but silent on hub" in alert["text"]
    assert began_s < alert["since_ms"] / 1000 < time.time()
    assert probes(alpha) == (200, 200 if goes_on else 503)
    assert metric(alpha, "gridaccord_healthy", chain="hub") == goes_on
    advice = "" if goes_on else "the chain waits for beta: ask the operators there to check their nodes"
    assert status(alpha)["chains"][0]["advice"] == advice
    assert "gridaccord recover" not in everything_shown(alpha) + everything_shown(members.home("beta"))
    if goes_on:
        assert "without this node" in status(members.home("beta"))["chains"][0]["advice"]
    else:
        time.sleep(200)
        assert alerts(alpha) == {place: alert}, "gamma is not blamed, and the time stays"


@pytest.mark.slow
@simulated()
def test_only_lost_records_call_for_a_recovery(tmp_path):
    members = Members(tmp_path, 3)
    members.start(*NAMES[:3])
    time.sleep(10)
    alpha, gamma = members.home("alpha"), members.home("gamma")
    succeed("backup", gamma, "-o", tmp_path / "backup")
    time.sleep(20)
    members.stop("gamma")
    time.sleep(45)
    assert "the chain waits for gamma" in succeed("status", alpha)
    assert "gridaccord recover" not in everything_shown(alpha)

    shutil.rmtree(gamma)
    succeed("restore", tmp_path / "backup", gamma)
    members.start("gamma")
    time.sleep(45)
    for home in (alpha, gamma):
        assert "because gamma may not vote: all run `gridaccord recover`" in succeed("status", home)
        assert "gridaccord recover" in json.dumps(asyncio.run(_node(home)))


@pytest.mark.heavy(keep=["10000"])
@pytest.mark.parametrize("epoch_length", [10_000, 300])
@simulated()
def test_a_newcomer_is_told_when_its_seat_begins(tmp_path, epoch_length):
    chain = {"pace": {"delay_ms": 100, "heartbeat_ms": 300}, "epoch_length": epoch_length}
    members = Members(tmp_path, 1, **chain)
    members.start("alpha")
    time.sleep(3)
    alpha, beta = members.home("alpha"), members.home("beta")
    succeed("member", "keys", beta, "--address", "127.0.0.1:7402", "--metrics", "127.0.0.1:7412")
    succeed("tls", "certify", beta.parent, beta / "member.yaml", "-o", tmp_path / "new.pem")
    succeed("member", "admit", alpha, beta / "member.yaml", "-o", tmp_path / "first")
    succeed("member", "join", beta, tmp_path / "first")
    succeed("tls", "install", beta, tmp_path / "new.pem")
    members.start("beta")
    time.sleep(27)
    seat_height = 2 * epoch_length + 1
    shown = everything_shown(beta)
    assert not re.search("NOT FINALIZING|gridaccord recover|no new blocks", shown)
    assert f"its seat begins with block {seat_height:,}" in shown
    assert asyncio.run(_node(beta))["alerts"] == []
    assert (probes(beta), metric(beta, "gridaccord_awaits_seat", chain="hub")) == ((200, 503), 1)
    if epoch_length == 10_000:
        assert re.search(r"in about 1:39:\d\d", shown)
        return

    heights = []
    while not (hub := status(beta)["chains"][0])["may_vote"]:
        assert hub["seat_height"] in (seat_height, 0)
        heights += [hub["height"]] if hub["healthy"] and hub["seat_height"] else []
        time.sleep(5)
    assert epoch_length < heights[-1] < seat_height <= hub["height"] + 1 < seat_height + 30
    assert (probes(beta), hub["advice"]) == ((200, 200), "")


@pytest.mark.slow
@simulated()
def test_a_token_that_hangs_is_away_until_it_answers(hsm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    home = tmp_path / "alpha"
    options = ("--address", "127.0.0.1:7401", "--metrics", "127.0.0.1:7411", "--pkcs11", hsm.token("alpha"))
    succeed("member", "keys", home, *options)
    (tmp_path / "union.yaml").write_text("{name: union, members: [alpha/member.yaml], chains: [{name: hub}]}")
    succeed("prepare", home, "union.yaml")
    succeed("assemble", home, "alpha.part")
    serve(home)
    time.sleep(5)
    assert probes(home) == (200, 200)

    # With this lock, a call into the token's module is under way.
    with token_module._lock, monkeypatch.context() as patched:
        patched.setattr(token_module.SIGNING, "limit_s", 0.05)
        threads = threading.active_count()
        time.sleep(40)
        assert threading.active_count() <= threads + 1
        assert probes(home) == (503, 503)
        assert metric(home, "gridaccord_healthy", chain="hub") == 0
        assert metric(home, "gridaccord_alerts", kind="token") == 1
        assert "ALERT: the node waits for its key" in gridaccord("status", home).err
        (alert,) = asyncio.run(_node(home))["alerts"]
        assert "token alpha has not answered" in alert["remedy"]
        assert "gridaccord serve" not in alert["remedy"]
    token_module.SIGNING._overdue.result(60)
    succeed("status", home, "--wait")
    time.sleep(2)
    assert probes(home) == (200, 200)

    with hsm.unplugged("alpha"):
        time.sleep(40)
        assert probes(home) == (200, 503), "a restart would not bring the token back"


@contextmanager
def running_in_thread(home, log):
    started = Future()

    async def run():
        stopping = asyncio.Event()
        started.set_result((asyncio.get_running_loop(), stopping))
        await Node(Home(home), log, watch_s=0.1).run(stopping=stopping)

    thread = threading.Thread(target=asyncio.run, args=(run(),), daemon=True)
    thread.start()
    loop, stopping = started.result(60)
    try:
        yield
    finally:
        loop.call_soon_threadsafe(stopping.set)
        thread.join(60)


def is_ready(home):
    try:
        return probes(home) == (200, 200)
    except URLError:
        return False


@contextmanager
def hanging_reads(*files):
    """Put pipes in the places of files. Opening a pipe waits for a writer."""
    for file in files:
        file.parent.mkdir(parents=True, exist_ok=True)
        os.mkfifo(file)
    try:
        yield
    finally:
        for file in files:
            handle = os.open(file, os.O_RDWR)
            file.unlink()
            os.close(handle)


@contextmanager
def hanging_syncs(monkeypatch):
    answers = threading.Event()
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda handle: answers.wait())
    try:
        yield
    finally:
        answers.set()


@pytest.mark.slow
@pytest.mark.parametrize("hanging", ["reads", "syncs"])
def test_a_disk_that_hangs_stops_neither_the_probes_nor_the_alerts(tmp_path, monkeypatch, hanging):
    monkeypatch.setattr("coordinator.node.services.health.HANG_S", 1.0)
    monkeypatch.setattr("coordinator.node.services.health._LOOK_S", 0.1)
    monkeypatch.setattr("coordinator.node.setup.metrics._READING_S", 0.5)
    monkeypatch.setattr("coordinator.node.node.shorten_pauses", lambda: None)
    home = Members(tmp_path, 1).home("alpha")
    stream = io.StringIO()
    with running_in_thread(home, Log(stream)):
        until(lambda: is_ready(home))
        assert metric(home, "process_resident_memory_bytes") > 10**7
        files = (home / LAST_BACKUP, home / "gateway/hub/alerts.json")
        with hanging_reads(*files) if hanging == "reads" else hanging_syncs(monkeypatch):
            subject = "disk" if hanging == "syncs" else ""
            until(lambda: f'"kind": "hung", "subject": "{subject}"' in stream.getvalue() and probes(home) == (503, 503))
            assert re.search("check (its|the) disk", ask(home, "/healthz")[1])
            for _ in range(40):  # The page serves 32 callers at once, so none may be left behind.
                assert metric(home, "gridaccord_healthy", chain="hub") == 0
            assert metric(home, "gridaccord_alerts", kind="hung") == 1
            if hanging == "syncs":
                assert alerts(home)["hung", "disk"]["rank"] == "critical"
                assert re.search(r"ALERT: the disk has not finished .*\n    CRITICAL since 20", succeed("status", home))
        until(lambda: is_ready(home) and metric(home, "gridaccord_healthy", chain="hub") == 1)


def test_a_log_leaves_out_the_lower_levels():
    for level, wanted in zip(Level, (["info", "warning", "error"], ["warning", "error"], ["error"]), strict=True):
        stream = io.StringIO()
        log = Log(stream).from_level(level).bind(node="alpha")
        log.info("opened")
        log.warning("alert")
        log.error("failed")
        assert [json.loads(line)["level"] for line in stream.getvalue().splitlines()] == wanted
