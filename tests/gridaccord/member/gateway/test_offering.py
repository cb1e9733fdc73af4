"""Offers are sealed before the gate closes and opened after it, also if the gateway is killed in between."""

from __future__ import annotations

import asyncio
import io
import time
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from coordinator.interval.chain.region import are_offers_final
from coordinator.interval.chain.region_records import Parameters, Resource
from coordinator.interval.statements.schedules import Curve, Offers
from coordinator.interval.statements.sealed import OpenedOffers, with_salt
from coordinator.interval.statements.topics import Step, Topic
from coordinator.market.offers import Step as OfferStep
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.bidding.keys import OfferSettings
from gridaccord.member.gateway.offering import Offering
from gridaccord.member.gateway.settings import DeviceSettings
from gridaccord.member.gateway.store import Store
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.extensions.treasury.test_debts import transfer
from tests.coordinator.interval.interval_chain import CREDIT, IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, SECOND, books, state
from tests.coordinator.interval.test_sealing import sealing_region
from tests.coordinator.ledger.support import MILLION


@dataclass
class Node:
    """Submits Alice's transactions to a chain in memory. `is_lost`: the reply does not arrive."""

    chain: IntervalChain = field(default_factory=sealing_region)
    is_lost: bool = False
    closes_gate_first: bool = False

    @property
    def parameters(self) -> Parameters:
        return books(self.chain).parameters

    organization = "alice"

    def resources(self) -> dict[str, Resource]:
        return books(self.chain).resources()

    def view(self):
        return nullcontext(self.chain.state.view)

    def with_salt(self, offers: Offers) -> OpenedOffers:
        return with_salt(offers, self.chain.signer("alice"), self.chain.chain_id)

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply:
        if self.closes_gate_first:
            self.closes_gate_first = False
            close_gate(self)
        (code,) = self.chain.block((kind, content), signer="alice")
        if self.is_lost:
            raise CallFailed("no reply", is_transient=True)
        return pb.SubmitReply(code=code)

    async def send_together(self, requests):
        return [pb.SubmitReply(code=code) for code in self.chain.block(*requests, signer="alice")]


def close_gate(node):
    assert state(node.chain, Topic(FIRST, Step.GATE), b"") == ""


def offering(node: Any, folder: Path, alerts: Alerts | None = None, **offer: Any) -> Offering:
    """Start a gateway that offers Alice's unit, and also Bob's load by mistake."""
    devices = {"unit": DeviceSettings.model_validate({"offer": offer}), "load": DeviceSettings(offer=OfferSettings())}
    return Offering(devices, folder, node, Store(folder / "gateway.sqlite"), node, alerts)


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


LOG = Log(io.StringIO())
STEPS = [{"power_w": 7, "price_per_mwh": 1}]


@pytest.fixture
def node(monkeypatch):
    node = Node()
    monkeypatch.setattr(time, "time", lambda: float(FIRST.start_s - node.parameters.gate_closure_s - 1))
    return node


@pytest.mark.parametrize("code", ["gate_closed", "no_cover"])
def test_a_refused_offer_is_an_alert_and_is_sent_once(node, tmp_path, code):
    node.closes_gate_first = code == "gate_closed"
    node.chain = sealing_region(penalty=CREDIT + 1)
    text = io.StringIO()
    alerts = Alerts()
    refused = offering(node, tmp_path, alerts, fixed_w=1)
    for _ in range(3):
        refused.bidding.has_news = True
        asyncio.run(refused.seal(Log(text)))
    assert text.getvalue().count(code) == 1
    assert [alert.subject for alert in alerts.current] == ["load", "sealing"]


def test_the_alert_names_the_missing_money_and_offers_follow_as_soon_as_it_is_there(node, tmp_path):
    node.chain = sealing_region(penalty=CREDIT + 12_341_000)
    alerts = Alerts()
    running = offering(node, tmp_path, alerts, fixed_w=1)
    asyncio.run(running.seal(LOG))
    assert "pay the region 12.35 EUR" in alerts.current[-1].text
    assert node.chain.block(transfer("alice", 12_350_000), signer="bob") == [""]
    running.bidding.has_news = True
    asyncio.run(running.seal(LOG))
    assert not are_offers_final(node.chain.state.view, FIRST)
    assert [alert.subject for alert in alerts.current] == ["load"]


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize(("is_late", "counted_w"), [(False, 2), (True, 1)])
def test_the_last_offers_that_reached_the_chain_before_the_gate_are_opened(node, tmp_path, is_lost, is_late, counted_w):
    asyncio.run(offering(node, tmp_path, fixed_w=1).seal(LOG))
    node.closes_gate_first = is_late
    node.is_lost = is_lost
    with suppress(CallFailed):
        asyncio.run(offering(node, tmp_path, fixed_w=2).seal(LOG))
    node.is_lost = False
    if not is_late:
        close_gate(node)
    asyncio.run(offering(node, tmp_path, fixed_w=3).seal(LOG))
    assert books(node.chain).offers(FIRST) == {"unit": Curve(counted_w, ())}
    assert are_offers_final(node.chain.state.view, FIRST)


@pytest.mark.parametrize("is_after_gate", [False, True])
def test_an_orderly_stop_leaves_nothing_to_be_punished(node, tmp_path, is_after_gate):
    running = offering(node, tmp_path, steps=STEPS)
    asyncio.run(running.seal(LOG))
    assert not are_offers_final(node.chain.state.view, FIRST)
    node.closes_gate_first = is_after_gate
    asyncio.run(running.stop(LOG))
    assert are_offers_final(node.chain.state.view, FIRST)
    assert ("unit" in books(node.chain).offers(FIRST)) == is_after_gate


def test_a_stop_without_a_reply_is_an_alert_and_the_next_start_seals_again(node, tmp_path):
    alerts = Alerts()
    running = offering(node, tmp_path, alerts, steps=STEPS)
    asyncio.run(running.seal(LOG))
    node.is_lost = True
    asyncio.run(running.stop(LOG))
    assert "start it before the next gate closes" in alerts.current[-1].text
    node.is_lost = False
    asyncio.run(offering(node, tmp_path, steps=STEPS).seal(LOG))
    assert not are_offers_final(node.chain.state.view, FIRST)


def test_offers_that_a_killed_gateway_did_not_open_are_an_alert(node, tmp_path):
    asyncio.run(offering(node, tmp_path, steps=STEPS).seal(LOG))
    close_gate(node)
    while not are_offers_final(node.chain.state.view, FIRST):
        node.chain.block()
    alerts = Alerts()
    asyncio.run(offering(node, tmp_path, alerts, steps=STEPS).seal(LOG))
    assert "were not opened" in alerts.current[0].text
