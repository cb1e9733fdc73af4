"""A region with a unit of Alice, a load of Bob and a meter of Carol, for tests of contracts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.contracts.chain import CONTRACTS, RegionContracts
from coordinator.extensions.contracts.origin import ORIGIN
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.interval.chain.region import INTERVAL_REGION, OFFERS
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers, Schedule, Scheduled
from coordinator.interval.statements.shipments import Shipment
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.agreements import Accepted, Agreement
from coordinator.ledger.machine.handlers import CORE
from coordinator.ledger.machine.state import ACCEPT, PROPOSE, SIGNAL, Change
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.market.offers import Step as OfferStep
from gridaccord.audit.ledger_blocks import LedgerBlock
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.contract_rules import settled_intervals
from gridaccord.verification.economy import check_certificates, check_contracts, check_deliveries
from gridaccord.verification.verdict import Check
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import region
from tests.coordinator.ledger.support import MILLION

HOUR_S = 3600
MODULES = (CORE, ESCROW_REGION, INTERVAL_REGION, RECOVERY, CONTRACTS, ORIGIN)
PARTIES = ("alice", "bob", "carol")
PRICE = 40 * MILLION


def hour(number: int) -> Interval:
    """Return an interval; the first one is number 1."""
    return Interval(number * HOUR_S, HOUR_S)


@dataclass
class Region:
    """The chain of a region whose market needs one call for each hour."""

    payments_per_block: int = 1000
    grace_s: int = 2 * HOUR_S
    late_limit_s: int = 45 * 86_400
    sites: dict[str, str] = field(default_factory=dict)
    version: int = NEWEST_VERSION
    epoch_length: int = 1000
    chain: IntervalChain = field(init=False)

    def __post_init__(self) -> None:
        rules = {"grace_s": self.grace_s, "payments_per_block": self.payments_per_block}
        origin = {"kinds": ["wind"], "reserve_ppm": 50_000, "loss_ppm": 200_000, "sites": self.sites}
        sections = {**region(operator="carol", horizon=1000).sections, "contracts": rules, "origin": origin}
        sections["recovery"] = {"threshold": 2**62}
        limits = {"late_limit_s": str(self.late_limit_s)}
        self.chain = IntervalChain(
            modules=MODULES,
            name="A",
            sections=sections,
            parameters=limits,
            version=self.version,
            epoch_length=self.epoch_length,
        )

    def agree(self, *terms: Terms, parties: Sequence[str] = PARTIES) -> list[str]:
        """Let all parties accept contracts. Return the codes of their transactions."""
        return self.sign("contracts", Contracts(terms), parties)

    def sign(self, kind: str, content: Record, parties: Sequence[str]) -> list[str]:
        """Let all parties accept an agreement. Return the codes of their transactions."""
        until_ms = self.chain.state.header.time_ms + 10**6
        wanted = Agreement(tuple(parties), until_ms, kind, content.encode())
        codes = self.chain.block((PROPOSE, wanted.encode()), signer=parties[0])
        for party in parties[1:]:
            if not codes[-1]:
                codes += self.chain.block((ACCEPT, Accepted(wanted.id).encode()), signer=party)
        return codes

    def register(self, *names: str) -> None:
        """Let a quorum register participants. Only a quorum can give a pseudonym to another key."""
        for name in names:
            possession = prove_possession(self.chain.signer(name), ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
            content = pb.NewParticipant(participant=name, public_key=self.chain.key(name), possession=possession)
            change = Change("participants", pb.Participants(participants=[content]).SerializeToString())
            for validator in ("v0", "v1", "v2"):
                assert self.chain.block((SIGNAL, change.encode()), signer=validator) == [""]

    def give(self, name: str, amount: int) -> None:
        """Let Alice pay somebody."""
        gift = pb.Transfer(to=name, asset="EUR", amount=amount).SerializeToString()
        assert self.chain.block(("transfer", gift), signer="alice") == [""]

    def clear(self, interval: Interval, price: int = PRICE, load_w: int = 8 * MILLION, congestion: int = 0) -> None:
        """Let the market of an interval clear: the unit serves the load, whose price is higher by `congestion`."""
        curves = {"load": Curve(-load_w, ()), "unit": Curve(0, (OfferStep(10 * MILLION, 30 * MILLION),))}
        for name, owner in (("load", "bob"), ("unit", "alice")):
            assert self.chain.block((OFFERS, Offers(interval, ((name, curves[name]),)).encode()), signer=owner) == [""]
        rows = (Scheduled("load", -load_w, price + congestion << 20), Scheduled("unit", load_w, price << 20))
        assert self.state(Topic(interval, Step.GATE), b"") == ""
        assert self.state(Topic(interval, Step.SCHEDULE, 0, 1), Schedule(0, rows).encode()) == ""

    def bill(self, interval: Interval, load_wh: int, unit_wh: int, version: int = 1) -> None:
        """Bill metered energy; both numbers are positive."""
        rows = (Metered("load", -load_wh), Metered("unit", unit_wh))
        assert self.state(Topic(interval, Step.METERED, 0, version), Bill(1, rows).encode()) == ""

    def state(self, topic: Topic, message: bytes) -> str:
        return self.chain.block(self.chain.statement(topic, message))[0]

    def balances(self) -> dict[str, int]:
        view = self.chain.state.view
        return {name: accounts.balance(view, name, "EUR") for name in (*PARTIES, NEUTRAL.decode())}

    @property
    def contracts(self) -> RegionContracts:
        return RegionContracts.of(self.chain.state.view)


def history_of(chain: IntervalChain) -> RegionHistory:
    """Return the history of a region, as the verification reads it from the ledger."""
    history = RegionHistory.empty(chain.name, chain.genesis, chain.state.view)
    for final in chain.blocks:
        history.add_block(LedgerBlock(final.block, final.applied.receipts, None))
    return history


def objections(history: RegionHistory, shipped: Sequence[tuple[str, Shipment]] = ()) -> list[str]:
    """Run the checks of the audit, and return the elements that the independent verification objects to."""
    for module in (CONTRACTS, ORIGIN):
        assert module.check is not None
        module.check(history.view)
    check, settled = Check("economy", 0.0, ""), settled_intervals(history)
    check_contracts(check, history, settled)
    check_certificates(check, history, settled, shipped)
    check_deliveries(check, history, shipped)
    return [failure.element for failure in check.failures]
