"""A program that follows the manual of 0.10.0, or of a later release, keeps working."""

import pytest

from tests.releases.surface import documented, promised, works

pytestmark = pytest.mark.slow


def test_all_that_a_released_manual_shows_still_works():
    lines = promised()
    assert len(lines) > 4800
    broken = "\n".join(line for line in lines if not works(line))
    assert not broken, f"keep these names; put a new parameter last, with a default\n{broken}"


def test_the_next_release_can_be_recorded():
    lines = documented()
    assert {line.split()[0] for line in lines} == {line.split()[0] for line in promised()}
    assert not [line for line in lines if not works(line)]


@pytest.mark.parametrize(
    ("line", "kept", "lost"),
    [
        ("python gridaccord:{}", "sweep", "retired"),
        ("python gridaccord:Study.{}", "simulate", "simulated"),
        ("python {}:Grid", "topology.grid", "topology.grids"),
        ("field gridaccord:Battery.{}", "efficiency", "colour"),
        ("cli gridaccord {}", "member keys", "keys"),
        ("cli gridaccord run {}", "--resume", "--resume VALUE"),
        ("cli gridaccord run with {} arguments", 1, 2),
        ("yaml {} market.step_s", "scenario", "sweep"),
        ("grpc field gridaccord.v1.ChainStatus.healthy = {} bool", 9, 10),
        ("listed run-tables {} transactions", "performance", "prices"),
        ("named invoices {}", "from_grid_kwh", "from_moon_kwh"),
        ("named route /api/{}", "market", "moon"),
    ],
)
def test_a_lost_name_is_noticed(line, kept, lost):
    assert works(line.format(kept))
    assert not works(line.format(lost))


def sample(first, second=0, *, third=0):
    """Stands for a function of today."""


@pytest.mark.parametrize(
    ("released", "is_kept"),
    [
        ("sample (first)", True),
        ("sample (first, *second=, *third)", True),
        ("sample ()", False),
        ("sample (first=)", False),
        ("sample (second, first)", False),
        ("sample (first, second, third)", False),
        ("sample (first, *fourth=)", False),
        ("other (first)", False),
    ],
)
def test_a_changed_signature_is_noticed(released, is_kept):
    assert works(f"call {__name__}:{released}") == is_kept
