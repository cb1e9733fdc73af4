"""A test follows each page with commands, and the blocks of all pages are valid."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from coordinator.node.setup.consortium import Consortium
from coordinator.node.setup.founding.own_region import RegionFile
from coordinator.settings.contract_file import ContractFile
from gridaccord.cli.consortium.contents import encode_content
from gridaccord.cli.consortium.grid_file import ChangeFile
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord.retail.invoices.tariffs import TariffFile
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.adequacy.inputs import Weather
from gridaccord.studies.sweep.combinations import SweepFile
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings
from tests.docs.pages import PAGES, WALKS, Block, blocks
from tests.examples.test_every_example import modules

ALL = [block for page in PAGES for block in blocks(page)]
EXCEPTIONS = (
    ("README", "form", "needs a Ray cluster; tests/gridaccord/simulation/test_on_ray.py runs it"),
    ("README", "form", "installs the project and starts these tests"),
    ("tutorial", "form", "installs the project"),
    *[("guides/feeders", "form", "needs SimBench and minutes; test_many_feeders.py runs a small version")] * 2,
    ("guides/clusters", "form", "starts Ray on several machines"),
    ("guides/clusters", "form", "sweeps on these machines"),
    ("guides/members", "form", "asks for PINs; tests/gridaccord/backup/test_safe_keys.py makes such tokens"),
)
"""The page, the mark and the reason of each block that does not run in every environment."""
READERS: tuple[tuple[type[BaseModel], dict[str, str]], ...] = (
    (Scenario, {"name": "x", "case": "x"}),
    (SweepFile, {"name": "x", "scenario": "x"}),
    (ContractFile, {"contracts": "[]"}),
    (RegionFile, {}),
    (ChangeFile, {}),
    (TariffFile, {"currency": "EUR", "time_zone": "UTC", "vat_percent": "0"}),
    (Weather, {}),
    (GatewaySettings, {"home": "x", "chain": "x", "devices": "{x: {}}"}),
    (Consortium, {"name": "x", "organizations": "[{name: x, address: 'x:1'}]", "chains": "[{name: x}]"}),
)
"""The readers of YAML files, with the keys that a part of a file may lack."""


def of(*languages: str) -> list[Any]:
    """Return the blocks in these languages as parameters of a test."""
    found = [block for block in ALL if block.language in languages]
    return [pytest.param(block, id=f"{block.page}-{number}") for number, block in enumerate(found)]


def submitted_as(block: Block) -> str | None:
    """Return the kind of transaction whose content a file is, if it is one."""
    if block.file is None:
        return None
    if block.file.endswith("-offers.yaml"):
        return "interval_offers"
    commands = "".join(other.text for other in blocks(block.page) if other.runs)
    found = re.search(rf"gridaccord submit \S+ (\w+) {re.escape(block.file)}", commands)
    return found[1] if found else None


def test_every_page_with_commands_is_read() -> None:
    of_examples = [getattr(module, "WALK", ()) for module in modules()]
    walked = [page for pages in (*WALKS, *of_examples) for page in pages]
    assert sorted(walked) == sorted({block.page for block in ALL if block.runs})


def test_only_the_listed_blocks_may_be_left_out() -> None:
    left_out = Counter((block.page, block.mark) for block in ALL if block.mark)
    allowed = Counter((page, mark) for page, mark, _ in EXCEPTIONS)
    assert left_out == allowed, "make the block run, or add it to EXCEPTIONS with the reason"


@pytest.mark.parametrize("page", PAGES)
def test_every_block_has_a_known_language(page: str) -> None:
    """Commands in a block with another language, or with none, would escape all tests."""
    fences = re.findall(r"^ *```(\S*)", PAGES[page].read_text(encoding="utf-8"), re.MULTILINE)
    assert set(fences[::2]) <= {"sh", "python", "yaml", "text", "toml", "matlab", "{toctree}"}


@pytest.mark.parametrize("block", of("yaml"))
def test_yaml_is_read_by_what_reads_such_files(block: Block, tmp_path: Path) -> None:
    file, problems = tmp_path / "file.yaml", []
    if transaction := submitted_as(block):
        file.write_text(block.text, encoding="utf-8")
        assert encode_content(transaction, str(file))
        return
    for kind, needed in READERS:
        given = re.findall(r"^(\w+):", block.text, re.MULTILINE)
        missing = [f"{key}: {value}\n" for key, value in needed.items() if key not in given]
        file.write_text("".join(missing) + block.text, encoding="utf-8")
        try:
            read_settings(file, kind)
        except ConfigurationError as error:
            problems.append(str(error))
    assert len(problems) < len(READERS), problems


@pytest.mark.parametrize("block", of("python"))
def test_python_is_a_file_that_a_command_or_a_scenario_uses(block: Block) -> None:
    compile(block.text, block.page, "exec")
    if block.mark:
        return
    assert block.file, "begin the block with a comment that names its file"
    uses = (f"python {block.file}", f"{Path(block.file).stem}:")
    users = [other for other in blocks(block.page) if other.runs or other.language == "yaml"]
    assert any(use in other.text for use in uses for other in users)
