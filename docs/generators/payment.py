"""The tables and the diagram of the page that follows one offer to its payment. They come from the ledgers of a run.

Heights and empty blocks depend on timing, so the steps are numbered by their order. The regions take each step side by
side, and the step counts once the last of them has taken it.
"""

from __future__ import annotations

import cProfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

import gridaccord as ga
from coordinator.escrow.protocol.hub_record import accept_receipt
from coordinator.escrow.protocol.region_record import apply_decision, prepare
from coordinator.escrow.protocol.types import Receipt, decode_event
from coordinator.interval.chain.hub_agreement import settle
from coordinator.interval.chain.region.bills import apply_bill
from coordinator.interval.chain.region.gates import close_gate
from coordinator.interval.chain.region.scheduling import set_schedule
from coordinator.interval.chain.region.sealing import _on_open, _on_seal
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import Step
from coordinator.ledger.machine.handlers import _readings
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.fixed_point import FINE_BITS, PRICE_BITS
from coordinator.market.offers import MICRO
from gridaccord.audit.ledger_blocks import read_blocks
from gridaccord.audit.run_ledgers import ChainFile, complete_chains
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.units import W_PER_MW

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/how-it-works.md"
DIAGRAM = ROOT / "docs/offer-to-payment.svg"
TABLES = ("payment-offer", "payment-coupling", "payment-transfer", "payment-bill", "payment-accounts")
_UNIT = "unit-steam"
_DEVICES, _REGIONS, _HUB = "devices", "regions", "hub"
_NO_STEPS = {"signal", "escrow_region", "interval_target"}
"""The regions join the hub before the first interval, and a run asks for each gate closure, because it has no clock."""


class Taken(NamedTuple):
    """A step of the run. `round` is 0 outside the rounds."""

    chain: str
    name: str
    round: int


@dataclass(frozen=True)
class Hour:
    """The tables of the run, and the messages of its steps by their senders."""

    tables: Mapping[str, pd.DataFrame]
    messages: Mapping[Taken, Mapping[str, bytes]]

    def of_unit(self, table: str) -> pd.Series:
        """Return the last row about the unit whose offer the page follows."""
        return self.tables[table].query(f"resource == '{_UNIT}'").iloc[-1]

    def of_regions(self, taken: Taken, kind: Any) -> dict[str, Any]:
        return {name: kind.FromString(data).intervals[0] for name, data in sorted(self.messages[taken].items())}

    def of_hub(self, taken: Taken) -> Any:
        (data,) = self.messages[taken].values()
        return decode_hub_message(data)

    def result(self, taken: Taken) -> Any:
        """Return the hub's result in the round of a step."""
        return pb.CouplingResult.FromString(self.of_hub(taken._replace(name="RESULT")).message).intervals[0]

    @property
    def transfers_eur(self) -> pd.Series:
        legs = self.tables["settlements"].query("reason == 'netting_leg' and outcome == 'commit' and region != 'hub'")
        return legs.set_index("region")["amount_eur"]


def _price(fixed: int) -> str:
    return f"{fixed / MICRO / 2**PRICE_BITS:z,.2f}"


def _opened(hour: Hour, _: Taken) -> str:
    offer = hour.of_unit("offers")
    return f"Steam offers {offer.power_mw:g} MW at {offer.price_eur_per_mwh:g}, and that fits its hash."


def _submitted(hour: Hour, taken: Taken) -> str:
    offers = [
        f"The {region} publishes {width_w / W_PER_MW:g} MW at {price / MICRO:g}, for {-sent.base_w[0] / W_PER_MW:g} MW"
        " of net demand."
        for region, sent in hour.of_regions(taken, pb.Submission).items()
        for width_w, price in zip(sent.width_w, sent.price_micro_per_mwh, strict=True)
    ]
    return " ".join(offers) or "The regions add how their offers and their demand load the flowgate."


def _cleared(hour: Hour, taken: Taken) -> str:
    result = hour.result(taken)
    coast_mw, valley_mw = (sum(accepted.partial_w) / W_PER_MW for accepted in result.acceptances)
    limits = "".join(f" The flowgate has a shadow price of {_price(abs(price))}." for price in result.shadow_price)
    return f"The hub accepts {coast_mw:.2f} MW of steam, and {valley_mw:.2f} MW of diesel.{limits}"


def _injected(hour: Hour, taken: Taken) -> str:
    injections_fine = hour.of_regions(taken, pb.BoundaryInjection)["coast"].injection_fine
    return f"At its boundary buses, the coast exports {sum(injections_fine) / 2**FINE_BITS / W_PER_MW:.2f} MW."


def _stated(hour: Hour, taken: Taken) -> str:
    state = pb.BoundaryState.FromString(hour.of_hub(taken).message).intervals[0]
    prices = dict.fromkeys(_price(hour.result(taken).energy_price[0] + part) for part in state.price_difference)
    return f"The hub states the angles at the boundary buses, and their prices: {', '.join(prices)}."


def _voted(hour: Hour, taken: Taken) -> str:
    votes = hour.of_regions(taken, pb.Vote)
    return " ".join(f"The {region} {'accepts' if vote.accept else 'objects'}." for region, vote in votes.items())


def _decided(hour: Hour, taken: Taken) -> str:
    decision = hour.of_hub(taken)
    if isinstance(decision, Agreed):
        cost = decision.objective_micro_per_h / MICRO
        transfer = decision.regions[0].amount / MICRO
        return f"All agree. The hour costs {cost:,.2f} EUR, and the valley owes the coast {transfer:,.2f} EUR."
    (place,) = pb.RoundOpening.FromString(decision.opening).intervals[0].tie_line
    tie = hour.tables["tie_lines"].iloc[place]
    return f"The tie-line to the {tie.to_bus} would exceed {tie.limit_mw:g} MW, so it becomes a flowgate."


def _scheduled(hour: Hour, _: Taken) -> str:
    dispatch = hour.of_unit("dispatch")
    return f"Steam is to produce {dispatch.power_mw:.2f} MW at a price of {dispatch.lmp_eur_per_mwh:.2f}."


def _locked(hour: Hour, _: Taken) -> str:
    return f"The valley locks {-hour.transfers_eur['valley']:,.2f} EUR in escrow. Both regions vote yes."


def _applied(hour: Hour, _: Taken) -> str:
    return f"The coast's neutral account gets {hour.transfers_eur['coast']:,.2f} EUR, and the valley's escrow is spent."


def _read(hour: Hour, _: Taken) -> str:
    return f"Steam's meter has counted {hour.of_unit('bills').metered_mwh:.2f} MWh."


def _billed(hour: Hour, _: Taken) -> str:
    bill = hour.of_unit("bills")
    return f"Steam's owner, {bill.owner}, gets **{bill.paid_micro / MICRO:,.2f} EUR** from the neutral account."


class Meaning(NamedTuple):
    """What a step does. The diagram has an arrow with the `label`, from the first to the second of its `ends`."""

    table: str
    ends: tuple[str, str]
    label: str
    function: Any
    text: str | Callable[[Hour, Taken], str]


_OFFER, _COUPLING, _TRANSFER, _BILL, _ACCOUNTS = TABLES
_IN, _OUT, _WITHIN = (_DEVICES, _REGIONS), (_REGIONS, _DEVICES), (_REGIONS, _REGIONS)
_UP, _DOWN = (_REGIONS, _HUB), (_HUB, _REGIONS)
_MEANINGS = {
    (_REGIONS, "sealed_offers"): Meaning(_OFFER, _IN, "sealed offers", _on_seal, "Each owner sends only a hash."),
    (_REGIONS, "GATE"): Meaning(_OFFER, _WITHIN, "gate closure", close_gate, "No offer can change any more."),
    (_REGIONS, "open_offers"): Meaning(_OFFER, _IN, "opened offers", _on_open, _opened),
    (_HUB, "COMMIT"): Meaning(_OFFER, _UP, "hash of all offers", RegionAgent.commit, "Each region sends one hash."),
    (_HUB, "SUBMIT"): Meaning(_COUPLING, _UP, "offers near the price", RegionAgent.submit, _submitted),
    (_HUB, "RESULT"): Meaning(_COUPLING, _DOWN, "accepted offers", Hub.clear, _cleared),
    (_HUB, "INJECT"): Meaning(_COUPLING, _UP, "injections", RegionAgent.inject, _injected),
    (_HUB, "STATE"): Meaning(_COUPLING, _DOWN, "angles and prices", Hub.boundary_state, _stated),
    (_HUB, "VOTE"): Meaning(_COUPLING, _UP, "accept or object", RegionAgent.vote, _voted),
    (_HUB, "DECISION"): Meaning(_COUPLING, _DOWN, "decision", Hub.tally, _decided),
    (_REGIONS, "SCHEDULE"): Meaning(_TRANSFER, _OUT, "schedule", set_schedule, _scheduled),
    (_HUB, "SCHEDULE"): Meaning(
        _TRANSFER, _UP, "schedule is set", settle, "Both schedules are set, so the hub opens the netting."
    ),
    (_REGIONS, "escrow_event YES"): Meaning(_TRANSFER, _DOWN, "lock the debit", prepare, _locked),
    (_HUB, "escrow_receipt"): Meaning(
        _TRANSFER, _UP, "yes", accept_receipt, "The hub has both votes, so it commits the netting."
    ),
    (_REGIONS, "escrow_event APPLIED"): Meaning(_TRANSFER, _DOWN, "pay the transfer", apply_decision, _applied),
    (_REGIONS, "readings"): Meaning(_BILL, _IN, "meter readings", _readings, _read),
    (_REGIONS, "METERED"): Meaning(_BILL, _WITHIN, "bills are paid", apply_bill, _billed),
}


def _meaning(taken: Taken) -> Meaning:
    assert taken[:2] in _MEANINGS, f"the run has a step that the page lacks: {taken}"
    return _MEANINGS[taken[:2]]


def generated(folder: Path) -> tuple[dict[str, str], str]:
    """Run the first hour of `five_buses` in a new folder. Return the page's tables by their names, and its diagram."""
    # With a delay, a block is later than each block that has caused it, even on another chain.
    cluster = {"network": "simulated", "delay_ms": 10}
    study = ga.Study(ROOT / "examples/five_buses/day.yaml", intervals=1, cluster=cluster)
    with cProfile.Profile() as profile:
        result = study.run(output=folder)
    assert result.verified
    messages = _messages(folder)
    assert {taken[:2] for taken in messages} == _MEANINGS.keys(), "the run and the page must have the same steps"
    called = {entry.code for entry in profile.getstats()}
    uncalled = [meaning.function for meaning in _MEANINGS.values() if meaning.function.__code__ not in called]
    assert not uncalled, f"the page names functions that the run has not called: {uncalled}"
    hour = Hour({name: table.to_pandas() for name, table in result.tables.items()}, messages)
    # The bills do not wait for the transfer, nor the transfer for the bills.
    steps = sorted(messages, key=lambda taken: _meaning(taken).table == _BILL)
    tables = {name: "\n".join(_table(hour, steps, name)) for name in TABLES if name != _ACCOUNTS}
    return tables | {_ACCOUNTS: "\n".join(_accounts(hour))}, "\n".join(_diagram(steps)) + "\n"


def _messages(run: Path) -> dict[Taken, dict[str, bytes]]:
    """Return the messages of each step, in the order in which the steps were finished."""
    chains = complete_chains(run)
    names = {chain.genesis.chain_id: chain.name for chain in (chains.hub, *chains.regions)}
    found = [*_steps_on(chains.hub, _HUB), *(step for region in chains.regions for step in _steps_on(region, _REGIONS))]
    messages: dict[Taken, dict[str, bytes]] = {}
    for _, taken, statement in sorted(found, key=lambda step: step[0]):
        sent = {names[statement.chain_id]: statement.message} if statement else {}
        messages[taken] = messages.pop(taken, {}) | sent
    return messages


def _steps_on(chain: ChainFile, role: str) -> Iterator[tuple[int, Taken, Statement | None]]:
    """Yield the time of its block, the step and any statement, for each transaction that a chain has carried out."""
    is_decided = False
    for block in read_blocks(chain):
        time_ms = block.header.time_ms
        for transaction, receipt in block.done():
            kind = transaction.kind
            events = [decode_event(event.payload) for event in receipt.events if event.kind == "escrow"]
            if kind == STATEMENT:
                statement = Statement.decode(transaction.content)
                topic = statement.topic
                number = topic.round if role == _HUB and topic.step is not Step.SCHEDULE else 0
                yield time_ms, Taken(role, topic.step.name, number), statement
            elif kind == "escrow_event":
                for verdict in (event.verdict for event in events if isinstance(event, Receipt)):
                    yield time_ms, Taken(role, f"{kind} {verdict.name}", 0), None
            elif kind == "escrow_receipt":
                # The last vote causes the hub's decision. Later receipts only confirm the payment.
                if not is_decided:
                    yield time_ms, Taken(role, kind, 0), None
                is_decided |= bool(events)
            elif kind not in _NO_STEPS:
                yield time_ms, Taken(role, kind, 0), None


def _table(hour: Hour, steps: Sequence[Taken], name: str) -> Iterator[str]:
    yield "| Step | Block | What happens | Function |\n|---|---|---|---|"
    for number, taken in enumerate(steps, start=1):
        table, _, _, function, text = _meaning(taken)
        if table == name:
            file = Path(function.__code__.co_filename).resolve().relative_to(ROOT).as_posix()
            block = f"{taken.chain}: `{taken.name.split()[0]}`"
            said = text if isinstance(text, str) else text(hour, taken)
            yield f"| {number} | {block} | {said} | [`{function.__name__}`](../{file}) |"


def _accounts(hour: Hour) -> Iterator[str]:
    """Yield a table of what enters and leaves the neutral account of each region."""

    def row(label: str, amounts_eur: Mapping[str, float]) -> str:
        cells = (f"{amounts_eur[region]:+z,.2f}" if region in amounts_eur else "" for region in ("coast", "valley"))
        return f"| {label} | {' | '.join(cells)} |"

    yield "| EUR | Coast | Valley |\n|---|--:|--:|"
    bills = hour.tables["bills"].query("paid_micro != 0")
    for bill in bills.itertuples():
        energy = f"`{bill.resource}`: {abs(bill.metered_mwh):.2f} MWh at {bill.lmp_eur_per_mwh:.2f}"
        yield row(energy, {bill.region: -bill.paid_micro / MICRO})
    yield row("transfer", dict(hour.transfers_eur))
    yield row("**congestion rent**", dict(hour.transfers_eur - bills.groupby("region")["paid_micro"].sum() / MICRO))


_WIDTH, _HEAD, _ROW = 800, 62, 28
_LANES = {_DEVICES: 62, _REGIONS: 222, _HUB: _WIDTH // 2}
"""The places of the coast's lanes. The valley's are their mirror image."""
_STYLE = """<style>
svg { --paper: #ffffff; --ink: #1b2430; --line: #9aa7b4; --band: #f1f4f7;
  --devices: #e4f5ec; --regions: #e3f0fa; --hub: #fff3dc; }
@media (prefers-color-scheme: dark) { svg { --paper: #151a20; --ink: #eef2f6; --line: #66737f; --band: #212933;
  --devices: #12311f; --regions: #132c40; --hub: #3a2b10; } }
text { font: 13px system-ui, "Segoe UI", "DejaVu Sans", sans-serif; fill: var(--ink); text-anchor: middle; }
.name { font-weight: 600; }
.lane { stroke: var(--line); }
.arrow { stroke: var(--ink); stroke-width: 1.3; fill: none; marker-end: url(#head); }
</style>
<marker id="head" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="6" markerHeight="6" orient="auto">
<path d="M0 0 10 5 0 10Z" fill="var(--ink)"/></marker>"""


def _diagram(steps: Sequence[Taken]) -> Iterator[str]:
    """Yield the lines of a sequence diagram in SVG."""
    height = _HEAD + _ROW * len(steps) + 12
    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" role="img">'
    yield f"<title>From an offer to its payment</title>\n{_STYLE}"
    yield f'<rect width="{_WIDTH}" height="{height}" rx="14" fill="var(--paper)"/>'
    bands = []
    top = _HEAD
    for place, ((_, number), group) in enumerate(groupby(steps, lambda taken: (_meaning(taken).table, taken.round))):
        size = _ROW * len([*group])
        if place % 2 == 0:
            yield f'<rect y="{top}" width="{_WIDTH}" height="{size}" fill="var(--band)"/>'
        if number:
            middle = (_LANES[_DEVICES] + _LANES[_REGIONS]) // 2
            bands.append(f'<text class="name" x="{middle}" y="{top + size // 2 + 5}">round {number}</text>')
        top += size
    yield from bands
    names = {_DEVICES: "devices", _REGIONS: "{}'s chain", _HUB: "hub's chain"}
    lanes = {x: (role, names[role].format("coast")) for role, x in _LANES.items()}
    lanes |= {_WIDTH - x: (role, names[role].format("valley")) for role, x in _LANES.items()}
    for x, (role, name) in lanes.items():
        yield f'<path class="lane" d="M{x} 48V{top}"/>'
        yield f'<rect class="lane" x="{x - 56}" y="14" width="112" height="34" rx="8" fill="var(--{role})"/>'
        yield f'<text class="name" x="{x}" y="36">{name}</text>'
    for place, taken in enumerate(steps):
        yield from _arrows(f"{place + 1}. {_meaning(taken).label}", _meaning(taken).ends, _HEAD + _ROW * place + 21)
    yield "</svg>"


def _arrows(label: str, ends: tuple[str, str], y: int) -> Iterator[str]:
    """Yield the labelled arrow of a step for each region. A step within one chain is a loop."""
    sender, receiver = (_LANES[end] for end in ends)
    for origin, sign in ((0, 1), (_WIDTH, -1)):
        start, end = origin + sign * sender, origin + sign * receiver
        if start == end:
            yield f'<path class="arrow" d="M{start} {y - 14}h{sign * 22}v12h{-sign * 22}"/>'
            yield f'<text x="{start + sign * 92}" y="{y - 4}">{label}</text>'
        else:
            yield f'<path class="arrow" d="M{start} {y}H{end}"/>'
            yield f'<text x="{(start + end) // 2}" y="{y - 5}">{label}</text>'
