"""Samples agree with the theory of the outage process, and with the exact values of the IEEE test system."""

import numpy as np
import pytest

from benchmarks.adequacy import ONE_AREA, TWO_AREAS, reliability_test_system
from gridaccord.studies.adequacy.draws import Failures
from tests.gridaccord.studies.adequacy.support import adequacy


def test_outages_have_their_share_and_their_length():
    is_out = Failures("unit coal", 0.1, 50).is_out(0, 0, np.arange(0, 2e6, 2))
    outages = np.count_nonzero(is_out[1:] & ~is_out[:-1])
    assert is_out.mean() == pytest.approx(0.1, rel=0.06)
    assert 2 * is_out.sum() / outages == pytest.approx(50, rel=0.06)


def test_a_sample_may_begin_in_an_outage():
    first_states = [Failures("unit coal", 0.3, 50).is_out(0, sample, np.zeros(1)) for sample in range(1000)]
    assert np.mean(first_states) == pytest.approx(0.3, abs=0.045)


@pytest.mark.heavy
@pytest.mark.parametrize(("system", "samples"), [(ONE_AREA, 400), (TWO_AREAS, 160)])
def test_the_reliability_test_system_has_its_exact_values(system, samples):
    result = adequacy(reliability_test_system(system), samples)
    assert abs(result.lole_h - system.lole_h) < 3 * result.lole_h_error < 0.5 * system.lole_h
    assert abs(result.eens_mwh - system.eens_mwh) < 3 * result.eens_mwh_error < 0.7 * system.eens_mwh
