"""Runs the studies without and with a project side by side, and returns its benefit."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from gridaccord.locking import locked_folder
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import WeatherSource
from gridaccord.studies.benefit.appraisal import Costs
from gridaccord.studies.benefit.result import Benefit, benefit_of
from gridaccord.studies.benefit.variants import Pair, Variant, pairs_of
from gridaccord.studies.parts.inputs import Inputs, SentScenario, sent_case
from gridaccord.studies.parts.jobs import Job, JobRunner
from gridaccord.studies.sizing.choosing import choose_sizes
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
) -> Benefit:
    """Complete the folders of all studies in `output`. `case` has the scenario's series and changes.

    If the scenario lacks sizes, the project is to build the best ones.
    Raises GridAccordError, FileExistsError, ConnectionError.
    """
    sizing = None
    if scenario.lacks_sizes:
        if costs or take_out:
            problem = "candidates have their own yearly costs, and nothing to take out"
            raise ConfigurationError(f"{'investment' if costs else 'take_out'}: {problem}; leave it out")
        sizing = choose_sizes(scenario, case, output, tasks, weather)
        scenario = scenario.model_copy(update={"sizes": sizing.sizes})
        case = scenario.read_case()
        tasks = tasks._replace(resume=True)  # The search has checked the folder, and has written to it.
    with TemporaryDirectory() as scratch:
        pairs = pairs_of(scenario, case, weather, output, Path(scratch), take_out=take_out, of_sizes=sizing is not None)
        jobs = [_job(pair, variant, resume=tasks.resume) for pair in pairs for variant in (pair.base, pair.project)]
    with locked_folder(output, create=True), TaskPool(tasks.address, tasks.workers, tasks.say) as pool:
        if StudyFolder(output).exists():
            raise StudyFolderError(f"{output}: this folder has a single study; give a new folder")
        if not tasks.resume and any(output.iterdir()):
            raise FileExistsError(f"{output}: not empty; give a new folder, or --resume to continue its studies")
        for job in JobRunner(jobs, pool, tasks.say).finished():
            if error := job.error:
                error.args = (f"{job.folder.path.relative_to(output)}: {error}",)
                raise error
        return benefit_of(pairs, costs, sizing)


def _job(pair: Pair, variant: Variant, *, resume: bool) -> Job:
    scenario = variant.scenario
    inputs = Inputs(SentScenario(scenario))
    name = f"{scenario.name}, weather year {pair.year}" if pair.year else scenario.name
    case = sent_case(scenario, variant.case)
    made_from = inputs.identity(scenario) | ({"refilled_stores": sorted(case.refilled)} if case.refilled else {})
    return Job(name, inputs, case, StudyFolder(variant.folder), made_from, resume)
