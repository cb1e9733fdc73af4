"""Samples are shared by variants, are kept in a folder, and do not depend on the workers."""

import pytest
from pandas.testing import assert_frame_equal

from gridaccord import GridAccordError, Study
from gridaccord.studies.adequacy.folder import read_adequacy
from tests.gridaccord.studies.adequacy.support import adequacy, two_towns
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder

pytestmark = pytest.mark.slow


def test_variants_share_the_outages_of_their_common_elements():
    base = adequacy(two_towns(), 20)
    reordered = two_towns() | {"units": two_towns()["units"][::-1]}
    variant = adequacy(Study(reordered, changes=[{"add": "line", "id": "second", "like": "tie"}]), 22)
    assert variant.change_from(base, "alone_eens_mwh", "b") == (0, 0)
    change = variant.change_from(base, "eens_mwh")
    assert change.mean < 0 < change.error < base.eens_mwh_error / 2
    assert adequacy(Study(two_towns(), seed=1), 20).eens_mwh != base.eens_mwh
    assert "rest on only" in raised("few-shortages", base.diagnostics)
    with pytest.raises(GridAccordError, match="compare periods of the same length"):
        base.change_from(adequacy(Study(two_towns(), hours=1)), "lole_h")


def test_a_folder_resumes_only_the_same_study(tmp_path):
    study = Study(two_towns())
    assert read_adequacy(tmp_path) is None
    adequacy(study, 45, output=tmp_path)
    (tmp_path / "adequacy" / "samples.parquet").unlink()
    (tmp_path / "adequacy" / "done" / "0.npy").write_bytes(b"damaged")
    with pytest.raises(GridAccordError, match="not finished"):
        read_adequacy(tmp_path)
    with pytest.raises(GridAccordError, match="not empty"):
        adequacy(study, output=tmp_path)
    with pytest.raises(GridAccordError, match="its samples began with other values of seed;"):
        adequacy(Study(two_towns(), seed=1), output=tmp_path, resume=True)
    lines = []
    resumed = adequacy(study, 50, output=tmp_path, resume=True, say=lines.append)
    assert lines[0] == "drawing 30 samples; 20 are kept from before"
    with pytest.raises(GridAccordError, match="it has 50 samples"):
        adequacy(study, 4, output=tmp_path, resume=True)
    assert resumed.summary() == read_adequacy(tmp_path).summary() == adequacy(study, 50).summary()


@pytest.mark.processes
def test_the_command_on_ray_gives_the_samples_of_one_process(tmp_path):
    case = tmp_path / "case"
    write_csv_folder(Study(two_towns()).case, case)
    options = "--samples", "50", "--seed", "3", "--workers", "2", "--json", "--quiet"
    ran = gridaccord("adequacy", case, *options, "-o", tmp_path / "out")
    expected = adequacy(Study(case, seed=3), 50)
    assert ran.json == expected.summary()
    assert_frame_equal(read_adequacy(tmp_path / "out").samples, expected.samples, check_exact=True)
