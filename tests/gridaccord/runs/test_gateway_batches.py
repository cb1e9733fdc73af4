"""A run whose gateways sign their batches is verified, and its gateways vouch for no forged reading."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.meter_batch import commitment_of
from coordinator.ledger.machine.block_readings import Devices
from coordinator.ledger.machine.gateway_batches import binds_signatures
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.storage.store import Store
from coordinator.node.network.reading_intake import BatchMaker
from tests.gridaccord.runs.support import of_kind, run, scenario_file

pytestmark = pytest.mark.slow


def test_gateways_sign_every_batch_of_a_run_unless_a_device_has_not_signed(tmp_path: Path) -> None:
    faults = [{"kind": "lying_meters", "interval": 1, "share": 0.25}]
    scenario = scenario_file(tmp_path, intervals=2, faults=faults, devices={"meters": 60, "gateway_batches": True})
    assert of_kind(run(scenario, tmp_path / "run", "--in-process"), "refused_readings")
    home = tmp_path / "run" / "consortium" / "bravo"
    with Store.open(home / "chains" / "south" / "ledger.sqlite", read_only=True) as store:
        blocks = (store.block(height) for height in range(1, store.state.header.height + 1))
        recorded = {
            (block.header.height, place): commitment_of(signed.transaction)
            for block in filter(None, blocks)
            for place, signed in enumerate(decode_payload(block.payload))
            if signed.transaction.kind == READINGS
        }
        batches = [store.readings.batch(*place) for place in recorded]
    assert [commitment.gateway for commitment in recorded.values()] == ["bravo", "bravo"]
    assert all(batch and binds_signatures(batch) for batch in batches)
    maker, keys, (good, other, *_) = BatchMaker(home, "south"), Devices(store.state).key, batches[0].columns
    assert maker.batch([good, other], keys).gateway == "bravo"
    assert maker.batch([good, replace(other, signature=good.signature)], keys).gateway == ""
