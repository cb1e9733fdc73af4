"""The answers of a run's verification, as the commands print them. Each follows from the checks of that run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from gridaccord.report.bidding import LEAST_ERROR, stated_error
from gridaccord.report.claims import last_resorts, reservations
from gridaccord.report.figures import Tables
from gridaccord.verification.verdict import Verification
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import count_of
from gridaccord_base.verdicts import doubts

_QUESTIONS = {
    "complete": ("complete",),
    "optimal": (
        "coupled",
        "optimum",
        "schedule_cost",
        "shadow_prices",
        "prices",
        "acceptance",
        "feeder_prices",
        "feeder_gaps",
        "feeder_letters",
    ),
    "feasible": (
        "balance",
        "metered_balance",
        "limits",
        "outages",
        "losses",
        "voltages",
        "stored_energy",
        "feeder_dispatch",
    ),
    "paid": (
        "bills",
        "bills_paid",
        "position_payments",
        "contracts",
        "certificates",
        "metered_energy",
        "transfers",
        "sheets",
        "metered_exchange",
        "suspension_prices",
        "suspension_payments",
        "zero_sum",
        "neutral_accounts",
        "feeder_accounts",
        "feeder_payments",
    ),
    "committed": ("commitments", "unit_limits", "positions", "side_payments"),
    "proven": ("audits", "tips"),
    "joined": ("seams",),
}
"""The checks that answer each question about a run."""
_ANSWERS = {
    "complete": "every interval of the run has ended, with the offers and schedules of every area",
    "optimal": "no other dispatch of the same offers costs less, and the prices fit it",
    "feasible": "supply meets demand, and no line is overloaded",
    "paid": "every bill follows from schedule, price and meter, and all money adds up",
    "committed": "every planned unit keeps its limits, and all uplift follows the rule",
    "joined": "each part has its own chains, and begins with the stores and units that the part before has left",
    "proven": "over two thirds of the validators signed every block, and no copy of a ledger has a different one",
}
_ANSWERS_FOR_OWN_REGIONS = {
    "optimal": "your schedules are the best at their prices, and your borders have the agreed prices",
    "feasible": "your schedules give the agreed flows on the tie-lines, and your lines keep their limits",
    "paid": "your bills follow from schedule, price and meter, and payments between regions add up",
}
_ANSWERS_FOR_FEEDERS = {
    "optimal": "at your parent's prices, you could have earned at most your signed gaps more",
    "feasible": "your schedules give your stated export, and your lines keep their limits",
    "paid": "your bills follow from schedule, price and meter, and your books add up",
}
_OPTIMAL_FOR_ROWS = (
    "these offers allow no cheaper dispatch on the linearized grid; it need not be the global AC optimum"
)
_ALSO_FEASIBLE = {
    "outages": ", also after a secured outage",
    "losses": "; generation covers losses",
    "voltages": "; feeders keep their AC voltage and current limits",
}


def answer_lines(verification: Verification, tables: Tables, diagnostics: Sequence[Diagnostic]) -> Iterator[str]:
    """Yield the verdict, and the answer to each question."""
    heading = "verified" if verification.passed else "NOT verified"
    sources = "the ledgers and from files on trust" if verification.on_trust else "the ledgers alone"
    basis = f"by this command, from {sources}, {sum(check.checked for check in verification.checks):,} conditions"
    if verification.passed and doubts(diagnostics):
        heading = "rules verified"
        basis += ", which do not remove the caution above"
    if verification.passed and verification.is_apart:
        heading = "verified in part"
    yield f"{heading:<16} {basis}:"
    answers = _answers(verification, tables)
    is_incomplete = any(failure.check == "complete" for failure in verification.failures)
    for question, names in _QUESTIONS.items():
        checks = [check for check in verification.checks if check.name in names and check.checked]
        if question in ("committed", "joined") and not checks:
            continue
        if failed := sum(len(check.failures) for check in checks):
            answer = f"NO: {count_of(failed, '[condition fails|conditions fail]')}"
        elif is_incomplete and question != "proven":
            answer = "unknown: only a part of the run could be checked"
        elif checks:
            answer = answers[question]
        elif question == "complete":
            answer = "not checked: this is no finished run, so totals and answers cover the intervals so far"
        else:
            answer = "not checked: the ledgers have nothing to check"
        yield f"  {question:<14} {answer}"


def _answers(verification: Verification, tables: Tables) -> dict[str, str]:
    """Return the answer to each question, given that its checks have passed."""
    checked = {check.name for check in verification.checks if check.checked}
    claims = dict(_ANSWERS)
    if "positions" in checked:
        claims["committed"] = "the positions are optimal and keep the units' limits, and all uplift follows the rule"
    if "feeder_gaps" in checked and stated_error(tables) >= LEAST_ERROR:
        claims["optimal"] = "no other dispatch of the same offers saves more than the feeders' stated error"
    if "voltages" in checked:
        claims["optimal"] = _OPTIMAL_FOR_ROWS
    # Stores that no check covers may lack energy too.
    narrowing = {name: words for name, words in reservations(tables).items() if name in {*checked, "stored_energy"}}
    claimed = checked - {"losses"} if "losses" in narrowing else checked
    claims["feasible"] += "".join(words for name, words in _ALSO_FEASIBLE.items() if name in claimed)
    if verification.is_apart:
        has_hub = any(chain.role != "feeder" for chain in verification.chains)
        claims |= _ANSWERS_FOR_OWN_REGIONS if has_hub else _ANSWERS_FOR_FEEDERS
    if verification.is_apart and not any(check.name == "neutral_accounts" for check in verification.checks):
        claims["paid"] = "your bills follow from schedule, price and billed energy"
    resorts = [resort for of_check in last_resorts(tables).values() for resort in of_check]
    answers = {}
    for question, names in _QUESTIONS.items():
        exceptions = dict.fromkeys(words for name in names for words in narrowing.get(name, ()))
        is_partial = bool(exceptions) or (verification.is_apart and question in _ANSWERS_FOR_OWN_REGIONS)
        answer = f"{'in part' if is_partial else 'yes'}: {claims[question]}"
        if question == "feasible" and resorts:
            answer = f"only with {' and '.join(resorts)}, which the market allows as a last resort"
        answers[question] = f"{answer}; but {', and '.join(exceptions)}" if exceptions else answer
    return answers
