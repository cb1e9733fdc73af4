"""`import_folder`: all meter files of a street, month after month. Each load is scheduled for 100 Wh an interval."""

from __future__ import annotations

import asyncio

import pytest

from gridaccord.inputs.meter_files import reader
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from gridaccord.retail.meter_imports.folders import import_folder
from gridaccord.retail.meter_imports.own_meters import MeterError
from topology.errors import GridError


@pytest.fixture
def street(utility):
    site = utility(loads=("M1", "M2"), offer_w=400)
    for _ in range(4):
        site.interval()
    folder = site.folder / "meters"

    def write(name, header, values):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(header + "".join(f"\n{site.time(step)},{one}" for step, one in values.items()))

    def load():
        result = asyncio.run(import_folder(site.own, FolderFiles(folder, ["M1", "M2"], "Europe/Vienna")))
        site.settle()
        return result

    site.write, site.load = write, load
    return site


@pytest.mark.slow
def test_files_are_found_by_their_names_and_read_once(street, monkeypatch):
    street.write("M1.csv", "time,import register Wh", {0: 500, 1: 510, 2: 530})
    street.write("M2/first.csv", "end,EAN,usage Wh", {1: "5414,7", 2: "5414,5"})
    street.write("M3.csv", "end,usage Wh", {1: 2, 2: 1})
    street.write(".DS_Store", "", {})
    result = street.load()
    assert (result.imported, result.warnings) == (5, ["M3.csv: 1 meter has no customer, so it is not used (M3)"])

    street.write("later/M1_november.csv", "time,import register Wh", {2: 530, 3: 560, 4: 600})
    street.write("M2/first.csv", "end,EAN,usage Wh", {2: "5414,6", 3: "5414,4", 4: "5414,3"})
    opened, read_bytes = [], reader.read_bytes
    monkeypatch.setattr(reader, "read_bytes", lambda path: opened.append(path.name) or read_bytes(path))
    assert not street.load().left_out
    assert opened == ["first.csv", "M1_november.csv"]
    assert [street.billed_wh(name) for name in street.loads] == [[10, 20, 30, 40], [7, 6, 4, 3]]
    street.check()


@pytest.mark.slow
def test_files_that_contradict_each_other_are_reported_until_one_is_corrected(street):
    street.write("M1.csv", "time,import register Wh", {0: 500, 1: 510, 2: 530})
    street.write("M2.csv", "end,usage Wh", {1: 7, 2: 5})
    street.write("M2_copy.csv", "end,usage Wh", {1: 7, 2: 6})
    assert [one.code for one in street.load().left_out] == ["rivals"]
    street.write("M1.csv", "time,import register Wh", {2: 9530, 3: 9560})
    assert [one.code for one in street.load().left_out] == ["breaks_off", "rivals"]
    assert [street.billed_wh(name)[:3] for name in street.loads] == [[10, 20, 100], [7, 5, 100]]
    street.write("M1.csv", "time,import register Wh", {2: 530, 3: 560})
    (street.folder / "meters/M2.csv").unlink()
    assert not street.load().left_out
    assert [street.billed_wh(name)[:3] for name in street.loads] == [[10, 20, 30], [7, 6, 100]]


@pytest.mark.slow
def test_a_file_that_begins_with_a_lower_register_is_a_new_meter(street):
    street.write("M1.csv", "time,import register Wh", {0: 500, 1: 510, 2: 530})
    street.load()
    street.write("M1.csv", "time,import register Wh", {2: 53, 3: 560, 4: 600})
    assert [one.code for one in street.load().left_out] == ["breaks_off"]
    street.write("M1.csv", "time,import register Wh", {2: 500, 3: 530, 4: 570})
    assert "an exchange at" in street.load().warnings[0]
    assert street.billed_wh("M1") == [10, 20, 30, 40]


def test_the_folder_answers_what_a_file_leaves_open(street):
    street.write("M1.csv", "time,value", {1: 0.007, 2: 0.005})
    street.write("M2.csv", "time,import register Wh", {0: 500, 1: 510, 2: 530})
    with pytest.raises(GridError, match="yaml beside the meter files: unit: "):
        street.load()
    answers = "unit: kWh\nkind: interval\nstamp: end\nfiles:\n  M1*: {direction: withdrawn}\n"
    (street.folder / "meters/formats.yaml").write_text(answers)
    street.load()
    assert [street.billed_wh(name)[:2] for name in street.loads] == [[7, 5], [10, 20]]


def test_the_advised_direction_holds_only_for_its_file(street):
    street.write("M1 [{a}].csv", "time,register Wh", {0: 500, 1: 510, 2: 530})
    with pytest.raises(MeterError) as refusal:
        street.load()
    advice = str(refusal.value).partition("beside the meter files: ")[2]
    (street.folder / "meters/formats.yaml").write_text(advice.replace(" or injected", ""))
    street.load()
    assert street.billed_wh("M1")[:2] == [10, 20]
    street.write("M2.csv", "time,register Wh", {0: 500, 1: 510, 2: 530})
    with pytest.raises(MeterError, match="whether 'M2' counts"):
        street.load()
