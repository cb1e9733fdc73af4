"""Settings of all tests. Property tests draw the same examples on every machine, and print the failing one.

Files run in parallel on all cores, and the tests of a file one after another. Tests with the mark `slow` run with
`make test ALL=1` only, and first. The option `--part 2/5` runs one of five parts of them, besides all quick tests,
all checks of earlier releases, and the tests in `_IN_EVERY_PART`. The name of a test selects its part, unless its mark
gives one, as in `slow(part=3)`.
"""

from __future__ import annotations

import gc
import os
import signal
from pathlib import Path
from zlib import crc32

import pytest
from hypothesis import HealthCheck, settings

from tests.support.programs import LACKS

settings.register_profile(
    "gridaccord",
    deadline=None,
    derandomize=True,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
settings.load_profile("gridaccord")
# A background job of a shell ignores Ctrl-C, and its children inherit this. Some tests interrupt their children.
signal.signal(signal.SIGINT, signal.default_int_handler)
# The Ray clusters of tests are at the loopback address. Without this, a driver would look for them at the outer one.
os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
# At Python's 700 new objects between two collections, the collector takes a seventh of the time.
gc.set_threshold(50_000)


_ROOT = Path(__file__).parent
_SLOW = (
    "docs/test_long_pages.py",
    "gridaccord/runner/test_runs.py",
    "coordinator/node/readings/test_readings.py",
    "releases/test_live_upgrade.py",
    "releases/test_continuing.py",
    "gridaccord/results/test_secure_run.py",
    "gridaccord/simulation/test_on_ray.py",
    "gridaccord/web/test_pages.py",
    "gridaccord/web/test_verifiers.py",
    "benchmarks/test_week.py",
    "benchmarks/test_commitment.py",
    "coordinator/day_ahead/test_run.py",
    "gridaccord/runner/test_changing_grid.py",
    "gridaccord/results/test_results_of_changed_grids.py",
    "coordinator/interval/test_changing_grids.py",
    "gridaccord/simulation/test_agreement.py",
    "gridaccord/test_compare.py",
    "gridaccord/runner/test_gateway_batches.py",
    "gridaccord/runner/test_overlap.py",
    "gridaccord/runner/test_processes.py",
    "gridaccord/runner/test_groups.py",
    "gridaccord/backup/test_joining.py",
    "coordinator/interval/test_bounded_state.py",
    "gridaccord/sweep/test_long_horizons.py",
    "coordinator/node/manifests",
    "coordinator/node/byzantine",
    "coordinator/node/between/test_between_regions.py",
    "benchmarks/test_lost_hosts.py",
    "actors/cluster/test_ray_cluster.py",
    "gridaccord/runner/test_network.py",
    "actors/cluster/test_confinement.py",
    "gridaccord/runner/test_interruptions.py",
    "gridaccord/runner/test_machines.py",
    "gridaccord/runner/test_examples.py",
    "gridaccord/sweep/test_sweeping.py",
    "topology/pypsa",
    "coordinator/node/between/test_following_hub.py",
    "gridaccord/test_pilot.py",
    "coordinator/node/test_versions.py",
    "coordinator/node/network/test_failover.py",
    "coordinator/node/test_different_seats.py",
    "gridaccord/backup/test_live_nodes.py",
    "examples/test_notebooks.py",
    "gridaccord/readings/test_live_node.py",
    "gridaccord/readings/test_any_history.py",
    "test_wheel.py",
    "gridaccord/results/test_results_of_outages.py",
    "gridaccord/runner/test_ready.py",
    "coordinator/interval/test_restarts.py",
    "coordinator/market/test_adoption.py",
    "coordinator/escrow/test_escrow_model.py",
    "coordinator/simulation/test_mutants.py",
    "coordinator/simulation/test_seeds.py",
)
"""Paths of slow tests, the longest first, so that no core waits for them at the end."""
_IN_EVERY_PART = (
    "benchmarks/test_week.py::test_unattended",
    "gridaccord/results/test_verification.py",
    "gridaccord/results/test_completeness.py",
    "gridaccord/test_report.py",
    "gridaccord/test_simulate.py",
    "gridaccord/test_prove.py",
    "gridaccord/test_users_files.py",
    "coordinator/node/test_cluster.py",
    "coordinator/node/test_intervals.py",
    "coordinator/node/network/test_attacks.py",
    "coordinator/node/network/test_refusals.py",
    "coordinator/node/between/test_following_over_the_wire.py",
    "coordinator/market/test_coupling_equals_central.py",
    "coordinator/market/test_open_ties.py",
    "coordinator/interval/test_congestion_rent.py",
    "coordinator/interval/tree/test_failures.py",
    "coordinator/interval/tree/test_agreement.py",
    "coordinator/consensus/test_network.py",
    "coordinator/simulation/test_determinism.py",
    "gridaccord/test_trace.py",
    "gridaccord/readings/test_routine_events.py",
    "gridaccord/results/test_ac_check.py",
    "gridaccord/study/test_secure.py",
    "gridaccord/study/test_varying.py",
    "gridaccord/study/test_couple.py::test_the_main_scenario_separates",
    "gridaccord/sweep/test_worth_of_storage.py",
    "gridaccord/web/test_consent.py::test_a_permission_from_its_grant_to_its_end",
    "coordinator/node/network/test_privacy.py",
    "coordinator/node/network/test_interface.py",
    "coordinator/node/between/test_following.py",
    "coordinator/market/test_carriers.py::test_coupled_regions_reach_the_central_optimum",
    "coordinator/market/test_carriers.py::test_an_adopting_hub",
    "coordinator/market/test_carriers.py::test_a_hub_adopts",
    "coordinator/market/test_protocol.py::test_random_damage",
    "coordinator/interval/test_interval_outages.py",
    "coordinator/interval/test_interval_duties.py",
    "coordinator/interval/test_grid_check.py",
    "coordinator/interval/test_rounding.py",
    "coordinator/interval/test_patience.py",
    "coordinator/interval/test_any_content.py",
    "coordinator/day_ahead/test_talking.py",
    "coordinator/ledger/test_audit.py::test_a_change_in_any_column_is_found",
    "coordinator/ledger/test_audit.py::test_a_flipped_bit",
    "coordinator/escrow/test_escrow_properties.py",
    "coordinator/simulation/test_twins.py::test_sampled_scenarios_of_four_views",
    "coordinator/simulation/test_network.py",
    "examples/test_five_carriers.py",
    "actors/fleet/test_devices.py::test_households_share_a_bus_s_demand_to_the_watt_hour",
    "docs/test_site.py::test_the_site_builds",
    "docs/test_pages.py::test_a_reader_gets_what_the_page_shows",
)
"""Tests that do not fit into the eight minutes of `make test`, but that CI runs for every commit."""
assert all((_ROOT / one.partition("::")[0]).exists() for one in (*_SLOW, *_IN_EVERY_PART)), "a listed path is gone"
_SKIPPED = "gridaccord/skipped"
"""Under this key, pytest's cache lists the tests that lacked a program the last time."""


@pytest.fixture
def deep_recursion():
    """Pause the garbage collector. Near the recursion limit, the finalizers of other tests' objects would fail."""
    gc.disable()
    yield
    gc.enable()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark slow tests, and run them first. Leave out those of other parts than the wanted one."""
    places = {item: _place(item) for item in items}
    for item, place in places.items():
        if place < len(_SLOW) or _is_in(item, _IN_EVERY_PART):
            item.add_marker(pytest.mark.slow)
    part, parts = map(int, config.getoption("--part").split("/"))
    skipped = set(config.cache.get(_SKIPPED, [])) if config.getoption("--skipped") else None

    def is_wanted(item: pytest.Item) -> bool:
        mark = item.get_closest_marker("slow")
        if mark is None:
            return skipped is None or item.nodeid in skipped
        number: int = mark.kwargs.get("part", crc32(_unit(item)))
        return _is_in(item, ("releases/", *_IN_EVERY_PART)) or number % parts == part

    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = sorted(filter(is_wanted, items), key=lambda item: (places[item], not item.get_closest_marker("slow")))


def pytest_collection_finish() -> None:
    """Spare the garbage collector all modules and tests. Each full collection would visit millions of their objects."""
    gc.freeze()


def _is_in(item: pytest.Item, beginnings: tuple[str, ...]) -> bool:
    return f"{item.path.relative_to(_ROOT).as_posix()}::{item.name}".startswith(beginnings)


def _place(item: pytest.Item) -> int:
    """Return the position of a test's path among the slow ones, or a higher number for quick tests."""
    path = item.path.relative_to(_ROOT).as_posix()
    return next((place for place, slow in enumerate(_SLOW) if path.startswith(slow)), len(_SLOW))


def _unit(item: pytest.Item) -> bytes:
    """Return the name of a test or, if it shares a fixture with others, of its file. These tests stay together."""
    fixtures = item._fixtureinfo.name2fixturedefs.values() if isinstance(item, pytest.Function) else ()
    is_shared = any(definition.scope == "module" for found in fixtures for definition in found)
    return (item.path.name if is_shared else item.name).encode()


def pytest_sessionfinish(session: pytest.Session) -> None:
    """With `--no-skips`, fail if a test was skipped. Only the public test vectors may be absent."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or not session.config.getoption("--no-skips"):
        return
    for report in reporter.stats.get("skipped", ()):
        if "test vectors are not beside the repository" not in report.longrepr[2]:
            reporter.write_line(f"\nunexpected skip: {report.nodeid}", red=True)
            session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_unconfigure(config: pytest.Config) -> None:
    """Remember the tests that lacked a program, and say in the last line how to run them."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter is None or hasattr(config, "workerinput"):
        return
    reasons = {report.nodeid: report.longrepr[2].partition(LACKS)[2] for report in reporter.stats.get("skipped", ())}
    lacking = {test: packages for test, packages in reasons.items() if packages}
    if lacking:
        config.cache.set(_SKIPPED, sorted(lacking))
        packages = " ".join(sorted({name for names in lacking.values() for name in names.split()}))
        remedy = f"on Debian or Ubuntu, `sudo apt-get install {packages}`, then `make test SKIPPED=1`"
        reporter.write_line(f"{len(lacking)} tests need other programs. To run them: {remedy}")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of this project. If `--rewrite` has changed golden files, read the difference before a commit."""
    parser.addoption("--part", default="0/1", metavar="K/N", help="of the slow tests, run only part K of N parts")
    parser.addoption("--rewrite", action="store_true", help="write golden files and shown outputs anew")
    parser.addoption("--skipped", action="store_true", help="of the quick tests, run only those that lacked a program")
    parser.addoption("--no-skips", action="store_true", help="fail if a test lacks a library or a program")
