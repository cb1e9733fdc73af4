import pytest


@pytest.fixture
def run_of_version_5(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", 5)
    return lambda market: market.run(tmp_path)
