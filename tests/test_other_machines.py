"""Other people's machines: old libraries, web proxies, locked-down services, plain disks, and the user's own files."""

import asyncio
import errno
import json
import os
import select
import socket
import sqlite3
import subprocess
import sys
import time
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from unittest.mock import Mock

import grpc
import highspy
import numpy as np
import pytest

import gridaccord as ga
from actors.cluster.machines.ports import free_ports
from benchmarks.processes import ROOT, environment
from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.storage.files import create_private
from coordinator.node.network.client import Client
from coordinator.node.node import Node
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.scheduling.programs.solver import Program
from gridaccord.locking import locked_folder
from tests.gridaccord.support import gridaccord
from tests.releases.stored import FORMAT_4, contents, unpack

PROXIES = ("grpc_proxy", "https_proxy", "http_proxy", "no_grpc_proxy", "no_proxy")


def python(*arguments, folder=ROOT, **variables):
    command = [sys.executable, *map(str, arguments)]
    return subprocess.run(command, cwd=folder, env=environment() | variables, capture_output=True, text=True)


def consortium(folder, names, devices=()):
    """Create a consortium with one chain, and return the folders of its nodes."""
    ports = zip(names, free_ports(len(names)), strict=True)
    organizations = [{"name": name, "address": f"127.0.0.1:{port}"} for name, port in ports]
    content = {"name": "small", "organizations": organizations, "chains": [{"name": "hub", "devices": devices}]}
    (folder / "small.yaml").write_text(json.dumps(content))
    ran = gridaccord("init", folder / "small.yaml", "-o", folder / "homes")
    assert ran.code == 0, ran.err
    return [folder / "homes" / name for name in names]


@pytest.fixture
def proxy(monkeypatch):
    """Yield the address of a proxy that never answers, and a function that says whether anybody has called it."""
    for name in PROXIES:
        monkeypatch.delenv(name, raising=False)
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}", lambda: bool(select.select([server], [], [], 0)[0])


# The solver.


def own_program():
    """Solve with three threads. The product takes one, and so does HiGHS by default on a machine with two cores."""
    own = highspy.Highs()
    own.silent()
    own.setOptionValue("threads", 3)
    own.minimize(3 * own.addVariable(1, 10))
    return own.getModelStatus()


def day_ahead_costs():
    program = Program()
    program.row([(program.column(0, 5, 2.0), 1.0)], low=1.5)
    relaxed = program.relaxed().cost
    own_program()
    return relaxed, program.search(np.array([0]), np.array([5.0]), 0.0, 10).cost


@pytest.mark.parametrize(
    ("study", "expected"),
    [(lambda: ga.example("five_buses").simulate().totals["production_cost"], 51401.76), (day_ahead_costs, (3, 4))],
    ids=["market", "day ahead"],
)
def test_a_user_and_the_product_share_the_solver(study, expected):
    try:
        assert own_program() == highspy.HighsModelStatus.kOptimal
        assert study() == pytest.approx(expected, abs=0.005)
        assert own_program() == highspy.HighsModelStatus.kOptimal
    finally:
        highspy.Highs.resetGlobalScheduler(True)


# Old libraries.


@pytest.mark.slow
def test_an_old_sqlite_is_named_and_no_ledger_is_blamed(tmp_path, monkeypatch):
    run = unpack(FORMAT_4, tmp_path) / "run"
    (home,) = consortium(tmp_path, ["alpha"])
    before = contents(tmp_path)
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 34, 1))
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.34.1")
    old = run / "consortium/alpha"
    backup = ("backup", old, "-o", tmp_path / "copy")
    for command in (("audit", old / "chains/hub"), ("report", run), ("bills", old), backup):
        ran = gridaccord(*command)
        assert (ran.code, ran.out) == (1, ""), command
        assert "has SQLite 3.34.1, but ledgers need 3.37" in ran.err.splitlines()[-1], command
    with pytest.raises(ga.GridAccordError, match="ledgers need 3"):
        asyncio.run(asyncio.wait_for(run_node(home), 20))
    assert not list(home.rglob("ledger.sqlite"))
    assert contents(tmp_path).items() >= before.items()


async def run_node(home):
    await Node(Home(home)).run()


def test_a_node_does_not_start_with_a_grpcio_that_hides_the_tls_version(tmp_path, monkeypatch):
    (home,) = consortium(tmp_path, ["alpha"])
    monkeypatch.setattr(grpc, "__version__", "1.82.1")
    with pytest.raises(ga.GridAccordError, match=r"grpcio 1\.82\.1 is too old.*grpcio>=1\.85"):
        Node(Home(home))


ASK_RAY = """
from unittest.mock import patch
import ray
from actors.cluster.connection import connect
with patch("ray.init"):
    connect("local")
print(ray._raylet.get_authentication_mode() == ray._raylet.AuthenticationMode.TOKEN)
"""


@pytest.mark.processes
@pytest.mark.slow
def test_a_local_cluster_demands_a_private_token_whatever_the_default_of_ray(tmp_path, monkeypatch):
    monkeypatch.delenv("RAY_AUTH_MODE", raising=False)
    assert python("-c", ASK_RAY, HOME=str(tmp_path)).stdout == "True\n"
    assert (tmp_path / ".ray").stat().st_mode & 0o077 == 0
    assert python("-c", ASK_RAY, HOME=str(tmp_path), RAY_AUTH_MODE="disabled").stdout == "False\n"


# Services and proxies.


@pytest.mark.processes
@pytest.mark.slow
def test_nodes_use_no_folder_but_their_own_and_no_web_proxy(tmp_path, monkeypatch, proxy):
    """When 60 meters with scattered names join 1,500 others, SQLite needs a journal for that one statement."""
    keys = [Ed25519Signer(number.to_bytes(32)) for number in range(1, 1561)]
    meters = [(f"town.withdrawn.1ESY{key.public_key.hex()[:10]}", key) for key in keys]
    devices = [{"name": name, "public_key": key.public_key.hex(), "owner": "a", "account": "a"} for name, key in meters]
    homes, (address, was_called) = consortium(tmp_path, ["a", "b"], devices), proxy
    for name in ("https_proxy", "http_proxy"):
        monkeypatch.setenv(name, address)
    # SQLite deletes its temporary files at once, but the time of their folder still changes.
    (elsewhere := tmp_path / "elsewhere").mkdir()
    os.utime(elsewhere, (0, 0))
    variables = environment() | dict.fromkeys(("SQLITE_TMPDIR", "TMPDIR", "HOME"), str(elsewhere))

    async def deliver(home):
        chain_id, start_s = home.genesis("hub").chain_id, int(time.time()) // 900 * 900 - 900
        reading = start_s, 900, 0, (1000 * (start_s + 900),), (4_711_000,)
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            for part in (meters[:1500], meters[1500:]):
                columns = tuple(sign_column(key, chain_id, Column(name, *reading)) for name, key in part)
                assert not (await client.submit_readings(chain_id, MeterBatch(os.urandom(16), columns))).code

    with ExitStack() as stack:
        for home in homes:
            command = [sys.executable, "-m", "gridaccord.cli", "serve", home]
            stack.callback(stack.enter_context(subprocess.Popen(command, cwd=elsewhere, env=variables)).terminate)
        assert gridaccord("status", homes[0], "--wait").code == 0
        asyncio.run(deliver(Home(homes[0])))
    assert gridaccord("audit", homes[0] / "chains/hub", "--json").json["readings"] == 1560
    assert (elsewhere.stat().st_mtime, was_called()) == (0, False)


@pytest.mark.slow
@pytest.mark.parametrize(("variable", "is_used"), [("https_proxy", False), ("grpc_proxy", True)])
def test_a_client_uses_only_a_proxy_that_is_meant_for_grpc(tmp_path, monkeypatch, proxy, variable, is_used):
    home, (address, was_called) = Home(*consortium(tmp_path, ["alpha"])), proxy
    monkeypatch.setenv(variable, address)

    async def call():
        async with Client(home.settings.listen, home.credentials()) as client:
            with pytest.raises(CallFailed):
                await client.submit_readings(bytes(32), MeterBatch(bytes(16), ()), 0.5)

    asyncio.run(call())
    assert was_called() == is_used


# Disks and systems.


def test_a_backup_needs_no_hard_links(tmp_path, monkeypatch):
    (home,) = consortium(tmp_path, ["alpha"])
    with monkeypatch.context() as fat:
        fat.setattr(os, "link", Mock(side_effect=PermissionError(errno.EPERM, "Operation not permitted")))
        assert gridaccord("backup", home, "-o", tmp_path / "backup").code == 0
        before = contents(tmp_path / "backup")
        with pytest.raises(FileExistsError):
            create_private(tmp_path / "backup/backup.json", b"other")
    assert contents(tmp_path / "backup") == before
    for file in before:
        file.chmod(0o777)  # FAT keeps no permissions either.
    assert gridaccord("restore", tmp_path / "backup", tmp_path / "again").code == 0
    assert (tmp_path / "again/keys/validator.key").stat().st_mode & 0o777 == 0o600


WITHOUT_UNIX = """
import runpy, sys
import ray.util.client  # Ray asks for the platform, and then expects its modules.
sys.modules.update(dict.fromkeys(["fcntl", "resource", "termios", "pwd", "grp", "pymetis"]))
import gridaccord as ga
print(round(ga.example("five_buses").simulate(output=sys.argv.pop(1), workers=1).totals["production_cost"], 2))
runpy.run_module("gridaccord", run_name="__main__")
"""


@pytest.mark.slow
def test_without_the_modules_of_unix_studies_work_and_a_run_says_why_not(tmp_path):
    run = "run", "examples/five_buses/day.yaml", "--in-process", "-o", tmp_path / "run"
    ran = python("-c", WITHOUT_UNIX, tmp_path / "study", *run, PYTHONWARNDEFAULTENCODING="1")
    assert ran.stdout == "51401.76\n", ran.stderr
    assert ran.stderr == "error: nodes, runs and invoices need Linux or macOS; on Windows, use WSL, or a study\n"
    assert ga.read_study(tmp_path / "study").totals["production_cost"] == pytest.approx(51401.76)


def test_without_the_locks_of_unix_a_folder_has_one_writer_and_no_secret_is_written(tmp_path, monkeypatch):
    import_module("filelock")  # It chooses its kind of lock at its import.
    monkeypatch.setitem(sys.modules, "fcntl", None)
    with locked_folder(tmp_path / "out", create=True):
        assert not any((tmp_path / "out").iterdir())
        with pytest.raises(ga.GridAccordError, match="out: another process is writing there"):
            locked_folder(tmp_path / "out").__enter__()
    with pytest.raises(ga.GridAccordError, match="give an existing results folder"):
        locked_folder(tmp_path / "out").__enter__()
    with locked_folder(tmp_path / "out", create=True), pytest.raises(ga.GridAccordError, match="need Linux or macOS"):
        create_private(tmp_path / "out/key", b"secret")


@pytest.mark.slow
def test_without_pymetis_automatic_regions_and_groups_name_what_to_give(monkeypatch):
    monkeypatch.setitem(sys.modules, "pymetis", None)
    with pytest.raises(ga.GridAccordError, match=r"automatic regions need the library pymetis.*give `area`"):
        ga.example("five_buses", regions="2").simulate()
    with pytest.raises(ga.GridAccordError, match=r"automatic groups need the library pymetis.*list the regions"):
        ga.example("rts", hours=1).simulate(groups=2)


# The user's own files.


@pytest.mark.slow
@pytest.mark.parametrize("file", ["topology.py", "actors.py", "coordinator/__init__.py", "protos/__init__.py"])
def test_a_file_that_hides_a_package_is_named(tmp_path, file):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).touch()
    name = Path(file).parts[0].removesuffix(".py")
    problem = f"{tmp_path / file} hides GridAccord's own package `{name}`; rename it, or move it off Python's path"
    imported = python("-c", f"import {name}, gridaccord", folder=tmp_path)
    assert imported.stderr.splitlines()[-1].endswith(problem)
    for module in ("gridaccord", "gridaccord.cli"):
        command = python("-m", module, "--version", folder=tmp_path)
        assert (command.returncode, command.stderr) == (1, f"error: {problem}\n")


def test_a_folder_of_data_may_have_the_name_of_a_package(tmp_path):
    (tmp_path / "topology").mkdir()
    assert python("-c", "import gridaccord, topology.errors", folder=tmp_path).returncode == 0
