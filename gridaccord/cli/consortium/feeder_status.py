"""The lines of `gridaccord status` about bidding feeders, from the ledgers in the node's folder."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import (
    Mail,
    feeder_mail,
    feeders_in,
    parent_mail,
    parent_of,
)
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import open_view, region_ledgers
from gridaccord_base.text import printable, utc_text
from topology.units import W_PER_MW


def bidding_of(home: Home) -> list[dict[str, Any]]:
    """Return each feeder that a node validates, or that bids in one of its regions, with its last instruction."""
    rows: dict[tuple[str, str], dict[str, Any]] = {}
    for file in region_ledgers(home):
        region = file.parent.name
        with open_view(file) as view:
            books = RegionIntervals.of(view)
            if parent := parent_of(books):
                rows[region, parent.name] = _row(parent_mail(books), parent.name, parent.head)
            for terms in (feeder.terms for feeder in feeders_in(books)):
                rows[terms.name, region] = _row(feeder_mail(books, terms.name), region, terms.head)
    return [*rows.values()]


def _row(mail: Mail, parent: str, head: str) -> dict[str, Any]:
    instruction = mail.sent.instruction or mail.read.instruction
    last = instruction and {
        "start_s": instruction.interval.start_s,
        "export_w": instruction.power_w,
        "price_per_mwh": instruction.price / (MICRO << PRICE_BITS),
        "basis": instruction.basis.name.lower(),
    }
    return {"feeder": mail.blank.feeder, "parent": parent, "head": head, "has_left": mail.has_notice, "last": last}


def bidding_lines(rows: list[dict[str, Any]]) -> Iterator[str]:
    """Yield a line of `status` for each row of `bidding_of`."""
    for row in rows:
        line = f"  feeder {row['feeder']} {'has left' if row['has_left'] else 'bids in'} {row['parent']}"
        line += f" at bus {row['head']}: "
        if (last := row["last"]) is None:
            yield printable(f"{line}no instruction yet")
            continue
        power = f"{last['export_w'] / W_PER_MW:z,.3f} MW" if last["basis"] != "no_curve" else "no curve"
        yield printable(f"{line}{power} at {last['price_per_mwh']:z,.2f} for {utc_text(last['start_s'])}")
