"""Makes the manual's pictures of reports. Each picture keeps its key figures, so that tests notice if it is stale.

python -m tests.docs.pictures RUN docs/report.png
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from PIL import Image
from PIL.PngImagePlugin import PngInfo

from tests.gridaccord.web.browser import opened_browser

DOCS = Path(__file__).parents[2] / "docs"
LAST_SECTION = {"report.png": "areas", "tutorial.png": "binding"}
WIDTH = 1280
MARGIN = 10
_FIGURES = """Object.fromEntries([...document.querySelectorAll('#tiles [data-figure]')]
    .map((one) => [one.dataset.figure, Number(one.dataset.value.split(' ').at(-1))]))"""


def figures_in(picture):
    with Image.open(picture) as image:
        return json.loads(image.text["figures"])


def take(run, picture):
    """Write the top of a run's report, and return its figures. The page must open without errors."""
    with TemporaryDirectory() as folder, opened_browser(Path(folder)) as browser:
        browser.open((run / "report.html").resolve().as_uri(), WIDTH)
        assert browser.errors == []
        figures = browser.run(_FIGURES)
        bottom = browser.run(f"document.getElementById('{LAST_SECTION[picture.name]}').getBoundingClientRect().bottom")
        browser.screenshot(picture)
    kept = PngInfo()
    kept.add_text("figures", json.dumps(figures))
    with Image.open(picture) as whole:
        top = whole.crop((0, 0, WIDTH, round(bottom) + MARGIN))
    top.save(picture, pnginfo=kept, optimize=True)
    return figures


if __name__ == "__main__":
    take(*map(Path, sys.argv[1:]))
