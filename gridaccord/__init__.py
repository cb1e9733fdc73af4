"""Regions that do not trust each other clear one electricity market.

The four products do not import each other. What they share comes before them in this list.

terminal     the output of all commands
screen       fits the summary of a command on one screen
strictness   the keys `strict` and `accept`, and the list of all codes
refusals     the doubts that stop a command even without `strict`
locking      locks a results folder for one process
inputs/      reads meter files and time series, and makes variants of a case
scenario/    the keys of a scenario file, and the grid, offers and devices that they describe
planning/    plans the stores and days of a scenario, and makes its market
figures/     one set of tables, and one definition of each figure
simulation/  the market in memory, with pricing rules and for learning agents
audit/       reads the ledgers of runs and nodes, and verifies proof files
studies/     product: markets in memory, from one hour to sweeps of years
runs/        product: a scenario on real chains
member/      product: plans, meters and devices beside a member's node
retail/      product: from meter files to invoices, e-mails and bank orders
fault_injection/  simulated chains with random faults, reproducible from a seed
results/     the tables of a run or a node, from its ledgers
verification/  checks that these results are feasible, optimal, paid for and proven
report/      the reports of runs and studies as web pages, and their comparison
backup/      backs up and restores the folder of a node
web/         serves pages for the public, for customers and for operators
api/         the functions that this package exports
cli/         the command `gridaccord`
__main__     `python -m gridaccord`
"""

from typing import TYPE_CHECKING, Any

from gridaccord_base.errors import GridAccordError
from gridaccord_base.garbage import import_without_collections
from gridaccord_base.shadowing import check_packages

__all__ = [
    "Adequacy",
    "Auction",
    "Battery",
    "Benefit",
    "Case",
    "Client",
    "Column",
    "Diagnostic",
    "DiagnosticWarning",
    "Ed25519Signer",
    "FlowBased",
    "GridAccordError",
    "Holder",
    "Home",
    "KeyClaim",
    "Limits",
    "MeterBatch",
    "Result",
    "RunListener",
    "RunResult",
    "Scenario",
    "Settlement",
    "Sizing",
    "Store",
    "Strategy",
    "StrictError",
    "Study",
    "StudyResult",
    "StudyWarning",
    "SweepWarning",
    "Unit",
    "UnitOffer",
    "Withheld",
    "Zonal",
    "connected",
    "copy_example",
    "example",
    "invoice",
    "make_sweep",
    "prove_possession",
    "read_case",
    "read_scenario",
    "read_study",
    "read_tables",
    "run",
    "send",
    "sign_column",
    "sweep",
]

_HOMES = {
    "Adequacy": "gridaccord.studies.adequacy.result",
    "Auction": "gridaccord.simulation.pricing",
    "Battery": "gridaccord.scenario.stores",
    "Benefit": "gridaccord.studies.benefit.result",
    "Case": "topology.grid",
    "Client": "coordinator.node.network.client",
    "Column": "coordinator.ledger.formats.column",
    "Diagnostic": "gridaccord_base.diagnostics",
    "DiagnosticWarning": "gridaccord_base.verdicts",
    "Ed25519Signer": "coordinator.consensus.signing",
    "FlowBased": "gridaccord.simulation.pricing",
    "Holder": "coordinator.ledger.formats.envelope",
    "Home": "coordinator.node.setup.home",
    "KeyClaim": "coordinator.ledger.formats.envelope",
    "Limits": "actors.fleet.plan",
    "MeterBatch": "coordinator.ledger.formats.meter_batch",
    "Result": "actors.fleet.strategies",
    "RunListener": "gridaccord.api.running",
    "RunResult": "gridaccord.api.running",
    "Scenario": "gridaccord.scenario.scenario",
    "Settlement": "gridaccord.simulation.pricing",
    "Sizing": "gridaccord.studies.sizing.result",
    "Store": "gridaccord.scenario.stores",
    "Strategy": "actors.fleet.strategies",
    "StrictError": "gridaccord_base.verdicts",
    "Study": "gridaccord.api.studies",
    "StudyResult": "gridaccord.simulation.result",
    "StudyWarning": "gridaccord.api.studies",
    "SweepWarning": "gridaccord.studies.sweep.sweeping",
    "Unit": "actors.fleet.strategies",
    "UnitOffer": "actors.fleet.strategies",
    "Withheld": "actors.fleet.strategies",
    "Zonal": "gridaccord.simulation.pricing",
    "connected": "actors.cluster.connection",
    "copy_example": "gridaccord.api.examples",
    "example": "gridaccord.api.studies",
    "invoice": "gridaccord.api.invoicing",
    "make_sweep": "gridaccord.studies.sweep.combinations",
    "prove_possession": "coordinator.ledger.formats.envelope",
    "read_case": "gridaccord.api.files",
    "read_scenario": "gridaccord.api.files",
    "read_study": "gridaccord.studies.study_folder.folder",
    "read_tables": "gridaccord.api.files",
    "run": "gridaccord.api.running",
    "send": "gridaccord.api.sending",
    "sign_column": "coordinator.ledger.formats.column",
    "sweep": "gridaccord.api.sweeping",
}
"""The module of each exported name. It is imported at the first use, so that commands start without Ray and solvers."""


check_packages()

if TYPE_CHECKING:
    from actors.cluster.connection import connected
    from actors.fleet.plan import Limits
    from actors.fleet.strategies import Result, Strategy, Unit, UnitOffer, Withheld
    from coordinator.consensus.signing import Ed25519Signer
    from coordinator.ledger.formats.column import Column, sign_column
    from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
    from coordinator.ledger.formats.meter_batch import MeterBatch
    from coordinator.node.network.client import Client
    from coordinator.node.setup.home import Home
    from gridaccord.api.examples import copy_example
    from gridaccord.api.files import read_case, read_scenario, read_tables
    from gridaccord.api.invoicing import invoice
    from gridaccord.api.running import RunListener, RunResult, run
    from gridaccord.api.sending import send
    from gridaccord.api.studies import Study, StudyWarning, example
    from gridaccord.api.sweeping import sweep
    from gridaccord.scenario.scenario import Scenario
    from gridaccord.scenario.stores import Battery, Store
    from gridaccord.simulation.pricing import Auction, FlowBased, Settlement, Zonal
    from gridaccord.simulation.result import StudyResult
    from gridaccord.studies.adequacy.result import Adequacy
    from gridaccord.studies.benefit.result import Benefit
    from gridaccord.studies.sizing.result import Sizing
    from gridaccord.studies.study_folder.folder import read_study
    from gridaccord.studies.sweep.combinations import make_sweep
    from gridaccord.studies.sweep.sweeping import SweepWarning
    from gridaccord_base.diagnostics import Diagnostic
    from gridaccord_base.verdicts import DiagnosticWarning, StrictError
    from topology.grid import Case
else:

    def __getattr__(name: str) -> Any:
        if name not in _HOMES:
            raise AttributeError(f"module 'gridaccord' has no attribute {name!r}")
        return getattr(import_without_collections(_HOMES[name]), name)

    def __dir__() -> list[str]:
        return __all__
