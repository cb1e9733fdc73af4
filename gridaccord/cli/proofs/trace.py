"""`gridaccord trace`: the evidence for what a device did, from its reading back to the offers of the market.

A ledger records each link in this trail, along with who signed it. `gridaccord prove` proves a single link,
and `gridaccord audit` verifies all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated

import typer

from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended, HubIntervals
from coordinator.interval.chain.region import DISPATCH_EVENT, OFFERS, RegionIntervals
from coordinator.interval.chain.region.sealing import OPEN, counted_offers
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.metering.counting import Counting
from coordinator.interval.metering.energy import meters
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.schedules import Bill, Curve, Dispatch, Offers, Schedule
from coordinator.interval.statements.signed import Statement, statements_in
from coordinator.interval.statements.topics import ALONE, Interval, Step
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.receipt import DONE, Receipt
from coordinator.ledger.storage.store import Store
from coordinator.market.fixed_point import PRICE_BITS
from gridaccord.audit.errors import RunError
from gridaccord.audit.ledger_blocks import validator_names
from gridaccord.audit.reconciliation import hub_ledger
from gridaccord.audit.run_ledgers import chain_file, region_files
from gridaccord.audit.verify import decimal, during, money, signed_decimal
from gridaccord.cli.consortium.serve import AsJson
from gridaccord.cli.proofs.provable import seconds_of
from gridaccord.terminal import echo
from gridaccord_base.json_text import json_text

_STEPS_SHOWN = 4


@dataclass(frozen=True, slots=True)
class Link:
    """A link in the evidence: what happened, the block that records it, and the signers."""

    step: str
    text: str
    chain: str
    height: int
    signed_by: tuple[str, ...]


def trace(
    place: Annotated[Path, typer.Argument(metavar="RUN_OR_HOME", help="The folder of a run or of a node.")],
    device: Annotated[str, typer.Argument(metavar="DEVICE", help="A resource, or one of its meters.")],
    time: Annotated[str, typer.Argument(metavar="TIME", help="Start of the interval, such as 2030-01-31T06:00Z.")],
    as_json: AsJson = False,
) -> None:
    """Show the evidence for what a device did, from its reading back to the clearing and its offer."""
    resource = (parse_register_name(device) or (device,))[0]
    problem = f"{place}: {device} has no schedule for {time}; check the name, the time and the folder"
    absence = problem
    for chain in region_files(place):
        if chain.is_format_2:
            raise RunError(f"{chain.path}: ledgers of format 2 cannot be traced; use `gridaccord report` or `prove`")
        with ExitStack() as stack:
            store = stack.enter_context(Store.open(chain.path, read_only=True))
            books = RegionIntervals.of(store.state.view)
            interval = Interval(seconds_of(time), books.parameters.duration_s)
            position = books.position(interval, resource)
            if position is None:
                absence = store.explain_absence(problem)
                continue
            hub_path = hub_ledger(chain.path.parents[1], chain.genesis)
            hub = chain_file(hub_path) if hub_path else None
            hub_store = stack.enter_context(Store.open(hub.path, read_only=True)) if hub else None
            region = _Ledger(chain.name, store, validator_names(chain))
            center = _Ledger(hub.name, hub_store, validator_names(hub)) if hub and hub_store else None
            links = [*_links(region, center, interval, device, resource, position)]
        title = f"{device} {during(interval.start_s, interval.duration_s)}, region {chain.name}"
        if as_json:
            echo(json_text({"about": title, "links": [asdict(link) for link in links]}, indent=2))
        else:
            _show(title, links)
        return
    raise RunError(absence)


def _show(title: str, links: Sequence[Link]) -> None:
    echo(title)
    for link in links:
        echo(f"  {link.step:<12} {link.text}")
        echo(f"  {'':<12} {link.chain}, block {link.height}, signed by {', '.join(link.signed_by)}")


@dataclass(frozen=True, slots=True)
class _Ledger:
    """A chain's ledger, with the names of its validators by epoch."""

    name: str
    store: Store
    validators: Mapping[int, Sequence[str]]

    def link(self, step: str, text: str, height: int, signed_by: Sequence[str]) -> Link:
        return Link(step, text, self.name, height, tuple(signed_by))

    def signers(self, statement: Statement) -> list[str]:
        """Return the validators that have signed a statement."""
        return [self.validators[statement.epoch][place] for place, _ in statement.signatures]

    def event_height(self, kind: str, form: type[Dispatch | Ended], interval: Interval) -> int:
        """Return the height of the block that has an interval's event of this kind."""
        heights = (
            receipt.height
            for receipt in self.store.receipts_with(kind.encode())
            for event in receipt.events
            if event.kind == kind and form.decode(event.payload).interval == interval
        )
        return _existing(next(heights, None))

    def latest[T](self, height: int, find: Callable[[Block, Sequence[Receipt]], Iterator[T]]) -> tuple[int, T] | None:
        """Call `find` on each block, backwards from `height`. Return the most recent match with its block's height."""
        for at in range(height, self.store.first_height - 1, -1):
            block = self.store.block(at)
            assert block is not None, "a ledger has all blocks from its first to its last one"
            for item in reversed([*find(block, self.store.receipts(at))]):
                return at, item
        return None

    def statement(
        self, height: int, interval: Interval, step: Step, is_meant: Callable[[bytes], bool] = lambda _: True
    ) -> tuple[int, Statement] | None:
        """Return the latest statement for this interval and step, up to `height`. `is_meant` filters by message."""

        def find(block: Block, receipts: Sequence[Receipt]) -> Iterator[Statement]:
            found = (statement for statement, _ in statements_in(block, receipts))
            about = (one for one in found if one.topic.interval == interval and one.topic.step is step)
            return (one for one in about if is_meant(one.message))

        return self.latest(height, find)


def _links(
    region: _Ledger, hub: _Ledger | None, interval: Interval, device: str, resource: str, position: Position
) -> Iterator[Link]:
    yield from _readings(region, interval, device, resource)
    if position.version:
        yield _bill(region, interval, resource, position)
    height = region.event_height(DISPATCH_EVENT, Dispatch, interval)
    power = f"{'withdraw' if position.power_w < 0 else 'inject'} {decimal(position.power_w)} MW"
    _, schedule = _existing(region.statement(height, interval, Step.SCHEDULE))
    has_offer = any(row.resource == resource for row in Schedule.decode(schedule.message).rows)
    yield region.link(
        "instruction", power if has_offer else "none, because there was no offer", height, region.signers(schedule)
    )
    yield _certificate(region, height)
    price = money(position.price >> PRICE_BITS, RegionIntervals.of(region.store.state.view).parameters.asset)
    is_alone = schedule.topic.attempt == ALONE
    market = "its region cleared its own market" if is_alone else "from the common market of the regions"
    yield region.link("schedule", f"{power} at {price} per MWh, {market}", height, region.signers(schedule))
    if hub is not None and not is_alone:
        yield _clearing(hub, interval, region.name)
    if has_offer:
        yield _offer(region, height, interval, resource)


def _readings(region: _Ledger, interval: Interval, device: str, resource: str) -> Iterator[Link]:
    """Yield one link with the meters' net energy. Skip meters that lack a reading at the interval's start or end."""
    view, readings = region.store.state.view, region.store.readings
    signs = {register.device: register.sign for point in meters(view).get(resource, ()) for register in point}
    registers = [device] if device != resource else list(signs)
    energy_wh = Counting(view, readings.registers_wh).count(registers, interval).energy_wh
    known = [name for name in energy_wh if readings.between(name, interval.start_s, interval.end_s)]
    if known:
        last = next(one for one in readings.between(known[0], interval.start_s, interval.end_s))
        energy = decimal(sum(signs.get(name, 1) * energy_wh[name] for name in known))
        verb = f"meter {known[0]} showed" if len(known) == 1 else f"{len(known)} meters showed a total of"
        signers = known if len(known) <= _STEPS_SHOWN else [*known[:_STEPS_SHOWN], f"{len(known) - _STEPS_SHOWN} more"]
        yield region.link("reading", f"{verb} {energy} MWh", readings.place_of(last)[0], signers)


def _bill(region: _Ledger, interval: Interval, resource: str, position: Position) -> Link:
    def has_resource(message: bytes) -> bool:
        return any(row.resource == resource for row in Bill.decode(message).rows)

    last = region.store.state.header.height
    height, statement = _existing(region.statement(last, interval, Step.METERED, has_resource))
    asset = RegionIntervals.of(region.store.state.view).parameters.asset
    estimate = ", estimated" if position.substituted else ""
    energy = f"{decimal(position.metered_wh)} MWh {'withdrawn' if position.metered_wh < 0 else 'injected'}{estimate}"
    verb = "received" if position.credited > 0 else "paid"
    text = f"{position.payer} {verb} {money(abs(position.credited), asset)} for {energy}"
    return region.link("bill", text, height, region.signers(statement))


def _certificate(region: _Ledger, height: int) -> Link:
    """Return the certificate that makes the instruction final."""
    at = _existing(region.store.certified_from(height))
    certificate, block = _existing(region.store.certificate(at)), _existing(region.store.block(at))
    names = region.validators[block.header.epoch]
    text = f"{len(certificate.signers)} of {len(names)} validators made block {height} final"
    return region.link("certificate", text, at, [names[signer] for signer in certificate.signers])


def _clearing(hub: _Ledger, interval: Interval, region: str) -> Link:
    """Return the evidence that the regions agreed on the market result of an interval."""
    height, statement = _existing(hub.statement(hub.event_height(END_EVENT, Ended, interval), interval, Step.DECISION))
    agreed = decode_hub_message(statement.message)
    assert isinstance(agreed, Agreed), "the last decision about a coupled interval is an agreement"
    amount = next(item.amount for item in agreed.regions if item.name == region)
    terms = HubIntervals.of(hub.store.state.view).terms(interval.start_s)
    names = ", ".join(item.name for item in agreed.regions if terms is None or item.name not in terms.departed)
    verb = "pays" if amount < 0 else "receives"
    text = f"{names} agreed in round {statement.topic.round}; {region} {verb} {decimal(amount, 2)}"
    return hub.link("clearing", text, height, hub.signers(statement))


def _offer(region: _Ledger, height: int, interval: Interval, resource: str) -> Link:
    def find(block: Block, receipts: Sequence[Receipt]) -> Iterator[tuple[str, Curve]]:
        for signed, receipt in zip(decode_payload(block.payload), receipts, strict=False):
            transaction = signed.transaction
            if transaction.kind not in (OFFERS, OPEN) or receipt.code != DONE:
                continue
            is_sealed = transaction.kind == OPEN
            given = counted_offers(transaction.content, receipt) if is_sealed else Offers.decode(transaction.content)
            if given.interval == interval and resource in dict(given.curves):
                yield transaction.signer, dict(given.curves)[resource]

    at, (owner, curve) = _existing(region.latest(height, find))
    return region.link("offer", offer_text(curve), at, [owner])


def offer_text(curve: Curve) -> str:
    """Describe the fixed power and the first steps of an offer."""
    steps = [f"{decimal(step.width_w)} MW at {signed_decimal(step.price_micro_per_mwh, 2)}" for step in curve.steps]
    more = [f"{len(steps) - _STEPS_SHOWN} more steps"] if len(steps) > _STEPS_SHOWN else []
    fixed = [f"{signed_decimal(curve.fixed_w)} MW at any price"] if curve.fixed_w else []
    return "; ".join([*fixed, *steps[:_STEPS_SHOWN], *more]) or "0 MW"


def _existing[T](found: T | None) -> T:
    if found is None:
        raise RunError("the evidence is older than this ledger's blocks; ask a node that did not join from a snapshot")
    return found
