import fcntl
import hashlib
import shutil

import pytest

from coordinator.ledger.storage.store import Store
from gridaccord.retail.invoices.validator import upgrade
from tests.releases.stored import FORMAT_2, FORMAT_3, RELEASES, unpack


@pytest.fixture
def work_in(tmp_path, monkeypatch):
    """Unpacks the data of a release into the working folder."""
    monkeypatch.chdir(tmp_path)
    return lambda release: unpack(release, tmp_path)


@pytest.fixture
def shared_upgrades(shared_folder, monkeypatch):
    """Upgrade each stored invoice ledger once, and give later tests a copy. Each version takes 1,200 blocks."""

    async def upgrade_once(home, chain):
        folder = home.chain_folder(chain)
        with Store.open(folder / "ledger.sqlite", read_only=True) as store:
            upgraded = shared_folder / hashlib.sha256(store.state.header.encode()).hexdigest()
        with upgraded.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if upgraded.exists():
                shutil.rmtree(folder)
                shutil.copytree(upgraded, folder)
            else:
                await upgrade(home, chain)
                shutil.copytree(folder, upgraded)

    monkeypatch.setattr("gridaccord.retail.invoices.ledger.upgrade", upgrade_once)


@pytest.fixture(params=RELEASES)
def each_release(request, work_in):
    return work_in(request.param)


@pytest.fixture(params=RELEASES[1:])
def continuable(request, work_in):
    """Unpacks each release whose chains can grow."""
    return work_in(request.param)


@pytest.fixture(params=RELEASES[3:])
def since_0_4(request, work_in):
    return work_in(request.param)


@pytest.fixture(params=RELEASES[4:])
def since_0_5(request, work_in):
    return work_in(request.param)


@pytest.fixture(params=RELEASES[7:])
def since_0_8(request, work_in):
    return work_in(request.param)


@pytest.fixture(params=RELEASES[8:])
def since_0_9(request, work_in):
    return work_in(request.param)


@pytest.fixture(params=RELEASES[9:])
def since_0_10(request, work_in):
    return work_in(request.param)


@pytest.fixture
def format_2(work_in):
    return work_in(FORMAT_2)


@pytest.fixture
def format_3(work_in):
    return work_in(FORMAT_3)
