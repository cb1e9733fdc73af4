"""The upkeep of nodes, certificates, keys and seats, with the commands of the guides."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from unittest.mock import patch

from actors.virtual_time.processes import PROCESS
from benchmarks.week.commands import edited, gridaccord
from benchmarks.week.consortium import Program
from benchmarks.week.operators import Operators
from coordinator.ledger.machine.versions import NEWEST_VERSION
from examples.unattended.files import ORGANIZATIONS, REGIONS
from examples.unattended.physics import HOUR_S

_NEWCOMER = "regulator"
_CLOCK_ERROR_NS = 2 * HOUR_S * 10**9


def read_status(operators: Operators) -> None:
    for organization in ORGANIZATIONS:
        operators.command("status", organization)


def _new_backup(operators: Operators, organization: str) -> Path:
    backup = operators.folder / "backups" / organization
    shutil.rmtree(backup, ignore_errors=True)
    operators.command("backup", organization, "-o", backup)
    return backup


def back_up(operators: Operators) -> None:
    for organization in ORGANIZATIONS:
        _new_backup(operators, organization)


def audit_backup(operators: Operators) -> None:
    gridaccord("audit", _new_backup(operators, "coast") / "chains" / "coast")


def upgrade(operators: Operators) -> None:
    """Restart all programs, as for a new release, and signal the newest protocol version."""
    for organization in ORGANIZATIONS:
        operators.stop_node(organization)
        operators.start_node(organization)
    for region in REGIONS:
        with operators.gateway_restarted(region):
            operators.sleep(1)
    for organization in ORGANIZATIONS:
        operators.command("signal", organization, "version", json.dumps({"version": NEWEST_VERSION}))


def correct_clock(operators: Operators) -> None:
    """Start the town's node with a clock that is ahead, and correct the clock while the node runs."""
    true_ns = operators.clock.now_ns

    def now_ns() -> int:
        node = operators.consortium.processes.get((Program.NODE, "town"))
        return true_ns() + _CLOCK_ERROR_NS * (node is not None and PROCESS.get(None) is node)

    operators.stop_node("town")
    with patch.object(operators.clock, "now_ns", now_ns):
        operators.run(operators.consortium.start(Program.NODE, "town"))
        operators.sleep(5)
    operators.sleep(2)
    operators.command("status", "town", "--wait")


def renew_certificates(operators: Operators) -> None:
    for organization in ORGANIZATIONS:
        operators.command("tls renew", organization)


def extend_authorities(operators: Operators) -> None:
    for organization in ORGANIZATIONS:
        operators.command("tls extend", organization)
        operators.others_run("tls install", organization, operators.home(organization) / "authority/authority.pem")


def revoke_certificate(operators: Operators) -> None:
    leaked = shutil.copy(operators.home("coast") / "tls/gateway.pem", operators.folder / "leaked.pem")
    operators.command("tls renew", "coast")
    operators.command("tls revoke", "coast", leaked)
    operators.others_run("tls install", "coast", operators.home("coast") / "authority/revoked.pem")


def rotate_member_key(operators: Operators) -> None:
    with operators.gateway_restarted("coast"):
        operators.command("member rotate", "coast")
        operators.command("tls renew", "coast")


def rotate_validator_key(operators: Operators) -> None:
    operators.wait_for_agreed_changes()
    operators.command("member rotate", "upland", "--validator")


def move_node(operators: Operators) -> None:
    home = operators.home("town")
    with operators.gateway_restarted("town"), operators.node_stopped("town"):
        for file, key in (("node.yaml", "listen"), ("member.yaml", "address")):
            with edited(home / file) as settings:
                settings[key] = "127.0.0.1:7352"
        operators.others_run("member admit", "town", home / "member.yaml", "--chain", "hub", "--chain", "town")


def _join_hub(operators: Operators, organization: str, address: str) -> None:
    """Give an organization new keys and a seat on the hub. Its node begins with a snapshot."""
    operators.command("member keys", organization, "--address", address)
    admission = (operators.home(organization) / "member.yaml", "--chain", "hub")
    files = operators.folder / f"files-for-{organization}"
    operators.others_run("member admit", organization, *admission)
    operators.command("member admit", "upland", *admission, "-o", files, "--snapshot")
    operators.command("member join", organization, files, "--quiet")
    operators.run(operators.consortium.start(Program.NODE, organization))


def add_member(operators: Operators) -> None:
    _join_hub(operators, _NEWCOMER, "127.0.0.1:7355")


def remove_member(operators: Operators) -> None:
    operators.wait_for_agreed_changes()
    operators.others_run("member dismiss", _NEWCOMER, _NEWCOMER, "--chain", "hub")
    operators.wait_for_agreed_changes()
    operators.stop_node(_NEWCOMER)
    operators.others_run("tls distrust", _NEWCOMER, _NEWCOMER)
    for organization in ORGANIZATIONS:
        with edited(operators.home(organization) / "node.yaml") as settings:
            settings["peers"] = [peer for peer in settings["peers"] if peer["organization"] != _NEWCOMER]


def replace_lost_keys(operators: Operators) -> None:
    operators.wait_for_agreed_changes()
    operators.stop_node("exchange")
    shutil.rmtree(operators.home("exchange"))
    operators.others_run("tls distrust", "exchange", "exchange")
    _join_hub(operators, "exchange", "127.0.0.1:7354")
    operators.wait_for_agreed_changes()


def restore_ledger(operators: Operators) -> None:
    with operators.node_stopped("coast"):
        gridaccord("restore", operators.folder / "backups" / "coast", operators.home("coast"), "--chain", "hub")


def replace_guard(operators: Operators) -> None:
    hub = operators.home("exchange") / "chains" / "hub"
    with operators.node_stopped("exchange", rejoins=True):
        for file in (hub / "sign.guard", *hub.glob("ledger.*")):
            file.unlink()


def replace_disk(operators: Operators) -> None:
    backup = _new_backup(operators, "exchange")
    with operators.node_stopped("exchange"):
        shutil.rmtree(operators.home("exchange"))
        gridaccord("restore", backup, operators.home("exchange"))
