"""The real time of a run with two stages. The run is rehearsed in memory, because each plan needs the day before.

The rehearsal decides when units run, also the quick ones. On the chains, each unit then moves from its own last output.
A run in one stage is rehearsed too if it has strategies, because its plans depend on what these have learned.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

from pydantic import TypeAdapter, ValidationError

from actors.fleet.bidders import ANCHOR_W
from actors.fleet.plan import Course, Target
from coordinator.extensions.day_ahead.books import Instruction
from coordinator.interval.connections.ratings import unit_ratings_w
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.schedules import Curve
from coordinator.ledger.storage.files import replace_file
from coordinator.scheduling.model import Unit
from coordinator.scheduling.pricing.availability import Derate
from coordinator.scheduling.stage import Say
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.runs.grid_changes import with_faults
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case

_FILE = "real_time.json"


@dataclass(frozen=True, slots=True)
class RealTime:
    """What the devices of a run need in real time, by the names of resources.

    `curves` has the offers of each planned unit in each interval, before ramps and positions, and `sites` its
    bus. `units` has, for each day, the planned units with their actual limits, and whether they run in each interval.
    """

    sites: dict[str, str]
    curves: dict[str, list[Curve]]
    courses: dict[str, Course]
    units: list[list[tuple[Unit, tuple[bool, ...]]]]
    instructions: tuple[Instruction, ...] = ()
    derates: tuple[Derate, ...] = ()
    shares: tuple[PlannedShares, ...] = ()

    def applied_to(self, market: ScenarioMarket) -> ScenarioMarket:
        """Return the market whose devices follow these courses."""
        offers = {
            timed.start_s: {name: own[number].offer(name, self.sites[name]) for name, own in self.curves.items()}
            for number, timed in enumerate(market.intervals)
        }
        return market.with_offers(offers, self.courses)


_REAL_TIME = TypeAdapter(RealTime)


def two_stages_of(rehearsal: Simulation) -> tuple[list[PlannedDay], RealTime, dict[str, list[Target]]]:
    """Return the plans, real time and the stores' targets."""
    stages = rehearsal.stages
    assert stages is not None
    offers = list(stages.offers().values())
    real_time = RealTime(
        {name: offer.bus for name, offer in offers[0].items()},
        {name: [Curve.of(one[name]) for one in offers] for name in offers[0]},
        {name: replace(one.course, ahead=stages.asked.get(name, {})) for name, one in stages.bidders.items()},
        [[(unit, real.on) for _, unit, real in day.units] for day in stages.accounts.passed],
        tuple(instruction for day in stages.accounts.passed for instruction in day.instructions),
        tuple(stages.reserve.derates),
        tuple(stages.new_shares),
    )
    return list(stages.planned), real_time, stages.stores.targets


def one_stage_of(rehearsal: Simulation) -> tuple[list[PlannedDay], dict[str, list[Target]]]:
    """Return the plans and the stores' targets of a run without `day_ahead`."""
    days = [day.planned for day in rehearsal.days.accounts.passed] if rehearsal.days else []
    return days, rehearsal.setting.tables.outlook.targets()


def rehearse(scenario: Scenario, case: Case, say: Say) -> Simulation:
    """Simulate all days, with the outages among the faults. Raises as `Simulation.step`."""
    faulty = partial(with_faults, faults=scenario.faults) if scenario.faults and scenario.commitment else None
    simulation = Simulation(Setting(scenario, case, say=say, cut=faulty), coupled=True, say=say)
    while not simulation.is_over:
        simulation.step()
    return simulation


def anchor_ratings_w(market: ScenarioMarket) -> dict[str, int]:
    """Return the ratings that the connections of units need if they anchor a price, even at their maximum."""
    ratings_w = unit_ratings_w(market.case)
    return {
        name: ratings_w[name] + ANCHOR_W
        for name, course in market.parameters.courses.items()
        if any(position.anchors for position in course.positions.values())
    }


def store_real_time(folder: RunFolder, real_time: RealTime) -> None:
    """Write the result of the rehearsal, so that the run keeps it if it is resumed."""
    replace_file(folder.path / _FILE, _REAL_TIME.dump_json(real_time))


def stored_real_time(folder: RunFolder) -> RealTime:
    """Return the result of the rehearsal with which a run began. Raises ConfigurationError."""
    path = folder.path / _FILE
    try:
        return _REAL_TIME.validate_json(path.read_bytes())
    except OSError, ValidationError:
        raise ConfigurationError(f"{path}: the file is missing or damaged; restore it") from None
