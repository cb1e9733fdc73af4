"""Meters that report interval values. The load uses 2 kWh an hour, and is scheduled for 1 kWh."""

from __future__ import annotations

import asyncio
import json
import shutil

import pytest

from coordinator.ledger.storage.keys import create_key
from gridaccord.retail.meter_imports.own_meters import OwnMeters
from tests.support.diagnostics import raised

METER = "load.withdrawn"


@pytest.fixture
def site(utility):
    made = utility(length_s=3600, offer_w=1000)
    for _ in range(4):
        made.interval()
    return made


def hours(site, *ends):
    return site.load_file(METER, "interval", dict.fromkeys(ends, 2000))


def table(site, header, cells, *options, code=0):
    lines = (f"{site.time(hour)},{site.time(hour + 1)},{one}\n" for hour, one in enumerate(cells))
    (site.folder / "table.csv").write_text(f"start,end,{header}\n{''.join(lines)}")
    return site.run("import", site.folder / "table.csv", "--register", *options, code=code)


@pytest.mark.heavy
@pytest.mark.parametrize("old", [("--old", "2500kWh"), ()])
def test_an_exchange_leaves_interval_values_alone(site, old):
    hours(site, 1, 2)
    exchange = ("exchange", METER, "--at", site.time(2 + 1 / 3), *old, "--new", "0kWh")
    output = site.run(*exchange)
    assert ("change no bill" in output) == bool(old)
    assert not old or raised("unused-registers", output)
    assert site.billed_wh() == [2000, 2000, 1000, 1000]
    hours(site, 3, 4)
    assert "count instead of these registers" in site.load_file(METER, "register", {3: 1300, 4: 3300})
    site.run(*exchange)
    assert site.billed_wh() == [2000] * 4
    site.interval()
    site.load_file(METER, "register", {5: 5300})
    site.run("cancel", METER, "--at", site.time(2 + 1 / 3), "--reason", "wrong house")
    assert site.billed_wh() == [2000] * 5
    assert ("last register 2,500.000 kWh" in site.run("show", METER)) == bool(old)
    site.check()


@pytest.mark.slow
def test_registers_of_the_new_meter_divide_the_hour_of_the_exchange(site):
    hours(site, 1, 2)
    site.run("exchange", METER, "--at", site.time(2.5), "--old", "2500kWh", "--new", "7kWh")
    site.load_file(METER, "register", {3: 8300, 4: 10_300})
    hours(site, 3)
    assert site.billed_wh() == [2000] * 4
    assert [row["energy_wh"] for row in json.loads(site.run("show", METER, "--json"))[-3:]] == [700, 1300, 2000]


@pytest.mark.heavy(keep=["registers_wh3-ends3-billed_wh3"])
@pytest.mark.parametrize(
    ("registers_wh", "ends", "billed_wh"),
    [
        ({2: 2_500_000, 3: 2_502_000, 4: 2_504_000}, (1, 2), [2000] * 4),
        ({3: 2_502_000, 4: 2_504_000}, (1, 2), [2000, 2000, 1000, 2000]),
        ({0: 2_500_000, 1: 2_502_000, 2: 2_504_000}, (3, 4), [2000] * 4),
        ({0: 2_500_000, 1: 2_502_000}, (3, 4), [2000, 1000, 2000, 2000]),
    ],
)
def test_no_sum_is_subtracted_from_a_register(site, registers_wh, ends, billed_wh):
    hours(site, *ends)
    site.load_file(METER, "register", registers_wh)
    assert site.billed_wh() == billed_wh
    assert "0 imported" in site.load_file(METER, "register", registers_wh)
    hours(site, 1, 2, 3, 4)
    assert site.billed_wh() == [2000] * 4


@pytest.mark.slow
def test_other_events_with_true_registers(site):
    hours(site, 2, 3)
    site.run("install", METER, "--at", site.time(0.5), "--register", "2500kWh")
    site.run("remove", METER, "--at", site.time(3.5), "--register", "2508kWh")
    correction = ("correct", METER, "--reason", "photo", "--at", site.time(2), "--register")
    assert "they are no register" in site.run(*correction, "2504kWh", code=1)
    assert "need no rollover" in site.run("rollover", METER, "--at", site.time(2), "--register", "1MWh", code=1)
    hours(site, 1, 4)
    site.run(*correction, "1.5kWh")
    assert site.billed_wh() == [2000, 1500, 2500, 2000]


@pytest.mark.slow
def test_a_gateway_cannot_continue_a_sum_with_a_register(site):
    hours(site, 1, 2, 3, 4)
    site.start_gateway([METER])
    site.interval({METER: 2_500_000})
    assert site.billed_wh()[4:] == [1000]
    assert [refusal.code for refusal in site.refusals] == ["backwards"]


@pytest.mark.slow
def test_a_sum_of_an_earlier_release_is_not_closed_with_a_register(site):
    site.load_file(METER, "register", {0: 0, 1: 2000, 2: 4000})
    exchange = ("exchange", METER, "--at", site.time(2 + 1 / 3), "--new", "0kWh")
    assert "If it has interval values" in site.run(*exchange, "--old", "2500kWh", code=1)
    site.run(*exchange)
    hours(site, 3, 4)
    assert site.billed_wh() == [2000] * 4


@pytest.mark.slow
@pytest.mark.parametrize(
    "targets", [[METER], [f"M1/{rate} volume kWh={METER}.{rate}" for rate in ("night", "day")]], ids=["one", "two"]
)
def test_day_and_night_rows_are_one_series(site, targets):
    cells = [f"M1,{rate},2" for rate in ("night", "night", "day", "day")]
    table(site, "meter,register,volume kWh", cells, *(word for one in targets for word in ("--meter", one)))
    assert site.billed_wh() == [2000] * 4


def test_an_import_that_bills_nothing_fails(site):
    output = table(site, "import kWh,quality", ["2,M", "2,M"], "--meter", "load", code=1)
    assert "nothing of it is billed" in output
    assert "give --measured" in output


@pytest.mark.slow
def test_the_folder_remembers_options_and_meters(site):
    options = ("--meter", "load", "--unit", "kWh", "--measured", "M")
    table(site, "EAN,import,quality", ["5414,2,M"] * 2, *options)
    assert "read with unit: kWh, measured: M" in table(site, "EAN,import,quality", ["5414,2,M"] * 4)
    assert site.billed_wh() == [2000] * 4


@pytest.mark.slow
@pytest.mark.parametrize("has_own_key", [True, False])
def test_meters_that_are_newer_than_the_backup_work_after_a_restore(site, has_own_key):
    if has_own_key:
        (site.folder / "keys").mkdir()
        create_key(site.folder / "keys/participant.key")
    site.own = OwnMeters(site.own.ledger, site, site.own.state)
    hours(site, 1, 2)
    shutil.rmtree(site.own.state)
    site.own = OwnMeters(site.own.ledger, site, site.own.state)
    if not has_own_key:
        assert "--new-keys" in site.load_file(METER, "interval", {3: 2000}, code=1)
        site.load_file(METER, "interval", {3: 2000}, "--new-keys")
    hours(site, 3, 4)
    assert site.billed_wh() == [2000] * 4


@pytest.mark.heavy(keep=["3-billed_wh1"])
@pytest.mark.parametrize(("version", "billed_wh"), [(2, [1000, 1000, 2000, 2000]), (3, [2000] * 4)])
def test_a_blank_export_cell_leaves_the_import_alone(utility, version, billed_wh):
    site = utility(length_s=3600, offer_w=1000, version=version)
    asyncio.run(site.own.register([METER, "load.injected"]))
    for _ in range(4):
        site.interval()
    table(site, "import kWh,export kWh", ["2,", "2,", "2,0", "2,0"], "--meter", "load")
    assert site.billed_wh() == billed_wh
    assert [site.books.position(one, "load").substituted for one in site.books.scheduled()] == [1, 1, 0, 0]
    table(site, "import kWh,export kWh", ["2,0.5", "2,0", "2,0", "2,0"], "--meter", "load")
    assert site.billed_wh() == [1500, 2000, 2000, 2000]
    site.check()
