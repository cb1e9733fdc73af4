"""A program that was written against a release keeps working: its names, parameters, flags, keys and columns exist."""

import lzma
from pathlib import Path

import pytest

from tests.releases.surface import problem

HERE = Path(__file__).parent


def problems(release):
    lines = lzma.decompress((HERE / f"{release}.surface.xz").read_bytes()).decode().splitlines()
    assert len(lines) > 1000
    return {line: found for line in lines if (found := problem(line))}


def test_the_whole_surface_of_70d8284_works():
    broken = "\n".join(f"{line} {found}" for line, found in problems("70d8284").items())
    assert not broken, f"list moved names in gridaccord_base/moved.py; put new parameters last, with defaults\n{broken}"


def sample(first, second=0, *, third=0):
    """Stands for a function of today."""


@pytest.mark.parametrize(
    ("released", "works"),
    [
        ("sample (first)", True),
        ("sample (first,*second=,*third)", True),
        ("sample ()", False),
        ("sample (first=)", False),
        ("sample (second,first)", False),
        ("sample (first,second,third)", False),
        ("sample (first,*fourth=)", False),
        ("other (first)", False),
    ],
)
def test_a_changed_signature_is_noticed(released, works):
    assert (not problem(f"python {__name__}:{released}")) == works
