"""Dispatch goes on while a mirror is off, but no ordered payment leaves its chain."""

import asyncio
import time
from pathlib import Path

import pytest

from coordinator.extensions.contracts.remittances import REMIT, Remittance
from coordinator.extensions.treasury.bank import BANK_PAYMENT, ISSUER, BankPayment
from coordinator.extensions.treasury.judgements import TRANSACTIONS, Approval
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.storage.keys import load_key
from coordinator.market.offers import MICRO
from coordinator.node.hosting.mirror_copy import MARKET_TRAFFIC
from coordinator.node.parties.requests import Page, sign_request
from coordinator.node.services import own_gateway
from coordinator.node.setup.errors import CallFailed
from gridaccord.audit.run_ledgers import read_ledger
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.consortium_harness import ASSET
from tests.coordinator.node.feeders.county import County, hour, offers_at
from tests.coordinator.node.feeders.test_money import held
from tests.gridaccord.backup.test_mirror import ADDRESS, city, mirror_alerts  # noqa: F401
from tests.gridaccord.member.gateway.city import gas_mw, sleep_until
from tests.gridaccord.pilot import succeed
from tests.support.simulation import simulated

NOT_CONFIRMED = "aborted: not confirmed, because the mirror"


def test_market_traffic_has_all_that_a_gateway_sends_and_nothing_that_needs_approval():
    assert {*own_gateway._KINDS} <= MARKET_TRAFFIC
    assert {TRANSACTIONS[kind] for kind in MARKET_TRAFFIC} == {Approval.NEVER}


@pytest.mark.heavy
@pytest.mark.slow
def test_regions_trade_and_bill_while_the_mirror_is_off(city):  # noqa: F811
    time.sleep(7)
    city.programs["mirror"].kill()
    sleep_until(3, 30)
    books = RegionIntervals.of(read_ledger(Path("beta/chains/city/ledger.sqlite")))
    bills = [books.position(interval, "unit-gas") for interval in sorted(books.scheduled())[:3]]
    assert [(round(bill.power_w / 1e6), bill.version, bill.substituted) for bill in bills] == [(60, 1, False)] * 3
    assert {*gas_mw()} == {60}
    assert "balance of" in succeed("prove", "beta", "account", "beta", "EUR", "--chain", "city")
    assert "no order on city is confirmed" in mirror_alerts("beta")[0]


def start_mirror(county, name):
    succeed("backup", county.home(name), "-o", county.folder / "backup")
    succeed("restore", county.folder / "backup", county.home("mirror"), "--mirror", ADDRESS)
    county.start("mirror")
    time.sleep(7)


@pytest.mark.heavy(keep=["to-the-parent"])
@pytest.mark.parametrize(
    ("source", "address"),
    [("north", "south"), ("village", "south"), ("south", "south/village")],
    ids=["through-the-hub", "to-the-parent", "to-the-feeder"],
)
@simulated()
def test_a_payment_stays_on_its_chain_until_the_mirror_has_it(tmp_path, source, address):
    target = address.rpartition("/")[2]
    with County(tmp_path) as county:
        asyncio.run(county.started())
        start_mirror(county, county.owners[source])
        payee = county.owners[target]
        county.kill("mirror")
        with pytest.raises(CallFailed, match=NOT_CONFIRMED):
            asyncio.run(county.submit(source, REMIT, Remittance(address, payee, ASSET, 3 * MICRO).encode()))
        assert (held(county, source, county.owners[source]), held(county, target, payee)) == (-3 * MICRO, 0)
        county.start("mirror")
        asyncio.run(county.wait("the money", lambda: held(county, target, payee) == 3 * MICRO, 20))


@pytest.mark.slow
@simulated()
def test_a_feeder_bids_and_instructs_while_its_mirror_is_off(tmp_path):
    with County(tmp_path) as county:
        asyncio.run(county.started())
        start_mirror(county, "gamma")
        county.kill("mirror")
        county.kill("gamma")
        county.start("gamma")
        asyncio.run(county.started())
        asyncio.run(county.trade(hour(0), offers_at(50)))
        assert county.schedule("village", hour(0))["unit-chp"] == (0.6, 50)
        assert county.schedule("lane", hour(0))["load-lane"] == (-0.2, 50)


@pytest.mark.heavy(keep=["SubmitOwn"])
@pytest.mark.parametrize("method", ["SubmitMany", "SubmitOwn"])
@simulated()
def test_batches_and_parties_wait_for_the_mirror_too(tmp_path, method):
    async def call(name, request):
        async with county.client("beta") as client:
            return await client.call(name, request, 60)

    def own(content):
        node = load_key(county.home("beta") / "keys/validator.key").public_key
        return pb.PartyRequest(chain_id=chain_id, signed=sign_request(key, chain_id, node, int(time.time()), content))

    with County(tmp_path) as county:
        asyncio.run(county.started())
        start_mirror(county, "beta")
        chain_id = county.genesis["south"].chain_id
        key = load_key(county.home("beta") / "keys/participant.key")
        payment = BankPayment(ISSUER, "beta", "first", ASSET, MICRO, True).encode()
        order = sign_transaction(key, chain_id, Transaction("beta", 0, 10**6, BANK_PAYMENT, payment))
        batch = pb.SubmitManyRequest(chain_id=chain_id, transactions=[order.encoded], wait=True)
        calls = ((method, batch if method == "SubmitMany" else own(order.encoded)), ("ReadOwn", own(Page(0).encode())))
        county.kill("mirror")
        for name, request in calls:
            with pytest.raises(CallFailed, match=NOT_CONFIRMED):
                asyncio.run(call(name, request))
        county.start("mirror")
        assert asyncio.run(call(*calls[1])).proof
