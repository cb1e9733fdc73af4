"""Data that the releases stored. Each `COMMIT.tar.xz` holds what that commit made of the files in its `inputs/`.

run/           a finished run with its tables; the folders of some organizations are left out
sweep/         a finished sweep
interrupted/   (not d7f4712) the same run, stopped after two intervals
consortium/    (d7f4712) the nodes of the run, served for one more interval. They stopped with an unbilled schedule,
               offers for the next interval, a tie-line out of service, and an undecided payment
plain/, commitment/, day_ahead/
               (from 0.4.0) runs with a store of the case and a battery, stopped after two intervals. They begin at
               noon, and those with plans have a second day
finished/      (from 0.4.0) the tables of these three runs without an interruption
street/        (from 0.4.0) an invoice folder after June. July's readings are in `inputs/street/`
recovered/     (from 0.5.0, as all below) `interrupted/` after two of its four disks were lost, `recover`, and one
               more interval
backup/        the backup from which `delta` was restored there
voltage/       a finished run with taps, reactive power, limits of connections and an AC check
study/         a study, stopped after two of its three parts. `finished/study/` has all, and samples of adequacy
orders/        an invoice folder after January, whose orders the bank has not booked yet; `invoice.json` proves one
ledgers/       nodes from other uses of the release: a consortium with new terms and a bank payment, a run with a paid
               reserve, and an invoice folder with components, a credit note and a quarter. In 0.6.0, the consortium has
               a deviation and a recovery instead of new terms, and the invoice folder has a final invoice. In 0.7.0,
               a validator rotates its key, a contract has `pays`, and payments have `id` and `for`. In 0.8.0, a node
               that has erased old blocks takes the place of the reserve. In 0.9.0, the consortium has bidding feeders,
               a node has approvers, and the invoices have formulas and sales. In 0.10.0, the consortium has a
               community, whose own ledger has a suspense account, and the invoices began under version 8
finished/secured/
               (from 0.6.0) a study with plans that secures the outage of a unit
committees/    (from 0.8.0, as all below) like `day_ahead/`, with a reserve, and two validators for each of two regions
town/          the nodes of a market after one hour. A supplier pays for two houses, whose contract is still running
neighbours/    that supplier's invoice folder after June
feeders/       (from 0.9.0, as all below) a run with two bidding feeders and a contract between their households,
               stopped after two intervals. `finished/feeders/` has its tables without an interruption
search/        a search for sizes, stopped after five rounds. `finished/search/` has all, and the studies of its benefit
copies/        (from 0.10.0, as all below) a finished run with two random copies of a feeder, from the key `feeders`.
               `finished/copies/` is the same scenario as a study
parts/         a finished run in two parts. `parts-interrupted/` was stopped after the first
notebook/      a finished run whose scenario holds a pickled strategy. Only Python 3.11 can load that class
finished/circuits/
               a search for whole circuits with N-1, and for wind with `per_mw`

keys.json      see `json_keys.py`
printed.json   what `--json` printed for commands that need running nodes, for studies and searches, for the invoices
               of July, for the orders of January, for the town's next hour, and under `read` for commands that read
               ledgers

`record.py` makes an archive. The archives have no signing keys.
Each key was the SHA-256 of `ORGANIZATION/FILE`, so `equip` can write it again.
"""

import atexit
import hashlib
import json
import shutil
import tarfile
import tempfile
import time
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from unittest.mock import patch

import yaml

from actors.cluster.machines.ports import free_ports
from coordinator.node.setup.certificates import renew, write_private
from coordinator.node.setup.identity import certificate_pem, key_pem, make_authority
from tests.support import simulation

HERE = Path(__file__).parent
RELEASES = (
    FORMAT_2 := "d7f4712",
    FORMAT_3 := "70d8284",
    FORMAT_4 := "2d7e417",
    RELEASE_0_4 := "85eaed7",
    RELEASE_0_5 := "68eeecc",
    RELEASE_0_6 := "c7608ae",
    RELEASE_0_7 := "ac6dc2b",
    RELEASE_0_8 := "ed146ec",
    RELEASE_0_9 := "ae2efb9",
    RELEASE_0_10 := "ea2fb59",
)
MEMBERS = ("alpha", "bravo", "charlie", "delta")


def unpack(release, folder):
    return shutil.copytree(_extracted(release), folder, symlinks=True, dirs_exist_ok=True)


@cache
def _extracted(release):
    """Extract an archive once for all tests, because a copy is much quicker."""
    folder = tempfile.mkdtemp(prefix="release-")
    atexit.register(shutil.rmtree, folder)
    with tarfile.open(HERE / f"{release}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12's Python has no filters.
        archive.extractall(folder)
    return folder


@contextmanager
def simulated_from_now():
    """Simulate nodes from the present time on, because their blocks and certificates were made by the real clock."""
    with patch.object(simulation, "START_S", int(time.time()) + 1), simulation.simulated():
        yield


def read_json(path):
    return json.loads(Path(path).read_bytes())


def contents(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def restore_keys(home):
    (home / "keys").mkdir()
    for key in ("validator.key", "participant.key"):
        write_private(home / "keys" / key, hashlib.sha256(f"{home.name}/{key}".encode()).hexdigest().encode())


def equip(consortium, members=MEMBERS, now=None):
    """Give the nodes their keys, new TLS certificates and free ports."""
    now = now or datetime.now(UTC)
    authority = make_authority("test", now, 30)
    (consortium / "authority").mkdir()
    write_private(consortium / "authority/authority.key", key_pem(authority.key))
    (consortium / "authority/authority.pem").write_bytes(certificate_pem(authority.certificate))
    addresses = {name: f"127.0.0.1:{port}" for name, port in zip(members, free_ports(len(members)), strict=True)}
    for name in members:
        home = consortium / name
        restore_keys(home)
        (home / "tls").mkdir()
        renew(consortium, name, now, 30)
        settings = yaml.safe_load((home / "node.yaml").read_text())
        peers = [{**peer, "address": addresses[peer["name"]]} for peer in settings["peers"]]
        (home / "node.yaml").write_text(yaml.safe_dump({**settings, "listen": addresses[name], "peers": peers}))
