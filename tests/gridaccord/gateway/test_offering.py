"""Offers are sealed before the gate closes and opened after it, also if the gateway is killed in between."""

from __future__ import annotations

import asyncio
import io
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from coordinator.interval.chain.region_records import Parameters, Resource
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.sealed import OpenedOffers, with_salt
from coordinator.interval.statements.topics import Step, Topic
from coordinator.market.offers import Step as OfferStep
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.gateway.offering import Offering
from gridaccord.gateway.settings import DeviceSettings, OfferSettings
from gridaccord.gateway.store import Store
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, SECOND, books, state
from tests.coordinator.interval.test_sealing import sealing_region
from tests.coordinator.ledger.support import MILLION


@dataclass
class Node:
    """Submits Alice's transactions to a chain in memory. `is_lost`: the reply does not arrive."""

    chain: IntervalChain = field(default_factory=sealing_region)
    is_lost: bool = False

    @property
    def parameters(self) -> Parameters:
        return books(self.chain).parameters

    organization = "alice"

    def resources(self) -> dict[str, Resource]:
        return books(self.chain).resources()

    def with_salt(self, offers: Offers) -> OpenedOffers:
        return with_salt(offers, self.chain.signer("alice"), self.chain.chain_id)

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        (code,) = self.chain.block((kind, content), signer="alice")
        if self.is_lost:
            raise CallFailed("no reply", is_transient=True)
        return pb.SubmitReply(code=code)


def offering(node: Any, folder: Path, **offer: Any) -> Offering:
    """Start a gateway that offers Alice's unit, and also Bob's load by mistake."""
    devices = {"unit": DeviceSettings.model_validate({"offer": offer}), "load": DeviceSettings(offer=OfferSettings())}
    return Offering(devices, folder, node, Store(folder / "gateway.sqlite"), node)


def test_offers_count_although_a_reply_is_lost_and_the_gateway_restarts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, log = Node(is_lost=True), Log(io.StringIO())
    monkeypatch.setattr(time, "time", lambda: float(FIRST.start_s - node.parameters.gate_closure_s - 1))
    (tmp_path / "forecast.csv").write_text(f"start_s,power_w\n{FIRST.start_s},3000000\n{SECOND.start_s},4\n\n")
    settings: dict[str, Any] = {"forecast": "forecast.csv", "steps": [{"power_w": 5 * MILLION, "price_per_mwh": 20.5}]}
    with pytest.raises(CallFailed):
        asyncio.run(offering(node, tmp_path, **settings).seal(log))
    node.is_lost = False
    (tmp_path / "forecast.csv").unlink()
    asyncio.run(offering(node, tmp_path, **settings).seal(log))
    assert state(node.chain, Topic(FIRST, Step.GATE), b"") == ""
    asyncio.run(offering(node, tmp_path, **settings).open(FIRST, log))
    curve = Curve(3 * MILLION, (OfferStep(5 * MILLION, 20_500_000),))
    assert books(node.chain).offers(FIRST) == {"unit": curve}


def test_a_refused_offer_is_logged_and_sent_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node, text = Node(), io.StringIO()
    assert state(node.chain, Topic(FIRST, Step.GATE), b"") == ""
    monkeypatch.setattr(time, "time", lambda: float(FIRST.start_s - node.parameters.gate_closure_s - 1))
    late = offering(node, tmp_path, fixed_w=1)
    height = node.chain.state.header.height
    for _ in range(3):
        asyncio.run(late.seal(Log(text)))
    assert "gate_closed" in text.getvalue()
    assert node.chain.state.header.height == height + 1
