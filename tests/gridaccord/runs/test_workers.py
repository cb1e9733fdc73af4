"""Workers on any machine give the tables and the verdict of a single process, and a hub is executed only once."""

import pickle
import shutil
import sqlite3
from collections import Counter
from concurrent.futures import Future
from contextlib import closing
from unittest.mock import patch

import pytest

import gridaccord as ga
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.state import Machine
from gridaccord.audit.errors import RunError
from gridaccord.audit.market_audit import member_proof
from gridaccord.report.command import create_report
from gridaccord.runs import consortium, prepare
from gridaccord.runs import workers as module
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.workers import Task, Workers
from gridaccord.verification.verification import verify_record
from tests.gridaccord.runs.support import PATIENT, scenario_file
from tests.support.run_records import read_run


def sent(value):
    return pickle.loads(pickle.dumps(value))


class Worker:
    """Works at once, but gets and returns only copies."""

    def __init__(self, host, error=None):
        self.host = host
        self.is_local = host == "here"
        self.error = error
        self.count = 0

    def submit(self, function, *arguments):
        self.count += 1
        future = Future()
        if self.error:
            future.set_exception(self.error)
        else:
            future.set_result(sent(sent(function)(*sent(arguments))))
        return future


def pool(*workers, say=pytest.fail):
    return Workers(lambda: workers, lambda organization: "there", say)


def small(folder, **keys):
    return scenario_file(folder, intervals=1, west=True, committee=2, cluster={"network": "simulated"}, **keys)


@pytest.fixture(scope="module", params=[None, [["north", "south"], "west"]], ids=["hub", "tree"])
def finished(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("workers")
    return ga.run(small(folder, groups=request.param), folder / "run")


@pytest.fixture
def folder(finished, tmp_path):
    return shutil.copytree(finished.folder, tmp_path / "run")


@pytest.mark.heavy(keep=["tree"])
def test_workers_give_the_same_results_and_execute_each_block_once(finished, folder, monkeypatch):
    monkeypatch.setattr("gridaccord.verification.ledgers.CHAINS_OF_A_TASK", 2)
    workers = Worker("here"), Worker("there"), Worker("without nodes")
    member = folder / "consortium" / finished.member.name
    with patch.object(Machine, "apply", autospec=True, side_effect=Machine.apply) as apply:
        verification, _ = create_report(folder, print, workers=pool(*workers), member=member)
    assert {*Counter(call.args[2].header.digest for call in apply.call_args_list).values()} == {1}
    assert [worker.count > 0 for worker in workers] == [True, True, False]
    assert verification.passed
    assert verification == finished.verification
    assert verification.checks == verify_record(read_run(folder)).checks
    assert verification.member_proof == member_proof(member)
    assert ga.read_tables(folder) == finished.tables


@pytest.mark.heavy(keep=["tree"])
def test_a_worker_finds_damage_in_a_region_in_a_hub_and_in_the_copy_of_the_member(finished, folder):
    def damaged(*ledgers):
        for ledger in ledgers:
            with closing(sqlite3.connect(ledger)) as connection, connection:
                connection.execute("UPDATE history_nodes SET hash = zeroblob(32) WHERE level = 1 AND place = 1")
        return create_report(folder, print, workers=pool(Worker("there")), member=member)[0]

    member = folder / "consortium" / finished.member.name
    verification = damaged(*member.glob("chains/[gh]*/ledger.sqlite"))
    assert (verification.passed, verification.member_proof) == (True, None)
    assert member_proof(member).failures
    verification = damaged(*folder.glob("consortium/*/chains/[hw]*/ledger.sqlite"))
    assert [(failure.check, failure.element) for failure in verification.failures] == [
        ("audits", "hub"),
        ("audits", "west"),
    ]


@pytest.mark.heavy
def test_on_one_machine_the_audits_of_regions_are_tasks_of_their_own(finished, folder):
    workers = Worker("here"), Worker("here")
    with patch.object(Machine, "apply", autospec=True, side_effect=Machine.apply) as apply:
        verification, _ = create_report(folder, print, workers=pool(*workers))
    assert {*Counter(call.args[2].header.digest for call in apply.call_args_list).values()} == {1}
    assert verification.checks == finished.verification.checks
    assert verification.chains == finished.verification.chains
    # Each of the three regions has a task for its history, and one for its audit. A hub has one for both.
    assert sum(worker.count for worker in workers) == len(verification.chains) + 3
    for ledger in folder.glob("consortium/*/chains/west/ledger.sqlite"):
        with closing(sqlite3.connect(ledger)) as connection, connection:
            connection.execute("UPDATE history_nodes SET hash = zeroblob(32) WHERE level = 1 AND place = 1")
    verification, _ = create_report(folder, print, workers=pool(*workers))
    assert [(failure.check, failure.element) for failure in verification.failures] == [("audits", "west")]


@pytest.mark.slow
def test_workers_of_this_machine_create_the_same_folders(tmp_path, monkeypatch):
    def created(name, workers):
        run = prepare.prepare(scenario, RunFolder(tmp_path / name), resume=False, workers=workers)
        files = [file for file in run.folder.consortium.rglob("*") if file.is_file()]
        decisive = ("genesis.json", "node.yaml")
        return {file.relative_to(run.folder.path): file.name in decisive and file.read_bytes() for file in files}

    monkeypatch.setattr(consortium, "_FOUNDED_TOGETHER", 2)
    monkeypatch.setattr(prepare, "_KEYS_OF_A_TASK", 1)
    # Default timeouts depend on the machines.
    scenario = ga.read_scenario(small(tmp_path, market=PATIENT))
    workers = Worker("here"), Worker("there")
    assert created("spread", pool(*workers)) == created("alone", pool())
    # Two of the tasks start the genesis of the regions.
    assert [worker.count for worker in workers] == [11, 0]


def test_the_task_of_a_lost_worker_is_done_here_and_named():
    lines = []
    lost = Worker("there", ConnectionError("gone"))
    tasks = [Task(int, organizations=None)] * 5
    assert pool(Worker("here"), lost, say=lines.append).results(tasks) == [0] * 5
    assert lost.count == len(lines) == 1
    with pytest.raises(RunError, match="damaged"):
        pool(Worker("here", RunError("damaged"))).results(tasks)


def test_begun_tasks_stay_on_this_machine_and_a_failed_one_is_done_here_once():
    lines = []
    workers = Worker("here"), Worker("there"), Worker("here", MemoryError())
    results = pool(*workers, say=lines.append).begin([Task(int)] * 3)
    assert [worker.count for worker in workers] == [2, 0, 1]
    assert [result() for result in results * 2] == [0] * 6
    assert len(lines) == 1
    (result,) = pool(Worker("here", RunError("damaged"))).begin([Task(int)])
    with pytest.raises(RunError, match="damaged"):
        result()


def test_a_large_folder_stays_on_this_machine(tmp_path, monkeypatch):
    (tmp_path / "ledger").write_bytes(bytes(10))
    tasks = [Task(str, [tmp_path], ["alpha"])] * 2
    assert str(tmp_path) not in pool(Worker("there")).results(tasks)
    monkeypatch.setattr(module, "_SENT_BYTES_MAX", 9)
    assert pool(Worker("there")).results(tasks) == [str(tmp_path)] * 2


def test_a_packed_state_travels_packed():
    tree = tree_of((b"dated/%05d" % number, b"value") for number in range(3_000))
    size_bytes = len(pickle.dumps(tree))
    tree.pack(b"dated/")
    assert len(pickle.dumps(tree)) < size_bytes / 2
    assert [*sent(tree).items()] == [*tree.items()]
