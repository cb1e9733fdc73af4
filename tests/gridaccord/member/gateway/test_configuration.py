"""`gridaccord gateway --check` compares a configuration with the chain. Each error names the key and the remedy."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from actors.cluster.machines.ports import free_ports
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import write_settings
from coordinator.node.setup.modules import MODULES
from gridaccord.locking import locked_folder
from gridaccord.member.gateway.adapters import sunspec
from gridaccord.member.gateway.adapters.modbus import Endpoint
from tests.gridaccord.member.gateway import makers
from tests.gridaccord.member.gateway.sunspec_device import device
from tests.gridaccord.member.gateway.test_sunspec import LIMIT, TEN_KW
from tests.gridaccord.support import ROOT, gridaccord
from tests.support.feeders import feeder_case, sunny_lane
from topology.csv_folder import write_csv_folder

EXAMPLE = ROOT / "examples" / "gateway"


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the example's consortium. The region `valley` has a ledger with the genesis block."""
    return initialized(EXAMPLE / "consortium.yaml", tmp_path_factory.mktemp("gateway") / "quick", "valley")


@pytest.fixture(autouse=True)
def inverter(monkeypatch):
    """Let a simulated inverter answer for every SunSpec address in the files."""
    with device(TEN_KW, LIMIT) as server:
        monkeypatch.setattr(sunspec, "endpoint", lambda _: Endpoint(server.address))
        yield server


def initialized(file: Path, folder: Path, region: str) -> Path:
    assert gridaccord("init", file, "-o", folder).code == 0
    # A gateway that finds no ledger calls its node. No other program may have that port.
    for path, port in zip(sorted(folder.glob("*/node.yaml")), free_ports(8), strict=False):
        write_settings(path, Home(path.parent).settings.model_copy(update={"listen": f"127.0.0.1:{port}"}))
    for chain in (region, "hub"):
        home = Home(folder / "beta")
        genesis = home.genesis(chain)
        machine = machine_of(genesis, MODULES, Ed25519Scheme())
        Store.create(home.chain_folder(chain) / "ledger.sqlite", genesis, machine).close()
    return folder


def check(consortium: Path, old: str = "", new: str = "", is_start: bool = False) -> tuple[int, str]:
    """Check the example after a change of its text. Return the exit code and the last line of output."""
    text = (EXAMPLE / "valley.yaml").read_text(encoding="utf-8").replace("../../quick", str(consortium))
    assert old in text
    config = consortium / "gateway.yaml"
    config.write_text(text.replace(old, new), encoding="utf-8")
    ran = gridaccord("gateway", config, *([] if is_start else ["--check"]))
    return ran.code, (ran.err or ran.out).strip().splitlines()[-1]


def test_the_example_fits_its_chain(consortium: Path) -> None:
    assert check(consortium) == (0, "load-town  offers -20,000,000 to 0 W")


@pytest.mark.slow
def test_intervals_may_begin_at_an_odd_second(tmp_path):
    examples = shutil.copytree(EXAMPLE.parent, tmp_path / "examples", ignore=shutil.ignore_patterns("rts_gmlc"))
    file = examples / "gateway" / "consortium.yaml"
    file.write_text(file.read_text(encoding="utf-8").replace("T00:00:00+", "T00:00:07+"), encoding="utf-8")
    exit_code, last_line = check(initialized(file, tmp_path / "quick", "valley"))
    assert exit_code == 0
    assert last_line.endswith("offers -20,000,000 to 0 W")


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (
            "load-town:",
            "load-mill:",
            "load-mill: this resource does not exist; resources of beta: load-ridge, load-town",
        ),
        ("/beta", "/alpha", "there is no ledger yet; start the node"),
        ("chain: valley", "chain: hub", "the chain hub is not a region"),
        ("chain: valley", "chain: hill", "does not validate the chain hill, so it has no readings; choose one of hub"),
        ("injected:", "produced:", "produced is not a register; use injected, withdrawn, withdrawn.POINT, or feeder"),
        ("injected:", "withdrawn.1.check:", "only an accredited participant can register the meter"),
        (
            '{mqtt: {broker: {address: "127.0.0.1:7883"}, topic: town/register}}',
            "{}",
            "meters.withdrawn: give exactly one of csv, mqtt, sunspec",
        ),
        (
            "topic: town/register}",
            f"topic: x}}, public_key: {'a' * 64}",
            "the chain does not have this key; register it",
        ),
        ('"127.0.0.1:7502"', "here", "'here' is not an address; give HOST:PORT"),
        ("safe_w: 0", "safe_w: -1", "safe_w must be between lowest_w and highest_w"),
        (
            "highest_w: 30000000",
            "highest_w: 9",
            "offer: offers 0 to 30000000 W, but the limits are 0 to 9 W; offer less",
        ),
        ("price_per_mwh: 1.50", "price_per_mwh: 1e9", "devices.unit-breeze.offer: offer unit-breeze at bus"),
        ("fixed_w", "fixed_mw", "devices.load-town.offer.fixed_mw: there is no such key; did you mean fixed_w?"),
        ("{fixed_w: -20000000}", "{forecast: x.csv}", "No such file"),
    ],
)
def test_a_wrong_configuration_is_explained(consortium: Path, old: str, new: str, problem: str) -> None:
    code, line = check(consortium, old, new)
    assert code == 1
    assert problem in line


def test_the_operator_of_the_grid_reads_feeder_meters(consortium: Path) -> None:
    assert check(consortium, "withdrawn:", "feeder:")[0] == 0


def test_a_missing_library_is_named(consortium: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pymodbus.client", None)
    code, line = check(consortium, "7502", "7503", is_start=True)
    assert code == 1
    assert "run `pip install paho-mqtt pymodbus pysunspec2`" in line


@pytest.mark.parametrize("is_start", [False, True])
def test_a_device_that_cannot_be_steered_is_refused(consortium, inverter, is_start):
    inverter.load(*makers.KOSTAL)
    code, line = check(consortium, is_start=is_start)
    assert code == 1
    assert "devices.unit-breeze.control: the gateway cannot steer 127.0.0.1:7502: the device has no power limit" in line


def test_a_device_that_does_not_answer_is_named_but_not_refused(lane, inverter):
    inverter.functions = set()
    ran = check_connections(lane, f"load-far: {{devices: {{roof: {ROOF}}}}}")
    assert ran.code == 0
    assert "devices.roof: NOT CHECKED; 127.0.0.1:1: " in ran.out


def test_only_one_gateway_uses_a_folder(consortium: Path) -> None:
    with locked_folder(consortium / "beta" / "gateway" / "valley", create=True):
        code, line = check(consortium, is_start=True)
    assert code == 1
    assert "another process is writing there" in line


ROOF = "{sunspec: {address: '127.0.0.1:1'}, lowest_w: 0, highest_w: 9000, safe_w: 0}"
METER = "meter: {sunspec: {address: '127.0.0.1:1'}, positive: import}"


def lane_file(folder, keys="voltage: true\n  connection_limits: {export_floor_kw: 1.5}"):
    write_csv_folder(feeder_case(sunny_lane()), folder / "grid")
    text = (EXAMPLE / "consortium.yaml").read_text().replace("coast", "town").replace("valley", "lane")
    (folder / "consortium.yaml").write_text(text.replace("../five_buses/grid", f"grid\n  {keys}"))
    return folder / "consortium.yaml"


@pytest.fixture(scope="module")
def lane(tmp_path_factory):
    folder = tmp_path_factory.mktemp("lane")
    return initialized(lane_file(folder), folder / "nodes", "lane")


def check_connections(folder, connections, chain="lane"):
    (folder / "house.yaml").write_text(f"home: beta\nchain: {chain}\nconnections: {{{connections}}}")
    return gridaccord("gateway", folder / "house.yaml", "--check")


def test_the_check_says_how_the_limits_of_a_connection_take_effect(lane):
    ran = check_connections(
        lane, f"load-far: {{{METER}, devices: {{roof: {ROOF}}}, import_limit: {{csv: {{file: x}}}}}}"
    )
    assert ran.out.splitlines() == [
        "load-far  has one export and one import limit for load-far, unit-roof-far",
        "load-far  passes on the import limit",
        "load-far  keeps roof within the limits, at the meter",
        "load-far  falls back to 1,500 W of export and 4,200 W of import if a schedule is 120 s late",
        "load-far  devices.roof: writes WMaxLimPct of model 123",
    ]


@pytest.mark.parametrize(
    ("connections", "problem"),
    [
        ("load-fra: {}", "connections.load-fra: this resource does not exist"),
        ("load-far: {}", "nothing gets the limits"),
        ("load-far: {}, unit-roof-far: {}", "unit-roof-far has the same owner and bus"),
        (
            f"load-far: {{devices: {{roof: {ROOF.replace('safe_w: 0', 'safe_w: 1501')}}}}}",
            "export 1,501 W, but the floor",
        ),
        (f"load-far: {{devices: {{store: {ROOF.replace('lowest_w: 0', 'lowest_w: -1')}}}}}", "store can inject and"),
        (f"load-far: {{{METER}, export_limit: {{csv: {{file: x}}}}}}", "must also read the power of each device"),
        ("load-far: {export_limit: {sunspec: {address: '127.0.0.1:1'}}}", "SunSpec limits a device, not a connection"),
    ],
)
def test_a_connection_that_could_not_keep_its_limits_is_refused(lane, connections, problem):
    ran = check_connections(lane, connections)
    assert (ran.code != 0, problem in ran.err) == (True, True), ran.err


def test_the_check_names_a_safe_state_that_is_beyond_the_floor(lane):
    control = ROOF.replace("safe_w: 0", "safe_w: 9000")
    ran = check_connections(lane, f"}}\ndevices: {{unit-roof-far: {{control: {control}}}")
    assert "stays within the limits of its connection; its safe_w is beyond the floor" in ran.out


def test_limits_need_the_rules_of_the_chain_and_these_need_voltages(consortium, tmp_path):
    assert "the chain gives no limits" in check_connections(consortium, "load-town: {}", "valley").err
    ran = gridaccord("init", lane_file(tmp_path, "connection_limits: true"), "-o", tmp_path / "nodes")
    assert "the grid has no feeder; set `voltage: true`" in ran.err
