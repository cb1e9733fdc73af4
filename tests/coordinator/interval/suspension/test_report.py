"""Tests that the report catches validators who forge a suspension, and passes honest ones who disagree."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import pytest

from coordinator.escrow.chain.handlers import RegionChange
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.interval.statements.topics import Step
from coordinator.market.offers import MICRO
from gridaccord.verification.verification import verify_record
from tests.coordinator.interval.suspension.valley import Valley, hour, sells, signal, takes
from tests.support.run_records import table_rows

pytestmark = pytest.mark.slow
_FORGERIES: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "usual prices": ("validator.suspension_terms._median_prices", lambda prices: dict.fromkeys(prices, 49 * MICRO)),
    "has not fixed": ("validator.region_duty.suspension_prices", lambda terms: replace(terms, fixed_price=MICRO)),
    "square: off by": ("validator.suspended_market._loss", lambda loss: 2 * loss),
    "no suspension price": ("statements.suspension.Suspension.for_clearing", lambda _: None),
    "other limits": ("validator.region_party.boundary_exports", lambda ends: (replace(ends[0], lowest_w=-1),)),
    "net electricity in Wh": ("chain.region.billed_energy.within_int64", lambda number: number // 2),
    "price of electricity": ("chain.region.billed_energy.Bills.paid_micro", lambda amount: 2 * amount),
    "amount for electricity": ("chain.sheets.formula.worth_micro", lambda amount: amount + MICRO),
    "income": ("chain.region.sheet._book", lambda amount: amount + MICRO),
    "nettings and debts": ("chain.hub_debts._in_pairs", lambda pairs: pairs + pairs),
}
_FORGERIES_BEFORE_V10 = {
    "but its bill gives": ("chain.region.sums_before_v10.divide_half_even", lambda amount: amount // 2),
    "award: off by": ("chain.before_v10.matching._adjustment_limit", lambda limit: limit // 100),
    "adjustment of": ("chain.region.charges.shares_micro", lambda shares: [part // 2 for part in shares]),
    "nettings and debts": _FORGERIES["nettings and debts"],
}


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("version", "finding"), [*((10, one) for one in _FORGERIES), *((9, one) for one in _FORGERIES_BEFORE_V10)]
)
def test_a_forgery_is_caught(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: int, finding: str) -> None:
    """The forged code also runs during the report, so only an independent check can notice it."""
    name, forge = (_FORGERIES if version == 10 else _FORGERIES_BEFORE_V10)[finding]
    honest = resolve_name(f"coordinator.interval.{name}")
    monkeypatch.setattr(f"coordinator.interval.{name}", lambda *arguments, **keys: forge(honest(*arguments, **keys)))
    valley = Valley(tmp_path, version=version)
    valley.trade(0)
    valley.trade(1, cut_off=["town"], engine=sells(100, 200))
    valley.bill(1, hydro=320, engine=100, square=-400)
    valley.settle(2)
    checks = ("suspension_", "sheets", "transfers")
    assert [failure for failure in valley.failures() if failure.startswith(checks) and finding in failure]


def test_tables_show_the_payment_under_a_reason_of_earlier_releases(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    valley.trade(0, cut_off=["town"])
    valley.bill(0, hydro=400, square=-400)
    valley.settle(1)
    cells = {cell for row in table_rows(valley.record())["settlements"] for cell in row}
    assert {cell for cell in cells if str(cell).endswith("_leg")} == {"shipments_leg", "repayment_leg"}


@pytest.mark.heavy
def test_a_region_may_stop_between_the_agreement_and_its_schedule(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    net = valley.net
    town = valley.names.index("town")
    net.offer(valley.names.index("upland"), hour(0), {"hydro": sells(3000, 50)})
    net.offer(town, hour(0), {"square": takes(400)})
    net.target = hour(0)
    for _ in range(30):
        net.step()
        if (running := valley.hub.running) and running.waiting_for is Step.DECISION:
            net.silent = {town}
    valley.trade(1)
    valley.bill(0, hydro=400, square=-400)
    assert (valley.paid_eur(0, "hydro"), valley.paid_eur(0, "square"), valley.adjustment_eur("town")) == (20, -40, 20)
    verification = verify_record(valley.record())
    assert {failure.check for failure in verification.failures} <= {"metered_energy"}
    assert "left after agreeing (1)" in " ".join(verification.unchecked)


def test_a_region_cannot_send_another_an_adjustment(tmp_path: Path) -> None:
    valley = Valley(tmp_path)
    batch = Batch(0, 0, (Shipment.of_suspension(Cargo.ADJUSTMENT, "town", MICRO, hour(0)),))
    assert valley.net.hub.block(valley.chain("upland").statement(batch.topic, batch.encode(), valley.net.hub)) == [""]
    assert channel(valley.hub, valley.names.index("town")).waiting == 0


@pytest.mark.heavy
def test_one_region_may_hold_its_export_while_the_other_holds_no_import(tmp_path: Path) -> None:
    valley = Valley(tmp_path, fallback="held")
    net = valley.net
    valley.trade(0)
    valley.trade(1, off=["town"])
    assert valley.schedule(1, "hydro")[0] == 400
    # The hub still has upland's commitment, and begins when the town comes back without collateral.
    assert not any(signal(net.hub, "region", RegionChange("town", limits=(("EUR", 25 * MICRO),)).encode()))
    net.offer(valley.names.index("town"), hour(1), {"square": takes(400), "engine": sells(500, 200)})
    net.silent = set()
    net.run(hour(1))
    valley.wait()
    assert valley.schedule(1, "engine")[0] == 400
    assert valley.failures() == []
