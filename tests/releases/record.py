"""Records a release: adds what its manual shows to the list of `surface.py`, and makes the data of `stored.py`.

Take INPUTS from the latest archive, and add what the release has gained. Put the folders of nodes that are worth
keeping into `INPUTS/ledgers/`. Run this file with the code of the release:

    PYTHONPATH=RELEASE python record.py COMMIT INPUTS
"""

import hashlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import time
from contextlib import chdir, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from typer.testing import CliRunner

import gridaccord as ga
from coordinator.ledger.storage.keys import load_key
from gridaccord.api import run_parts
from gridaccord.cli import app
from gridaccord.cli.recovering import WAITING_CODE
from gridaccord.runs.run_folder import RunFolder
from gridaccord.studies.parts import jobs
from gridaccord.studies.sizing.journal import Journal

HERE = Path(__file__).resolve().parent
LEFT_OUT = ("keys", "tls", "authority", "report.html", "benefit.html", "plan.html")
MEMBERS = ("alpha", "bravo", "charlie", "delta")
FINISHED_RUNS = ("run", "voltage", "copies", "parts", "notebook")
ONLY_FOR_NODES = ("consensus.journal", "sign.guard", "batches.sqlite", "index.sqlite", "escrow.sqlite")
READING_COMMANDS = (
    "bills run/consortium/bravo",
    "bills ledgers/consortium",
    "bank statement ledgers/consortium",
    "readings show street",
)
JUNE_HOURS = 30 * 24


class Stop(Exception):
    pass


class Plus(ga.Strategy):
    """This file runs as a program, so a scenario stores this class as it stores that of a notebook."""

    def offer(self, unit):
        return [(power_mw, price + 5) for power_mw, price in unit.cost]


def known_key(path, token=None):
    path.touch(0o600)
    path.write_text(hashlib.sha256(f"{path.parents[1].name}/{path.name}".encode()).hexdigest())
    return load_key(path)


def gridaccord(command, codes=(0,)):
    ran = CliRunner().invoke(app, shlex.split(command), catch_exceptions=False)
    assert ran.exit_code in codes, ran.output
    return ran.stdout


def interrupt(scenario, output, intervals=2, options=""):
    save = RunFolder.save_interval

    def save_and_stop(folder, number, *rest):
        save(folder, number, *rest)
        if number == intervals - 1:
            raise Stop

    with patch.object(RunFolder, "save_interval", save_and_stop), suppress(Stop):
        gridaccord(f"run inputs/{scenario}.yaml -o {output} --in-process {options}")


def make_runs_with_stores():
    for scenario in ("plain", "commitment", "day_ahead", "committees", "feeders"):
        interrupt(scenario, scenario)
        with TemporaryDirectory() as folder:
            gridaccord(f"run inputs/{scenario}.yaml -o {folder}/run --in-process")
            shutil.copytree(f"{folder}/run/tables", f"finished/{scenario}/tables")


def make_runs_in_parts():
    """Finish a run in two parts. Stop the same run when its second part begins."""
    command = "run inputs/parts.yaml --in-process --workers 1 -o"
    gridaccord(f"{command} parts")
    prepare_part = run_parts.prepare_part

    def stop_at_the_second(whole, part, folder):
        if part.numbers.start:
            raise KeyboardInterrupt
        return prepare_part(whole, part, folder)

    with patch.object(run_parts, "prepare_part", stop_at_the_second):
        gridaccord(f"{command} parts-interrupted", (130,))


def make_run_with_packed_strategy():
    strategies = [{"units": ["steam"], "class": Plus}]
    small = {"intervals": 2, "organizations": 1, "devices": {"meters": 10}, "cluster": {"network": "simulated"}}
    study = ga.Study("inputs/five", strategies=strategies, **small)
    study.run(output="notebook", in_process=True)


def make_recovered_run():
    """Lose two of four disks of the interrupted run, recover its chains, and run one more interval."""
    shutil.copytree("interrupted", "recovered")
    with TemporaryDirectory() as folder:
        for name in MEMBERS[2:]:
            gridaccord(f"backup recovered/consortium/{name} -o {folder}/{name}")
            shutil.rmtree(f"recovered/consortium/{name}")
            gridaccord(f"restore {folder}/{name} recovered/consortium/{name}")
        for codes in ((0, WAITING_CODE),) * 3 + ((0,),):
            for name in MEMBERS:
                gridaccord(f"recover recovered/consortium/{name} {folder}/reports", codes)
        shutil.copytree(f"{folder}/delta", "backup")
    interrupt("run", "recovered", 3, "--resume")


def make_studies():
    """Finish a study and its samples of adequacy. Stop the same study after two of its three parts."""
    command = "study inputs/study.yaml --workers 1 --json -o"
    printed = {
        "study": json.loads(gridaccord(f"{command} finished/study")),
        "adequacy": json.loads(
            gridaccord("adequacy inputs/study.yaml --samples 30 --workers 1 --json -o finished/study")
        ),
    }
    run_part = jobs.run_part
    begun = []

    def stop_at_the_third(*arguments):
        begun.append(arguments)
        if len(begun) == 3:
            raise KeyboardInterrupt
        return run_part(*arguments)

    with patch.object(jobs, "run_part", stop_at_the_third):
        gridaccord(f"{command} study", (130,))
    return printed


def make_searches():
    """Finish a search for sizes with the studies of its benefit. Stop the same search after its first rounds."""
    command = "study inputs/expansion/plan.yaml --weather inputs/expansion/years.yaml --workers 1 --json -o"
    printed = json.loads(gridaccord(f"{command} finished/search"))
    gridaccord(f"{command} finished/search --resume --benefit")
    keep = Journal.keep
    rounds = []

    def keep_and_stop(journal, tried):
        keep(journal, tried)
        rounds.append(tried)
        if len(rounds) == 5:
            raise KeyboardInterrupt

    with patch.object(Journal, "keep", keep_and_stop):
        gridaccord(f"{command} search", (130,))
    return printed


def make_bank_orders():
    """Invoice January, and write its orders for the bank. None of them is booked."""
    shutil.copytree("inputs/orders", "orders")
    gridaccord("invoice orders --month 2025-01")
    return json.loads(gridaccord("send orders --json"))


def make_invoices():
    """Invoice June, before July's readings exist. Return what the release prints for July, in a copy of the folder."""
    shutil.copytree("inputs/street", "street")
    for file in Path("street/meters").iterdir():
        lines = file.read_text().splitlines(keepends=True)
        file.write_text("".join(lines[: 1 + JUNE_HOURS]))
    gridaccord("invoice street --month 2025-06")
    shutil.copytree("street", "july")
    shutil.copytree("inputs/street", "july", dirs_exist_ok=True)
    printed = json.loads(gridaccord("invoice july --month 2025-07 --json"))
    shutil.rmtree("july")
    return printed


@contextmanager
def serving_town():
    homes = ("town/grid", "town/valley")
    nodes = [subprocess.Popen([sys.executable, "-m", "gridaccord.cli", "serve", home]) for home in homes]
    try:
        for home in homes:
            gridaccord(f"status {home} --wait")
        yield
    finally:
        for node in nodes:
            node.terminate()
        for node in nodes:
            node.wait()


def agree(proposal, *parties):
    for party in parties:
        while not gridaccord(f"contract show {party} {proposal}", (0, 1)):
            time.sleep(1)
        gridaccord(f"contract accept {party} {proposal}")


def connect_neighbours(folder):
    """Connect two houses, whose keys stay in `folder`. They get a supplier, and one sells its surplus to the other."""
    gridaccord(f"party card town/grid --chain town -o {folder}/card.yaml")
    meters = {"house4": "M4", "house5": "M5"}
    for house, meter in meters.items():
        gridaccord(f"party new {folder}/{house} {folder}/card.yaml --name {house}")
        gridaccord(f"submit town/grid register_participant {folder}/{house}/registration.json --chain town")
        connection = f"{meter} --bus street --owner {house} --withdraws-mw 0.014 --injects-mw 0.01"
        agree(gridaccord(f"contract connect town/grid {connection}").split()[0], f"{folder}/{house}")
    supplies = gridaccord("contract propose town/valley neighbours").splitlines()
    for house in meters:
        agree(next(line for line in supplies if house in line).split()[-1], "town/grid", f"{folder}/{house}")
    sale = gridaccord("contract propose town/grid neighbours/roof.yaml").split()[0]
    agree(sale, f"{folder}/house4", f"{folder}/house5", "town/valley")
    for meter in meters.values():
        gridaccord(f"readings import town/grid inputs/street/meters/{meter}.csv --meter {meter} --register")


def trade_for_an_hour(hour):
    """Clear an hour of the town, and return the buyer's bills once its contract has paid."""
    command = "bills town/valley --owner house5"
    payments = gridaccord(command, (0, 1)).count("contract Roof")
    gridaccord(f"submit town/grid interval_offers neighbours/offers-{hour}.yaml --chain town")
    target = json.dumps({"start": f"2025-06-23T{hour}:00+02:00", "duration_s": 3600})
    gridaccord(f"submit town/grid interval_target '{target}' --chain town")
    while gridaccord(command, (0, 1)).count("contract Roof") == payments:
        time.sleep(1)
    return json.loads(gridaccord(f"{command} --with-contracts --json"))


def make_town():
    """Trade for an hour, and invoice June. Return the bills after one more hour, in a copy of the nodes."""
    shutil.copytree("inputs/neighbours", "neighbours")
    gridaccord("init neighbours/consortium.yaml -o town")
    with TemporaryDirectory() as folder:
        with serving_town():
            connect_neighbours(folder)
            trade_for_an_hour(15)
            gridaccord("invoice neighbours --month 2025-06 --accept contract-not-cleared")
        for name in ("town", "neighbours"):
            shutil.copytree(name, f"{folder}/{name}")
        with chdir(folder), serving_town():
            return trade_for_an_hour(16)


def make_data():
    gridaccord("sweep inputs/sweep.yaml -o sweep")
    with patch("coordinator.node.setup.members.create_key", known_key):
        printed = {"town": make_town()}
        printed["run"] = json.loads(gridaccord("run inputs/run.yaml -o run --in-process --json"))
        interrupt("run", "interrupted")
        make_recovered_run()
        make_runs_with_stores()
        gridaccord("run inputs/voltage.yaml -o voltage --in-process --ac")
        gridaccord("run inputs/copies.yaml -o copies --in-process")
        make_runs_in_parts()
        make_run_with_packed_strategy()
        printed["invoice"] = make_invoices()
        printed["send"] = make_bank_orders()
    printed |= make_studies()
    printed["search"] = make_searches()
    gridaccord("study inputs/secured.yaml --workers 1 -o finished/secured")
    gridaccord("study inputs/copies.yaml --workers 1 -o finished/copies")
    gridaccord("study inputs/circuits/plan.yaml --weather inputs/circuits/years.yaml --workers 1 -o finished/circuits")
    finish(printed)


def finish(printed):
    shutil.move("inputs/ledgers", "ledgers")
    printed["read"] = {command: json.loads(gridaccord(f"{command} --json")) for command in READING_COMMANDS}
    gridaccord("prove orders/ledger/supplier invoice supplier A 1 -o invoice.json")
    Path("printed.json").write_text(json.dumps(printed, indent=1).replace(f"{Path.cwd()}/", ""))
    gridaccord("prove run/consortium/alpha bill unit-coal 2024-03-01T07:00Z -o proof.json")
    for name in MEMBERS[2:]:
        for run in ("run", "voltage"):
            shutil.rmtree(f"{run}/consortium/{name}")
    for file in Path().glob("*/scenario.yaml"):
        file.write_text(file.read_text().replace(str(Path.cwd()), ".."))
    for file in Path().glob("*/part-runs/*/scenario.yaml"):
        file.write_text(file.read_text().replace(str(Path.cwd()), "../../.."))
    for file in Path().glob("finished/*/sized.yaml"):
        file.write_text(file.read_text().replace(str(Path.cwd()), "../.."))
    gridaccord("report run")
    subprocess.run([sys.executable, HERE / "json_keys.py", "keys.json"], check=True)


def kept(member):
    path = Path(member.name)
    if (
        path.name in LEFT_OUT
        or path.suffix in (".pdf", ".eml")
        or (path.parent.name == "logs" and path.suffix != ".measured")
        or (path.parts[0] in FINISHED_RUNS and path.name in ONLY_FOR_NODES)
    ):
        return None
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def record(commit, inputs):
    subprocess.run([sys.executable, HERE / "surface.py"], check=True)
    with TemporaryDirectory() as folder:
        shutil.copytree(inputs, Path(folder, "inputs"))
        with chdir(folder):
            make_data()
            with tarfile.open(HERE / f"{commit}.tar.xz", "w:xz") as archive:
                for name in sorted(os.listdir()):
                    archive.add(name, filter=kept)


if __name__ == "__main__":
    record(*sys.argv[1:])
