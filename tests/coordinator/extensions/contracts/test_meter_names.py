"""Nobody takes the name of another's meter."""

from __future__ import annotations

import pytest

from coordinator.extensions.retail.module import SET_CONNECTIONS, SUPPLY, Connections
from coordinator.extensions.retail.records import FOREVER_S, Connection, Supply
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.machine.agreements import Accepted, Agreement
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, Machine
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import MODULES, Region
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.ledger.support import TIME_MS

NOW_S = TIME_MS // 1000
DAY_S = 86_400


def chain_of(version: int = 9, *, has_market: bool = True) -> IntervalChain:
    if not has_market:
        return IntervalChain(modules=(CORE, SUPPLY), sections={}, version=version)
    chain = Region(version=version).chain
    chain.machine = Machine((*MODULES, SUPPLY), chain.scheme)
    return chain


def supply(chain: IntervalChain, name: str, meter: str, from_s: int, until_s: int) -> None:
    """Let a participant enter itself as the supplier and the meter operator."""
    connection = Connection(meter, (Supply(from_s, until_s, "customer", name, name, "tariff"),))
    assert chain.block((SET_CONNECTIONS, Connections(name, (connection,)).encode()), signer=name) == [""]


def register(chain: IntervalChain, name: str, device: str) -> str:
    key = f"{name} {device}"
    possession = prove_possession(chain.signer(key), chain.chain_id, KeyClaim(Holder.DEVICE, device, name, name))
    content = pb.NewDevice(device=device, public_key=chain.key(key), possession=possession).SerializeToString()
    return chain.block(("register_device", content), signer=name)[0]


def test_a_supply_gives_no_right_to_the_meter_of_a_resource() -> None:
    chain = chain_of()
    supply(chain, "alice", "load", 0, FOREVER_S)
    assert [register(chain, name, "load.withdrawn") for name in ("alice", "bob")] == ["not_owner", ""]


@pytest.mark.parametrize("has_market", [True, False])
@pytest.mark.parametrize(("version", "codes"), [(8, ["", "name_taken"]), (9, ["not_owner", ""])])
def test_a_supply_for_another_time_takes_no_name(version: int, codes: list[str], has_market: bool) -> None:
    chain = chain_of(version, has_market=has_market)
    supply(chain, "alice", "M3", NOW_S + DAY_S, FOREVER_S)
    supply(chain, "bob", "M3", 0, NOW_S + DAY_S)
    assert [register(chain, name, "M3.withdrawn") for name in ("bob", "alice")] == codes
    assert register(chain, "bob", "M3.withdrawn.new") == ""


def test_the_names_pass_to_the_next_supplier() -> None:
    chain = chain_of()
    supply(chain, "alice", "M3", 0, NOW_S - DAY_S)
    supply(chain, "bob", "M3", NOW_S - DAY_S, FOREVER_S)
    assert [register(chain, name, "M3.injected") for name in ("alice", "bob")] == ["not_owner", ""]


def test_the_operator_of_the_suppliers_earlier_contract_can_still_register() -> None:
    chain = chain_of()
    earlier = Supply(0, NOW_S - DAY_S, "customer", "alice", "alice", "tariff")
    connection = Connection("M3", (earlier, Supply(NOW_S - DAY_S, FOREVER_S, "customer", "alice", "bob", "tariff")))
    content = Connections("alice", (connection,)).encode()
    agreement = Agreement(("alice", "bob"), TIME_MS + DAY_S * 1000, SET_CONNECTIONS, content)
    assert chain.block((PROPOSE, agreement.encode()), signer="alice") == [""]
    assert chain.block((ACCEPT, Accepted(agreement.id).encode()), signer="bob") == [""]
    assert register(chain, "carol", "M3.withdrawn") == "not_owner"
    assert register(chain, "alice", "M3.withdrawn") == ""
