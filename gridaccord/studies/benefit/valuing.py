"""Runs the studies without and with a project side by side, and returns its benefit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from gridaccord.locking import locked_folder
from gridaccord.planning.stated_rules import keeping_rules
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource, in_each_weather, weather_weights
from gridaccord.studies.benefit.appraisal import Costs
from gridaccord.studies.benefit.result import Benefit, benefit_of
from gridaccord.studies.benefit.variants import Variant, pairs_of, year_folder
from gridaccord.studies.parts.inputs import Inputs, SentScenario, sent_case
from gridaccord.studies.parts.jobs import Job, JobRunner
from gridaccord.studies.sizing.choosing import WritePage, choose_sizes
from gridaccord.studies.sizing.inputs import as_in_search
from gridaccord.studies.sizing.periods import has_own_periods
from gridaccord.studies.study_folder.folder import StudyFolder, StudyFolderError
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.studies.tasks.pool import TaskPool
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case


def value_changes(
    scenario: Scenario,
    case: Case,
    output: Path,
    tasks: TaskOptions,
    *,
    weather: WeatherSource | None = None,
    costs: Costs | None = None,
    take_out: bool = False,
    write_page: WritePage | None = None,
) -> Benefit:
    """Complete the folders of all studies in `output`. `case` has the scenario's series and changes.

    If the scenario lacks sizes, the project is to build the best ones. Without `changes`, it is to build its `sizes`.
    `write_page` writes the page of that search.
    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    sizing = None
    if scenario.lacks_sizes:
        if costs or take_out:
            problem = "candidates have their own yearly costs, and nothing to take out"
            raise ConfigurationError(f"{'investment' if costs else 'take_out'}: {problem}; leave it out")
        if scenario.periods:
            remedy = "choose the sizes without it, and then value the scenario that the search writes for a period"
            raise ConfigurationError(f"periods: `benefit` compares two grids in one period; {remedy}")
        if has_own_periods(case):
            remedy = "choose the sizes without it, and then value the scenario that the search writes"
            raise ConfigurationError(f"`benefit` cannot follow a search over investment periods; {remedy}")
        sizing = choose_sizes(scenario, case, output, tasks, weather, write_page)
        scenario = scenario.model_copy(update={"sizes": sizing.sizes})
        case = scenario.read_case()
        tasks = tasks._replace(resume=True)  # The search has checked the folder, and has written to it.
    with TemporaryDirectory() as scratch:
        of_sizes = sizing is not None or bool(scenario.sizes and not (scenario.changes or take_out))
        pairs = pairs_of(scenario, case, weather, output, Path(scratch), take_out=take_out, of_sizes=of_sizes)
        jobs = [
            _job(pair.year, variant, resume=tasks.resume) for pair in pairs for variant in (pair.base, pair.project)
        ]
    with _completed(jobs, output, tasks):
        return benefit_of(pairs, costs, sizing)


def study_each_year(
    scenario: Scenario, weather: WeatherSource, output: Path, tasks: TaskOptions
) -> dict[str, tuple[float, StudyFolder]]:
    """Study a scenario in each weather year, as a search for its sizes does. Return the weights and the folders.

    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    jobs = {}
    for year, varied, case in in_each_weather(scenario, weather):
        variant = Variant(keeping_rules(varied, case), as_in_search(varied, case), year_folder(output, year))
        jobs[year] = _job(year, variant, resume=tasks.resume)
    weights = weather_weights(weather)
    with _completed([*jobs.values()], output, tasks):
        return {year: (weights.get(year, 1 / len(jobs)), job.folder) for year, job in jobs.items()}


@contextmanager
def _completed(jobs: Sequence[Job], output: Path, tasks: TaskOptions) -> Iterator[None]:
    """Run the jobs, and keep their folder locked afterwards."""
    with locked_folder(output, create=True), TaskPool(tasks.address, tasks.workers, tasks.say) as pool:
        if StudyFolder(output).exists():
            raise StudyFolderError(f"{output}: this folder has a single study; give a new folder")
        if not tasks.resume and any(output.iterdir()):
            raise FileExistsError(f"{output}: not empty; give a new folder, or --resume to continue its studies")
        for job in JobRunner(jobs, pool, tasks.say).finished():
            if error := job.error:
                error.args = (f"{job.folder.path.relative_to(output)}: {error}",)
                raise error
        yield


def _job(year: str, variant: Variant, *, resume: bool) -> Job:
    scenario = variant.scenario
    inputs = Inputs(SentScenario(scenario))
    name = f"{scenario.name}, weather year {year}" if year else scenario.name
    case = sent_case(scenario, variant.case)
    made_from = inputs.identity(scenario) | ({"refilled_stores": sorted(case.refilled)} if case.refilled else {})
    return Job(name, inputs, case, StudyFolder(variant.folder), made_from, resume)
