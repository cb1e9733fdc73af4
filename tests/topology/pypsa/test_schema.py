"""Each input attribute of the installed PyPSA has a verdict, and the reader does what that verdict says."""

from pathlib import Path

import pandas as pd
import pytest

import gridaccord as ga
from tests.topology.pypsa.islands import USUAL, network_of, operating_costs, pairs
from tests.topology.pypsa.support import WITHOUT_ADVICE, network_at, optimum
from topology.errors import GridError
from topology.pypsa.reading import pypsa_library
from topology.pypsa.schema import PIECEWISE, VERDICTS, Verdict

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]
WORDS_OF_PROGRAM = {
    "periods": ("period", "build_year"),
    "commitment of generators": ("generators.committable", "generators.ramp"),
    "commitment of links": ("links.committable",),
    "commitment of processes": ("processes.committable",),
    "maintenance and curves": ("maintainable", PIECEWISE),
    "quadratic": ("quadratic",),
    "branches": ("line", "transformer"),
    "stores": ("stor",),
    "others": ("",),
}
"""An island belongs to the first program that has a word of its attributes."""


def attributes_with(*verdicts):
    return [f"{kind}.{name}" for kind, own in VERDICTS.items() for name, verdict in own.items() if verdict in verdicts]


def test_each_input_attribute_of_pypsa_has_a_verdict():
    curves = pd.read_csv(Path(pypsa_library("test").__file__).with_name("data") / "piecewise.csv")
    inputs = set()
    for component in network_at().components.values():
        names = [name for name, status in component.defaults["status"].items() if not status.startswith("Output")]
        names += [PIECEWISE + name for name in curves["y"][curves["component"] == component.name]]
        inputs |= {f"{component.list_name}.{name}" for name in names}
    assert inputs == set(attributes_with(*Verdict))


def test_each_kept_attribute_has_a_network():
    assert set(attributes_with(Verdict.KEPT)) - {pair.attribute for pair in pairs()} == set()


def program_of(pair):
    attributes = " ".join(pair.changed)
    return next(program for program, words in WORDS_OF_PROGRAM.items() if any(word in attributes for word in words))


def idle_islands():
    """Yield for each kind a usual island, and one that sets all its numbers without an effect on fixed capacities."""
    components = network_at().c
    for kind in USUAL:
        types = components[kind].defaults["typ"]
        idle = (name for name, verdict in VERDICTS[kind].items() if verdict in (Verdict.DESCRIPTIVE, Verdict.NO_EFFECT))
        usual = {f"{kind}.": None} | ({kind.replace("_types", "s.type"): f"@{kind}"} if "_types" in kind else {})
        yield (
            usual,
            usual | {f"{kind}.{name}": 0.5 for name in idle if types.get(name) is float and "nom_set" not in name},
        )


def study_costs(network, **keys):
    network.remove("Line", [name for name in network.lines.index if "/tie" in name])
    result = ga.Study(network, **keys).simulate()
    # Unlike `costs`, this includes what a unit spends while it withdraws.
    costs = (result.payments[result.profits.columns] - result.profits).sum()
    return costs.groupby(costs.index.str.extract(r"(\d+)\D", expand=False)).sum()


@pytest.mark.heavy
@pytest.mark.sample(2, of="program")
@pytest.mark.parametrize("program", WORDS_OF_PROGRAM)
def test_each_kept_attribute_binds_and_costs_what_pypsa_finds(program):
    chosen = [pair for pair in pairs() if program_of(pair) == program]
    idle = list(idle_islands()) if program == "branches" else []
    islands = {str(island): island for both in (*(pair[1:] for pair in chosen), *idle) for island in both}
    network = network_of(islands.values(), has_periods=program == "periods")
    optimum(network)

    def by_island(costs):
        return {text: costs[str(number)] for number, text in enumerate(islands)}

    expected = by_island(operating_costs(network))
    assert [pair for pair in chosen if abs(expected[str(pair.changed)] - expected[str(pair.unchanged)]) < 10] == []
    assert [changed for usual, changed in idle if abs(expected[str(changed)] - expected[str(usual)]) > 1e-6] == []
    # PyPSA saves no prices with whole numbers, and the reader would solve again for them. Costs do not need them.
    network.buses_t.marginal_price["hub"] = 1.0
    keys = {"commitment": True, "plan_gap": 0} if program == "commitment of generators" else {}
    assert by_island(study_costs(network, **keys)) == pytest.approx(expected, abs=0.5)


@pytest.mark.heavy(keep=["links.delay"])
@pytest.mark.parametrize("attribute", attributes_with(Verdict.REFUSED))
def test_a_refused_attribute_is_named(attribute):
    kind, name = attribute.replace("rate", "rate1").split(".")
    network = network_of([{f"{kind}.{name}": {0.0: 0.0, 0.5: 0.5, 1.0: 0.8} if PIECEWISE in name else 1}])
    with pytest.raises(GridError, match=f"{kind} 0/{kind}: .*{name.removeprefix(PIECEWISE)}"):
        ga.Study(network)


def test_an_attribute_without_a_verdict_is_refused_where_it_is_set(monkeypatch):
    monkeypatch.delitem(VERDICTS["generators"], "weight")
    network = network_of([{}])
    ga.Study(network)
    network.generators.loc["0/source", "weight"] = 2
    with pytest.raises(GridError, match=r"generators, weight: 1 entry \(0/source\)"):
        ga.Study(network)
