"""Bills, contracts and payments add up on nodes that are killed at seeded moments."""

import asyncio
import random
from collections import Counter

import pytest

from coordinator.consensus.signing import Ed25519Signer
from coordinator.extensions.contracts.remittances import REMIT, Remittance
from coordinator.interval.chain.region.feeder_accounts import mismatch_micro
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT
from coordinator.ledger.machine import accounts
from coordinator.market.offers import MICRO
from tests.coordinator.node.consortium_harness import ASSET
from tests.coordinator.node.feeders.county import PARENTS, County, hour, offers_at
from tests.gridaccord.support import gridaccord
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

ADDRESSES = {"north": "north", "south": "south", "village": "south/village", "lane": "south/village/lane"}
FIRST_HOUR = {"begins": "2020-01-27T00:00:00Z", "ends": "2020-01-27T01:00:00Z", "covers_percent": 0}
CONTRACTS = [
    {
        "name": "wind for the north",
        "payer": "alpha",
        "payer_region": "north",
        "payee": "delta",
        "payee_region": "lane",
        "resources": ["unit-wind"],
        "pays": "injected_wh * fee",
        "values": {"fee": "10 EUR/MWh"},
    },
    {
        "name": "gas for the lane",
        "payer": "delta",
        "payer_region": "south/village/lane",
        "payee": "alpha",
        "resources": ["unit-gas"],
        "pays": "injected_wh * fee",
        "values": {"fee": "1 EUR/MWh"},
    },
]
BY_HAND_EUR = {
    # The gas plant makes 12.1 MWh at 50, for 10 MWh in the north. Its owner pays 5 for wind, and gets 12.1 for gas.
    "north": 2.1 * 50 - 5 + 12.1,
    "south": -2 * 50,
    # The wind gets 1 for each of its 0.5 MWh. The rest of their worth is the rent of the cable.
    "village": (0.6 - 1) * 50 + 0.5,
    "lane": -0.2 * 50 + 5 - 12.1,
}


def held(county, region, owner):
    books = county.books(region)
    return accounts.balance(books.context.view, owner, ASSET) + books.owed(owner)


def is_at_rest(county):
    """Return whether no money is in flight between a feeder and its parent, or lies in the account of a guest."""
    guests = [("village", "alpha"), ("village", "delta"), ("north", "delta")]
    sums = [held(county, name, PARENT_ACCOUNT) + held(county, PARENTS[name], f"feeder-{name}") for name in PARENTS]
    return not any(sums) and not any(held(county, region, guest) for region, guest in guests)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(20))
@simulated()
def test_money_adds_up_when_any_chain_on_its_way_stops(tmp_path, seed):
    draw = random.Random(seed)
    expected = Counter({region: round(amount * MICRO) for region, amount in BY_HAND_EUR.items()})

    def holdings(county):
        return {region: held(county, region, owner) for region, owner in county.owners.items()}

    async def pay(county):
        source, target = draw.sample(list(ADDRESSES), 2)
        payee = draw.choice((county.owners[target], county.owners[target], "nobody"))
        amount = draw.randrange(1, 10 * MICRO)
        reply = await county.submit(source, REMIT, Remittance(ADDRESSES[target], payee, ASSET, amount).encode())
        assert not reply.code
        if payee != "nobody":
            expected.update({source: -amount, target: amount})

    async def stop(county, name):
        await asyncio.sleep(draw.uniform(0, 0.1))
        county.kill(name)
        await asyncio.sleep(draw.uniform(0.2, 1))
        county.start(name)
        await county.started()

    async def trade(county):
        await county.started()
        await county.trade(hour(0), offers_at(50))
        # Without meters, the bills follow at once. So they and the contracts' money are on their way at the first stop.
        for name in draw.sample(county.organizations, len(county.organizations)):
            await stop(county, name)
            await pay(county)
            await pay(county)
        await county.wait("the money arrives", lambda: holdings(county) == expected and is_at_rest(county), 20)

    contracts = [one | FIRST_HOUR for one in CONTRACTS]
    with County(tmp_path, {"center": ("omega",)}, contracts=contracts) as county:
        asyncio.run(trade(county))
    assert holdings(county) == expected
    assert [mismatch_micro(county.books(parent), county.books(name)) for name, parent in PARENTS.items()] == [0, 0]
    assert [held(county, name, "neutral") for name in PARENTS] == [round(0.5 * 49 * MICRO), 0]
    assert held(county, "lane", PARENT_ACCOUNT) == -expected["lane"]


@simulated()
def test_the_command_pays_from_a_feeder_and_to_one(tmp_path):
    def pay(payer, source, target, *options):
        return gridaccord("pay", county.home(payer), "--from", source, "--to", target, "--amount", "3EUR", *options)

    async def arrival():
        await county.wait("the money", lambda: held(county, "north", "alpha") == -3 * MICRO)
        await county.wait("the money", lambda: held(county, "village", "gamma") == 3 * MICRO)
        await county.wait("the money", lambda: held(county, "south", "beta") == 3 * MICRO)

    with County(tmp_path) as county:
        asyncio.run(county.started())
        assert pay("delta", "lane", "south:beta").code == pay("alpha", "north", "south/village:gamma").code == 0
        assert "--wait: no chain sees the whole way" in pay("delta", "lane", "south:beta", "--wait").err
        assert "is no address" in pay("delta", "lane", "south//village:gamma").err
        asyncio.run(arrival())
    assert held(county, "lane", "delta") == -3 * MICRO


def test_init_registers_a_household_as_a_guest_only_at_the_meter_and_without_credit(tmp_path):
    household = {"name": "elm", "public_key": Ed25519Signer(bytes(32)).public_key.hex()}
    contract = CONTRACTS[0] | FIRST_HOUR | {"payee": "elm"}
    county = County(tmp_path, chains={"lane": {"participants": [household]}}, contracts=[contract])
    contents = {region: county.genesis[region].content for region in ADDRESSES}
    assert [region for region, content in contents.items() if household in content["participants"]] == [
        "village",
        "lane",
    ]
    assert all(account["owner"] != "elm" for account in contents["village"]["accounts"])
