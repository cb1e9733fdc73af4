"""A running server, a small region whose names have markup, and a chain whose former validators forge a history."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from http.client import HTTPConnection
from pathlib import Path
from threading import Thread
from typing import Any

from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.conduct.suspects import Suspect, Suspects
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.state import SIGNAL
from coordinator.ledger.storage.store import Store
from coordinator.node.parties.requests import sign_request
from gridaccord.cli.web import opened_server
from gridaccord.member.gateway.store import STORE_FILE
from gridaccord.member.gateway.store import Store as GatewayStore
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import MODULES, Region, hour
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.ledger.support import VALIDATORS, Chain, change, seed_of

TOKEN = "the-token-of-the-operator"
MARKUP = "<img src=x onerror=hacked=1>"
TARIFF = Terms(
    f"bob's {MARKUP} \\ \t\u202e\U000f0000", "bob", "carol", ("load", "unit"), 3600, 2**32,
    "withdrawn_wh * fee / 1000000",
    (("fee", 4_000_000),), covers_ppm=333_333, payer_collateral=1_234_125_000, notice_s=87_750, currency="EUR",
    pays="withdrawn_wh * fee", quantities=(("fee", "4 EUR/MWh"),), zone="UTC",
)  # fmt: skip
"""Its deposit of 1,234.125 and its notice of 1.015625 days are ties when a sentence rounds them."""


@dataclass(frozen=True)
class Served:
    port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def ask(self, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=120)) as connection:
            connection.request("GET" if body is None else "POST", path, body, headers)
            reply = connection.getresponse()
            return reply.status, reply.read()

    def json(self, path: str, body: bytes | None = None, **headers: str) -> Any:
        status, content = self.ask(path, body, **headers)
        assert status == 200, content
        return json.loads(content)

    def signed(self, chain: Chain, name: str, content: bytes, late_s: int = 0) -> bytes:
        audience = bytes.fromhex(self.json("/api/market")["audience"])
        return sign_request(chain.signer(name), chain.chain_id, audience, int(time.time()) - late_s, content)


@contextmanager
def serving(folder: Path, **options: Any) -> Iterator[Served]:
    with opened_server(folder, "127.0.0.1:0", TOKEN, **options) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield Served(server.server_address[1])
        finally:
            server.shutdown()


class Village:
    """The folder of a node with one region. Bob has the load, a tariff and meter-b. Alice has the unit and meter-a."""

    def __init__(self, home: Path, deficit_threshold: int = 2**62) -> None:
        self.home, self.region, self._batches = home, Region(), dict[int, dict[int, MeterBatch]]()
        sections = json.loads(json.dumps(self.region.chain.sections))
        sections["recovery"]["threshold"] = deficit_threshold
        rules = {"period_s": 3600, "window_s": 3600, "losses_per_mille": 0, "accredited": []}
        rules |= {"tolerance_per_mille": 5, "resistance_per_mille": 150}
        sections["interval_region"]["suspects"] = {**rules, "substitute": "reading", "unaccounted": "everyone"}
        self.chain = self.region.chain = IntervalChain(
            modules=MODULES, name="A", sections=sections, parameters={"late_limit_s": str(2**31)}, real=True
        )
        (home / "chains" / MARKUP).mkdir(parents=True)
        self.store = Store.create(home / "chains" / MARKUP / "ledger.sqlite", self.chain.genesis, self.chain.machine)
        assert self.region.agree(TARIFF) == [""] * 3
        for meter, owner, register_wh in (("meter-a", "alice", 7_654_321), ("meter-b", "bob", 1_234_567)):
            column = Column(meter, 3600, 3600, 0, (7_200_000,), (register_wh,))
            batch = MeterBatch(bytes(16), (sign_column(self.chain.signer(meter), self.chain.chain_id, column),))
            assert self.chain.block(("readings", batch.commitment.SerializeToString()), signer=owner) == [""]
            self._batches[self.chain.state.header.height] = {0: batch}
        self.run_hour(1, 40)
        self.run_hour(2, 55)
        assert self.region.state(Topic(hour(1), Step.SUSPECTS), Suspects((Suspect("meter-a", 250),)).encode()) == ""
        self.store_blocks()
        (home / "gateway" / MARKUP).mkdir(parents=True)
        with closing(GatewayStore(home / "gateway" / MARKUP / STORE_FILE)) as gateway:
            gateway.add_readings(batch.columns)
            gateway.refuse([("meter-b", 3600)], f"runs backwards {MARKUP}")

    def run_hour(
        self, number: int, price: int, load_w: int = 8_000_000, load_wh: int = 7_500_000, unit_wh: int = 8_000_000
    ) -> None:
        """Clear and bill an hour, and store the new blocks."""
        self.region.clear(hour(number), price * 10**6, load_w)
        self.region.bill(hour(number), load_wh, unit_wh)
        self.store_blocks()

    def store_blocks(self) -> None:
        for one in self.chain.blocks[self.store.state.header.height :]:
            self.store.commit([replace(one, batches=self._batches.get(one.block.header.height, {}))])

    def key_file(self, name: str) -> Path:
        file = self.home / f"{name}.key"
        file.write_text(f"\ufeff{seed_of(name).hex()}\r\n", encoding="utf-8")
        return file


def chain_in(home: Path) -> Chain:
    """Return a chain with short epochs in the folder of a node. All such chains have the same id."""
    (home / "chains" / "north").mkdir(parents=True)
    return Chain(path=home / "chains" / "north" / "ledger.sqlite", epoch_length=4)


def replace_validators(chain: Chain, new: tuple[str, ...], old: tuple[str, ...] = VALIDATORS) -> None:
    """Let a quorum choose other validators, and add blocks until these have signed one."""
    for name in old[:3]:
        chain.add(chain.transaction(name, SIGNAL, change("validators", pb.Validators(validators=new))))
    before = chain.state.header.validators_root
    while chain.state.header.validators_root == before:
        chain.add()
