"""Makes the manual's pictures. Each picture keeps its key figures, so that tests notice if it is stale.

python -m tests.docs.pictures RUN docs/report.png
"""

import json
import re
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from tests.gridaccord.web.browser import opened_browser

DOCS = Path(__file__).parents[2] / "docs"
PICTURES = DOCS / "pictures"
LAST_SECTION = {"report.png": "areas", "tutorial.png": "binding"}
WIDTH = 1280
MARGIN = 10
_FIGURES = """Object.fromEntries([...document.querySelectorAll('#tiles [data-figure]')]
    .map((one) => [one.dataset.figure, Number(one.dataset.value.split(' ').at(-1))]))"""


def figures_in(picture):
    with Image.open(picture) as image:
        return json.loads(image.text["figures"])


def _save(image, picture, figures):
    kept = PngInfo()
    kept.add_text("figures", json.dumps(figures))
    image.save(picture, pnginfo=kept, optimize=True)


def check_plots(text, folder, *, rewrite):
    """Check that each picture `NAME.png` of a page has the points that `NAME.py` has plotted in `folder`."""
    for name in re.findall(r"\]\(\.\./pictures/(\w+)\.png\)", text):
        points = [float(word) for word in (folder / f"{name}.plotted").read_text().split()]
        assert points
        if rewrite:
            with Image.open(folder / f"{name}.png") as image:
                _save(image, PICTURES / f"{name}.png", points)
        shown = figures_in(PICTURES / f"{name}.png")
        assert shown == pytest.approx(points, rel=1e-4, abs=1e-3), f"renew {name}.png with `pytest --rewrite`"


def take(run, picture):
    """Write the top of a run's report, and return its figures. The page must open without errors."""
    with TemporaryDirectory() as folder, opened_browser(Path(folder)) as browser:
        browser.open((run / "report.html").resolve().as_uri(), WIDTH)
        assert browser.errors == []
        figures = browser.run(_FIGURES)
        bottom = browser.run(f"document.getElementById('{LAST_SECTION[picture.name]}').getBoundingClientRect().bottom")
        browser.screenshot(picture)
    with Image.open(picture) as whole:
        top = whole.crop((0, 0, WIDTH, round(bottom) + MARGIN))
    _save(top, picture, figures)
    return figures


if __name__ == "__main__":
    take(*map(Path, sys.argv[1:]))
