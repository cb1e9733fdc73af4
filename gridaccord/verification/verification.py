"""Independent verification of a run: is it feasible, optimal, paid for to the micro-unit, and proven?

The verification uses only the ledgers and the files that they bind. `verify_record` returns its results, and
`write_verification` writes them beside the run's tables.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from gridaccord.results.collect import RunRecord, complete_manifest
from gridaccord.results.collect.with_feeders import with_feeders
from gridaccord.results.feeder_outcome import divisions_of
from gridaccord.results.run_grid import FeederGrid
from gridaccord.results.table_files import FOLDER, write_tables
from gridaccord.results.tables import PROOFS, Row
from gridaccord.runs.workers import IN_THIS_PROCESS, Workers
from gridaccord.verification.audits import Auditors, audits
from gridaccord.verification.completeness import Completeness
from gridaccord.verification.energy import check_energy, readable_from_s
from gridaccord.verification.examination import Examination
from gridaccord.verification.feeder_money import FeederMoneyChecks
from gridaccord.verification.feeders import DivisionChecks, LetterChecks
from gridaccord.verification.ledgers import CHAINS_OF_A_TASK, LedgerChecks
from gridaccord.verification.market_days import Spread, checked_market
from gridaccord.verification.metered_balance import MeteredBalance
from gridaccord.verification.money import MoneyChecks
from gridaccord.verification.plans.market import PositionChecks
from gridaccord.verification.plans.plans import DayAheadChecks
from gridaccord.verification.plans.stores import StoreChecks
from gridaccord.verification.pools import check_pools
from gridaccord.verification.region_money import RegionMoneyChecks
from gridaccord.verification.seams import edges_of
from gridaccord.verification.suspension_prices import SuspensionPrices
from gridaccord.verification.verdict import Verification
from gridaccord_base.text import some_of


def verify_record(
    record: RunRecord, auditors: Auditors | None = None, spread: Spread = map, examined: Examination | None = None
) -> Verification:
    """Verify a run that has already been read. Raises RunError if a ledger has disappeared meanwhile.

    If tasks have `examined` the chains of this record, their checks are not repeated.
    """
    if record.folder.kept_from_ms:
        return _verify_kept_days(record, auditors)
    with audits(record.folder.chains, auditors, examined.audits if examined else None) as under_way:
        market = checked_market(record, spread)
        divisions = _checked_divisions(record, examined)
        market.lines.add(divisions.lines)
        money, ledgers = MoneyChecks(record), LedgerChecks(record.folder, under_way)
        whole = Completeness(record)
        money.run(examined.money if examined else None)
        whole.run()
        ledgers.run(examined.workers if examined else IN_THIS_PROCESS)
    optimum = record.hub.optimum
    for failure in optimum.failures if optimum else ():
        ledgers.audits.add_condition(False, None, "", "joint optimum", failure)
    planned = DayAheadChecks(record, is_finished=whole.check.checked > 0)
    planned.run()
    sold = PositionChecks(record)
    sold.run()
    letters = LetterChecks(record)
    letters.run()
    between_feeders = FeederMoneyChecks(record)
    between_feeders.run()
    on_whole_grid = with_feeders(record)
    stores = StoreChecks(on_whole_grid)
    stores.run()
    metered = MeteredBalance(on_whole_grid)
    metered.run()
    suspension_prices = SuspensionPrices(record)
    suspension_prices.run()
    of_pools = check_pools(money.transfers, record)
    checks = (
        *market.checks,
        *(check for check in (divisions.dispatch, divisions.prices, divisions.gaps, letters.check) if check.checked),
        *money.checks,
        *between_feeders.checks,
        *(check for check in [suspension_prices.check] if check.checked),
        *planned.checks,
        *sold.checks,
        *stores.checks,
        *([metered.check] if metered.check.checked else ()),
        *ledgers.checks,
        whole.check,
    )
    unchecked = (*whole.unchecked, *planned.unchecked, *sold.unchecked, *stores.unchecked, *ledgers.unchecked)
    unchecked += (*suspension_prices.unchecked, *money.unchecked, *of_pools)
    unchecked += (*letters.unchecked, *between_feeders.unchecked)
    if any(one.schedule.limits is not None for region in record.histories for one in region.schedules.values()):
        unchecked += ("whether the limits of connections follow from the grid; they rest on the quorum's signatures",)
    if abandoned := len(market.abandoned):
        unchecked += (f"the optimum and the flows of a coupling that a region left after agreeing ({abandoned:,})",)
    unseen = record.folder.unseen
    if unseen and record.regions:
        unchecked += (
            f"the offers, grids and bills of {some_of(unseen)}, which only their validators have; totals lack them",
        )
    is_apart = record.folder.is_apart
    if is_apart and record.regions:
        unchecked += ("prices at inner buses, outages, losses and voltages; they rest on the quorums' signatures",)
        if alone := sum(schedule.is_alone for region in record.regions for schedule in region.schedules.values()):
            unchecked += (f"the dispatch and the flows in an interval without coupling ({alone:,})",)
    rows = tuple(market.lines.outage_rows), (*market.limit_rows, *divisions.limit_rows)
    of_member = examined.member_proof if examined else None
    proofs = tuple(ledgers.proofs)
    on_trust = _on_trust(record, examined.workers if examined else IN_THIS_PROCESS)
    return Verification(
        checks, proofs, unchecked, *rows, unseen, is_apart, optimum, on_trust, of_member, edges_of(record)
    )


def _verify_kept_days(record: RunRecord, auditors: Auditors | None) -> Verification:
    """Make the checks that need no state from before the kept blocks."""
    folder = record.folder
    money = RegionMoneyChecks()
    whole = Completeness(record)
    with audits(folder.chains, auditors) as under_way:
        for chain, history in zip((*folder.regions, *folder.feeders), record.histories, strict=True):
            money.check_bills(history)
            check_energy(money.metered, chain, history, readable_from_s(history.view))
        whole.run()
        ledgers = LedgerChecks(folder, under_way)
        ledgers.run()
    checks = (money.bills, money.paid, money.metered, *ledgers.checks, whole.check)
    lacking = "the optimum, the grid, contracts, shared charges and payments between regions, for lack of old blocks"
    unchecked = (lacking, *whole.unchecked, *ledgers.unchecked)
    return Verification(checks, tuple(ledgers.proofs), unchecked, unseen=folder.unseen, is_apart=True)


def _checked_divisions(record: RunRecord, examined: Examination | None) -> DivisionChecks:
    checks = DivisionChecks()
    for chain, feeder in zip(record.folder.feeders, record.feeders, strict=True):
        if examined:
            checks.add(examined.divisions[feeder.name])
        else:
            list(checks.checked(feeder.history, divisions_of(feeder.history, FeederGrid.read(chain))))
    return checks


def _on_trust(record: RunRecord, workers: Workers = IN_THIS_PROCESS) -> str:
    parts = []
    if unbound := record.folder.unbound(partial(workers.map, batch=CHAINS_OF_A_TASK)):
        cause = "no digest on their ledgers could be compared, as before protocol version 7"
        parts.append(f"the ratings and grids of {some_of(unbound)} are taken on trust: {cause}")
    if record.facts and record.facts.unchecked:
        parts.append(f"{some_of(record.facts.unchecked)} of the run could not be compared with the ledger")
    elif record.events and not record.facts:
        parts.append("no ledger binds the run's own files")
    return "; ".join(parts)


def write_verification(run: Path, verification: Verification) -> dict[str, int]:
    """Write the tables `chains`, `checks`, `failures`, `outages` and `limits`.

    Add their row counts to the manifest, and return the counts.
    """
    rows: dict[str, list[Row]] = {
        "chains": [
            (
                proof.chain, proof.role, proof.chain_id, proof.organization, proof.height, proof.tip,
                not proof.finding, proof.finding or None, proof.blocks, proof.transactions, proof.certificates,
                proof.readings, list(proof.agreeing), proof.common_height,
            )
            for proof in verification.chains
        ],
        "checks": [
            (check.name, check.checked, len(check.failures), check.worst, check.tolerance, check.unit)
            for check in verification.checks
        ],
        "failures": [
            (
                failure.check, None if failure.interval is None else failure.interval.start_s * 1000,
                failure.region or None, failure.element, failure.problem,
            )
            for failure in verification.failures
        ],
        "outages": list(verification.outages),
        "limits": list(verification.limits),
    }  # fmt: skip
    return complete_manifest(run, write_tables(run / FOLDER, PROOFS, rows))
