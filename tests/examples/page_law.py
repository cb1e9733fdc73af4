"""The law for the pages of all examples, which a real Chromium checks at the width of a phone.

The terminal's figures are on the page, each sum equals its parts, and no text is cut.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from gridaccord.api.running import RunResult
from gridaccord.report.command import show
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import Browser, opened_browser

PHONE_PX = 390
_READ = Path(__file__).with_name("page_law.js")
_NUMBER = re.compile(r"(?<![\w.,/-])[+-]?\d(?:[\d,]*\d)?(?:\.\d+)?(?![\w/-]|[.,]\d)")
_PATH = re.compile(r"^(?:report +|page: )(\S.*?\.html)", re.M)
_FIRST_LINES = {"report.html": "trade|length", "benefit.html": "benefit", "plan.html": "total cost"}
"""The label with which the terminal begins the figures of a page. Those of a comparison begin with `length`."""
_NO_FIGURES = re.compile(r"(note|warning|more|warned above|CAUTION|page of the plan|row \d+:)")
_SCALES = (1e-6, 1e-3, 1, 1e3, 1e6, 1e9)
"""A page may show MWh as kWh, or money in millions."""
_MICRO = 1e6


class Number(NamedTuple):
    """A printed number, and half a unit of its last digit."""

    value: float
    rounding: float

    def fits(self, value: float) -> bool:
        return abs(self.value - value) <= self.rounding * (1 + 1e-6)


def numbers(text: str) -> list[Number]:
    written = _NUMBER.findall(text.replace("\N{MINUS SIGN}", "-"))
    return [Number(float(one.replace(",", "")), 0.5 * 10 ** -len(one.partition(".")[2])) for one in written]


def reported(folder: Path) -> str:
    """Write the page of a run or a study, and return what the terminal shows."""
    ran = gridaccord("report", folder, "--details")
    assert ran.code == 0, ran.err
    return ran.out


def summary_of(run: RunResult) -> str:
    """Return what the terminal shows at the end of a run. `reported` would verify it again."""
    with redirect_stdout(StringIO()) as terminal:
        show(run.verification, run.report, details=True)
    return terminal.getvalue()


def broken_laws(folder: Path, printed: str | None = None) -> list[str]:
    """Return all that breaks the law on the pages in a folder. By default, a walk has `printed` into its `output`."""
    printed = (folder / "output").read_text(encoding="utf-8") if printed is None else printed
    summaries = {folder / path: summary for path, summary in _summaries(printed)}
    assert summaries, "the terminal has named no page"
    pages = {*summaries, *(file for file in folder.rglob("*.html") if file.name in _FIRST_LINES)}
    with TemporaryDirectory(ignore_cleanup_errors=True) as profile, opened_browser(Path(profile)) as browser:
        return [
            f"{page.relative_to(folder)}: {fault}"
            for page in sorted(pages)
            for fault in faults_of(browser, page, summaries.get(page, ""))
        ]


def faults_of(browser: Browser, page: Path, summary: str) -> list[str]:
    """Return all that breaks the law on one page. `summary` has the terminal's lines with its figures."""
    browser.errors.clear()
    browser.open(page.as_uri(), PHONE_PX)
    read = browser.run(f"({_READ.read_text(encoding='utf-8')})()")
    wrong_sums = (fault for table in read["tables"] for fault in _wrong_sums(**table))
    return [*browser.errors, *_missing(summary, read), *wrong_sums, *_wrong_totals(read["figures"]), *read["cuts"]]


def _summaries(printed: str) -> Iterator[tuple[str, str]]:
    """Yield the path of each page that the terminal names, and the lines with its figures."""
    *parts, _ = _PATH.split(printed)
    for before, path in zip(parts[::2], parts[1::2], strict=True):
        labels = _FIRST_LINES.get(Path(path).name, "length")
        *_, first = re.finditer(f"^({labels})  ", before, re.M)
        yield path, "\n".join(line for line in before[first.start() :].splitlines() if not _NO_FIGURES.match(line))


def _missing(summary: str, read: dict[str, Any]) -> Iterator[str]:
    """A figure is on the page as the same number, or as a rounded number that has the exact one as its value."""
    values = [number.value for number in numbers(read["text"])]
    for _, text, shown in read["figures"]:
        with suppress(ValueError):
            values += (value for value in (float(text), float(text) / _MICRO) if _shows(shown, value))
    for line in summary.splitlines():
        for number in numbers(line):
            if not any(map(number.fits, values)):
                yield f"the page lacks {number.value:,} of: {' '.join(line.split())}"


def _shows(text: str, value: float) -> bool:
    """A table may show a figure as a deduction, and a tile says `all` for a part that equals its total."""
    sizes = [number._replace(value=abs(number.value)) for number in numbers(text)]
    return text == "all" or any(size.fits(abs(value) / scale) for size in sizes for scale in _SCALES)


class Sum(NamedTuple):
    """The places of a sum and of its parts in a row or a column."""

    total: int
    added: Sequence[int]
    deducted: Sequence[int] = ()


def _wrong_sums(place: str, rows: list[list[str]], *, has_sum: bool) -> Iterator[str]:
    columns = [[*column] for column in zip(*rows, strict=True)]
    for (names, *lines), ends_with_sum in ((columns, has_sum), (rows, False)):
        for total, added, deducted in _sums(names, ends_with_sum=ends_with_sum):
            for line in lines:
                if not (stated := numbers(line[total])):
                    continue
                parts = [number for at in added for number in numbers(line[at])[:1]]
                parts += [Number(-value, rounding) for at in deducted for value, rounding in numbers(line[at])[:1]]
                of_parts = sum(part.value for part in parts)
                if abs(of_parts - stated[0].value) > sum(number.rounding for number in (*parts, stated[0])):
                    yield f"{place}: {names[total]} of {line[0]} is {line[total]}, but its parts are {of_parts:,.2f}"


def _sums(names: list[str], *, ends_with_sum: bool) -> Iterator[Sum]:
    """Yield the sums among the cells of a row or a column. Its first cell is its name."""
    last = len(names) - 1
    if "all bills" in names:
        bills = names.index("all bills")
        yield Sum(bills, range(1, bills))
        yield Sum(bills + 2, [bills + 1], [bills])
        if names[bills + 2] == "left after the bills":
            yield Sum(bills + 2, range(bills + 3, last + 1))
    elif "of which settled" in names:
        total = names.index("sum")
        yield Sum(total, range(1, total))
        yield Sum(total, range(total + 1, last + 1))
    elif names[last] == "all areas":
        # The energy comes first. Many areas have no columns of their own.
        if last > 2:
            yield Sum(last, range(2, last))
    elif names[last] == "together" or (ends_with_sum and names[last] != "mean"):
        yield Sum(last, range(1, last))


def _wrong_totals(figures: list[list[str]]) -> Iterator[str]:
    """Compare the tiles with their parts, and with the table of costs and surpluses."""

    def total(*names: str) -> float:
        return sum(float(value) for name, value, _ in figures if name.startswith(names))

    known = {name.partition("/")[0] for name, _, _ in figures}
    sums = {}
    if "paid" in known:
        sums["what consumers paid"] = total("paid/consumers"), total("paid/producers", "paid/operators")
    if "consumer_surplus" in known:
        sums["the production cost"] = total("production_eur"), total("production_cost/")
        parts = total("total_cost_eur", "producer_surplus/", "store_surplus/", "congestion_rent/")
        sums["the cost to consumers"] = -total("consumer_surplus/"), parts
    for name, (stated, of_parts) in sums.items():
        if abs(stated - of_parts) > 0.5:
            yield f"{name} is {stated:,.2f}, but its parts are {of_parts:,.2f}"
